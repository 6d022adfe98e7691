//! Built-in methods in a dry run: validated as usual, and applied to the run's private copies.

use serde_json::value::RawValue;

use roundel_base::call::{Call, CallError, Consistency, Reply};
use roundel_base::sync::lock;
use roundel_script::BoxFuture;
use roundel_wire::jsonrpc::{Json, Request};

use super::device::mask;
use crate::context::CallContext;
use crate::dry_run::DryRunState;
use crate::method::{Args, Method, Outcome, Run};
use crate::{Backend, Service};

impl<B: Backend> Service<B> {
    /// Runs a method as far as possible without changing anything. Boxed, so that the futures of
    /// other calls stay small.
    pub(super) fn run_dry<'a>(
        &'a self,
        dry: &'a DryRunState,
        method: &'a Method,
        request: &'a Request<'_>,
        context: &'a CallContext,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            let args = Args::bind(method, request)?;
            let given = request.params_text;
            let masked = given.and_then(|params| mask::params(method.name, params.text()));
            let listed = masked.as_deref().map_or(given, |it| Json::parse(it).ok());
            let change = method.changes().then(|| dry.admit(method.name, listed));
            let change = change.transpose()?;
            let result = match method.run {
                Run::Board { call, result } => {
                    let call = call(&args)?;
                    match self.simulate(dry, &call).await? {
                        Some(reply) => result(self.env(), &args, reply)?,
                        None if change.is_some() => RawValue::NULL.to_owned(),
                        None => result(self.env(), &args, self.board.call(call).await?)?,
                    }
                }
                Run::Here(_) | Run::Later(_) if change.is_some() => RawValue::NULL.to_owned(),
                // The methods for programs and files check for a dry run themselves.
                _ => self.run_method(method, request, context).await?,
            };
            if let Some(change) = change {
                dry.record(change);
            }
            Ok(result)
        })
    }

    /// Simulates a call on keys, given the run's earlier changes. Returns `None` if they do not
    /// affect the call.
    async fn simulate(&self, dry: &DryRunState, call: &Call) -> Result<Option<Reply>, CallError> {
        if let Call::ScanItems(page) = call {
            let wider = lock(&dry.keys).widen_page(page);
            let mut reply = self.board.call(Call::ScanItems(wider)).await?;
            if let Reply::Page {
                items,
                next,
                leased,
                ..
            } = &mut reply
            {
                let keys = lock(&dry.keys);
                keys.overlay_page(page, items, next);
                keys.overlay_leases(items, leased);
            }
            return Ok(Some(reply));
        }
        let missing = lock(&dry.keys).missing_keys(call);
        for key in missing {
            let get = Call::Get {
                key: key.clone(),
                consistency: match call {
                    Call::Remove { consistency, .. } => *consistency,
                    _ => Consistency::Quorum,
                },
            };
            let found = match self.board.call(get).await {
                Ok(Reply::Value { value, version, .. }) => Some((value, version)),
                Ok(_) | Err(CallError::NotFound) => None,
                Err(error) => return Err(error),
            };
            lock(&dry.keys).load_key(key, found);
        }
        let reply = lock(&dry.keys).answer(self.env().id, self.now(), call);
        reply.transpose()
    }
}
