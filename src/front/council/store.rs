//! The rows of a council in the strong keys, under the own keys `sg`, its id and the row's name.

use std::time::Duration;

use roundel_base::call::{Call, CallError, Reply, StrongCall, StrongReply};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{Answer, Condition, LeaseBinding, Revision, Step, Transaction};
use roundel_service::Failure;
use roundel_service::method::unexpected_reply;
use roundel_wire::jsonrpc::Code;

use super::CouncilDriver;
use crate::machine::{RECORD, Rows, Write};

const PREFIX: &str = "sg";
/// Bytes of one transaction. A block must fit into one, even if it removes all keys of a site:
/// if every site were interrupted within the same block, none would have a state.
const TRANSACTION_BYTES: usize = 384 * 1_024;
/// Keys that one transaction of a cleanup removes.
const REMOVALS_MAX: usize = 256;

/// The rows below a prefix, as they were read.
#[derive(PartialEq, Eq)]
pub(super) struct Loaded {
    pub(super) rows: Rows,
    /// The version of the record.
    pub(super) version: Option<Revision>,
    /// Differs after a recovery of the strong keys, and in a ring that has inherited them.
    pub(super) epoch: Id,
}

fn key(text: &str) -> Result<Key, Failure> {
    Key::own(text).map_err(|error| CallError::Internal(error.to_string()).into())
}

impl CouncilDriver<'_> {
    /// Reads the rows of a council, or those of all councils with their ids before their names.
    pub(super) async fn load_rows(&self, council: Option<Id>) -> Result<Loaded, Failure> {
        let prefix = council.map_or(PREFIX.to_owned(), |id| format!("{PREFIX}{id}"));
        let reason = "this board is in no ring yet; try again in a moment";
        let cluster = self.service.overview().await?.cluster;
        let ring = cluster
            .ok_or_else(|| Failure::new(Code::Unavailable, reason))?
            .id;
        let (mut rows, mut version, mut first) = (Rows::new(), None, None);
        let mut after = Some(key(&prefix)?);
        while after.is_some() {
            let watch = StrongCall::Watch {
                prefix: prefix.clone(),
                since: None,
                after,
                wait: Duration::ZERO,
            };
            let Reply::Strong(StrongReply::Seen(page)) =
                self.service.board().call(Call::Strong(watch)).await?
            else {
                return Err(unexpected_reply());
            };
            first = first.or(Some(page.since));
            for (key, value, revision) in page.items {
                let name = key.as_str().strip_prefix(&prefix).unwrap_or_default();
                // Every write includes the record, so this notices one between two pages.
                if Some(revision) > first {
                    return Err(CallError::unavailable("another board is changing them").into());
                }
                version = version.or((name == RECORD).then_some(revision));
                rows.insert(name.to_owned(), value.map(|it| it.bytes().clone()));
            }
            after = page.next;
        }
        let epoch = first.unwrap_or_default().epoch();
        Ok(Loaded {
            rows,
            version,
            epoch: Id::of(&crate::wire::encode(&(ring, epoch))),
        })
    }

    /// Stores a write if the record still has this version, and returns its new version.
    pub(super) async fn store_rows(
        &self,
        council: Id,
        write: &Write,
        mut version: Option<Revision>,
    ) -> Result<Option<Revision>, Failure> {
        let key = |name: &str| key(&format!("{PREFIX}{council}{name}"));
        for rows in write.transactions(TRANSACTION_BYTES) {
            let mut steps = Vec::new();
            for (name, value) in rows {
                steps.push(match value {
                    Some(bytes) => Step::Put(key(&name)?, Value::Binary(bytes), LeaseBinding::Free),
                    None => Step::Remove(key(&name)?),
                });
            }
            let condition = Condition::Version(key(RECORD)?, version);
            version = Some(self.transact_rows(vec![condition], steps).await?);
        }
        Ok(version)
    }

    /// Removes the rows of all councils that the ring is not in. The record of `council` stays, so
    /// that the site does not sign twice if it joins again. Returns the epoch, and whether that
    /// record exists.
    pub(super) async fn clear_rows(&self, council: Id) -> Result<(Id, bool), Failure> {
        let mut loaded = self.load_rows(None).await?;
        let has_record = loaded.rows.remove(&format!("{council}{RECORD}")).is_some();
        for other in self.sites.councils().iter().filter(|it| it.id != council) {
            let id = other.id.to_string();
            loaded.rows.retain(|name, _| !name.starts_with(&id));
        }
        let mut steps = Vec::new();
        for name in loaded.rows.keys() {
            steps.push(Step::Remove(key(&format!("{PREFIX}{name}"))?));
        }
        for steps in steps.chunks(REMOVALS_MAX) {
            self.transact_rows(Vec::new(), steps.to_vec()).await?;
        }
        Ok((loaded.epoch, has_record))
    }

    async fn transact_rows(
        &self,
        conditions: Vec<Condition>,
        then: Vec<Step>,
    ) -> Result<Revision, Failure> {
        let transaction = Transaction {
            conditions,
            then,
            otherwise: Vec::new(),
        };
        let call = Call::Strong(StrongCall::Transact(transaction));
        let Reply::Strong(StrongReply::Done { answer, .. }) =
            self.service.board().call(call).await?
        else {
            return Err(unexpected_reply());
        };
        match answer {
            Answer::Done {
                revision,
                unmet: None,
                ..
            } => Ok(revision),
            Answer::Full => Err(CallError::Full.into()),
            _ => Err(CallError::unavailable("another board has changed them").into()),
        }
    }
}
