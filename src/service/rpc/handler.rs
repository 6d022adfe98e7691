//! Starts the methods that need the whole service.

use roundel_script::BoxFuture;

use crate::Service;
use crate::context::CallContext;
use crate::method::{Args, Outcome, ServiceMethod, node_events};

pub(super) fn start<'a>(
    service: &'a Service,
    method: ServiceMethod,
    args: &'a Args<'a>,
    context: &'a CallContext,
) -> BoxFuture<'a, Outcome> {
    match method {
        ServiceMethod::ConfirmSheet => Box::pin(service.backups().confirm_sheet(args, context)),
        ServiceMethod::DropOldCertificates => {
            Box::pin(async { service.failover().authority().drop_old().await })
        }
        ServiceMethod::EraseBoard => Box::pin(service.erasure().request(args)),
        ServiceMethod::GetAuthority => {
            Box::pin(async { service.failover().authority().get(args).await })
        }
        ServiceMethod::GetBackups => Box::pin(service.backups().describe()),
        ServiceMethod::GetErasure => Box::pin(service.erasure().describe()),
        ServiceMethod::GetFailover => Box::pin(async {
            let may_use_files = service.may_use_files(context.caller);
            service.failover().describe(may_use_files).await
        }),
        ServiceMethod::GetFormerNodes => Box::pin(service.former().describe()),
        ServiceMethod::GetNodeEvents => {
            let hides_names = service.publication().restricts(context.caller);
            Box::pin(async move { node_events(service.env(), args, hides_names) })
        }
        ServiceMethod::GetPublished => Box::pin(async { service.publication().describe() }),
        ServiceMethod::KeepApart => Box::pin(async { service.settings().keep_apart(args).await }),
        ServiceMethod::KeepCredential => Box::pin(service.secrets().keep(args, context)),
        ServiceMethod::RetireBackup => Box::pin(service.backups().retire(args, context)),
        ServiceMethod::RetireBoard => Box::pin(service.erasure().retire()),
        ServiceMethod::SetFailover => Box::pin(async { service.failover().change(args).await }),
        ServiceMethod::SetProxyTrust => Box::pin(service.set_proxy_trust(args)),
        ServiceMethod::SetPublished => {
            Box::pin(async { service.publication().change(args, context).await })
        }
    }
}
