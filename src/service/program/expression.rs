//! Expressions in JavaScript: `cond` of a request or a route, and the parameters of a route.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::value::RawValue;

use roundel_base::access::Scope;
use roundel_base::id::Id;
use roundel_script::Realm;
use roundel_wire::jsonrpc::{Code, Json};

use super::book::Route;
use super::run::{JOB, Work};
use crate::asker::Asker;
use crate::method::Outcome;
use crate::{Backend, Failure, Service};

/// An expression has so long.
const TIME_MAX: Duration = Duration::from_millis(50);

/// What a route makes of a result: whether it goes on, and with which parameters.
pub(super) struct Shaped {
    pub(super) goes: bool,
    pub(super) params: Option<Box<RawValue>>,
}

/// An expression as a function's result: what follows a comment at its end still counts.
fn returned(expression: &str) -> String {
    format!("({expression}\n)")
}

impl<B: Backend> Service<B> {
    /// Evaluates the condition of a request, once, on the board that was asked.
    ///
    /// # Errors
    /// -32010 unless it is true.
    pub(crate) async fn check_condition(
        &self,
        condition: &str,
        params: Option<Json<'_>>,
        before: Option<&RawValue>,
        asker: &Asker,
    ) -> Result<(), Failure> {
        self.may_bring_code(asker)?;
        let input = format!(
            r#"{{"params":{},"prev_result":{}}}"#,
            params.unwrap_or(Json::NULL).text(),
            before.map_or("null", RawValue::get)
        );
        let code = format!(
            "function cond({{params, prev_result}}) {{ return !!{}; }}",
            returned(condition)
        );
        let outcome = self.evaluate(JOB, &code, "cond", input, asker).await;
        let unmet = |reason: String| Err(Failure::new(Code::Unmet, reason));
        match outcome {
            Ok(result) if result.get() == "true" => Ok(()),
            Ok(_) => unmet("'cond' is false, and nothing was done".into()),
            Err(failure) if failure.code == Code::ScriptEngine.number() => Err(failure),
            Err(failure) => unmet(format!(
                "'cond' failed, and nothing was done: {}",
                failure.reason()
            )),
        }
    }

    /// What a route makes of its source's result.
    pub(super) async fn shape(
        &self,
        route: &Route,
        result: &RawValue,
        params: &str,
        asker: &Asker,
    ) -> Result<Shaped, Failure> {
        if route.cond.is_none() && route.params.is_none() {
            return Ok(Shaped {
                goes: true,
                params: None,
            });
        }
        let cond = route.cond.as_deref().unwrap_or("true");
        let empty = BTreeMap::new();
        let shaped = route.params.as_ref().unwrap_or(&empty);
        let members = shaped.iter().map(|(name, expression)| {
            let name = serde_json::to_string(name).expect("text is JSON's");
            format!("{name}: {}", returned(expression))
        });
        let code = format!(
            "function shape({{result, params}}) {{ return !!{} && {{{}}}; }}",
            returned(cond),
            members.collect::<Vec<_>>().join(",")
        );
        let input = format!(r#"{{"result":{},"params":{params}}}"#, result.get());
        let shaped = self
            .evaluate(&route.name, &code, "shape", input, asker)
            .await?;
        Ok(Shaped {
            goes: shaped.get() != "false",
            params: route.params.as_ref().map(|_| shaped),
        })
    }

    /// Runs it under that name, with its processor time: jobs must not starve an owner's routes.
    async fn evaluate(
        &self,
        name: &str,
        code: &str,
        function: &str,
        input: String,
        asker: &Asker,
    ) -> Outcome {
        let work = Work {
            name: name.into(),
            // The same expression comes again and again.
            realm: Some(Realm(Id::of(code.as_bytes()).to_string())),
            code: code.into(),
            function: Some(Arc::from(function)),
            params: input,
            time_max: TIME_MAX,
            parallel: true,
            rights: Scope::Read,
        };
        self.run_work(work, asker.clone()).await
    }
}
