//! Programs on the LAN that a ring with an owner refuses, and that may be the owner's own.

use serde_json::json;

use crate::health::alert::{Action, Alert, AlertKind as K, Subject};
use crate::health::board::Reader;
use crate::health::wording::{Wording, some_of};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Guest {
    /// Unauthenticated clients have tried to read keys below these prefixes.
    Reads { prefixes: Vec<String> },
    /// Programs have tried to use these buckets with the S3 key of open rings.
    OpenKey { buckets: Vec<String> },
}

impl Guest {
    pub(super) fn describe(&self, _: Reader<'_>) -> Alert {
        match self {
            Guest::Reads { prefixes } => {
                let listed = some_of(prefixes.iter().map(|it| format!("'{it}'")), prefixes.len());
                let wording = Wording::new(
                    format!("A device on this network may not read the keys {listed}"),
                    "If it is yours and those keys are no secret, publish them, and otherwise keep \
                     them private.",
                    "Anyone on the network can cause this report. `roundel share keys:PREFIX \
                     --public` lets them all read those keys, and `--private` ends the report. A \
                     program that can send a token needs neither.",
                );
                let alert = Alert::new("reads_refused", K::ReadsRefused, "refused reads", wording);
                Alert {
                    data: Some(json!({"prefixes": prefixes})),
                    ..alert
                        .about(Subject::Setting(listed))
                        .with(Action::PublishKeys)
                        .degraded()
                }
            }
            Guest::OpenKey { buckets } => {
                let listed = some_of(buckets.iter().cloned(), buckets.len());
                let wording = Wording::new(
                    format!("A backup to {listed} is refused, because it has no S3 key of its own"),
                    "If the program is yours, create an S3 key under Access, and enter it there.",
                    "It uses the key 'roundel', which everybody knows. `roundel key s3` creates a \
                     key too.",
                );
                Alert::new(
                    "open_key_refused",
                    K::KeyRefused,
                    "s3 roundel refused",
                    wording,
                )
                .about(Subject::Setting(listed))
                .with(Action::ShowAccess)
            }
        }
    }
}
