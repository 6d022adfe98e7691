//! The other rings of this cluster name that the owner keeps apart, so that they are no problem.

use serde::{Deserialize, Serialize};
use serde_json::json;

use roundel_base::call::{Call, Reply};

use super::{Setting, Settings, Table};
use crate::method::{Args, Outcome, encode_result, flag, unexpected_reply};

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

    /// Implements `keep_apart`.
    pub(crate) async fn keep_apart(&self, args: &Args<'_>) -> Outcome {
        let (mut setting, mut names) = (None, Vec::new());
        if !flag(args, "undo")? {
            let call = Call::OtherRings;
            let Reply::OtherRings(seen) = self.0.board.call(call).await? else {
                return Err(unexpected_reply());
            };
            let mut rings = self.separate_rings();
            for other in seen {
                rings.retain(|it| *it != other.ring.to_string());
                rings.push(other.ring.to_string());
                names.push(other.name.to_string());
            }
            rings.drain(..rings.len().saturating_sub(SEPARATE_MAX));
            setting = Some(SeparateRings { rings });
        }
        if setting.is_none() || !names.is_empty() {
            self.0.failover().store(setting).await?;
        }
        encode_result(&json!({"names": names}))
    }
}
