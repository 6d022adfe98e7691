//! The alerts for tokens that end, and for a program that is near its limits.
//!
//! A board forgets the uses of tokens when it restarts, which therefore resolves nothing.

use std::collections::BTreeMap;

use roundel_base::limit;
use roundel_base::program::Kind;
use roundel_base::time::WallTime;
use roundel_security::key::Kid;

use super::bucket::KEYS_MAX;
use super::catalog::{LIMITED, ListedToken};
use crate::Service;
use crate::health::{Alert, AlertKind, Report, Subject};
use crate::setting::Setting;

/// The owner is warned in the last quarter of a token's life, and at most this long before its end.
const WARNING_MS_MAX: u64 = 7 * 86_400_000;

/// The source of the program's alerts.
pub(crate) struct ProgramAlerts<'a>(pub(super) &'a Service);

/// A named token.
struct Named {
    name: String,
    id: String,
    /// Describes its end, if that is near or past.
    end: Option<String>,
}

impl ProgramAlerts<'_> {
    /// Returns whether the use of some token would be a problem now.
    pub(crate) fn has_expiring_token(&self) -> bool {
        self.tokens().iter().any(|token| token.end.is_some())
    }

    /// Adds the alerts. `uses` says of each token in use whether it was refused.
    pub(crate) fn add(&self, uses: &mut BTreeMap<String, bool>, report: &mut Report) {
        let tokens = self.tokens();
        uses.retain(|id, _| tokens.iter().any(|token| token.id == *id));
        for Named { name, id, end } in tokens {
            report.undecided.push(format!("token {id}"));
            let (kind, state, fact) = match (uses.get(&id), end) {
                (Some(true), Some(end)) => (
                    AlertKind::TokenRefused,
                    "refused",
                    format!("is refused, because {end}"),
                ),
                (Some(false), Some(end)) => (
                    AlertKind::TokenExpires,
                    "expires",
                    format!("is in use, but {end}"),
                ),
                _ => continue,
            };
            let remedy = match name.starts_with("login-") {
                true => "Run `roundel login` again on its computer",
                false => "Give its program one with a new name",
            };
            let text = format!(
                "The token {name} {fact}. {remedy}. Then revoke this one under Access, or with \
                 `roundel key token --remove {name}`."
            );
            let key = format!("token {id} {state}");
            report
                .alerts
                .push(Alert::new(kind, Subject::Setting(name), key, text));
        }
        report.alerts.extend(self.limits().into_iter().flatten());
    }

    fn tokens(&self) -> Vec<Named> {
        let (program, keys) = (self.0.env().program.borrow().clone(), self.0.keys());
        let named = program
            .definitions()
            .filter_map(|(slot, definition, version)| {
                let token = ListedToken::read(slot, definition)?;
                let (keyring, kid) = (keys.keyring.as_ref()?, Kid(definition.author.key));
                let end = match keyring.find(&kid) {
                    None => Some("its cluster key was replaced".into()),
                    Some(key) if key.epoch() < keyring.current.epoch() => {
                        Some("it ends within a day, with the old cluster key".into())
                    }
                    Some(_) => self.near_expiry(&token, version.stamp.wall_ms()),
                };
                let id = token.id.trim_start_matches(LIMITED).to_owned();
                Some(Named {
                    name: token.name.to_string(),
                    id,
                    end,
                })
            });
        named.collect()
    }

    fn near_expiry(&self, token: &ListedToken, created_ms: u64) -> Option<String> {
        let (end_ms, now_ms) = (token.expires?.saturating_mul(1_000), self.0.now().wall.0);
        let warning_ms = WARNING_MS_MAX.min(end_ms.saturating_sub(created_ms) / 4);
        let verb = if end_ms <= now_ms {
            "expired"
        } else {
            "expires"
        };
        (end_ms <= now_ms + warning_ms)
            .then(|| format!("it {verb} at {:.16} UTC", WallTime(end_ms).to_string()))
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
