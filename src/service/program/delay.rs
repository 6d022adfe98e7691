//! The methods for named delays. The scheduler in `proto` replicates them and decides when one is
//! due.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::Scripts;
use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, Reply};
use roundel_base::program::delay::{
    DURATION_MS_MAX, DURATION_MS_MIN, Delay, DelayView, PARAMS_BYTES_MAX,
};
use roundel_wire::jsonrpc::Code;

use super::Callee;
use super::catalog::Rule;
use crate::context::CallContext;
use crate::method::result::Named;
use crate::method::{Outcome, Raw, Required};
use crate::program::DefinitionName;
use crate::{Failure, Service, methods, params};

methods! {
    /// Calls a method once after a delay. A pending delay of the same name is restarted.
    set_delay: Write, Ring, ChangesUnlessDry, Plain;
    /// Cancels a delay, if it is pending.
    remove_delay: Write, Ring, ChangesUnlessDry, Plain;
    /// Lists the pending delays.
    get_delays: Write, Ring, Reads, Plain;
}

params! {
    struct NewDelay {
        /// 1 to 64 letters, digits, '-' and '_'
        name: DefinitionName,
        /// milliseconds, from 100 to a year
        duration: Required<Raw> as "integer",
        /// the method to call
        method: String,
        /// its parameters, at most 1,024 bytes
        params: Raw,
    }

    struct OfDelay {
        /// 1 to 64 letters, digits, '-' and '_'
        name: DefinitionName,
    }
}

/// The result of `remove_delay`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RemovedDelay {
    pub name: String,
    pub removed: bool,
}

/// The result of `get_delays`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Delays {
    pub delays: Vec<PendingDelay>,
}

/// A delay that has not run yet.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PendingDelay {
    pub duration: u64,
    pub left_ms: Option<u64>,
    pub method: String,
    pub name: String,
    pub params: Value,
}

async fn set_delay(service: &Service, params: NewDelay, context: &CallContext) -> Outcome<Named> {
    service.authorize_code(context)?;
    // Like a definition, a delay would survive the confirmation of the ring.
    service.author(context)?;
    let name = params.name.0.to_string();
    let delay = Some(Box::new(read_delay(service, params)?));
    if context.dry.is_none() {
        let name = name.clone();
        service.board.call(Call::SetDelay { name, delay }).await?;
    }
    Ok(Named { name })
}

async fn remove_delay(
    service: &Service,
    params: OfDelay,
    context: &CallContext,
) -> Outcome<RemovedDelay> {
    service.authorize_code(context)?;
    let name = params.name.0.to_string();
    let removed = delays(service).await?.iter().any(|it| it.name == name);
    if context.dry.is_none() {
        let (name, delay) = (name.clone(), None);
        service.board.call(Call::SetDelay { name, delay }).await?;
    }
    Ok(RemovedDelay { name, removed })
}

async fn get_delays(service: &Service, (): (), context: &CallContext) -> Outcome<Delays> {
    service.authorize_code(context)?;
    let parse = |text: String| serde_json::from_str(&text).ok();
    let delays = delays(service).await?.into_iter().map(|view| PendingDelay {
        duration: view.delay.duration_ms,
        left_ms: view.left_ms.into(),
        method: view.delay.method,
        name: view.name,
        params: view.delay.params.and_then(parse).unwrap_or_default(),
    });
    Ok(Delays {
        delays: delays.collect(),
    })
}

async fn delays(service: &Service) -> Result<Vec<DelayView>, Failure> {
    match service.board.call(Call::Delays).await? {
        Reply::Delays(views) => Ok(views),
        _ => Ok(Vec::new()),
    }
}

fn read_delay(service: &Service, params: NewDelay) -> Outcome<Delay> {
    let duration_ms = params.duration.0.json().and_then(|value| value.as_u64());
    let duration_ms = duration_ms.filter(|ms| (DURATION_MS_MIN..=DURATION_MS_MAX).contains(ms));
    let duration_ms = duration_ms.ok_or_else(|| {
        Failure::params(
            "a delay's duration must be a whole number of milliseconds, from 100 to a year; \
                 for five minutes write 300000",
        )
    })?;
    let method = check_delayed_method(service, params.method)?;
    let params = params.params.given().map(|value| value.text());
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

/// Refuses a call that cannot work now, while a client is there to see the error. Returns the
/// name to store, in the spelling that every release knows.
fn check_delayed_method(service: &Service, method: String) -> Result<String, Failure> {
    let Some(callee) = service.scripts().resolve(&method) else {
        let shown: String = method.chars().take(64).collect();
        return Err(Failure::params(format!(
            "the delay's method '{shown}' is not defined or is paused; `roundel script list` \
                 shows the definitions"
        )));
    };
    // Code that could restart itself would outlive the token of the client that submitted it.
    if callee.scope() > Scope::Write || callee.is_job() {
        return Err(Failure::params(format!(
            "a delay cannot call '{method}', which takes code or requires an administrator; \
                 define a method with set_method, and call that"
        )));
    }
    Ok(match service.scripts().is_defined(&method) {
        true => method,
        false => method.replace('-', "_"),
    })
}

impl Callee {
    /// Returns whether this is a method for delays. These limit their own disk writes, so a script
    /// may call them at any rate.
    pub(super) fn is_for_delays(&self) -> bool {
        (self.built_in()).is_some_and(|own| METHODS.iter().any(|it| it.name == own.name))
    }

    fn is_job(&self) -> bool {
        self.built_in().is_some_and(|it| it.name == "post_job")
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

impl Scripts<'_> {
    /// Refuses to forward jobs and delays for an unauthenticated client. The receiving board learns
    /// only the client's scope, which is `write` on a trusted LAN.
    pub(crate) fn check_forwardable(
        &self,
        method: &str,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let needs_auth = |it: Callee| it.is_for_delays() || it.is_job();
        match context.caller {
            Caller::Stranger { .. } if self.resolve(method).is_some_and(needs_auth) => {
                self.service.authorize_code(context)
            }
            _ => Ok(()),
        }
    }
}
