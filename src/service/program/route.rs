//! Routes: what runs after a method, a timer, a trigger or an event, with its result.
//!
//! All routes of a source get that source's result, in the order in which they were set. The answer
//! is that of the last pipe. A pipe that fails fails the call; an event route that fails is
//! recorded.

use std::borrow::Cow;

use serde_json::value::RawValue;

use roundel_wire::jsonrpc::{Json, Params, Request};

use super::book::Route;
use super::define::Way;
use crate::asker::Asker;
use crate::cause::{RunCause, RunEvent};
use crate::method::Outcome;
use crate::{Backend, Service};

/// The parameters of a request, from their text.
pub(crate) fn params_of(text: Json<'_>) -> Params<'_> {
    match text.members() {
        Some(members) => Params::Named(members),
        None => match serde_json::from_str::<Vec<&RawValue>>(text.text()) {
            Ok(elements) => Params::Positional(elements.into_iter().map(Json::from_raw).collect()),
            Err(_) => Params::Bare(text),
        },
    }
}

impl<B: Backend> Service<B> {
    /// Runs the routes of a source that has succeeded.
    pub(crate) async fn follow_routes(
        &self,
        source: &str,
        params: Option<Json<'_>>,
        result: Box<RawValue>,
        asker: &Asker,
    ) -> Outcome {
        let book = self.book();
        let Some(routes) = book.as_ref().and_then(|book| book.routes.get(source)) else {
            return Ok(result);
        };
        let mut answer = None;
        for route in routes {
            let outcome = self.follow(route, params, &result, asker).await;
            match outcome {
                Ok(None) => {}
                Ok(Some(_)) if route.is_event() => {}
                Ok(Some(result)) => answer = Some(result),
                Err(failure) if route.is_event() => {
                    let reason = failure.reason();
                    let log = &self.desk().log;
                    log.skip(self.now(), &route.name, RunCause::Route, &reason);
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(answer.unwrap_or(result))
    }

    /// None: its condition is not met.
    async fn follow(
        &self,
        route: &Route,
        params: Option<Json<'_>>,
        result: &RawValue,
        asker: &Asker,
    ) -> Result<Option<Box<RawValue>>, crate::Failure> {
        let way = Way::parse(&route.dest, &self.facts().cluster_name)?;
        let given = params.unwrap_or(Json::NULL);
        let shaped = self.shape(route, result, given.text(), asker).await?;
        if !shaped.goes {
            return Ok(None);
        }
        self.count_direct_write(&way.method, asker)?;
        let text = Json::from_raw(shaped.params.as_deref().unwrap_or(result));
        let request = Request {
            method: Cow::Borrowed(&way.method),
            params: params_of(text),
            params_text: Some(text),
            id: Some(Json::NULL),
            dest: way.dest,
            forward: true,
            ..Request::default()
        };
        let event = || RunEvent {
            cause: RunCause::Route,
            via: Some(route.name.to_string()),
            json: serde_json::json!({"cause": RunCause::Route, "name": &*route.name}).to_string(),
        };
        let asker = Asker {
            hops: asker.next_hop()?,
            event: Some(asker.event.clone().unwrap_or_else(|| event().into())),
            ..asker.clone()
        };
        self.dispatch_boxed(request, asker).await.map(Some)
    }
}
