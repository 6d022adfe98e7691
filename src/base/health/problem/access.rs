//! Credentials and notification targets that end, fail or are exposed; tables near their limits.

use serde::{Deserialize, Serialize};

use super::{ExposedSecret, SecretKind};
use crate::health::alert::{Action, Alert, AlertKind as K, Subject};
use crate::health::board::Reader;
use crate::health::wording::{Wording, sentences};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    /// A program uses a named token whose end is near or past.
    Token {
        name: String,
        id: String,
        end: TokenEnd,
        is_refused: bool,
        is_login: bool,
    },
    /// A program has proved the secret of an S3 key, and its last request was refused.
    KeyRefused {
        name: String,
        access_key: String,
        /// The only bucket of the key.
        bucket: Option<String>,
        refusal: Refusal,
    },
    /// These secrets of one kind are older than a revocation.
    Exposed {
        kind: SecretKind,
        secrets: Vec<ExposedSecret>,
    },
    /// The imported certificate ends on this date.
    Certificate { date: String, has_expired: bool },
    /// The deliveries to a target have failed this often in a row.
    TargetFails {
        name: String,
        id: String,
        failures: u32,
    },
    /// A table has reached four fifths of its limit.
    NearLimit {
        table: Table,
        used: usize,
        max: usize,
    },
}

/// A reason for which the ring refuses every request of a program that has an S3 key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// It uses HTTP without TLS, and the ring is private.
    PrivateRing,
    /// It sends the secret itself without TLS.
    PlainPassword,
    /// Its date differs from the ring's by too much.
    WrongClock,
    /// A reason that only a later release knows.
    #[serde(other)]
    Other,
}

impl Refusal {
    fn wording(self, name: &str) -> Wording {
        const USE_TLS: &str = "Change http:// to https:// in that program, and give it the \
                               certificate authority under Access.";
        const OPTIONS: &str = "A drive on Linux needs davs://, restic `--cacert FILE`, and rclone \
                               `--ca-cert FILE`.";
        let (cause, advice, details) = match self {
            Refusal::PrivateRing => (
                ", because a private ring needs https",
                USE_TLS,
                OPTIONS.to_owned(),
            ),
            Refusal::PlainPassword => (
                ", because it sends its password without https",
                USE_TLS,
                format!(
                    "Others on the network may have seen the password, so give the program a new \
                     key as well. {OPTIONS}"
                ),
            ),
            Refusal::WrongClock => (
                ", because a clock is wrong",
                "Correct the date, time and time zone of the computer on which it runs.",
                "It differs from the ring's by over 15 minutes. If it is right, check the clocks \
                 of the boards."
                    .to_owned(),
            ),
            Refusal::Other => ("", "See the error that the program shows.", String::new()),
        };
        let revoke = "If the program is no longer used, revoke its key under Access.";
        Wording::new(
            format!("A program with the S3 key {name} is refused{cause}"),
            advice,
            sentences([&details, revoke]),
        )
    }
}

/// The reason why a token ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenEnd {
    KeyReplaced,
    /// Its cluster key is valid for less than a day.
    KeyEnding,
    /// It has this time in UTC.
    Expiry {
        time: String,
        is_past: bool,
    },
}

/// A table of the ring's settings that has a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    Definitions,
    DefinitionBytes,
    Names,
    S3Keys,
    Targets,
    Sites,
}

impl Access {
    /// Returns the problem of a table, if it is near its limit.
    pub fn near_limit(table: Table, used: usize, max: usize) -> Option<Self> {
        (used * 5 >= max * 4).then_some(Access::NearLimit { table, used, max })
    }

    /// Returns the key of the problem of the target with this id.
    pub fn target_key(id: &str) -> String {
        format!("target {id}")
    }

    /// Returns the key of the problem that this S3 key is refused.
    pub fn refusal_key(access_key: &str) -> String {
        format!("s3 {access_key} refused")
    }

    // Long function: one arm for each problem.
    pub(super) fn describe(&self, _: Reader<'_>) -> Alert {
        match self {
            Access::Token {
                name,
                id,
                end,
                is_refused,
                is_login,
            } => {
                let end = match end {
                    TokenEnd::KeyReplaced => "its cluster key was replaced".to_owned(),
                    TokenEnd::KeyEnding => {
                        "it ends within a day, with the old cluster key".to_owned()
                    }
                    TokenEnd::Expiry {
                        time,
                        is_past: true,
                    } => format!("it expired at {time} UTC"),
                    TokenEnd::Expiry { time, .. } => format!("it expires at {time} UTC"),
                };
                let (advice, login) = match is_login {
                    true => (
                        "Log in again on its computer.",
                        "Run `roundel login` there.",
                    ),
                    false => (
                        "Choose Replace under Access, and enter the new token in the program.",
                        "",
                    ),
                };
                let revoke = format!(
                    "Then revoke this one under Access, or with `roundel key token --remove \
                     {name}`."
                );
                let wording = |fact| {
                    Wording::new(
                        format!("The token {name} {fact} {end}"),
                        advice,
                        sentences([login, &revoke]),
                    )
                };
                let alert = match is_refused {
                    true => Alert::new(
                        "token_refused",
                        K::TokenRefused,
                        format!("token {id} refused"),
                        wording("is refused, because"),
                    ),
                    false => Alert::new(
                        "token_expires",
                        K::TokenExpires,
                        format!("token {id} expires"),
                        wording("is in use, but"),
                    ),
                };
                alert
                    .about(Subject::Setting(name.clone()))
                    .with(Action::ReplaceToken)
            }
            Access::KeyRefused {
                name,
                access_key,
                refusal,
                ..
            } => {
                let key = Access::refusal_key(access_key);
                Alert::new("key_refused", K::KeyRefused, key, refusal.wording(name))
                    .about(Subject::Setting(name.clone()))
                    .with(Action::ShowAccess)
            }
            Access::Exposed { kind, secrets } => kind.describe(secrets),
            Access::Certificate { date, has_expired } => {
                let verb = if *has_expired { "expired" } else { "expires" };
                let wording = Wording::new(
                    format!("The imported certificate {verb} on {date}"),
                    "Renew it on the computer from which it was imported.",
                    "Then run `roundel certificate import` again. Programs that check it cannot \
                     connect after that date.",
                );
                Alert::new(
                    "certificate_expires",
                    K::CertificateExpires,
                    "certificate",
                    wording,
                )
            }
            Access::TargetFails { name, id, failures } => {
                let wording = Wording::new(
                    format!("Notifications to {name} have failed {failures} times"),
                    "See the reason under Settings on the web page.",
                    "`roundel notify list` shows it too.",
                );
                Alert::new(
                    "target_fails",
                    K::TargetFails,
                    Access::target_key(id),
                    wording,
                )
                .about(Subject::Setting(name.clone()))
                .with(Action::ShowSettings)
            }
            Access::NearLimit { table, used, max } => {
                let unused = "Remove unused scripts, tokens and keys under Automations and Access.";
                let (noun, advice, action) = match table {
                    Table::Definitions => ("definitions", unused, Action::ShowAutomations),
                    Table::DefinitionBytes => {
                        ("bytes of definitions", unused, Action::ShowAutomations)
                    }
                    Table::Names => (
                        "names",
                        "Switch on and update every board, which frees the removed ones.",
                        Action::ShowBoards,
                    ),
                    Table::S3Keys => (
                        "S3 keys",
                        "Remove unused ones under Access.",
                        Action::ShowAccess,
                    ),
                    Table::Targets => (
                        "targets",
                        "Remove unused ones under Settings.",
                        Action::ShowSettings,
                    ),
                    Table::Sites => (
                        "sites",
                        "Remove unused ones under Sites.",
                        Action::ShowSites,
                    ),
                };
                let wording = Wording::new(
                    format!("The ring has {used} {noun}, and the limit is {max}"),
                    advice,
                    "",
                );
                Alert::new("near_limit", K::NearLimit, table.key(), wording).with(action)
            }
        }
    }
}

impl Table {
    fn key(self) -> &'static str {
        match self {
            Table::Definitions => "limit definitions",
            Table::DefinitionBytes => "limit bytes of definitions",
            Table::Names => "limit names",
            Table::S3Keys => "limit S3 keys",
            Table::Targets => "limit targets",
            Table::Sites => "limit sites",
        }
    }
}
