//! The other rings of this cluster name that the owner keeps apart, so that they are no problem.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Service;
use crate::method::Method;
use roundel_base::call::{Call, Reply};

use super::{Setting, Settings, Table};
use crate::context::CallContext;
use crate::method::{Outcome, Part, unexpected_reply};
use crate::{methods, params};

/// The rings that are remembered. The oldest is dropped first.
const SEPARATE_MAX: usize = 16;

#[derive(Serialize, Deserialize)]
struct SeparateRings {
    rings: Vec<String>,
}

impl Setting for SeparateRings {
    const TABLE: Table = Table::SEPARATE_RINGS;
}

impl Settings<'_> {
    /// Returns the ids of the rings that are kept apart, oldest first.
    pub(crate) fn separate_rings(&self) -> Vec<String> {
        SeparateRings::get(&self.0.env().program.borrow(), "").map_or(Vec::new(), |it| it.rings)
    }
}

impl<'a> Part<'a> for Settings<'a> {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        Settings(service)
    }
}

methods! {
    /// Stops reporting the other rings of this name that are on the LAN now.
    keep_apart: Admin, Ring, Changes, Plain;
}

params! {
    struct KeepApart {
        /// true reports all other rings again
        undo: bool,
    }
}

/// The result of `keep_apart`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeptApart {
    pub names: Vec<String>,
}

async fn keep_apart(
    settings: Settings<'_>,
    params: KeepApart,
    _: &CallContext,
) -> Outcome<KeptApart> {
    let (mut setting, mut names) = (None, Vec::new());
    if !params.undo {
        let call = Call::OtherRings;
        let Reply::OtherRings(seen) = settings.0.board.call(call).await? else {
            return Err(unexpected_reply());
        };
        let mut rings = settings.separate_rings();
        for other in seen {
            rings.retain(|it| *it != other.ring.to_string());
            rings.push(other.ring.to_string());
            names.push(other.name.to_string());
        }
        rings.drain(..rings.len().saturating_sub(SEPARATE_MAX));
        setting = Some(SeparateRings { rings });
    }
    if setting.is_none() || !names.is_empty() {
        settings.0.failover().store(setting).await?;
    }
    Ok(KeptApart { names })
}
