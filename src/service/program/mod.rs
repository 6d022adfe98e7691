//! What owners define in JavaScript: names become code, which runs with its caller's rights.
//!
//! ```text
//! request ─▶ rpc ─▶ resolve ─▶ built-in method, script or alias ─▶ its routes ─▶ answer
//!                                  script ─▶ run ─▶ Engine ◀─asks─▶ host ─▶ rpc, as a script
//! board ─▶ occasion ─▶ due ─▶ rpc, as a script
//! ```
//!
//! The program itself is the ring's: `proto/program` keeps and spreads it. `define` reads what is
//! to be added to it, `book` what is there, and `fit` joins both. What a run may do is decided when
//! it begins (`run`). `device` is the way to devices in the home. `expression` evaluates `cond` and
//! the parameters of routes. `lack` finds names that stand for nothing. `rehearse` carries out a
//! built-in method for a dry run.

mod alias;
mod book;
mod budget;
mod call;
mod change;
mod claim;
mod define;
mod delay;
pub mod device;
mod due;
mod expression;
mod fit;
mod host;
mod lack;
mod log;
mod rehearse;
mod route;
mod run;
mod running;
mod schedule;
mod show;
mod turn;
mod verb;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use roundel_base::access::Scope;
use roundel_base::program::{Kind, Program, Shelf};
use roundel_base::strong::request::Revision;
use roundel_base::sync::lock;
use roundel_wire::jsonrpc::nearest;

pub use book::Device;
pub(crate) use route::params_of;

use self::book::{Alias, Book, Script};
use self::budget::Budgets;
use self::define::{ADDED, is_replaceable};
use super::method::Method;
use super::registry::Registry;
use super::{Backend, Failure, Service};

/// What a service keeps of scripts.
#[derive(Default)]
pub(super) struct Desk {
    /// The program that was read last, and what it says.
    read: Mutex<(Arc<Program>, Arc<Book>)>,
    budgets: Mutex<Budgets>,
    log: log::Log,
    registry: Mutex<Registry>,
    turns: turn::Turns,
    /// The claim that stood when this board last tried a timer or trigger of that name.
    claims: Mutex<BTreeMap<String, Revision>>,
}

/// What a name stands for.
#[derive(Clone)]
pub(super) struct Callee {
    /// The name is another one of this.
    alias: Option<Arc<Alias>>,
    target: Target,
}

#[derive(Clone)]
enum Target {
    BuiltIn(&'static Method),
    Script(Arc<Script>),
}

impl From<&'static Method> for Callee {
    fn from(method: &'static Method) -> Self {
        Callee {
            alias: None,
            target: Target::BuiltIn(method),
        }
    }
}

impl Callee {
    /// What a caller must be allowed to do.
    pub(super) fn scope(&self) -> Scope {
        match &self.target {
            Target::BuiltIn(method) => method.scope,
            Target::Script(script) => script.scope,
        }
    }

    /// It is a built-in method whose changes count as writes.
    fn is_built_in_write(&self) -> bool {
        matches!(&self.target, Target::BuiltIn(method) if method.changes()) && !self.is_for_delays()
    }

    /// GET may ask it. A script may write, and any page can have a browser ask by GET.
    pub(super) fn reads(&self) -> bool {
        matches!(&self.target, Target::BuiltIn(method) if method.reads)
    }

    /// The built-in method; none for a script.
    pub(super) fn built_in(&self) -> Option<&'static Method> {
        match &self.target {
            Target::BuiltIn(method) => Some(method),
            Target::Script(_) => None,
        }
    }

    /// The method, if it takes or tells a secret.
    pub(super) fn secret(&self) -> Option<&'static str> {
        match &self.target {
            Target::BuiltIn(method) if method.is_secret() => Some(method.name),
            _ => None,
        }
    }

    /// Its name in figures.
    pub(super) fn label(&self) -> &'static str {
        match &self.target {
            Target::BuiltIn(method) => method.name,
            Target::Script(_) => "script",
        }
    }
}

impl<B: Backend> Service<B> {
    fn desk(&self) -> &Desk {
        &self.shared.desk
    }

    /// Whether anything was ever defined.
    pub(super) fn has_program(&self) -> bool {
        !self.facts().program.borrow().entries.is_empty()
    }

    /// The number of members that are not known to list protocol 5.
    pub(super) async fn outdated_members(&self) -> Result<usize, Failure> {
        Ok(self.overview().await?.outdated.len())
    }

    /// The program as it is now; none: nothing is defined.
    fn book(&self) -> Option<Arc<Book>> {
        let program = self.facts().program.borrow();
        if program.entries.is_empty() {
            return None;
        }
        let mut read = lock(&self.desk().read);
        if !Arc::ptr_eq(&read.0, &program) {
            *read = (program.clone(), Arc::new(Book::read(&program)));
        }
        Some(read.1.clone())
    }

    /// What a name stands for: a built-in method that nothing may replace, a script, another
    /// built-in method, an alias. With a dash below before it, it is a built-in method's.
    pub(super) fn resolve(&self, name: &str) -> Option<Callee> {
        let built_in = self.table().find(name);
        let is_free = match &built_in {
            Some(method) => is_replaceable(method.name) && !name.starts_with('_'),
            None => true,
        };
        let book = if is_free { self.book() } else { None };
        let script = |name: &str| book.as_ref()?.scripts.get(name).cloned();
        if let Some(script) = script(name) {
            return Some(Callee {
                alias: None,
                target: Target::Script(script),
            });
        }
        let alias = book.as_ref().and_then(|book| book.aliases.get(name));
        let yields_to_alias = |method: &Method| alias.is_some() && ADDED.contains(&method.name);
        if let Some(method) = built_in.filter(|method| !yields_to_alias(method)) {
            return Some(Callee {
                alias: None,
                target: Target::BuiltIn(method),
            });
        }
        let alias = alias?.clone();
        let target = match script(&alias.method) {
            Some(script) => Target::Script(script),
            None => Target::BuiltIn(self.table().find(&alias.method)?),
        };
        Some(Callee {
            alias: Some(alias),
            target,
        })
    }

    /// It is defined, and kept from running.
    pub(super) fn is_paused(&self, name: &str) -> bool {
        let program = self.facts().program.borrow().clone();
        let found = program.get(Shelf::Named, name);
        found.is_some_and(|(it, _)| matches!(it.kind, Kind::Method | Kind::Alias))
    }

    /// The method, script or alias that a misspelt name may mean.
    pub(super) fn nearest(&self, name: &str) -> Option<String> {
        let book = self.book().unwrap_or_default();
        let defined = book.scripts.keys().chain(book.aliases.keys());
        let built_in = self.table().nearest(name);
        let found = built_in.or_else(|| nearest(name, defined.map(AsRef::as_ref)));
        found.map(str::to_owned)
    }
}
