//! Built-in methods in a dry run: validated as usual, and applied to the run's private copies.

use serde_json::value::RawValue;

use roundel_base::call::{Call, CallError, Consistency, Coverage, Reply};
use roundel_base::expiry;
use roundel_base::id::Id;
use roundel_base::item::{Key, Record, Value};
use roundel_base::member::ClusterId;
use roundel_base::merge::{Applied, BoardTag, MergeError, Mutation, Writer, kind_of};
use roundel_base::sync::lock;
use roundel_base::version::{Stamp, Version};
use roundel_script::BoxFuture;
use roundel_wire::jsonrpc::{Json, Request};

use super::device::mask;
use crate::context::CallContext;
use crate::dry_run::DryRunState;
use crate::failure::Remedy;
use crate::method::{Args, Domain, Effect, Method, Outcome};
use crate::{Failure, Service};

/// A dry run on one board.
pub(crate) struct Simulation<'a> {
    pub(super) service: &'a Service,
    pub(super) dry: &'a DryRunState,
}

impl<'a> Simulation<'a> {
    /// Runs a method as far as possible without changing anything. Boxed, so that the futures of
    /// other calls stay small.
    pub(super) fn run(
        self,
        method: &'static Method,
        request: &'a Request<'_>,
        context: &'a CallContext,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            Args::bind(method, request)?;
            let given = request.params_text;
            let masked = given.and_then(|params| mask::params(method.name, params.text()));
            let listed = masked.as_deref().map_or(given, |it| Json::parse(it).ok());
            let change = (method.changes()).then(|| self.dry.admit(method.name, listed));
            let change = change.transpose()?;
            let outcome = match (method.effect, method.domain) {
                (Effect::Reads | Effect::ChangesUnlessDry, _) | (_, Domain::Board) => {
                    self.service
                        .rpc()
                        .run_method(method, request, context)
                        .await
                }
                (Effect::Changes | Effect::ReplacesKey, _) => Err(Failure::not_simulated()),
            };
            let result = match outcome {
                Err(failure) if failure.remedy == Remedy::Skip => RawValue::NULL.to_owned(),
                outcome => outcome?,
            };
            if let Some(change) = change {
                self.dry.record(change);
            }
            Ok(result)
        })
    }

    /// Answers a method's call on the board. Only a read reaches the board itself.
    pub(crate) async fn call(
        self,
        method: &Method,
        call: Call,
        context: &CallContext,
    ) -> Outcome<Reply> {
        self.service
            .publication()
            .check_call(context.caller, &call)?;
        match self.simulate(&call).await? {
            Some(reply) => Ok(reply),
            None if method.changes() => Err(Failure::not_simulated()),
            None => Ok(self.service.board.call(call).await?),
        }
    }

    /// Simulates a call on keys, given the run's earlier changes. Returns `None` if they do not
    /// affect the call.
    async fn simulate(&self, call: &Call) -> Result<Option<Reply>, Failure> {
        if let Call::Mutate { key, mutation, .. } = call {
            return self.simulate_mutation(key, mutation).await.map(Some);
        }
        if let Call::ScanItems(page) = call {
            let wider = lock(&self.dry.keys).widen_page(page);
            let mut reply = self.service.board.call(Call::ScanItems(wider)).await?;
            if let Reply::Page {
                items,
                next,
                leased,
                ..
            } = &mut reply
            {
                let keys = lock(&self.dry.keys);
                keys.overlay_page(page, items, next);
                keys.overlay_leases(items, leased);
                for item in items {
                    self.dry
                        .overlay_version(&item.key, &mut item.record.version);
                }
            }
            return Ok(Some(reply));
        }
        let missing = lock(&self.dry.keys).missing_keys(call);
        for key in missing {
            let get = Call::Get {
                key: key.clone(),
                consistency: match call {
                    Call::Remove { consistency, .. } => *consistency,
                    _ => Consistency::Quorum,
                },
            };
            let found = match self.service.board.call(get).await {
                Ok(Reply::Value { value, version, .. }) => Some((value, version)),
                Ok(_) | Err(CallError::NotFound) => None,
                Err(error) => return Err(error.into()),
            };
            lock(&self.dry.keys).load_key(key, found);
        }
        let reply = self.answer_dry(call).transpose()?;
        if let Call::Put {
            key,
            ttl_s: Some(ttl_s),
            ..
        } = call
        {
            // Later reads find the deadline in the version.
            let (node, now_ms) = (self.service.env().id, self.service.now().wall.0);
            let version = Version {
                stamp: Stamp::new(now_ms, 1),
                node,
            };
            let version = expiry::with_deadline(version, now_ms + u64::from(*ttl_s) * 1_000);
            self.dry.set_merged(key, version, 0)?;
        }
        Ok(reply)
    }

    /// Answers a call from the run's private copies, if they have its keys.
    fn answer_dry(&self, call: &Call) -> Option<Result<Reply, CallError>> {
        let mut reply =
            lock(&self.dry.keys).answer(self.service.env().id, self.service.now(), call)?;
        match (call, &mut reply) {
            (Call::Get { key, .. }, Ok(Reply::Value { version, .. })) => {
                self.dry.overlay_version(key, version);
            }
            (Call::Put { key, .. } | Call::Remove { key, .. }, Ok(_)) => self.dry.clear_merged(key),
            _ => {}
        }
        Some(reply)
    }

    async fn simulate_mutation(&self, key: &Key, mutation: &Mutation) -> Result<Reply, Failure> {
        let consistency = Consistency::Quorum;
        let get = Call::Get {
            key: key.clone(),
            consistency,
        };
        let found = match self.answer_dry(&get) {
            Some(found) => found,
            None => self.service.board.call(get).await,
        };
        let current = match found {
            Ok(Reply::Value { value, version, .. }) => Some((value, version)),
            Ok(_) | Err(CallError::NotFound) => None,
            Err(error) => return Err(error.into()),
        };
        let (id, now) = (
            self.service.env().id,
            Stamp::new(self.service.now().wall.0, 1),
        );
        let applied = apply_to_shown(current, mutation, id, now)?;
        let version = applied.record.map(|record| record.version);
        let version = version.unwrap_or(Version {
            stamp: now,
            node: id,
        });
        if let Some(value) = applied.value.clone().filter(|_| applied.is_changed) {
            self.dry.set_merged(key, version, value.bytes().len())?;
            let put = Call::Put {
                key: key.clone(),
                value,
                consistency,
                ttl_s: None,
            };
            lock(&self.dry.keys)
                .answer(id, self.service.now(), &put)
                .transpose()?;
        }
        Ok(Reply::Mutated {
            value: applied.value,
            version,
            is_changed: applied.is_changed,
            coverage: Coverage::default(),
        })
    }
}

/// Applies a mutation to the result of a get. A merged record is rebuilt from its JSON, so its size
/// is only an estimate of the stored one.
fn apply_to_shown(
    current: Option<(Value, Version)>,
    mutation: &Mutation,
    board: Id,
    now: Stamp,
) -> Result<Applied, MergeError> {
    let mut writer = Writer {
        board: BoardTag::new(&board, ClusterId([0; 16])),
        remembered: None,
        number_min: 0,
        is_complete: true,
    };
    let mut record = None;
    if let Some((value, version)) = current {
        record = match kind_of(&version) {
            Some(kind) if !matches!(mutation, Mutation::Replace { .. }) => {
                let json = value.bytes().clone();
                let restore = Mutation::Replace { kind, json };
                writer.apply(None, &restore, now)?.record
            }
            _ => Some(Record {
                version,
                value: Some(value),
            }),
        };
    }
    writer.apply(record.as_ref(), mutation, now.next())
}
