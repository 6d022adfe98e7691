//! The kinds of secret that a revocation exposes, and what the owner does about each.

use serde_json::{Value, json};

use crate::text::counted;

use crate::health::alert::{Action, Alert, AlertKind, Subject};
use crate::health::wording::{Wording, sentences, some_of};

/// A kind of secret that keeps working after a revocation. The problems appear in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecretKind {
    /// The owner's password, whose hash allows guessing it.
    Password,
    S3Key,
    /// The URL of a notification target.
    Target,
    Hook,
    /// A link for a control point.
    Link,
    /// The password, headers or URL with which scripts use a device.
    Device,
    /// The pairing with a site.
    Site,
    /// The key of the imported certificate.
    Certificate,
}

/// A secret as the owner sees it, without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExposedSecret {
    pub kind: SecretKind,
    /// The parameter of `keep_credential`, such as `hook/bell`.
    pub id: String,
    pub name: String,
    /// The id of a target, which has a problem of its own.
    pub outbox: Option<String>,
}

impl ExposedSecret {
    /// The name is empty for a kind that a ring has only once.
    pub fn new(kind: SecretKind, name: &str) -> Self {
        ExposedSecret {
            kind,
            id: kind.id_of(name),
            name: if name.is_empty() { kind.as_str() } else { name }.to_owned(),
            outbox: None,
        }
    }
}

impl SecretKind {
    pub fn as_str(self) -> &'static str {
        match self {
            SecretKind::Password => "password",
            SecretKind::S3Key => "s3",
            SecretKind::Target => "target",
            SecretKind::Hook => "hook",
            SecretKind::Link => "link",
            SecretKind::Device => "device",
            SecretKind::Site => "site",
            SecretKind::Certificate => "certificate",
        }
    }

    pub fn id_of(self, name: &str) -> String {
        match name {
            "" => self.as_str().to_owned(),
            _ => format!("{}/{name}", self.as_str()),
        }
    }

    /// Returns the code and the key of the problem.
    fn code_and_key(self) -> (&'static str, &'static str) {
        match self {
            SecretKind::Password => ("password_exposed", "exposed password"),
            SecretKind::S3Key => ("keys_exposed", "exposed keys"),
            SecretKind::Target => ("target_exposed", "exposed target"),
            SecretKind::Hook => ("hooks_exposed", "exposed hooks"),
            SecretKind::Link => ("links_exposed", "exposed links"),
            SecretKind::Device => ("devices_exposed", "exposed devices"),
            SecretKind::Site => ("sites_exposed", "exposed sites"),
            SecretKind::Certificate => ("certificate_exposed", "exposed certificate"),
        }
    }

    /// Returns what a thief can do, the remedy, and the details.
    fn phrases(self, names: &str, count: usize) -> (String, &'static str, String) {
        match self {
            SecretKind::Password => (
                "can try to guess your password".to_owned(),
                "Change it to one that you have not used here",
                "Every board stores its hash. Also change it wherever else you use it.".to_owned(),
            ),
            SecretKind::S3Key => (
                format!("can still use {}", counted(count, "S3 key")),
                "Replace each key that is marked under Access",
                format!(
                    "That concerns {names}. For a computer, choose Replace the key under Backups. \
                     For another program, enter the new key there, and revoke the old one. The \
                     ring's certificate authority was replaced as well, so give each program and \
                     device the new one under Access, and remove the old one."
                ),
            ),
            SecretKind::Target => (
                format!("can still notify {names}"),
                "Add a new URL under Settings and remove this one",
                "A revoked board that is switched on elsewhere may send false alarms to it. In \
                 ntfy, also unsubscribe from the old topic."
                    .to_owned(),
            ),
            SecretKind::Hook => (
                format!("may have {}", counted(count, "webhook")),
                "Replace or revoke each webhook that is marked under Access",
                format!(
                    "That concerns {names}. Revoke any that you have not created. For the others, \
                     enter the new URL in the device, and revoke the old one."
                ),
            ),
            SecretKind::Link => (
                format!("may have {}", counted(count, "UPnP link")),
                "Replace or revoke each link that is marked under Access",
                format!(
                    "That concerns {names}. Revoke any that you have not created. For the others, \
                     enter the new URL in the control point, and revoke the old one."
                ),
            ),
            SecretKind::Device => (
                format!("can still use {}", counted(count, "device")),
                "Give each a new password, token or URL, and enter that under Automations",
                format!("That concerns {names}. The old secret must stop working at the device."),
            ),
            SecretKind::Site => (
                format!("may still be accepted by {}", counted(count, "site")),
                "Choose Pair again beside each under Sites",
                format!(
                    "That concerns {names}. On the command line, run `roundel site invite NAME` \
                     on one side, and `roundel site add INVITATION --name NAME` on the other."
                ),
            ),
            SecretKind::Certificate => (
                "has the key of the imported certificate".to_owned(),
                "Remove it until you have one with a new key",
                "Have its issuer revoke it, and run `roundel certificate import` with the new one. \
                 A renewal with the same key does not help."
                    .to_owned(),
            ),
        }
    }

    /// Describes the problem that these secrets of this kind are exposed.
    pub(super) fn describe(self, secrets: &[ExposedSecret]) -> Alert {
        let names = some_of(secrets.iter().map(|it| it.name.clone()), secrets.len());
        let (threat, remedy, details) = self.phrases(&names, secrets.len());
        let wording = Wording::new(
            format!("Whoever has the revoked board or the old secret {threat}"),
            format!("{remedy}, or choose Keep under Details if nothing was stolen."),
            sentences([&details, "`roundel key exposed` lists all such secrets."]),
        );
        let (code, key) = self.code_and_key();
        let outbox = secrets.iter().find_map(|it| it.outbox.as_ref());
        let key = outbox.map_or_else(|| key.to_owned(), |id| format!("{key} {id}"));
        let action = match self {
            SecretKind::S3Key => Action::ReplaceKeys,
            SecretKind::Target => Action::ReplaceTarget,
            _ => Action::ReplaceSecrets,
        };
        let rows = secrets.iter().map(|it| json!([it.id, it.name]));
        Alert {
            data: Some(json!({"kind": self.as_str(), "secrets": Value::from_iter(rows)})),
            ..Alert::new(code, AlertKind::SecretExposed, key, wording)
                .about(Subject::Setting(names))
                .with(action)
        }
    }
}
