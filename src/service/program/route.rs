//! Routes: calls that follow a method, a timer, a trigger or an event, and receive its result.
//!
//! All routes of a source get that source's result, in the order in which they were set. The
//! response is the result of the last pipe. A pipe that fails fails the call; an event route that
//! fails is only logged.

use std::borrow::Cow;

use serde_json::value::RawValue;

use super::Scripts;
use roundel_base::access::Caller;
use roundel_wire::jsonrpc::{Json, Params, Request};

use super::catalog::Route;
use super::define::RouteTarget;
use crate::cause::{RunCause, RunEvent};
use crate::context::CallContext;
use crate::method::{Outcome, PARSED_PARAMS_MAX, trim_params};

/// Parses the parameters of a request from their text.
pub(crate) fn params_of(text: Json<'_>) -> Params<'_> {
    let elements = || text.elements(PARSED_PARAMS_MAX).map(Params::Positional);
    let params = text.members().map(Params::Named).or_else(elements);
    let mut params = params.unwrap_or(Params::Bare(text));
    trim_params(&mut params);
    params
}

impl Scripts<'_> {
    /// Runs the routes of a source that has succeeded.
    pub(crate) async fn follow_routes(
        self,
        source: &str,
        params: Option<Json<'_>>,
        result: Box<RawValue>,
        context: &CallContext,
    ) -> Outcome {
        let catalog = self.service.catalog();
        let Some(routes) = catalog
            .as_ref()
            .and_then(|catalog| catalog.routes.get(source))
        else {
            return Ok(result);
        };
        let mut answer = None;
        for route in routes {
            let outcome = self.follow_route(route, params, &result, context).await;
            match outcome {
                Ok(None) => {}
                Ok(Some(_)) if route.is_event() => {}
                Ok(Some(result)) => answer = Some(result),
                Err(failure) if route.is_event() => {
                    let reason = failure.reason();
                    let log = &self.state.log;
                    log.skip(self.service.now(), &route.name, RunCause::Route, &reason);
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(answer.unwrap_or(result))
    }

    /// Runs one route. Returns `None` if its condition is not met.
    async fn follow_route(
        self,
        route: &Route,
        params: Option<Json<'_>>,
        result: &RawValue,
        context: &CallContext,
    ) -> Result<Option<Box<RawValue>>, crate::Failure> {
        let target = RouteTarget::parse(&route.dest, &self.service.env().cluster_name)?;
        let given = params.unwrap_or(Json::NULL);
        let evaluation = self
            .evaluate_route(route, result, given.text(), context)
            .await?;
        if !evaluation.passes {
            return Ok(None);
        }
        super::name::check_not_taken(self.service, &target.method)?;
        self.count_direct_write(&target.method, context)?;
        let text = Json::from_raw(evaluation.params.as_deref().unwrap_or(result));
        let request = Request {
            method: Cow::Borrowed(&target.method),
            params: params_of(text),
            params_text: Some(text),
            id: Some(Json::NULL),
            dest: target.dest,
            forward: true,
            ..Request::default()
        };
        let event = || RunEvent {
            cause: RunCause::Route,
            via: Some(route.name.to_string()),
            json: serde_json::json!({"cause": RunCause::Route, "name": &*route.name}).to_string(),
        };
        let context = CallContext {
            // The owner chose the route's call, so the token's limits do not apply to it.
            caller: match context.caller {
                Caller::Limited(scope, _) => Caller::Token(scope),
                caller => caller,
            },
            hops: context.next_hop()?,
            event: Some(context.event.clone().unwrap_or_else(|| event().into())),
            ..context.clone()
        };
        self.service
            .rpc()
            .dispatch_boxed(request, context)
            .await
            .map(Some)
    }
}
