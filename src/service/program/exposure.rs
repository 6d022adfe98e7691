//! Finds the secrets that are older than a revocation. `secret` lists their kinds.
//!
//! Every board has the secrets, and whoever has the cluster key can add a board. So after a
//! revocation each secret is *exposed*, until the owner replaces, removes or keeps it.
//!
//! A ring that has just lost a board may be unable to store anything, so nothing is written at the
//! revocation. Each definition names the cluster key under which it was stored, and all under an
//! earlier key are exposed. Two records preserve that evidence before it is lost:
//! `ExposedKeys` before the next rotation, and `ExposedValues` with the next change of the
//! program or the password. A recorded value stays exposed wherever it is set again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::method::Method;
use roundel_base::call::{Call, CallError, Reply};
use roundel_base::health::{Access, SecretKind};
use roundel_base::program::{Definition, Program};
use roundel_security::password;
use roundel_wire::jsonrpc::Code;

use super::secret::{self, Secret};
use crate::context::CallContext;
use crate::health::Report;
use crate::method::{Outcome, Part};
use crate::setting::{Change, Setting, Table};
use crate::{Failure, Service, methods, params};

/// The values that are recorded: several for each definition. The oldest is dropped first.
const DIGESTS_MAX: usize = 1_024;
/// The exposed passwords with which a new one is compared. Each takes as long as a login.
const PASSWORDS_MAX: usize = 4;

/// The cluster keys that were exposed when the current one was made.
#[derive(Default, Serialize, Deserialize)]
struct ExposedKeys {
    ids: BTreeSet<[u8; 8]>,
    /// The number of revoked boards that `ids` accounts for.
    revoked_count: usize,
}

impl Setting for ExposedKeys {
    const TABLE: Table = Table::EXPOSED;
}

/// The values of exposed secrets, including those that were removed.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct ExposedValues {
    /// As in [`Secret::digests`], oldest first.
    digests: Vec<String>,
    /// The number of revoked boards for which `digests` has had the password of that time.
    revoked_count: usize,
}

impl ExposedValues {
    fn add<'a>(&mut self, digests: impl IntoIterator<Item = &'a String>) {
        for digest in digests {
            if !self.digests.contains(digest) {
                self.digests.push(digest.clone());
            }
        }
        let excess = self.digests.len().saturating_sub(DIGESTS_MAX);
        self.digests.drain(..excess);
    }
}

impl Setting for ExposedValues {
    const TABLE: Table = Table::EXPOSED_VALUES;
}

/// Tells which secrets are exposed.
pub(crate) struct Exposure {
    program: Arc<Program>,
    /// The id of the current cluster key.
    current: Option<[u8; 8]>,
    keys: ExposedKeys,
    values: ExposedValues,
    revoked_count: usize,
    /// Empty in a ring without a revocation, which need not look for them.
    secrets: Vec<Secret>,
}

impl Exposure {
    /// Returns whether a secret is exposed. The name of an S3 key is its access key.
    pub(crate) fn has(&self, kind: SecretKind, name: &str) -> bool {
        let id = kind.id_of(name);
        self.exposed().any(|it| it.listed.id == id)
    }

    /// Returns whether a setting was stored before a revocation. This is for the secrets that the
    /// ring replaces by itself.
    pub(crate) fn has_setting<T: Setting>(&self, name: &str) -> bool {
        T::author_key(&self.program, name).is_some_and(|id| self.has_key(id))
    }

    /// Lists the exposed secrets for `get_credentials`.
    pub(super) fn list(&self) -> Vec<ExposedSecret> {
        Vec::from_iter(self.exposed().map(|it| ExposedSecret {
            kind: it.listed.kind.as_str().into(),
            name: it.listed.name.clone(),
            secret: it.listed.id.clone(),
        }))
    }

    fn exposed(&self) -> impl Iterator<Item = &Secret> {
        self.secrets.iter().filter(|it| self.is_exposed(it))
    }

    fn is_exposed(&self, secret: &Secret) -> bool {
        let is_recorded = |digest| self.values.digests.contains(digest);
        self.is_older(secret) || secret.digests.iter().any(is_recorded)
    }

    /// Returns whether a secret has not been stored again since a revocation.
    fn is_older(&self, secret: &Secret) -> bool {
        match self.definition(secret) {
            Some(definition) => self.has_key(definition.author.key),
            None => self.revoked_count > self.values.revoked_count,
        }
    }

    fn definition(&self, secret: &Secret) -> Option<&Definition> {
        let slot = secret.slot.as_ref()?;
        Some(self.program.get(slot.shelf, &slot.name)?.0)
    }

    fn has_key(&self, id: [u8; 8]) -> bool {
        self.current.is_some_and(|it| it != id)
            && (self.revoked_count > self.keys.revoked_count || self.keys.ids.contains(&id))
    }

    /// Returns the record with the values of the older secrets, except those that the owner has
    /// kept as part of another secret.
    fn record(&self) -> ExposedValues {
        let kept = self.secrets.iter().filter(|it| !self.is_exposed(it));
        let kept = BTreeSet::from_iter(kept.flat_map(|it| &it.digests));
        let older = self.secrets.iter().filter(|it| self.is_older(it));
        let mut record = self.values.clone();
        record.add(
            older
                .flat_map(|it| &it.digests)
                .filter(|it| !kept.contains(it)),
        );
        record.revoked_count = record.revoked_count.max(self.revoked_count);
        record
    }
}

/// The secrets of a service's ring.
#[derive(Clone, Copy)]
pub(crate) struct Secrets<'a>(pub(super) &'a Service);

impl Secrets<'_> {
    pub(crate) async fn exposure(self) -> Exposure {
        self.read(self.revoked_count().await, self.0.env().owner.hash())
    }

    /// Adds one problem for each kind of exposed secret, and one for each such target.
    pub(crate) fn add_problems(self, report: &mut Report) {
        let exposure = self.read(report.overview.revoked_count, self.0.env().owner.hash());
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for Secret { listed, .. } in exposure.exposed() {
            let group = groups.entry((listed.kind, &listed.outbox)).or_default();
            group.push(listed.clone());
        }
        for ((kind, _), mut secrets) in groups {
            secrets.sort_by(|a, b| a.name.cmp(&b.name));
            report.add(Access::Exposed { kind, secrets });
        }
    }

    /// Changes the program, and records the exposed values in the same step.
    pub(crate) async fn define(self, mut changes: Vec<Change>) -> Result<Reply, CallError> {
        let exposure = Box::pin(self.exposure()).await;
        changes.extend(self.change(&exposure, &exposure.record()));
        self.0.board.call(Call::Define(changes)).await
    }

    /// Records that the password with the hash `old` was replaced. A hash has a salt, so only the
    /// password itself shows whether it is an exposed one.
    pub(crate) async fn note_new_password(self, old: Option<String>, new_password: &str) {
        let (owner, revoked_count) = (&self.0.env().owner, self.revoked_count().await);
        let hashes = self.read(revoked_count, old.clone()).record().digests;
        let hashes = hashes.into_iter().filter(|it| password::is_hash(it));
        let mut is_reused = false;
        for hash in Vec::from_iter(hashes.rev().take(PASSWORDS_MAX)) {
            is_reused = is_reused || owner.clone().verify(new_password.into(), hash).await;
        }
        // The record may have changed meanwhile.
        let exposure = self.read(revoked_count, old);
        let mut record = exposure.record();
        record.add(&owner.hash().filter(|_| is_reused));
        // If the ring cannot store this after a revocation, it reports the new password too.
        let change = Vec::from_iter(self.change(&exposure, &record));
        let _ = self.0.settings().apply(change).await;
    }

    /// Records the exposed cluster keys, if a call is about to replace the current one without a
    /// revocation of a board. To end the current key at once means that it has leaked.
    pub(crate) async fn prepare_rotation(self, call: &Call) {
        let has_leaked = match call {
            Call::RotateNow => true,
            Call::Rotate { without: None } => false,
            _ => return,
        };
        let exposure = self.exposure().await;
        let revoked_count = exposure.revoked_count;
        if self.0.check_confirmed().is_ok()
            && (has_leaked || revoked_count > exposure.keys.revoked_count)
        {
            let used = exposure.program.definitions().map(|it| it.1.author.key);
            let ids = used.chain(exposure.current);
            let ids = ids
                .filter(|it| has_leaked || exposure.has_key(*it))
                .collect();
            let keys = self
                .0
                .settings()
                .change("", &ExposedKeys { ids, revoked_count });
            let mut record = exposure.values.clone();
            record.add(&self.0.env().owner.hash().filter(|_| has_leaked));
            let changes = keys.into_iter().chain(self.change(&exposure, &record));
            // A leaked key must be replaced even if the ring cannot store this.
            let _ = self.0.settings().apply(changes.collect()).await;
        }
    }

    async fn revoked_count(self) -> usize {
        self.0.overview().await.map_or(0, |it| it.revoked_count)
    }

    fn read(self, revoked_count: usize, password: Option<String>) -> Exposure {
        let program = self.0.env().program.borrow().clone();
        let keys = ExposedKeys::get(&program, "");
        Exposure {
            current: self.0.keys().keyring.as_ref().map(|it| it.current.kid().0),
            secrets: match revoked_count > 0 || keys.is_some() {
                true => secret::list(self.0, &program, password),
                false => Vec::new(),
            },
            keys: keys.unwrap_or_default(),
            values: ExposedValues::get(&program, "").unwrap_or_default(),
            program,
            revoked_count,
        }
    }

    /// Returns the change that stores a record, unless the ring has it already.
    fn change(self, exposure: &Exposure, record: &ExposedValues) -> Option<Change> {
        (*record != exposure.values).then(|| self.0.settings().change("", record))?
    }
}

impl<'a> Part<'a> for Secrets<'a> {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        Secrets(service)
    }
}

methods! {
    /// Stops reporting a secret that is older than a revocation.
    keep_credential: Admin, Ring, Changes, Plain;
}

params! {
    struct OfSecret {
        /// that of an S3 key
        access_key: Option<String>,
        /// the name of a notification target, instead
        target: Option<String>,
        /// any secret as get_credentials names it, instead
        secret: Option<String>,
    }
}

/// A secret that is older than a revocation.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExposedSecret {
    pub kind: String,
    pub name: String,
    /// Its id for `keep_credential`.
    pub secret: String,
}

/// The result of `keep_credential`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeptSecret {
    pub kept: bool,
}

/// Stores the secret again under the current cluster key, and removes its values from the record.
async fn keep_credential(
    secrets: Secrets<'_>,
    params: OfSecret,
    context: &CallContext,
) -> Outcome<KeptSecret> {
    let id = match (params.access_key, params.target, params.secret) {
        (Some(access_key), None, None) => SecretKind::S3Key.id_of(&access_key),
        (None, Some(name), None) => SecretKind::Target.id_of(&name),
        (None, None, Some(id)) => id,
        _ => {
            return Err(Failure::params(
                "give one of 'secret', 'access_key' and 'target'",
            ));
        }
    };
    let exposure = secrets.exposure().await;
    let all = secret::list(secrets.0, &exposure.program, secrets.0.env().owner.hash());
    // The argument is not repeated, because it may be a secret that was given by mistake.
    let reason = "the ring has no such secret; list them with `roundel key exposed`";
    let secret = all.iter().find(|it| it.listed.id == id);
    let secret = secret.ok_or_else(|| Failure::new(Code::NotFound, reason))?;
    let (author, mut record) = (secrets.0.author(context)?, exposure.record());
    record.digests.retain(|it| !secret.digests.contains(it));
    let definition = exposure.definition(secret).cloned();
    let definition = definition.map(|it| Definition { author, ..it });
    let changes = secret.slot.clone().map(|slot| (slot, definition));
    let changes = changes
        .into_iter()
        .chain(secrets.change(&exposure, &record));
    secrets.0.settings().apply(changes.collect()).await?;
    Ok(KeptSecret { kept: true })
}
