//! The alerts for tokens that expire, and for a program that is near its limits.
//!
//! A board forgets the uses of tokens when it restarts, which therefore resolves nothing.

use std::collections::BTreeMap;

use roundel_base::limit;
use roundel_base::program::Kind;
use roundel_base::time::WallTime;

use super::bucket::KEYS_MAX;
use super::catalog::{LIMITED, ListedToken};
use crate::health::{Alert, AlertKind, Report, Subject};
use crate::{Backend, Service};

/// The owner is warned in the last quarter of a token's life, and at most this long before its end.
const WARNING_MS_MAX: u64 = 7 * 86_400_000;

/// The source of the program's alerts.
pub(crate) struct ProgramAlerts<'a, B>(pub(super) &'a Service<B>);

/// A named token with an expiry.
struct Expiring {
    name: String,
    id: String,
    end_ms: u64,
    warning_ms: u64,
}

impl<B: Backend> ProgramAlerts<'_, B> {
    /// Returns whether the use of some token would be a problem now.
    pub(crate) fn has_expiring_token(&self) -> bool {
        let now_ms = self.0.now().wall.0;
        self.tokens()
            .iter()
            .any(|it| it.end_ms <= now_ms + it.warning_ms)
    }

    /// Adds the alerts. `uses` says of each token in use whether it was refused.
    pub(crate) fn add(&self, uses: &mut BTreeMap<String, bool>, report: &mut Report) {
        let (tokens, now_ms) = (self.tokens(), self.0.now().wall.0);
        uses.retain(|id, _| tokens.iter().any(|it| it.id == *id));
        for Expiring {
            name,
            id,
            end_ms,
            warning_ms,
        } in tokens
        {
            let [expires, refused] = ["expires", "refused"].map(|it| format!("token {id} {it}"));
            let is_near = end_ms <= now_ms + warning_ms;
            let time = format!("{:.16} UTC", WallTime(end_ms).to_string());
            report.undecided.push(format!("token {id}"));
            let (kind, key, fact) = match uses.get(&id) {
                Some(true) => (
                    AlertKind::TokenRefused,
                    refused,
                    "is refused, because it expired",
                ),
                Some(false) if is_near => (
                    AlertKind::TokenExpires,
                    expires,
                    "is in use, and its expiry is",
                ),
                _ => continue,
            };
            let text = format!(
                "The token {name} {fact} at {time}. Give its program one with a new name, and \
                 revoke this one under Access or with `roundel key token --remove {name}`."
            );
            report
                .alerts
                .push(Alert::new(kind, Subject::Setting(name), key, text));
        }
        report.alerts.extend(self.limits().into_iter().flatten());
    }

    fn tokens(&self) -> Vec<Expiring> {
        let all = self.0.settings().list_versions::<ListedToken>().into_iter();
        let expiring = all.filter_map(|(token, version)| {
            let end_ms = token.expires?.saturating_mul(1_000);
            Some(Expiring {
                name: token.name.to_string(),
                id: token.id.trim_start_matches(LIMITED).to_owned(),
                end_ms,
                warning_ms: WARNING_MS_MAX.min(end_ms.saturating_sub(version.stamp.wall_ms()) / 4),
            })
        });
        expiring.collect()
    }

    fn limits(&self) -> [Option<Alert>; 4] {
        let program = self.0.env().program.borrow().clone();
        let all = || program.definitions().map(|it| it.1);
        let bytes = all().map(|it| it.text.len()).sum();
        let keys = all().filter(|it| it.kind == Kind::S3Key).count();
        let unused = "Remove unused scripts, tokens and keys under Automations and Access.";
        let collect = "Removed ones are freed once every board is online and updated.";
        [
            (
                "definitions",
                (all().count(), limit::DEFINITIONS_MAX),
                unused,
            ),
            (
                "bytes of definitions",
                (bytes, limit::PROGRAM_BYTES_MAX),
                unused,
            ),
            (
                "S3 keys",
                (keys, KEYS_MAX),
                "See `roundel key s3 --list`, and remove unused ones.",
            ),
            (
                "names",
                (program.entries.len(), limit::DEFINED_NAMES_MAX),
                collect,
            ),
        ]
        .map(|(table, usage, remedy)| Alert::near_limit(table, usage, remedy))
    }
}
