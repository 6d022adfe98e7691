//! Round's vector time: the member `vts`, of the form `{"board id": number}`, which accompanies
//! `ts`.

use std::collections::BTreeMap;
use std::fmt::Write;

use roundel_base::id::Id;

use super::scan::Json;

/// Most boards in one vector time.
pub const BOARDS_MAX: usize = 64;
/// The largest integer up to which JSON numbers are exact.
const NUMBER_MAX: u64 = 1 << 53;

/// A vector time: one logical timestamp per board.
pub type Stamps = BTreeMap<Id, u64>;

/// Parses a vector time. Returns `None` if it is invalid.
pub(super) fn read(json: Json<'_>) -> Option<Stamps> {
    let members = json.members()?;
    if members.len() > BOARDS_MAX {
        return None;
    }
    let stamp = |(id, number): (std::borrow::Cow<'_, str>, Json<'_>)| {
        let number = number.as_u64().filter(|number| *number <= NUMBER_MAX)?;
        Some((id.parse().ok()?, number))
    };
    members.into_iter().map(stamp).collect()
}

/// Appends a comma and the member `vts`.
pub(super) fn push(out: &mut String, stamps: &Stamps) {
    out.push_str(r#","vts":{"#);
    for (index, (id, number)) in stamps.iter().enumerate() {
        let comma = if index > 0 { "," } else { "" };
        write!(out, r#"{comma}"{id}":{number}"#).expect("writing to a String cannot fail");
    }
    out.push('}');
}
