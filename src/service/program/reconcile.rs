//! Reconciles new definitions with the stored program, and renders stored ones for display.
//!
//! Setting a definition exactly as it was displayed changes nothing: `script push`, `script pause`
//! and the web page rely on that. So the hidden parts are restored from the program: a device's
//! headers, credentials, address and parts of its URL, and a route's rank.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use roundel_base::endpoint::Name;
use roundel_base::program::{Definition, Kind, Program};

use super::catalog::{Device, Route};
use super::define::{Draft, HIDDEN, RouteTarget};
use super::device::{credential, mask};
use crate::Failure;

/// Completes drafts, given in their author's order. `replace` means that they are the whole
/// program.
///
/// # Errors
/// If a draft cannot work in this ring, or would overwrite a definition of another kind.
pub(super) fn reconcile(
    draft: &mut [Draft],
    program: &Program,
    cluster: &Name,
    replace: bool,
) -> Result<(), Failure> {
    let mut ranks = ranks(draft, program).into_iter();
    for draft in draft {
        let existing = existing(draft, program);
        if !replace && existing.is_some_and(|it| it.kind != draft.kind) {
            return Err(Failure::params(format!(
                "'{}' is already the name of another kind of definition: methods, timers, \
                 triggers and aliases share one namespace; choose another name, or remove that \
                 definition first",
                draft.slot.name
            )));
        }
        if let Some(mut route) = read::<Route>(draft.kind == Kind::Route, &draft.text) {
            RouteTarget::parse(&route.dest, cluster)?;
            route.rank = ranks.next().expect("each route has a rank");
            draft.text = text(&route);
        }
        if let Some(mut device) = read::<Device>(draft.kind == Kind::Device, &draft.text) {
            let about = format!("device '{}'", device.name);
            credential::check(&mut device).map_err(|it| it.about(&about))?;
            let stored = existing.and_then(device_of);
            restore_secrets(&mut device, stored.clone())?;
            device.check_address(stored.as_ref())?;
            draft.text = text(&device);
        }
        // Pausing must work without an engine, and while all workers are busy.
        if existing.is_some_and(|it| unpaused(&it.text) == unpaused(&draft.text)) {
            draft.check.clear();
        }
    }
    Ok(())
}

/// Renders a definition for display.
pub(super) fn displayed(definition: &Definition) -> String {
    if let Some(route) = route_of(definition) {
        return text(&Route { rank: 0, ..route });
    }
    if definition.kind != Kind::Device {
        return definition.text.clone();
    }
    let Some(mut device) = device_of(definition) else {
        return "{}".to_owned();
    };
    for value in device.headers.values_mut() {
        HIDDEN.clone_into(value);
    }
    for (_, value) in device.credentials_mut() {
        HIDDEN.clone_into(value);
    }
    device.address = None;
    device.url = device.url.as_deref().map(mask::url);
    text(&device)
}

/// Renders a definition for a backup: with its secrets, and without the parts that only this ring
/// can use.
pub(super) fn exported(definition: &Definition) -> String {
    match device_of(definition) {
        Some(device) => text(&Device {
            address: None,
            ..device
        }),
        None => displayed(definition),
    }
}

/// Parses a definition as a route, if it is one.
pub(super) fn route_of(definition: &Definition) -> Option<Route> {
    read(definition.kind == Kind::Route, &definition.text)
}

fn device_of(definition: &Definition) -> Option<Device> {
    read(definition.kind == Kind::Device, &definition.text)
}

fn existing<'a>(draft: &Draft, program: &'a Program) -> Option<&'a Definition> {
    Some(program.get(draft.slot.shelf, &draft.slot.name)?.0)
}

/// Returns the ranks to distribute among these routes, ascending: their current ranks, and for new
/// routes ranks above all others.
fn ranks(draft: &[Draft], program: &Program) -> Vec<u64> {
    let routes = program.definitions().filter_map(|(_, it, _)| route_of(it));
    let mut highest = routes.map(|it| it.rank).max().unwrap_or_default();
    let mut ranks = Vec::new();
    for draft in draft.iter().filter(|it| it.kind == Kind::Route) {
        let known = existing(draft, program).and_then(route_of);
        highest += u64::from(known.is_none());
        ranks.push(known.map_or(highest, |it| it.rank));
    }
    ranks.sort_unstable();
    ranks
}

/// Restores masked secrets. A secret is only restored for the address that it was given for.
fn restore_secrets(device: &mut Device, existing: Option<Device>) -> Result<(), Failure> {
    if let Some(url) = &mut device.url {
        let stored = existing.as_ref().and_then(|it| it.url.as_deref());
        *url = mask::restore_url(&device.name, url, stored)?;
    }
    let existing = existing.filter(|it| (&it.url, &it.usn) == (&device.url, &device.usn));
    for (name, value) in device.headers.iter_mut().filter(|(_, it)| *it == HIDDEN) {
        device.address = existing.as_ref().and_then(|it| it.address);
        let stored_value = existing.as_ref().and_then(|it| it.headers.get(name));
        *value = stored_value.cloned().ok_or_else(|| {
            Failure::params(format!(
                "header '{name}' of device '{}' is the placeholder \"{HIDDEN}\", but no value is \
                 stored for it at this address; give the real value",
                device.name
            ))
        })?;
    }
    credential::restore(device, existing)
}

/// Returns the members of a definition without `paused`.
pub(super) fn unpaused(text: &str) -> Option<Value> {
    let mut members: Value = serde_json::from_str(text).ok()?;
    members.as_object_mut()?.remove("paused");
    Some(members)
}

fn read<T: DeserializeOwned>(is_kind: bool, text: &str) -> Option<T> {
    is_kind.then(|| serde_json::from_str(text).ok()).flatten()
}

fn text(definition: &impl Serialize) -> String {
    serde_json::to_string(definition).expect("a definition can be written as JSON")
}
