//! Finds definitions that refer to an undefined name: a misspelt method, or one that was removed.
//!
//! Such definitions are accepted, since a program may be defined in any order. Without this check,
//! a route would never run and never fail, and a daily timer would be reported only after three
//! days.

use super::Scripts;
use roundel_base::health::{Problem, Script};
use roundel_base::program::{Kind, Namespace, Program};

use super::catalog::{Alias, Route, Rule, read};
use super::define::{Draft, RouteTarget};
use crate::journal::EVENTS;

impl Scripts<'_> {
    /// Returns a problem that lists the active definitions with undefined names, if there are any.
    pub(crate) fn names_unknown(&self) -> Option<Problem> {
        let catalog = self.service.catalog()?;
        let unresolved = catalog.unresolved.get_or_init(|| {
            let program = self.service.env().program.borrow().clone();
            let unresolved = program.definitions().filter_map(|(slot, it, _)| {
                Some((
                    slot.name.clone(),
                    self.first_unresolved(&program, it.kind, &it.text)?,
                ))
            });
            unresolved.collect()
        });
        (!unresolved.is_empty()).then(|| Script::NamesUnknown(unresolved.clone()).into())
    }

    /// Returns a problem that lists the definitions whose names are taken, if there are any.
    pub(crate) fn names_taken(&self) -> Option<Problem> {
        let names = super::name::taken_names(self.service);
        (!names.is_empty()).then(|| Script::NamesTaken(names).into())
    }

    /// Returns the warning for a new definition that names an unknown method or has a suspicious
    /// zone.
    pub(super) fn warning(&self, draft: &Draft) -> Option<String> {
        if matches!(draft.kind, Kind::Method | Kind::Alias)
            && super::name::is_taken(self.service, &draft.slot.name)
        {
            return Some("this does not run, because a built-in method has its name".to_owned());
        }
        let program = self.service.env().program.borrow().clone();
        let zone_warning = super::schedule::warning(draft.kind, &draft.text, &program);
        let Some(name) = self.first_unresolved(&program, draft.kind, &draft.text) else {
            return zone_warning;
        };
        let hint = self.nearest(&name);
        let hint = hint.map_or(String::new(), |known| format!("; did you mean '{known}'?"));
        let zone_warning = zone_warning.map_or(String::new(), |warning| format!("{warning}; and "));
        Some(format!(
            "{zone_warning}this does nothing until '{name}' is defined{hint}"
        ))
    }

    /// Returns the first undefined name in a definition. A paused definition has none.
    fn first_unresolved(&self, program: &Program, kind: Kind, text: &str) -> Option<String> {
        let is = |name: &str, kinds: &[Kind]| {
            let found = program.get(Namespace::Named, name);
            found.is_some_and(|(it, _)| kinds.contains(&it.kind))
        };
        let uncallable = |name: String, kinds: &[Kind]| {
            (self.service.table().find_spelt(&name).is_none() && !is(&name, kinds)).then_some(name)
        };
        let name = match kind {
            Kind::Timer | Kind::Trigger => {
                let rule = read::<Rule>(text).filter(|it| !it.paused)?;
                uncallable(rule.method?, &[Kind::Method, Kind::Alias])
            }
            Kind::Alias => {
                let alias = read::<Alias>(text).filter(|it| !it.paused)?;
                uncallable(alias.method, &[Kind::Method])
            }
            Kind::Route => {
                let Route { src, dest, .. } = read::<Route>(text).filter(|it| !it.paused)?;
                // Routes follow a method by its canonical name, whichever name it was called by.
                let source_exists = self
                    .service
                    .table()
                    .find(&src)
                    .is_some_and(|it| it.name == src)
                    || is(&src, &[Kind::Method, Kind::Timer, Kind::Trigger])
                    || EVENTS.contains(&src.as_str());
                let target = RouteTarget::parse(&dest, &self.service.env().cluster_name).ok()?;
                match source_exists {
                    true => uncallable(target.method, &[Kind::Method, Kind::Alias]),
                    false => Some(src),
                }
            }
            Kind::Method
            | Kind::Device
            | Kind::Zone
            | Kind::Token
            | Kind::Hook
            | Kind::Label
            | Kind::S3Key
            | Kind::PublicBucket
            | Kind::Site
            | Kind::SiteBoards
            | Kind::Copy
            | Kind::Council => None,
        };
        name.map(|name| name.chars().take(64).collect())
    }
}
