//! The owner's JavaScript program: resolves names to code, which runs with its caller's rights.
//!
//! ```text
//! request ─▶ rpc ─▶ resolve ─▶ built-in method, script or alias ─▶ its routes ─▶ response
//!                                  script ─▶ run ─▶ Engine ◀─calls─▶ host ─▶ rpc, as a script
//! board ─▶ firing ─▶ due ─▶ rpc, as a script
//! ```
//!
//! The program belongs to the ring: `proto/program` stores and replicates it. `define` parses new
//! definitions, `catalog` parses the stored ones, and `reconcile` combines the two. A run's rights
//! are fixed when it starts (`run`). `device` gives scripts access to home devices. `expression`
//! evaluates `cond` and the parameters of routes. `unresolved` finds references to undefined names.
//! `dry_run` simulates a built-in method. `credential` keeps tokens in the program too, and `hook`,
//! `link`, `label`, `s3_key`, `certificate` and `bucket` do the same for their settings.
//! `secret` lists the secrets, and `exposure` finds those that are older than a revocation.

mod alert;
mod alias;
mod author;
mod bucket;
mod budget;
mod call;
mod catalog;
pub mod certificate;
mod change;
mod claim;
pub mod credential;
mod define;
pub mod delay;
pub mod device;
mod dry_run;
mod due;
pub mod exposure;
mod expression;
pub mod hook;
mod host;
pub mod job;
pub mod label;
pub mod link;
pub mod log;
pub mod method;
mod name;
mod reconcile;
pub mod registry;
mod route;
mod run;
mod running;
pub mod s3_key;
mod schedule;
mod secret;
mod settle;
pub mod show;
mod turn;
mod unresolved;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use crate::dry_run::DryRunState;
use roundel_base::access::Scope;
use roundel_base::program::{Kind, Namespace, Program};
use roundel_base::strong::request::Revision;
use roundel_base::sync::lock;
use roundel_wire::jsonrpc::nearest;

use self::budget::Budgets;
use self::catalog::{Alias, Catalog, Script};
use self::name::is_replaceable;
use super::Service;
use super::method::Method;
use super::registry::Registry;
use crate::method::Secrecy;

pub use catalog::Device;
pub(crate) use catalog::{HookTarget, Link, Reach, S3Key, StoredS3Key, ring_zone};
pub(crate) use define::DefinitionName;
pub use define::slot;
pub(crate) use route::params_of;
pub use show::exported_text;

pub use self::name::check_name_available;

/// The service's state for running scripts.
#[derive(Default)]
pub(super) struct ScriptState {
    /// The most recently parsed program, and its catalog.
    parsed: Mutex<(Arc<Program>, Arc<Catalog>)>,
    budgets: Mutex<Budgets>,
    log: log::Log,
    registry: Mutex<Registry>,
    turns: turn::Turns,
    unsettled: settle::Unsettled,
    /// For each timer or trigger, the revision of the claim that this board found at its last
    /// attempt.
    claims: Mutex<BTreeMap<String, Revision>>,
    hook_usages: Mutex<hook::Usages>,
    /// The number of secrets that this process has generated.
    secrets_made: AtomicU64,
}

/// The part of a service that resolves names, and runs scripts and rules.
#[derive(Clone, Copy)]
pub struct Scripts<'a> {
    service: &'a Service,
    state: &'a ScriptState,
}

/// The result of resolving a method name.
#[derive(Clone)]
pub(super) struct Callee {
    /// The alias through which the target was reached, if any.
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
    /// Returns the scope that a caller needs.
    pub(super) fn scope(&self) -> Scope {
        match &self.target {
            Target::BuiltIn(method) => method.scope,
            Target::Script(script) => script.scope,
        }
    }

    /// Returns whether this is a built-in method whose changes count as writes.
    fn is_built_in_write(&self) -> bool {
        matches!(&self.target, Target::BuiltIn(method) if method.changes()) && !self.is_for_delays()
    }

    /// Returns whether GET may call it. Scripts are excluded: they may write, and any web page can
    /// make a browser send a GET.
    pub(super) fn allows_get(&self) -> bool {
        matches!(&self.target, Target::BuiltIn(method) if method.allows_get())
    }

    /// Returns the built-in method, or `None` for a script.
    pub(super) fn built_in(&self) -> Option<&'static Method> {
        match &self.target {
            Target::BuiltIn(method) => Some(method),
            Target::Script(_) => None,
        }
    }

    /// Returns the method's name if it takes or returns a secret.
    pub(super) fn secret(&self) -> Option<&'static str> {
        match &self.target {
            Target::BuiltIn(method) if method.secrecy == Secrecy::Secret => Some(method.name),
            _ => None,
        }
    }

    /// Returns the label used in metrics.
    pub(super) fn label(&self) -> &'static str {
        match &self.target {
            Target::BuiltIn(method) => method.name,
            Target::Script(_) => "script",
        }
    }
}

impl Service {
    /// Returns the part that resolves names, and runs scripts and rules.
    pub fn scripts(&self) -> Scripts<'_> {
        Scripts {
            service: self,
            state: &self.shared.scripts,
        }
    }

    pub(crate) fn program_alerts(&self) -> alert::ProgramAlerts<'_> {
        alert::ProgramAlerts(self)
    }

    pub(crate) fn simulation<'a>(&'a self, dry: &'a DryRunState) -> dry_run::Simulation<'a> {
        dry_run::Simulation { service: self, dry }
    }

    pub(crate) fn secrets(&self) -> exposure::Secrets<'_> {
        exposure::Secrets(self)
    }

    /// Returns the catalog of the current program, or `None` if nothing is defined.
    fn catalog(&self) -> Option<Arc<Catalog>> {
        let program = self.env().program.borrow();
        if program.entries.is_empty() {
            return None;
        }
        let mut parsed = lock(&self.scripts().state.parsed);
        if !Arc::ptr_eq(&parsed.0, &program) {
            *parsed = (program.clone(), Arc::new(Catalog::read(&program)));
        }
        Some(parsed.1.clone())
    }
}

impl Scripts<'_> {
    /// Resolves a name, in this order: a built-in method that cannot be replaced, a script, any
    /// other built-in method, an alias, a built-in method with hyphens in its name. A leading
    /// underscore selects the built-in method.
    pub(super) fn resolve(&self, name: &str) -> Option<Callee> {
        let built_in = self.service.table().find(name);
        let is_free = match &built_in {
            Some(method) => is_replaceable(method) && !name.starts_with('_'),
            None => true,
        };
        let catalog = if is_free {
            self.service.catalog()
        } else {
            None
        };
        let script = |name: &str| catalog.as_ref()?.scripts.get(name).cloned();
        if let Some(script) = script(name) {
            return Some(Callee {
                alias: None,
                target: Target::Script(script),
            });
        }
        let alias = catalog
            .as_ref()
            .and_then(|catalog| catalog.aliases.get(name));
        if let Some(method) = built_in {
            return Some(Callee {
                alias: None,
                target: Target::BuiltIn(method),
            });
        }
        let Some(alias) = alias.cloned() else {
            let is_free = !self.is_defined(name) || name.starts_with('_');
            return is_free
                .then(|| self.service.table().find_spelt(name))?
                .map(Callee::from);
        };
        let target = match script(&alias.method) {
            Some(script) => Target::Script(script),
            None => Target::BuiltIn(self.service.table().find_spelt(&alias.method)?),
        };
        Some(Callee {
            alias: Some(alias),
            target,
        })
    }

    /// Returns whether a method or alias of this name is defined. If the name does not resolve, the
    /// definition is paused.
    pub(super) fn is_defined(&self, name: &str) -> bool {
        let program = self.service.env().program.borrow().clone();
        let found = program.get(Namespace::Named, name);
        found.is_some_and(|(it, _)| matches!(it.kind, Kind::Method | Kind::Alias))
    }

    /// Returns the method, script or alias whose name is closest to a misspelt one.
    pub(super) fn nearest(&self, name: &str) -> Option<String> {
        let catalog = self.service.catalog().unwrap_or_default();
        let defined = catalog.scripts.keys().chain(catalog.aliases.keys());
        let built_in = self.service.table().nearest(name);
        let found = built_in.or_else(|| nearest(name, defined.map(AsRef::as_ref)));
        found.map(str::to_owned)
    }
}
