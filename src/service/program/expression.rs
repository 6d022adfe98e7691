//! JavaScript expressions: the `cond` of a request or a route, and the parameters of a route.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::value::RawValue;

use super::Scripts;
use roundel_base::access::{Caller, Scope};
use roundel_base::id::Id;
use roundel_script::Realm;
use roundel_wire::jsonrpc::{Code, Json};

use super::catalog::Route;
use super::define::TIMEOUT_MS_DEFAULT;
use super::run::{JOB, Work};
use crate::Failure;
use crate::context::CallContext;
use crate::method::Outcome;

/// The time limit of an expression, which is that of any other run. It includes the wait for the
/// processor, which a worker gets last on a busy board.
const TIME_MAX: Duration = Duration::from_millis(TIMEOUT_MS_DEFAULT as u64);

/// The result of evaluating a route: whether it continues, and with which parameters.
pub(super) struct RouteEvaluation {
    pub(super) passes: bool,
    pub(super) params: Option<Box<RawValue>>,
}

/// Parenthesises an expression. The newline keeps a trailing comment from hiding the code after it.
fn parenthesize(expression: &str) -> String {
    format!("({expression}\n)")
}

impl Scripts<'_> {
    /// Evaluates the condition of a request, once, on the board that received it.
    ///
    /// # Errors
    /// -32010 unless it is true.
    pub(crate) async fn check_condition(
        self,
        condition: &str,
        params: Option<Json<'_>>,
        previous_result: Option<&RawValue>,
        context: &CallContext,
    ) -> Result<(), Failure> {
        self.service.authorize_code(context)?;
        let input = format!(
            r#"{{"params":{},"prev_result":{}}}"#,
            params.unwrap_or(Json::NULL).text(),
            previous_result.map_or("null", RawValue::get)
        );
        let code = format!(
            "function cond({{params, prev_result}}) {{ return !!{}; }}",
            parenthesize(condition)
        );
        let outcome = self.evaluate(JOB, &code, "cond", input, context).await;
        let unmet = |reason: String| Err(Failure::new(Code::Unmet, reason));
        match outcome {
            Ok(result) if result.get() == "true" => Ok(()),
            Ok(_) => unmet("'cond' is false, so nothing was done".into()),
            Err(failure) if failure.code == Code::ScriptEngine.number() => Err(failure),
            Err(failure) => unmet(format!(
                "'cond' failed, so nothing was done: {}",
                failure.reason()
            )),
        }
    }

    /// Evaluates a route's condition and parameters against its source's result.
    pub(super) async fn evaluate_route(
        self,
        route: &Route,
        result: &RawValue,
        params: &str,
        context: &CallContext,
    ) -> Result<RouteEvaluation, Failure> {
        if route.cond.is_none() && route.params.is_none() {
            return Ok(RouteEvaluation {
                passes: true,
                params: None,
            });
        }
        let cond = route.cond.as_deref().unwrap_or("true");
        let empty = BTreeMap::new();
        let shaped = route.params.as_ref().unwrap_or(&empty);
        let members = shaped.iter().map(|(name, expression)| {
            let name = serde_json::to_string(name).expect("a string can be written as JSON");
            format!("{name}: {}", parenthesize(expression))
        });
        let code = format!(
            "function shape({{result, params}}) {{ return !!{} && {{{}}}; }}",
            parenthesize(cond),
            members.collect::<Vec<_>>().join(",")
        );
        let input = format!(r#"{{"result":{},"params":{params}}}"#, result.get());
        let shaped = self
            .evaluate(&route.name, &code, "shape", input, context)
            .await?;
        Ok(RouteEvaluation {
            passes: shaped.get() != "false",
            params: route.params.as_ref().map(|_| shaped),
        })
    }

    /// Runs `function` and charges its processor time to `name`, so that jobs cannot starve an
    /// owner's routes.
    async fn evaluate(
        self,
        name: &str,
        code: &str,
        function: &str,
        input: String,
        context: &CallContext,
    ) -> Outcome {
        let work = Work {
            name: name.into(),
            // The same expression recurs, so its compiled code is cached.
            realm: Some(Realm(Id::of(code.as_bytes()).to_string())),
            code: code.into(),
            function: Some(Arc::from(function)),
            params: input,
            time_max: TIME_MAX,
            parallel: true,
            rights: Caller::Script(Scope::Read),
        };
        self.run_work(work, context.clone()).await
    }
}
