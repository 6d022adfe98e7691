//! The methods for named delays. `proto/duty/delay` replicates them, and says when one is due.

use serde_json::value::RawValue;
use serde_json::{Value, json};

use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, Reply};
use roundel_base::program::delay::{
    DURATION_MS_MAX, DURATION_MS_MIN, Delay, DelayView, PARAMS_BYTES_MAX,
};
use roundel_wire::jsonrpc::Code;

use super::book::Job;
use super::{Callee, define};
use crate::asker::Asker;
use crate::method::{Args, Run, Verb};
use crate::{Backend, Failure, Service};

impl Callee {
    fn verb(&self) -> Option<Verb> {
        match self.built_in()?.run {
            Run::Program(verb) => Some(verb),
            _ => None,
        }
    }

    /// Whether it is a method for delays. These limit their own writes to disk, so a script may
    /// call them as often as it likes.
    pub(super) fn is_for_delays(&self) -> bool {
        matches!(
            self.verb(),
            Some(Verb::SetDelay | Verb::RemoveDelay | Verb::GetDelays)
        )
    }
}

/// The call of a delay that is due, in the form that timers and triggers have.
pub(super) fn job_of(name: &str, delay: &Delay) -> Job {
    let params = delay.params.clone();
    Job {
        name: name.into(),
        method: Some(delay.method.clone()),
        params: params.and_then(|text| RawValue::from_string(text).ok()),
        ..Job::default()
    }
}

impl<B: Backend> Service<B> {
    /// Refuses to relay jobs and delays for an unauthenticated client. The board that receives them
    /// learns only the client's scope, which is `write` on a trusted LAN.
    pub(crate) fn may_relay(&self, method: &str, asker: &Asker) -> Result<(), Failure> {
        let needs_proof = |it: Callee| it.is_for_delays() || it.verb() == Some(Verb::PostJob);
        match asker.caller {
            Caller::Stranger { .. } if self.resolve(method).is_some_and(needs_proof) => {
                self.may_bring_code(asker)
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn set_delay(&self, args: &Args<'_>, asker: &Asker) -> Result<Value, Failure> {
        self.may_bring_code(asker)?;
        // Like a definition, a delay would outlast the confirmation of the ring.
        self.author(asker)?;
        let name = define::name(args)?.to_string();
        let delay = Some(Box::new(self.read_delay(args)?));
        let answer = json!({ "name": name });
        if asker.dry.is_none() {
            self.board.call(Call::SetDelay { name, delay }).await?;
        }
        Ok(answer)
    }

    pub(super) async fn remove_delay(
        &self,
        args: &Args<'_>,
        asker: &Asker,
    ) -> Result<Value, Failure> {
        self.may_bring_code(asker)?;
        let name = define::name(args)?.to_string();
        let removed = self.delays().await?.iter().any(|it| it.name == name);
        let answer = json!({"name": name, "removed": removed});
        if asker.dry.is_none() {
            self.board
                .call(Call::SetDelay { name, delay: None })
                .await?;
        }
        Ok(answer)
    }

    pub(super) async fn get_delays(&self, asker: &Asker) -> Result<Value, Failure> {
        self.may_bring_code(asker)?;
        let row = |view: DelayView| {
            let Delay {
                duration_ms,
                method,
                params,
            } = view.delay;
            let params = params.and_then(|text| serde_json::from_str::<Value>(&text).ok());
            json!({
                "name": view.name,
                "duration": duration_ms,
                "left_ms": view.left_ms,
                "method": method,
                "params": params,
            })
        };
        let rows: Vec<Value> = self.delays().await?.into_iter().map(row).collect();
        Ok(json!({ "delays": rows }))
    }

    async fn delays(&self) -> Result<Vec<DelayView>, Failure> {
        match self.board.call(Call::Delays).await? {
            Reply::Delays(views) => Ok(views),
            _ => Ok(Vec::new()),
        }
    }

    fn read_delay(&self, args: &Args<'_>) -> Result<Delay, Failure> {
        let duration_ms = args.raw("duration").and_then(|value| value.as_u64());
        let duration_ms = duration_ms.filter(|ms| (DURATION_MS_MIN..=DURATION_MS_MAX).contains(ms));
        let duration_ms = duration_ms.ok_or_else(|| {
            Failure::params(
                "a delay's duration is a whole number of milliseconds, from 100 to a year; for \
                 five minutes write 300000",
            )
        })?;
        let method = args.text_of("method")?.unwrap_or_default().into_owned();
        self.check_delayed_method(&method)?;
        let params = args.raw("params").filter(|value| !value.is_null());
        let params = params.map(|value| value.text());
        if params.is_some_and(|text| text.len() > PARAMS_BYTES_MAX) {
            let reason = "a delay's params have 1,024 bytes at most; put the rest under a key";
            return Err(Failure::new(Code::TooLarge, reason));
        }
        Ok(Delay {
            duration_ms,
            method,
            params: params.map(str::to_owned),
        })
    }

    /// A call that cannot work is refused now, while somebody is looking.
    fn check_delayed_method(&self, method: &str) -> Result<(), Failure> {
        let Some(callee) = self.resolve(method) else {
            let shown: String = method.chars().take(64).collect();
            return Err(Failure::params(format!(
                "a delay calls a method by its name, and '{shown}' is not defined or is paused; \
                 `roundel script list` shows what there is"
            )));
        };
        // Code that could restart itself would outlast the token of whoever has brought it.
        if callee.scope() > Scope::Write || callee.verb() == Some(Verb::PostJob) {
            return Err(Failure::params(format!(
                "a delay cannot call '{method}', which brings code or needs an administrator; \
                 define a method with set_method, and name that"
            )));
        }
        Ok(())
    }
}
