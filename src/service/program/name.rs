//! The names that the owner's methods and aliases share with built-in methods.
//!
//! A built-in method wins. A definition may still have its name, because it is older than that
//! method, or comes from a backup of such a ring. It is then kept and reported.

use roundel_base::program::Kind;

use crate::method::{Method, Table};
use crate::{Failure, Service};

/// Built-in methods that a script may replace, since roundel does not rely on them.
const REPLACEABLE: [&str; 4] = ["echo", "set_registry", "get_registry", "remove_registry"];

/// Returns whether a script may take the name of this built-in method.
pub(super) fn is_replaceable(method: &Method) -> bool {
    REPLACEABLE.contains(&method.name)
}

/// Checks that a method or an alias of this name would run.
///
/// # Errors
/// If a built-in method has the name.
pub fn check_name_available(name: &str, table: &Table) -> Result<(), Failure> {
    match table.find(name) {
        Some(method) if !is_replaceable(method) => Err(Failure::params(format!(
            "'{name}' is a built-in method that the web page and command line rely on; choose \
             another name"
        ))),
        _ => Ok(()),
    }
}

/// Checks the name of a new method or alias. One that spells a built-in method with hyphens would
/// run, but its callers would reach the built-in method once it is removed.
pub(super) fn check_new_name(name: &str, table: &Table) -> Result<(), Failure> {
    check_name_available(table.find_spelt(name).map_or(name, |it| it.name), table)
}

/// Returns the methods and aliases that do not run, because built-in methods have their names.
pub(super) fn taken_names(service: &Service) -> Vec<String> {
    let program = service.env().program.borrow().clone();
    let callable = (program.definitions())
        .filter(|(_, it, _)| matches!(it.kind, Kind::Method | Kind::Alias))
        .map(|(slot, ..)| &slot.name);
    let taken = callable.filter(|name| check_name_available(name, service.table()).is_err());
    taken.cloned().collect()
}

/// Returns whether this is the name of both a built-in method and one of the owner's.
pub(super) fn is_taken(service: &Service, name: &str) -> bool {
    service.scripts().is_defined(name) && check_name_available(name, service.table()).is_err()
}

/// Refuses a taken name to a rule, a route or an alias. They were written for the owner's method:
/// `shut_down_machine` may have meant a computer.
pub(super) fn check_not_taken(service: &Service, name: &str) -> Result<(), Failure> {
    match is_taken(service, name) {
        true => Err(Failure::params(format!(
            "'{name}' is both a built-in method and one of yours, so neither has run; give yours \
             another name"
        ))),
        false => Ok(()),
    }
}
