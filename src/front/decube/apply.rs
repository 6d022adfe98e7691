//! Checks the deltas of a foreign peer, and applies them.
//!
//! The check covers everything that does not depend on the stored record, so that a request can be
//! refused as a whole before any of its deltas is applied.

use std::fmt::Write;

use roundel_base::call::{Call, CallError, Consistency, Reply};
use roundel_base::limit;
use roundel_base::merge::{MergeError, Mutation};
use roundel_base::strong::is_strong;
use roundel_security::identity::verify;
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::method::{check_value_size, unexpected_reply};
use roundel_wire::jsonrpc::{Code, Json};

use super::Deltas;
use super::error::parse_json;
use crate::wire::{Batch, Change, Delta, Signed, operations};

impl Deltas<'_> {
    /// Applies the body of an HTTP request, one delta or an array, unless any of them is bad.
    /// Returns the number of deltas that changed something.
    pub(crate) async fn apply_all(
        &self,
        body: &[u8],
        context: &CallContext,
    ) -> Result<usize, Failure> {
        let now_ms = self.begin_deltas(context).await?;
        let json = parse_json(body)?;
        if !json.text().starts_with('[') {
            let call = check(json, now_ms)?;
            return self.apply(call, context).await.map(usize::from);
        }
        let mut calls = Vec::new();
        for (index, delta) in operations(json)?.into_iter().enumerate() {
            self.pace_signatures(index).await;
            let about = |failure: Failure| failure.about(&format!("delta {index} is bad"));
            calls.push(check(delta, now_ms).map_err(about)?);
        }
        let mut applied = 0;
        for (index, call) in calls.into_iter().enumerate() {
            let about = |failure: Failure| {
                failure.about(&format!("delta {index} failed, after those before it"))
            };
            applied += usize::from(self.apply(call, context).await.map_err(about)?);
        }
        Ok(applied)
    }

    /// Applies the delta of a frame. Returns the acknowledgement.
    pub(super) async fn apply_one(
        &self,
        delta: Json<'_>,
        context: &CallContext,
    ) -> Result<String, Failure> {
        let call = check(delta, self.begin_deltas(context).await?)?;
        let is_changed = self.apply(call, context).await?;
        Ok(acknowledgement(is_changed.into(), ""))
    }

    /// Applies each delta of a batch that is not bad. Returns the acknowledgement.
    pub(super) async fn apply_batch(
        &self,
        batch: Json<'_>,
        context: &CallContext,
    ) -> Result<String, Failure> {
        let now_ms = self.begin_deltas(context).await?;
        let Batch { operations, signed } = Batch::parse(batch)?;
        check_signature(signed)?;
        let (mut applied, mut errors) = (0, String::new());
        // Each further attempt would wait for the same offline boards.
        let mut unavailable: Option<Failure> = None;
        for (index, delta) in operations.into_iter().enumerate() {
            self.pace_signatures(index).await;
            let outcome = match (&unavailable, check(delta, now_ms)) {
                (_, Err(failure)) => Err(failure),
                (Some(failure), Ok(_)) => Err(failure.clone()),
                (None, Ok(call)) => self.apply(call, context).await,
            };
            match outcome {
                Ok(is_changed) => applied += usize::from(is_changed),
                Err(failure) => {
                    let _ = write!(errors, "{{\"index\":{index},\"error\":");
                    failure.error_object().emit_to(&mut errors);
                    errors.push_str("},");
                    if failure.code == Code::Unavailable.number() {
                        unavailable = Some(failure);
                    }
                }
            }
        }
        errors.pop();
        Ok(acknowledgement(applied, &errors))
    }

    /// Refuses a caller who may not write, before any signature costs time. Returns the ring's
    /// time, if it has one.
    async fn begin_deltas(&self, context: &CallContext) -> Result<Option<u64>, Failure> {
        self.service.authorize_as("put", context)?;
        Ok(Box::pin(self.service.ring_time_ms()).await)
    }

    /// Makes the call of a checked delta. Returns whether it changed anything.
    async fn apply(&self, call: Call, context: &CallContext) -> Result<bool, Failure> {
        let is_put = matches!(call, Call::Put { .. });
        match Box::pin(self.service.call_as(context, call)).await? {
            Reply::Mutated { is_changed, .. } => Ok(is_changed),
            Reply::Written { existed, .. } => Ok(is_put || existed),
            _ => Err(unexpected_reply()),
        }
    }
}

/// Parses and checks a delta, and returns the call that applies it.
fn check(json: Json<'_>, now_ms: Option<u64>) -> Result<Call, Failure> {
    let Delta {
        key,
        change,
        signed,
    } = Delta::parse(json)?;
    check_signature(signed)?;
    if is_strong(&key) {
        return Err(CallError::Merge(MergeError::StrongKey).into());
    }
    let consistency = Consistency::Quorum;
    Ok(match change {
        Change::Write(None) => Call::Remove { key, consistency },
        Change::Write(Some(value)) => Call::Put {
            key,
            value: check_value_size(value)?,
            consistency,
            ttl_s: None,
        },
        Change::Merge(mutation) => {
            if let Mutation::Assign {
                value: Some(value), ..
            } = &mutation
            {
                check_value_size(value.clone())?;
            }
            check_mutation(&mutation, now_ms).map_err(CallError::Merge)?;
            Call::Mutate {
                key,
                mutation,
                consistency,
            }
        }
    })
}

fn check_mutation(mutation: &Mutation, now_ms: Option<u64>) -> Result<(), MergeError> {
    let drift_ms = limit::CLOCK_DRIFT_MAX.as_millis() as u64;
    match (mutation.foreign_stamp(), now_ms) {
        (Some(stamp), Some(now_ms)) if stamp.wall_ms() > now_ms + drift_ms => {
            Err(MergeError::Future)
        }
        _ => mutation.check(),
    }
}

fn check_signature(signed: Option<Signed>) -> Result<(), Failure> {
    match signed.is_none_or(|signed| verify(&signed.public_key, &signed.message, &signed.signature))
    {
        true => Ok(()),
        false => Err(Failure::params(
            "the signature is wrong; sign with ECDSA P-256 and SHA-256, over the JSON text exactly \
             as it is sent, and send the signature and the public key in DER",
        )),
    }
}

fn acknowledgement(applied: usize, errors: &str) -> String {
    format!("{{\"applied\":{applied},\"errors\":[{errors}]}}")
}
