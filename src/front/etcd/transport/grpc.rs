//! gRPC: a call is a POST over HTTP/2, and its status is in the trailers.
//!
//! Host and Origin are not checked. Browsers never reach a board over HTTP/2, and etcd's clients
//! put names of their own into `:authority`.
//!
//! Source: "gRPC over HTTP2".

use std::borrow::Cow;

use roundel_service::duplex::{DuplexAnswer, DuplexBody, FieldList, Frame, FrameFuture, Frames};
use roundel_service::stream::StreamRequest;

use super::dispatch::{MetadataNames, Responses};
use super::health::Health;
use super::inbox::Inbox;
use crate::EtcdServer;
use crate::error::RpcError;
use crate::wire::{Code, Method, encode_status_message, is_grpc_content_type};

const CONTENT_TYPE: (&str, Cow<'static, str>) = ("content-type", Cow::Borrowed("application/grpc"));
const STATUS_OK: (&str, Cow<'static, str>) = ("grpc-status", Cow::Borrowed("0"));

const METADATA: MetadataNames = MetadataNames {
    token: "token",
    has_leader: "hasleader",
};

const HEALTH: &str = "/grpc.health.v1.Health/";
const NOT_GRPC: &str = "a board serves only etcd's gRPC calls over HTTP/2; use HTTP/1.1 for \
    everything else\n";

impl EtcdServer<'_> {
    /// Handles a request that arrived over HTTP/2. No request makes this panic.
    pub(crate) async fn handle_grpc(&self, request: StreamRequest) -> DuplexAnswer {
        let content_type = request.header("content-type").unwrap_or_default();
        if !is_grpc_content_type(content_type) {
            return not_grpc(415, Vec::new());
        }
        if request.head.method != "POST" {
            return not_grpc(405, vec![("allow", "POST".into())]);
        }
        let mut headers = vec![CONTENT_TYPE];
        let body = self.run_grpc(request).await.unwrap_or_else(|error| {
            if error.code == Code::Unimplemented {
                headers.push(("grpc-accept-encoding", "identity".into()));
            }
            headers.extend(trailers_of(&error));
            DuplexBody::Empty
        });
        DuplexAnswer {
            status: 200,
            headers,
            body,
        }
    }

    async fn run_grpc(&self, request: StreamRequest) -> Result<DuplexBody, RpcError> {
        self.check_etcd_enabled()?;
        if let Some(name @ ("Check" | "Watch")) = request.head.target.strip_prefix(HEALTH) {
            let is_watch = name == "Watch";
            return Box::pin(self.run_health(request, is_watch)).await;
        }
        let mut call = self.admit_etcd_call(&request, &request.head.target, &METADATA)?;
        let inbox = Inbox::arriving(request.into_body(), call.body_memory());
        let Method::Unary(method) = call.method else {
            return Ok(DuplexBody::Frames(Box::new(call.into_responses(inbox)?)));
        };
        let response = call.answer(method, inbox).await?.into_bytes();
        Ok(DuplexBody::Whole(call.hold(response)?, vec![STATUS_OK]))
    }

    async fn run_health(
        &self,
        request: StreamRequest,
        is_watch: bool,
    ) -> Result<DuplexBody, RpcError> {
        let call = self.admit_etcd_call(&request, "/etcdserverpb.Maintenance/Status", &METADATA)?;
        let inbox = Inbox::arriving(request.into_body(), call.body_memory());
        let mut health = Health::new(call.session, &inbox.into_only_message().await?, is_watch)?;
        Ok(match is_watch {
            true => DuplexBody::Frames(Box::new(health)),
            false => DuplexBody::Whole(health.changed().await?, vec![STATUS_OK]),
        })
    }
}

impl Frames for Health {
    fn next(&mut self) -> FrameFuture<'_> {
        Box::pin(async {
            let changed = self.changed().await;
            changed.map_or_else(|error| Frame::Trailers(trailers_of(&error)), Frame::Data)
        })
    }
}

impl Frames for Responses {
    fn next(&mut self) -> FrameFuture<'_> {
        Box::pin(async {
            let held = match Responses::next(self).await {
                Ok(None) => return Frame::Trailers(vec![STATUS_OK]),
                Ok(Some(response)) => self.call.hold(response.into_bytes()).map_err(Into::into),
                Err(error) => Err(error),
            };
            held.map_or_else(|error| Frame::Trailers(trailers_of(&error)), Frame::Data)
        })
    }
}

fn trailers_of(error: &RpcError) -> FieldList {
    let mut trailers = vec![
        ("grpc-status", (error.code as u8).to_string().into()),
        ("grpc-message", encode_status_message(&error.message).into()),
    ];
    if let Some(reason) = &error.reason {
        trailers.push(("roundel-reason", encode_status_message(reason).into()));
    }
    trailers
}

fn not_grpc(status: u16, mut headers: FieldList) -> DuplexAnswer {
    headers.push(("content-type", "text/plain; charset=utf-8".into()));
    DuplexAnswer {
        status,
        headers,
        body: DuplexBody::Whole(NOT_GRPC.into(), Vec::new()),
    }
}
