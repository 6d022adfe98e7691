//! Runs one request on this board: resolves its name, authorises it, and starts its method.

use roundel_base::access::{Access, Caller, Scope};
use roundel_wire::jsonrpc::{Code, Request};

use super::Rpc;
use crate::Failure;
use crate::context::CallContext;
use crate::method::{Args, Argument, Domain, Effect, Method, Outcome};

impl Rpc<'_> {
    /// Checks that a request may run, here or on the board to which it is forwarded. A method that
    /// is unknown here is authorised by the board that knows it.
    ///
    /// # Errors
    /// -32002 with the next step.
    pub(crate) fn authorize_request(
        &self,
        request: &Request<'_>,
        caller: Caller,
    ) -> Result<(), Failure> {
        match self.service.scripts().resolve(&request.method) {
            Some(callee) => Ok(self.service.authorize(caller, callee.scope())?),
            None => Ok(()),
        }
    }

    /// Runs a request on this board, if its caller is authorised.
    pub(crate) async fn run_here(self, request: &Request<'_>, context: &CallContext) -> Outcome {
        let Some(callee) = self.service.scripts().resolve(&request.method) else {
            return Err(self.unknown_method(&request.method));
        };
        let run = || self.service.scripts().call_name(&callee, request, context);
        self.service.run_authorized(&callee, context, run).await
    }

    /// Binds the parameters and runs the method.
    pub(crate) async fn run_method(
        self,
        method: &'static Method,
        request: &Request<'_>,
        context: &CallContext,
    ) -> Outcome {
        let args = Args::bind(method, request)?;
        // Any request can be a dry run, and a method may also have a parameter for it.
        let has_dry = || args.get("dry").and_then(|it| it.as_bool()) == Some(true);
        let is_dry = context.dry.is_some() || (method.scope == Scope::Admin && has_dry());
        let run = || self.run_owned(method, &args, context);
        let changes =
            (method.effect == Effect::ReplacesKey && !is_dry).then_some(&context.key_changes);
        changes.inspect(|it| it.note_start());
        let outcome = self.service.run_audited(method, context, is_dry, run).await;
        changes.inspect(|it| it.note_end());
        outcome
    }

    /// Runs a method under the rules of its domain and of ownership.
    async fn run_owned(
        self,
        method: &'static Method,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Outcome {
        if method.domain == Domain::Files
            && method.scope > Scope::Read
            && let Some(bucket) = Argument::read("bucket", args.get("bucket"))?
        {
            self.service.check_bucket_reach(context.caller, &bucket)?;
        }
        let run = || (method.start)(self.service, method, args, context);
        match method.domain != Domain::Board
            && method.changes()
            && self.service.keys().access != Access::Keyed
        {
            true => Box::pin(self.service.ownership().run_confirming(context, run)).await,
            false => run().await,
        }
    }

    fn unknown_method(&self, name: &str) -> Failure {
        let shown: String = name.chars().take(64).collect();
        if self.service.scripts().is_defined(name) {
            let reason =
                format!("'{shown}' is paused; resume it with `roundel script resume {shown}`");
            return Failure::new(Code::MethodNotFound, reason);
        }
        let hint = match self.service.scripts().nearest(name) {
            // Round's methods that are deliberately not implemented.
            _ if name == "exec" => {
                "boards do not run shell commands; post_job runs JavaScript".to_owned()
            }
            _ if name == "add_node" => {
                "start a board with `roundel run`; it joins by itself".to_owned()
            }
            Some(known) => format!("did you mean '{known}'?"),
            None => "docs/reference/methods.md lists the methods".to_owned(),
        };
        Failure::new(
            Code::MethodNotFound,
            format!("no method '{shown}' is known; {hint}"),
        )
    }
}
