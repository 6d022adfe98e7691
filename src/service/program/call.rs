//! Calls a resolved name on this board: runs its target, and then its routes.

use std::sync::atomic::Ordering;

use serde_json::value::RawValue;

use super::Scripts;
use roundel_base::call::Call;
use roundel_script::BoxFuture;
use roundel_wire::jsonrpc::{Json, Request};

use super::alias::merge;
use super::catalog::Alias;
use super::route::params_of;
use super::{Callee, Target};
use crate::context::CallContext;
use crate::follow::Watch;
use crate::method::strong::Lock;
use crate::method::{Args, Outcome, Params};

impl Scripts<'_> {
    /// Runs the callee and then its routes. The caller must be authorised already.
    pub(crate) async fn call_name(
        self,
        callee: &Callee,
        request: &Request<'_>,
        context: &CallContext,
    ) -> Outcome {
        match &callee.alias {
            Some(alias) => Box::pin(self.call_alias(alias, callee, request, context)).await,
            None => self.call_target(callee, request, context).await,
        }
    }

    async fn call_alias(
        self,
        alias: &Alias,
        callee: &Callee,
        request: &Request<'_>,
        context: &CallContext,
    ) -> Outcome {
        if matches!(callee.target, Target::BuiltIn(_)) {
            super::name::check_not_taken(self.service, &alias.method)?;
        }
        let text = merge(request.params_text, alias.defaults.as_deref());
        let params = text
            .as_deref()
            .map(|text| Json::parse(text).unwrap_or(Json::NULL));
        let request = Request {
            method: alias.method.as_str().into(),
            params: params.map(params_of).unwrap_or_default(),
            params_text: params,
            id: request.id,
            ..Request::default()
        };
        self.call_target(callee, &request, context).await
    }

    /// If the request's method can block, returns its call and whether it watches a single key.
    pub(crate) fn waiting_call(&self, request: &Request<'_>) -> Option<(Call, bool)> {
        let callee = self.resolve(&request.method)?;
        let method = callee
            .built_in()
            .filter(|it| matches!(it.name, "watch_items" | "take_lock"))?;
        let defaults = callee.alias.as_ref().and_then(|it| it.defaults.as_deref());
        let text = merge(request.params_text, defaults)?;
        let params = Json::parse(&text).ok()?;
        let request = Request {
            params: params_of(params),
            params_text: Some(params),
            ..Request::default()
        };
        let args = Args::bind(method, &request).ok()?;
        if method.name == "take_lock" {
            return Some((Lock::read(&args).ok()?.into_call().ok()?, false));
        }
        let watch = Watch::read(&args).ok()?;
        Some((watch.to_call().ok()?, watch.exact))
    }

    async fn call_target(
        self,
        callee: &Callee,
        request: &Request<'_>,
        context: &CallContext,
    ) -> Outcome {
        let result = match &callee.target {
            Target::Script(script) => {
                self.call_script(script, request.params_text, context)
                    .await?
            }
            Target::BuiltIn(method) => match &context.dry {
                Some(dry) => {
                    self.service
                        .simulation(dry)
                        .run(method, request, context)
                        .await?
                }
                None => {
                    self.service
                        .rpc()
                        .run_method(method, request, context)
                        .await?
                }
            },
        };
        if let Some(attempt) = &context.attempt {
            attempt.has_run.store(true, Ordering::Relaxed);
        }
        let name: &str = match &callee.target {
            Target::Script(script) => &script.name,
            Target::BuiltIn(method) => method.name,
        };
        let catalog = self.service.catalog();
        let has_routes = catalog.is_some_and(|catalog| catalog.routes.contains_key(name));
        // The routes of a taken name were written for the owner's method.
        let is_built_in = matches!(callee.target, Target::BuiltIn(_));
        match has_routes && !(is_built_in && super::name::is_taken(self.service, name)) {
            true => {
                self.follow_routes_boxed(name, request, result, context)
                    .await
            }
            false => Ok(result),
        }
    }

    /// Runs the routes of `name`. Boxed, since a route may recurse into this function.
    fn follow_routes_boxed<'a>(
        &'a self,
        name: &'a str,
        request: &'a Request<'_>,
        result: Box<RawValue>,
        context: &'a CallContext,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(self.follow_routes(name, request.params_text, result, context))
    }
}
