//! Finds the implementation of a method whose `Run` does not hold it.

use roundel_script::BoxFuture;

use crate::Service;
use crate::context::CallContext;
use crate::erasure::Erasure;
use crate::file::path::resolve_paths;
use crate::method::{Args, Method, Outcome};

/// Starts a method, if the core or a front end implements it.
pub(super) fn start<'a>(
    service: &'a Service,
    method: &Method,
    args: &'a Args<'a>,
    context: &'a CallContext,
) -> Option<BoxFuture<'a, Outcome>> {
    match method.name {
        "get_failover" => Some(Box::pin(async {
            service
                .failover()
                .describe(service.may_use_files(context.caller))
                .await
        })),
        "get_node_events" if service.publication().restricts(context.caller) => {
            Some(Box::pin(async {
                crate::method::node_events(service.env(), args, true)
            }))
        }
        "get_published" => Some(Box::pin(async { service.publication().describe() })),
        "set_published" => Some(Box::pin(async {
            service.publication().change(args, context).await
        })),
        "set_failover" => Some(Box::pin(async { service.failover().change(args).await })),
        "get_authority" => Some(Box::pin(async {
            service.failover().authority().get(args).await
        })),
        "drop_old_certificates" => Some(Box::pin(async {
            service.failover().authority().drop_old().await
        })),
        "get_erasure" => Some(Box::pin(Erasure::new(service).describe())),
        "retire_board" => Some(Box::pin(Erasure::new(service).retire())),
        "erase_board" => Some(Box::pin(Erasure::new(service).request(args))),
        "keep_apart" => Some(Box::pin(async {
            service.settings().keep_apart(args).await
        })),
        "get_backups" => Some(Box::pin(service.backups().describe())),
        "retire_backup" => Some(Box::pin(service.backups().retire(args, context))),
        "confirm_sheet" => Some(Box::pin(service.backups().confirm_sheet(args, context))),
        "keep_credential" => Some(Box::pin(service.secrets().keep(args, context))),
        "resolve_paths" => Some(Box::pin(resolve_paths(service, args, context.caller))),
        "set_proxy_trust" => Some(Box::pin(service.set_proxy_trust(args))),
        _ => service
            .front_ends()
            .iter()
            .find_map(|front_end| front_end.start_method(service, method, args, context)),
    }
}
