//! Selects the records to extract: the current files, those of a time, or all old versions.

use std::io;

use roundel_base::item::{Item, Key};
use roundel_base::object::history::{self, Head, LOG, Reason, TRASH, Trashed, VersionId};
use roundel_base::object::{Object, ObjectName, Stored, key};
use roundel_base::version::Stamp;
use roundel_runtime::store::extract::Extraction;

/// The files that are wanted.
#[derive(Clone, Copy, Debug)]
pub(super) enum Selection {
    Current,
    AsOf(Stamp),
    /// All versions that are not current.
    Old,
}

/// A record that may hold a file: its `BUCKET/KEY`, its id, and its object unless it is unreadable.
pub(super) type Found = (String, VersionId, Option<Object>);

pub(super) fn own_prefix(letter: &str, rest: &str) -> Vec<u8> {
    [&[Key::OWN_MARK], letter.as_bytes(), rest.as_bytes()].concat()
}

fn name_and_id(item: &Item) -> Option<(ObjectName, VersionId)> {
    let head = key::object_name(&item.key).map(|it| (it, VersionId::of(item.record.version)));
    head.or_else(|| history::entry_name(&item.key))
}

/// Returns the records of one name with this letter.
fn records(
    data: &Extraction,
    letter: &str,
    name: &ObjectName,
) -> impl Iterator<Item = Item> + use<> {
    let (end, most) = if letter == key::OBJECTS {
        ("", 1)
    } else {
        ("\0", usize::MAX)
    };
    let (all, name) = (
        data.items(&own_prefix(letter, &format!("{name}{end}"))),
        name.clone(),
    );
    all.take(most)
        .flatten()
        .filter(move |it| name_and_id(it).is_some_and(|it| it.0 == name))
}

/// Returns the names with this prefix of `BUCKET/KEY` that have a record. They may repeat.
pub(super) fn names(
    data: &Extraction,
    prefix: &str,
) -> impl Iterator<Item = io::Result<ObjectName>> + use<> {
    let all = [key::OBJECTS, LOG, TRASH].map(|it| data.items(&own_prefix(it, prefix)));
    let name = |item: Item| Some(name_and_id(&item)?.0);
    (all.into_iter().flatten()).filter_map(move |it| it.map(name).transpose())
}

/// Returns up to `most` different objects that a name has or had, the current one first.
pub(super) fn all_objects(data: &Extraction, name: &ObjectName, most: usize) -> Vec<Object> {
    let (letters, mut all) = ([key::OBJECTS, LOG, TRASH], Vec::new());
    for item in letters.into_iter().flat_map(|it| records(data, it, name)) {
        let object = (item.record.value.as_ref()).and_then(|it| history::object_of(&item.key, it));
        all.extend(object.flatten().filter(|it| !all.contains(it)));
        if all.len() == most {
            break;
        }
    }
    all
}

/// Returns the key of the record that a read of a name finds, now or at a time.
fn state(data: &Extraction, name: &ObjectName, time: Option<Stamp>) -> Option<(VersionId, Key)> {
    let is_lookup = |it: &Item| it.record.value.as_ref().is_some_and(Head::is_lookup);
    let id_of = |item: Item| {
        let (_, id) = name_and_id(&item)?;
        let trashed = key::rest(&item.key, TRASH)
            .and(item.record.value.as_ref())
            .and_then(Trashed::from_value);
        let is_void = match trashed.map(|it| it.reason) {
            Some(Reason::Deleted(at)) => Some(at) <= time,
            reason => reason == Some(Reason::Misdated) || id.is_misdated(item.record.version),
        };
        (!is_void && !is_lookup(&item) && time.is_none_or(|it| id.stamp <= it))
            .then_some((id, item.key))
    };
    let first = |letter| records(data, letter, name).find_map(id_of);
    match time {
        Some(_) => [key::OBJECTS, TRASH, LOG]
            .into_iter()
            .filter_map(first)
            .max(),
        None if records(data, key::OBJECTS, name).any(|it| is_lookup(&it)) => first(LOG),
        None => first(key::OBJECTS),
    }
}

/// Returns the selected records whose `BUCKET/KEY` has a prefix.
pub(super) fn select<'a>(
    data: &'a Extraction,
    prefix: &'a str,
    selection: Selection,
) -> impl Iterator<Item = io::Result<Found>> + 'a {
    let items = [key::OBJECTS, LOG, TRASH]
        .into_iter()
        .flat_map(move |it| data.items(&own_prefix(it, prefix)));
    let mut last: Option<(ObjectName, Option<(VersionId, Key)>)> = None;
    let time = match selection {
        Selection::AsOf(time) => Some(time),
        _ => None,
    };
    let mut choose = move |item: Item| {
        let ((name, id), value) = name_and_id(&item).zip(item.record.value.as_ref())?;
        let object = history::object_of(&item.key, value).map_or(Some(None), |it| it.map(Some))?;
        if last.as_ref().is_none_or(|it| it.0 != name) {
            last = Some((name.clone(), state(data, &name, time)));
        }
        let state = last.as_ref().and_then(|it| it.1.as_ref());
        let is_chosen = match selection {
            Selection::Old => {
                state.is_none_or(|it| it.0 != id) && key::object_name(&item.key).is_none()
            }
            _ => state.is_some_and(|it| it.1 == item.key),
        };
        is_chosen.then(|| (name.to_string(), id, object))
    };
    items.filter_map(move |item| item.map(&mut choose).transpose())
}
