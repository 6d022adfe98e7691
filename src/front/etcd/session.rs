//! The client of one call or stream of etcd's API: its credentials, and its way to the board.
//!
//! A password is a token of `roundel key token`, and the user's name is ignored. Authenticate
//! returns the same token, so the board keeps no state for a client. Without a token the client's
//! address determines its scope.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, Overview, Reply, StrongCall, StrongReply};
use roundel_base::strong::etcd::{EtcdCall, EtcdReply, EtcdResult, Txn};
use roundel_script::BoxFuture;
use roundel_service::Service;
use roundel_service::call::{CallOptions, Channel, Client, ExecuteError};
use roundel_service::exchange::Request;
use roundel_service::principal::is_local;
use roundel_service::quota::{Source, has_credentials};

use super::error::RpcError;
use super::response::{header, member_id, ring_header};
use crate::wire::{AuthenticateRequest, AuthenticateResponse, Code, ResponseHeader};

/// An authenticated client. The other modules add the calls as its methods.
#[derive(Clone)]
pub(crate) struct Session {
    pub(super) service: Service,
    pub(super) client: Client,
    /// Kept so that a stream can end when its token does.
    token: Option<Arc<str>>,
    /// The call came over TLS, possibly from this board.
    is_secure: bool,
    /// The client wants its streams to end when the strong keys have no leader.
    pub(super) requires_leader: bool,
    /// The published prefixes on which the watches of an unauthenticated client rely.
    pub(super) watched: Arc<Mutex<BTreeSet<String>>>,
}

impl Session {
    /// Identifies the sender of `head` by its token, with or without `Bearer`, or else by its
    /// address. The transport checks Host and Origin.
    ///
    /// # Errors
    /// Unauthenticated, if the token is not valid or came in clear text.
    pub(crate) fn open(
        service: &Service,
        head: &Request,
        token: Option<&str>,
        requires_leader: bool,
    ) -> Result<Self, RpcError> {
        let token = token.map(without_scheme).filter(|token| !token.is_empty());
        let channel = match (is_local(head), head.secure) {
            (true, _) if service.has_loopback_rights(head) => Channel::Local,
            (true, _) => Channel::OtherAccount,
            (false, true) => Channel::Tls,
            (false, false) => Channel::ClearText,
        };
        let caller = match token {
            Some(token) => Self::token_caller(service, token, channel)?,
            None => service.identify_by_address(head).caller,
        };
        Ok(Session {
            service: service.clone(),
            client: Client {
                caller,
                address: head.from.ip(),
                channel,
                connection: None,
            },
            token: token.map(Arc::from),
            is_secure: head.secure,
            requires_leader,
            watched: Arc::default(),
        })
    }

    fn token_caller(service: &Service, token: &str, channel: Channel) -> Result<Caller, RpcError> {
        let is_confidential = channel != Channel::ClearText;
        let caller = service.token_caller(&service.keys(), token, is_confidential);
        caller.map_err(|refusal| {
            let (code, reason) = (Code::Unauthenticated, refusal.reason);
            match is_confidential {
                _ if refusal.status == 503 => RpcError::new(Code::Unavailable, reason),
                true => RpcError::standard(code, "etcdserver: invalid auth token", reason),
                // etcd's text would make the client authenticate again, which cannot help.
                false => RpcError::new(code, reason),
            }
        })
    }

    /// Returns the source to which the transport charges requests and responses.
    pub(crate) fn source(&self) -> Source {
        self.client.source()
    }

    /// Returns whether the client has presented a valid token.
    pub(crate) fn is_authenticated(&self) -> bool {
        has_credentials(self.client.caller)
    }

    /// Implements Authenticate.
    pub(crate) async fn authenticate(
        &self,
        request: AuthenticateRequest,
    ) -> Result<AuthenticateResponse, RpcError> {
        if self.service.keys().keyring.is_none() {
            // After this text clients continue without a token.
            return Err(RpcError::standard(
                Code::FailedPrecondition,
                "etcdserver: authentication is not enabled",
                "this board has no cluster key, so it accepts no tokens; leave out the user",
            ));
        }
        let token = request.password.trim();
        let caller = Self::token_caller(&self.service, token, self.client.channel);
        let mut session = self.clone();
        session.client.caller = caller.map_err(|error| match error.reason {
            Some(reason) => RpcError::standard(
                Code::InvalidArgument,
                "etcdserver: authentication failed, invalid user ID or password",
                reason,
            ),
            None => RpcError::new(Code::InvalidArgument, error.message),
        })?;
        Ok(AuthenticateResponse {
            header: Some(ring_header(&*session.overview().await?)),
            token: token.to_owned(),
        })
    }

    /// Checks that the client has a scope now. Its token may have ended since the call began, or
    /// the ring may have become private.
    pub(super) fn check_access(&self, needed: Scope) -> Result<(), RpcError> {
        let Client {
            caller, channel, ..
        } = self.client;
        if let Some(token) = &self.token {
            Self::token_caller(&self.service, token, channel)?;
        }
        (self.service).check_privacy(caller, channel != Channel::ClearText)?;
        Ok(self.service.check_scope(caller, needed)?)
    }

    /// Runs a call under the rules of every front end. The future is boxed because it is large.
    pub(super) fn execute(&self, call: Call) -> BoxFuture<'_, Result<Reply, ExecuteError>> {
        Box::pin((self.service).execute(&self.client, call, CallOptions::default()))
    }

    /// Runs a call of etcd's API, and returns its result with the header of the response.
    pub(super) async fn call(
        &self,
        call: EtcdCall,
    ) -> Result<(ResponseHeader, EtcdResult), RpcError> {
        // The board checks the call too, but an oversized one must not wait for a work permit.
        call.check()?;
        let reply = etcd_reply(self.execute(Call::Strong(StrongCall::Etcd(call))).await?)?;
        let header = header(reply.ring, self.member_id(), reply.revision);
        Ok((header, reply.result?))
    }

    /// Returns a header with the leader's current revision.
    pub(super) async fn current_header(&self) -> Result<ResponseHeader, RpcError> {
        let (header, _) = self.call(EtcdCall::Txn(Txn::default())).await?;
        Ok(header)
    }

    /// Returns the state of the ring as this board knows it, without asking the leader.
    pub(super) async fn overview(&self) -> Result<Box<Overview>, RpcError> {
        match self.execute(Call::Overview).await? {
            Reply::Overview(overview) => Ok(overview),
            _ => Err(RpcError::unexpected_reply()),
        }
    }

    pub(super) fn member_id(&self) -> u64 {
        member_id(self.service.env().id)
    }

    /// Returns the URL scheme that the client uses.
    pub(super) fn scheme(&self) -> &'static str {
        match self.is_secure {
            true => "https",
            false => "http",
        }
    }
}

/// Unwraps the reply to a [`StrongCall::Etcd`].
pub(super) fn etcd_reply(reply: Reply) -> Result<EtcdReply, RpcError> {
    match reply {
        Reply::Strong(StrongReply::Etcd(reply)) => Ok(*reply),
        _ => Err(RpcError::unexpected_reply()),
    }
}

fn without_scheme(credentials: &str) -> &str {
    match credentials.trim().split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim(),
        _ => credentials.trim(),
    }
}
