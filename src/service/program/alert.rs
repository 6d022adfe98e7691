//! The alerts for tokens and S3 keys, and for a program that is near its limits.
//!
//! A board forgets the uses of tokens when it restarts, which therefore resolves nothing.

use std::collections::BTreeMap;

use roundel_base::limit;
use roundel_base::program::Kind;
use roundel_base::time::WallTime;
use roundel_security::key::Kid;

use super::catalog::{LIMITED, ListedToken, StoredS3Key};
use super::s3_key::KEYS_MAX;
use crate::Service;
use crate::health::Report;
use crate::setting::Setting;
use roundel_base::health::{Access, Table, TokenEnd};

/// The owner is warned in the last quarter of a token's life, and at most this long before its end.
const WARNING_MS_MAX: u64 = 7 * 86_400_000;

/// The source of the program's alerts.
pub(crate) struct ProgramAlerts<'a>(pub(super) &'a Service);

/// A named token.
struct Named {
    name: String,
    id: String,
    /// Its end, if that is near or past.
    end: Option<TokenEnd>,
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
            if let Some((&is_refused, end)) = uses.get(&id).zip(end) {
                let is_login = name.starts_with("login-");
                report.add(Access::Token {
                    name,
                    id,
                    end,
                    is_refused,
                    is_login,
                });
            }
        }
        report.add_all(self.limits().into_iter().flatten());
    }

    /// Adds the S3 keys that are refused.
    pub(crate) fn add_s3_keys(&self, report: &mut Report) {
        let health = self.0.health();
        for key in self.0.settings().list::<StoredS3Key>() {
            let name = key.name.as_deref().unwrap_or(&key.access_key).to_owned();
            if !health.is_key_tried(&key.access_key) {
                report.undecided.push(Access::refusal_key(&key.access_key));
            } else if let Some(refusal) = health.key_refusal(&key.access_key) {
                report.add(Access::KeyRefused {
                    name,
                    access_key: key.access_key,
                    bucket: key.bucket,
                    refusal,
                });
            }
        }
    }

    fn tokens(&self) -> Vec<Named> {
        let (program, keys) = (self.0.env().program.borrow().clone(), self.0.keys());
        let named = program
            .definitions()
            .filter_map(|(slot, definition, version)| {
                let token = ListedToken::read(slot, definition)?;
                let (keyring, kid) = (keys.keyring.as_ref()?, Kid(definition.author.key));
                let end = match keyring.find(&kid) {
                    None => Some(TokenEnd::KeyReplaced),
                    Some(key) if key.epoch() < keyring.current.epoch() => Some(TokenEnd::KeyEnding),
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

    fn near_expiry(&self, token: &ListedToken, created_ms: u64) -> Option<TokenEnd> {
        let (end_ms, now_ms) = (token.expires?.saturating_mul(1_000), self.0.now().wall.0);
        let warning_ms = WARNING_MS_MAX.min(end_ms.saturating_sub(created_ms) / 4);
        (end_ms <= now_ms + warning_ms).then(|| TokenEnd::Expiry {
            time: format!("{:.16}", WallTime(end_ms).to_string()),
            is_past: end_ms <= now_ms,
        })
    }

    fn limits(&self) -> [Option<Access>; 4] {
        let program = self.0.env().program.borrow().clone();
        let all = || program.definitions().map(|it| it.1);
        let bytes = all().map(|it| it.text.len()).sum();
        let keys = all().filter(|it| it.kind == Kind::S3Key).count();
        [
            Access::near_limit(Table::Definitions, all().count(), limit::DEFINITIONS_MAX),
            Access::near_limit(Table::DefinitionBytes, bytes, limit::PROGRAM_BYTES_MAX),
            Access::near_limit(Table::S3Keys, keys, KEYS_MAX),
            Access::near_limit(
                Table::Names,
                program.entries.len(),
                limit::DEFINED_NAMES_MAX,
            ),
        ]
    }
}
