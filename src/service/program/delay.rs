//! The methods for named delays. The scheduler in `proto` replicates them and decides when one is
//! due.

use serde_json::value::RawValue;
use serde_json::{Value, json};

use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, Reply};
use roundel_base::program::delay::{
    DURATION_MS_MAX, DURATION_MS_MIN, Delay, DelayView, PARAMS_BYTES_MAX,
};
use roundel_wire::jsonrpc::Code;

use super::catalog::Rule;
use super::{Callee, define};
use crate::context::CallContext;
use crate::method::{Args, ProgramMethod, Run};
use crate::{Failure, Service};

impl Callee {
    fn program_method(&self) -> Option<ProgramMethod> {
        match self.built_in()?.run {
            Run::Program(program_method) => Some(program_method),
            _ => None,
        }
    }

    /// Returns whether this is a method for delays. These limit their own disk writes, so a script
    /// may call them at any rate.
    pub(super) fn is_for_delays(&self) -> bool {
        matches!(
            self.program_method(),
            Some(ProgramMethod::SetDelay | ProgramMethod::RemoveDelay | ProgramMethod::GetDelays)
        )
    }
}

/// Converts a due delay into a rule, so that it runs like a timer or trigger.
pub(super) fn rule_of(name: &str, delay: &Delay) -> Rule {
    let params = delay.params.clone();
    Rule {
        name: name.into(),
        method: Some(delay.method.clone()),
        params: params.and_then(|text| RawValue::from_string(text).ok()),
        ..Rule::default()
    }
}

impl Service {
    /// Refuses to forward jobs and delays for an unauthenticated client. The receiving board learns
    /// only the client's scope, which is `write` on a trusted LAN.
    pub(crate) fn check_forwardable(
        &self,
        method: &str,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let needs_auth =
            |it: Callee| it.is_for_delays() || it.program_method() == Some(ProgramMethod::PostJob);
        match context.caller {
            Caller::Stranger { .. } if self.resolve(method).is_some_and(needs_auth) => {
                self.authorize_code(context)
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn set_delay(
        &self,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        self.authorize_code(context)?;
        // Like a definition, a delay would survive the confirmation of the ring.
        self.author(context)?;
        let name = define::name(args)?.to_string();
        let delay = Some(Box::new(self.read_delay(args)?));
        let answer = json!({ "name": name });
        if context.dry.is_none() {
            self.board.call(Call::SetDelay { name, delay }).await?;
        }
        Ok(answer)
    }

    pub(super) async fn remove_delay(
        &self,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        self.authorize_code(context)?;
        let name = define::name(args)?.to_string();
        let removed = self.delays().await?.iter().any(|it| it.name == name);
        let answer = json!({"name": name, "removed": removed});
        if context.dry.is_none() {
            self.board
                .call(Call::SetDelay { name, delay: None })
                .await?;
        }
        Ok(answer)
    }

    pub(super) async fn get_delays(&self, context: &CallContext) -> Result<Value, Failure> {
        self.authorize_code(context)?;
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
                "a delay's duration must be a whole number of milliseconds, from 100 to a year; \
                 for five minutes write 300000",
            )
        })?;
        let method = args.text_of("method")?.unwrap_or_default().into_owned();
        self.check_delayed_method(&method)?;
        let params = args.raw("params").filter(|value| !value.is_null());
        let params = params.map(|value| value.text());
        if params.is_some_and(|text| text.len() > PARAMS_BYTES_MAX) {
            let reason = "a delay's params are limited to 1,024 bytes; store the rest under a key";
            return Err(Failure::new(Code::TooLarge, reason));
        }
        Ok(Delay {
            duration_ms,
            method,
            params: params.map(str::to_owned),
        })
    }

    /// Refuses a call that cannot work now, while a client is there to see the error.
    fn check_delayed_method(&self, method: &str) -> Result<(), Failure> {
        let Some(callee) = self.resolve(method) else {
            let shown: String = method.chars().take(64).collect();
            return Err(Failure::params(format!(
                "the delay's method '{shown}' is not defined or is paused; `roundel script list` \
                 shows the definitions"
            )));
        };
        // Code that could restart itself would outlive the token of the client that submitted it.
        if callee.scope() > Scope::Write || callee.program_method() == Some(ProgramMethod::PostJob)
        {
            return Err(Failure::params(format!(
                "a delay cannot call '{method}', which takes code or requires an administrator; \
                 define a method with set_method, and call that"
            )));
        }
        Ok(())
    }
}
