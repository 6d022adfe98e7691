//! Fits new definitions into the program that is there, and shows those that are.
//!
//! A definition that is set as it was shown changes nothing: `script push`, `script pause` and the
//! page rely on that. So the parts that are not shown are taken from the program: the headers, the
//! credentials, the address and parts of the URL of a device, and the rank of a route.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use roundel_base::endpoint::Name;
use roundel_base::program::{Definition, Kind, Program};

use super::book::{Device, Route};
use super::define::{HIDDEN, Made, Way};
use super::device::{credential, mask};
use crate::Failure;

/// Completes definitions, given in their author's order. `replace`: they are the whole program.
///
/// # Errors
/// One of them cannot work in this ring, or would destroy a definition of another kind.
pub(super) fn fit(
    made: &mut [Made],
    program: &Program,
    cluster: &Name,
    replace: bool,
) -> Result<(), Failure> {
    let mut ranks = ranks(made, program).into_iter();
    for made in made {
        let there = there(made, program);
        if !replace && there.is_some_and(|it| it.kind != made.kind) {
            return Err(Failure::params(format!(
                "'{}' names a definition of another kind: methods, timers, triggers and aliases \
                 share their names; choose another one, or remove that first",
                made.slot.name
            )));
        }
        if let Some(mut route) = read::<Route>(made.kind == Kind::Route, &made.text) {
            Way::parse(&route.dest, cluster)?;
            route.rank = ranks.next().expect("each route has a rank");
            made.text = text(&route);
        }
        if let Some(mut device) = read::<Device>(made.kind == Kind::Device, &made.text) {
            let about = format!("device '{}'", device.name);
            credential::check(&mut device).map_err(|it| it.about(&about))?;
            let stored = there.and_then(device_of);
            keep_secrets(&mut device, stored.clone())?;
            device.check_address(stored.as_ref())?;
            made.text = text(&device);
        }
        // Pausing must work where no engine does, or all workers are busy.
        if there.is_some_and(|it| unpaused(&it.text) == unpaused(&made.text)) {
            made.check.clear();
        }
    }
    Ok(())
}

/// A definition as it is shown. `masks_urls`: no board of the ring would store a masked URL.
pub(super) fn shown(definition: &Definition, masks_urls: bool) -> String {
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
    if masks_urls {
        device.url = device.url.as_deref().map(mask::url);
    }
    text(&device)
}

/// A definition as a backup holds it: with its secrets, and without what only this ring can use.
pub(super) fn exported(definition: &Definition) -> String {
    match device_of(definition) {
        Some(device) => text(&Device {
            address: None,
            ..device
        }),
        None => shown(definition, false),
    }
}

/// The route that a definition is.
pub(super) fn route_of(definition: &Definition) -> Option<Route> {
    read(definition.kind == Kind::Route, &definition.text)
}

fn device_of(definition: &Definition) -> Option<Device> {
    read(definition.kind == Kind::Device, &definition.text)
}

fn there<'a>(made: &Made, program: &'a Program) -> Option<&'a Definition> {
    Some(program.get(made.slot.shelf, &made.slot.name)?.0)
}

/// The ranks that these routes share out, rising: those that they have, and new ones after all.
fn ranks(made: &[Made], program: &Program) -> Vec<u64> {
    let routes = program.definitions().filter_map(|(_, it, _)| route_of(it));
    let mut highest = routes.map(|it| it.rank).max().unwrap_or_default();
    let mut ranks = Vec::new();
    for made in made.iter().filter(|it| it.kind == Kind::Route) {
        let known = there(made, program).and_then(route_of);
        highest += u64::from(known.is_none());
        ranks.push(known.map_or(highest, |it| it.rank));
    }
    ranks.sort_unstable();
    ranks
}

/// A secret stays with the address that it was given for.
fn keep_secrets(device: &mut Device, there: Option<Device>) -> Result<(), Failure> {
    if let Some(url) = &mut device.url {
        let stored = there.as_ref().and_then(|it| it.url.as_deref());
        *url = mask::restore_url(&device.name, url, stored)?;
    }
    let there = there.filter(|it| (&it.url, &it.usn) == (&device.url, &device.usn));
    for (name, value) in device.headers.iter_mut().filter(|(_, it)| *it == HIDDEN) {
        device.address = there.as_ref().and_then(|it| it.address);
        let kept = there.as_ref().and_then(|it| it.headers.get(name));
        *value = kept.cloned().ok_or_else(|| {
            Failure::params(format!(
                "header '{name}' of device '{}' is \"{HIDDEN}\", and the ring keeps no value for \
                 it at this address; write the value there",
                device.name
            ))
        })?;
    }
    credential::restore(device, there)
}

/// The members of a definition without `paused`.
pub(super) fn unpaused(text: &str) -> Option<Value> {
    let mut members: Value = serde_json::from_str(text).ok()?;
    members.as_object_mut()?.remove("paused");
    Some(members)
}

fn read<T: DeserializeOwned>(is_such: bool, text: &str) -> Option<T> {
    is_such.then(|| serde_json::from_str(text).ok()).flatten()
}

fn text(definition: &impl Serialize) -> String {
    serde_json::to_string(definition).expect("texts and numbers are JSON")
}
