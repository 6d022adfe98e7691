//! The data of a counter, a set or a map: lanes and entries, or a counter's totals by node.

use std::fmt::Write;

use bytes::Bytes;

use roundel_base::merge::{Actor, Entry, Field, Kind, Lane, Merged, Part};
use roundel_base::version::Stamp;
use roundel_wire::jsonrpc::Json;

use super::object::{Object, Parsed, Shape, nanos_of, quoted, wrong};

const DATA: Shape = Shape {
    subject: "the data of a merged value",
    members: "lanes, entries, since, born, p, n, version",
};
const LANE: Shape = Shape {
    subject: "a lane",
    members: "actor, from, to, plus, minus, born, last",
};
const ENTRY: Shape = Shape {
    subject: "an entry",
    members: "actor, number, name, value, timestamp",
};
/// More valid lanes or entries than this do not fit in a message, so a longer list is refused for
/// one of its first elements.
const LIST_MAX: usize = 65_536;

/// Parses the data of a delta with this type and timestamp into a valid state.
pub(super) fn parse(kind: Kind, data: Json<'_>, stamp: Stamp) -> Parsed<Merged> {
    let data = Object::parse(data, &DATA)?;
    let blank = Lane {
        from: 0,
        to: 0,
        plus: 0,
        minus: 0,
        born: data.stamp_or("born", stamp)?,
        last: stamp,
    };
    // Each lane and entry begins as a part of its own, and validation combines them.
    let mut parts = Vec::new();
    let mut add = |actor: &str, lanes, entries| {
        parts.push(Part {
            kind,
            actor: Actor::named(actor),
            lanes,
            entries,
        });
    };
    let has_totals = data.get("p").or(data.get("n")).is_some();
    match (has_totals, data.get("lanes")) {
        (true, None) if kind == Kind::Counter => totals(&data, blank, &mut |node, lane| {
            add(node, vec![lane], Vec::new());
        })?,
        (false, Some(_)) => {}
        _ => {
            return Err(wrong(
                "data",
                "an object with lanes, or for a counter with p and n",
            ));
        }
    }
    for json in list(&data, "lanes")? {
        let object = Object::parse(json, &LANE)?;
        let lane = lane(&object, blank)?;
        add(&object.required_text("actor")?, vec![lane], Vec::new());
    }
    for json in list(&data, "entries")? {
        let object = Object::parse(json, &ENTRY)?;
        let entry = entry(&object, stamp)?;
        add(&object.required_text("actor")?, Vec::new(), vec![entry]);
    }
    let since = data.stamp_or("since", Stamp(0))?;
    Ok(Merged { since, parts }.validated()?)
}

fn list<'a>(data: &Object<'a>, name: &'static str) -> Parsed<Vec<Json<'a>>> {
    let elements = data.get(name).map(|json| json.elements(LIST_MAX));
    elements
        .unwrap_or(Some(Vec::new()))
        .ok_or(wrong(name, "an array"))
}

/// Reads the totals of each node as one lane. The totals only grow, so their sum numbers the
/// node's changes.
fn totals(data: &Object<'_>, blank: Lane, add: &mut dyn FnMut(&str, Lane)) -> Parsed<()> {
    let (increments, mut decrements) = (data.numbers("p")?, data.numbers("n")?);
    let lane = |plus: u64, minus: u64| Lane {
        to: plus.saturating_add(minus),
        plus,
        minus,
        ..blank
    };
    for (node, plus) in increments {
        let at = decrements.iter().position(|(other, _)| *other == node);
        let minus = at.map_or(0, |at| decrements.swap_remove(at).1);
        add(&node, lane(plus, minus));
    }
    for (node, minus) in decrements {
        add(&node, lane(0, minus));
    }
    Ok(())
}

fn lane(object: &Object<'_>, blank: Lane) -> Parsed<Lane> {
    Ok(Lane {
        from: object.required_number("from")?,
        to: object.required_number("to")?,
        plus: object.number("plus")?.unwrap_or(0),
        minus: object.number("minus")?.unwrap_or(0),
        born: object.stamp_or("born", blank.born)?,
        last: object.stamp_or("last", blank.last)?,
    })
}

fn entry(object: &Object<'_>, stamp: Stamp) -> Parsed<Entry> {
    let stamp = object.stamp_or("timestamp", stamp)?;
    Ok(Entry {
        number: object.required_number("number")?,
        name: object.required_text("name")?.into_owned(),
        field: object.value("value").map(|json| Field {
            stamp,
            json: Bytes::copy_from_slice(json.text().as_bytes()),
        }),
    })
}

/// Returns the members of the data of a delta. All parts have the same type.
pub(super) fn emit(since: Stamp, parts: &[Part]) -> String {
    let (mut lanes, mut entries) = (String::new(), String::new());
    let mut has_entries = false;
    for part in parts {
        has_entries = part.kind != Kind::Counter;
        let actor = part.actor;
        for lane in &part.lanes {
            let Lane { from, to, .. } = lane;
            let _ = write!(lanes, "{{\"actor\":\"{actor}\",\"from\":{from},\"to\":{to}");
            if !has_entries {
                let _ = write!(lanes, ",\"plus\":{},\"minus\":{}", lane.plus, lane.minus);
            }
            let (born, last) = (nanos_of(lane.born), nanos_of(lane.last));
            let _ = write!(lanes, ",\"born\":{born},\"last\":{last}}},");
        }
        for entry in &part.entries {
            let (number, name) = (entry.number, quoted(&entry.name));
            let _ = write!(
                entries,
                "{{\"actor\":\"{actor}\",\"number\":{number},\"name\":{name}"
            );
            if let Some(field) = &entry.field {
                let (json, nanos) = (String::from_utf8_lossy(&field.json), nanos_of(field.stamp));
                let _ = write!(entries, ",\"value\":{json},\"timestamp\":{nanos}");
            }
            entries.push_str("},");
        }
    }
    // Both lists end with a comma, unless they are empty.
    lanes.pop();
    entries.pop();
    let mut members = format!("\"since\":{},\"lanes\":[{lanes}]", nanos_of(since));
    if has_entries {
        let _ = write!(members, ",\"entries\":[{entries}]");
    }
    members
}
