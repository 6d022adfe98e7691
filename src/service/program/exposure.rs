//! Finds the S3 keys and notification targets that are older than a revocation.
//!
//! Every board has their secrets, and whoever has the cluster key can add a board. Each definition
//! names the cluster key under which it was stored. So after the revocation of a board, all under
//! an earlier key are exposed, and nothing has to be written at that moment. Only before the key is
//! replaced again does the ring store which keys those were.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::json;

use roundel_base::activity::KeyCall;
use roundel_base::call::Call;
use roundel_base::internal::InternalCall;
use roundel_base::program::Program;
use roundel_wire::jsonrpc::Code;

use super::StoredS3Key;
use super::method::to_json;
use crate::context::CallContext;
use crate::method::{Args, Outcome};
use crate::setting::{Setting, Table};
use crate::{Failure, Service};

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

/// Tells which settings are exposed.
pub(crate) struct Exposure {
    program: Arc<Program>,
    /// The id of the current cluster key.
    current: Option<[u8; 8]>,
    stored: ExposedKeys,
    revoked_count: usize,
}

impl Exposure {
    /// Returns whether a setting was stored under a cluster key that others may have.
    pub(crate) fn has<T: Setting>(&self, name: &str) -> bool {
        T::author_key(&self.program, name).is_some_and(|id| self.has_key(id))
    }

    fn has_key(&self, id: [u8; 8]) -> bool {
        self.current.is_some_and(|it| it != id)
            && (self.revoked_count > self.stored.revoked_count || self.stored.ids.contains(&id))
    }
}

/// The secrets among the settings of a service's ring.
#[derive(Clone, Copy)]
pub(crate) struct Secrets<'a>(pub(super) &'a Service);

impl Secrets<'_> {
    pub(crate) async fn exposure(self) -> Exposure {
        self.exposure_after(self.0.status().await.map_or(0, |it| it.revoked_count))
    }

    /// Like [`Self::exposure`], for a caller that knows the number of revoked boards.
    pub(crate) fn exposure_after(self, revoked_count: usize) -> Exposure {
        let program = self.0.env().program.borrow().clone();
        Exposure {
            current: self.0.keys().keyring.as_ref().map(|it| it.current.kid().0),
            stored: ExposedKeys::get(&program, "").unwrap_or_default(),
            program,
            revoked_count,
        }
    }

    /// Stores the exposed cluster keys, if a call is about to replace the current one without a
    /// revocation of a board. To end the current key at once means that it has leaked.
    pub(crate) async fn prepare_rotation(self, call: &Call) {
        let has_leaked = match call {
            Call::Check(InternalCall::Key(KeyCall::RotateNow)) => true,
            Call::Rotate { without: None } => false,
            _ => return,
        };
        let exposure = self.exposure().await;
        let revoked_count = exposure.revoked_count;
        if self.0.check_confirmed().is_ok()
            && (has_leaked || revoked_count > exposure.stored.revoked_count)
        {
            let used = exposure.program.definitions().map(|it| it.1.author.key);
            let ids = used.chain(exposure.current);
            let ids = ids
                .filter(|it| has_leaked || exposure.has_key(*it))
                .collect();
            // A leaked key must be replaced even if the ring cannot store this.
            let exposed = ExposedKeys { ids, revoked_count };
            let _ = self.0.settings().replace(Some(exposed)).await;
        }
    }

    /// Implements `keep_credential`, by storing the setting again under the current cluster key.
    pub(crate) async fn keep(self, args: &Args<'_>, context: &CallContext) -> Outcome {
        match (args.text_of("access_key")?, args.text_of("target")?) {
            (Some(access_key), None) => {
                let key = StoredS3Key::get(&self.0.env().program.borrow(), &access_key);
                let reason =
                    "no S3 key has this access key; list them with `roundel key s3 --list`";
                let key = key.ok_or_else(|| Failure::new(Code::NotFound, reason))?;
                self.0.settings().set(&access_key, &key, context).await?;
            }
            (None, Some(name)) => self.0.notifier().keep_target(&name, context).await?,
            _ => return Err(Failure::params("give either 'access_key' or 'target'")),
        }
        to_json(&json!({"kept": true}))
    }
}
