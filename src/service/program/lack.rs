//! Finds definitions that name what is not defined: a misspelt method, or one that was removed.
//!
//! They are taken all the same, since a program may be defined in any order. Left alone, a route
//! would never run and never fail, and a daily timer would be reported after three days.

use roundel_base::call::Trouble;
use roundel_base::endpoint::Name;
use roundel_base::program::{Kind, Program, Shelf};
use roundel_proto::program::new_feature;

use super::book::{Alias, Job, Route, read};
use super::define::{Made, Way};
use crate::journal::EVENTS;
use crate::{Backend, Service};

impl<B: Backend> Service<B> {
    /// The definitions that run and lack something; none: there is no such.
    pub(crate) fn names_unknown(&self) -> Option<Trouble> {
        let book = self.book()?;
        let lacking = book.lacking.get_or_init(|| {
            let program = self.facts().program.borrow().clone();
            let lacking = program.definitions().filter_map(|(slot, it, _)| {
                Some((slot.name.clone(), self.lack(&program, it.kind, &it.text)?))
            });
            lacking.collect()
        });
        (!lacking.is_empty()).then(|| Trouble::NamesUnknown(lacking.clone()))
    }

    /// The definitions that these boards, which lack protocol 5, cannot read.
    pub(crate) fn definitions_unreadable(&self, outdated: &[Name]) -> Option<Trouble> {
        let book = self.book().filter(|_| !outdated.is_empty())?;
        let definitions = book.needing_protocol_5.get_or_init(|| {
            let program = self.facts().program.borrow().clone();
            let new = program
                .definitions()
                .filter(|(_, it, _)| new_feature(it).is_some());
            new.map(|(slot, ..)| slot.name.clone()).collect()
        });
        (!definitions.is_empty()).then(|| Trouble::DefinitionsUnreadable {
            boards: outdated.iter().map(Name::to_string).collect(),
            definitions: definitions.clone(),
        })
    }

    /// The warning for a new definition that names an unknown method or has a doubtful zone.
    pub(super) fn warning(&self, made: &Made) -> Option<String> {
        let program = self.facts().program.borrow().clone();
        let of_zone = super::schedule::warning(made.kind, &made.text, &program);
        let Some(name) = self.lack(&program, made.kind, &made.text) else {
            return of_zone;
        };
        let hint = self.nearest(&name);
        let hint = hint.map_or(String::new(), |known| format!("; did you mean '{known}'?"));
        let of_zone = of_zone.map_or(String::new(), |warning| format!("{warning}; and "));
        Some(format!(
            "{of_zone}this does nothing until '{name}' is defined{hint}"
        ))
    }

    /// The first name that a definition cannot use. A paused one lacks none.
    fn lack(&self, program: &Program, kind: Kind, text: &str) -> Option<String> {
        let is = |name: &str, kinds: &[Kind]| {
            let found = program.get(Shelf::Named, name);
            found.is_some_and(|(it, _)| kinds.contains(&it.kind))
        };
        let uncallable = |name: String, kinds: &[Kind]| {
            (self.table().find(&name).is_none() && !is(&name, kinds)).then_some(name)
        };
        let name = match kind {
            Kind::Timer | Kind::Trigger => {
                let job = read::<Job>(text).filter(|it| !it.paused)?;
                uncallable(job.method?, &[Kind::Method, Kind::Alias])
            }
            Kind::Alias => {
                let alias = read::<Alias>(text).filter(|it| !it.paused)?;
                uncallable(alias.method, &[Kind::Method])
            }
            Kind::Route => {
                let Route { src, dest, .. } = read::<Route>(text).filter(|it| !it.paused)?;
                // Routes follow a method by its own name, whatever it was called by.
                let happens = self.table().find(&src).is_some_and(|it| it.name == src)
                    || is(&src, &[Kind::Method, Kind::Timer, Kind::Trigger])
                    || EVENTS.contains(&src.as_str());
                let way = Way::parse(&dest, &self.facts().cluster_name).ok()?;
                match happens {
                    true => uncallable(way.method, &[Kind::Method, Kind::Alias]),
                    false => Some(src),
                }
            }
            Kind::Method | Kind::Device | Kind::Zone => None,
        };
        name.map(|name| name.chars().take(64).collect())
    }
}
