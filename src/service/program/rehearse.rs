//! Built-in methods in a dry run: checked as ever, and carried out on the run's own copies.

use serde_json::value::RawValue;

use roundel_base::call::{Call, CallError, Consistency, Reply};
use roundel_base::sync::lock;
use roundel_script::Later;
use roundel_wire::jsonrpc::{Json, Request};

use super::device::mask;
use crate::asker::Asker;
use crate::dry::Dry;
use crate::method::{Args, Method, Outcome, Run};
use crate::{Backend, Service};

impl<B: Backend> Service<B> {
    /// Carries a method out as far as that changes nothing. Boxed: other calls do not carry it.
    pub(super) fn run_dry<'a>(
        &'a self,
        dry: &'a Dry,
        method: &'a Method,
        request: &'a Request<'_>,
        asker: &'a Asker,
    ) -> Later<'a, Outcome> {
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
                    match self.rehearse(dry, &call).await? {
                        Some(reply) => result(self.facts(), &args, reply)?,
                        None if change.is_some() => RawValue::NULL.to_owned(),
                        None => result(self.facts(), &args, self.board.call(call).await?)?,
                    }
                }
                Run::Here(_) | Run::Later(_) if change.is_some() => RawValue::NULL.to_owned(),
                // The methods of the program look whether their asker is dry.
                _ => self.run_method(method, request, asker).await?,
            };
            if let Some(change) = change {
                dry.note(change);
            }
            Ok(result)
        })
    }

    /// The reply to a call on keys, after all that the run did. None: the run has no bearing on it.
    async fn rehearse(&self, dry: &Dry, call: &Call) -> Result<Option<Reply>, CallError> {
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
        let lacking = lock(&dry.keys).missing_keys(call);
        for key in lacking {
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
        let reply = lock(&dry.keys).answer(self.facts().id, self.now(), call);
        reply.transpose()
    }
}
