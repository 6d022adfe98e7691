//! etcd's JSON gateway: the calls as POST requests below `/v3/`, with `/version` and `/health`.
//!
//! A body may have any content type, as in etcd. `http/streamed` has checked Host and Origin, so a
//! page of another site cannot use that. The body of a streaming call is a sequence of objects, and
//! is read completely before the first response. Each response is then one line in one chunk.
//!
//! | Outcome | Body |
//! |---|---|
//! | a unary response | the message |
//! | an error before the first response | `{"error": TEXT, "code": N, "message": TEXT}` |
//! | a response in a stream | `{"result": MESSAGE}` |
//! | an error that ends a stream | `{"error": {"grpc_code": N, "http_code": N, "message": TEXT}}` |
//!
//! An error with etcd's text also has the member `reason`, which gives the cause and the next step.

use bytes::Bytes;
use serde_json::json;

use roundel_service::quota::RequestMemory;
use roundel_service::stream::{AnswerBody, PieceFuture, Pieces, StreamAnswer, StreamRequest};

use super::dispatch::{AdmittedCall, MetadataNames, Responses};
use super::inbox::Inbox;
use crate::EtcdServer;
use crate::error::RpcError;
use crate::session::Session;
use crate::status::ETCD_VERSION;
use crate::wire::{
    Code, DecodeError, Framed, JSON_BYTES_MAX, Method, below_gateway, frames_from_json,
    grpc_path_of,
};

const JSON: &str = "application/json";
const VERSION: &str = "/version";
const HEALTH: &str = "/health";

const METADATA: MetadataNames = MetadataNames {
    token: "grpc-metadata-token",
    has_leader: "grpc-metadata-hasleader",
};

const NO_V2: &str = "etcd's v2 API is not served; set the client to use the v3 API";
const UNKNOWN_PATH: &str = "etcd's API has no call at this path; try /v3/kv/range or /v3/kv/put";

/// The body of a streaming call's response.
struct Lines {
    /// A line that was produced before the head of the response.
    first: Option<Bytes>,
    /// `None` once an error has ended the stream.
    responses: Option<Responses>,
    is_watch: bool,
}

/// Returns whether a path belongs to the gateway, or to etcd's v2 API.
pub(crate) fn is_gateway_path(path: &str) -> bool {
    matches!(path, VERSION | HEALTH) || below_gateway(path).is_some() || path.starts_with("/v2/")
}

impl EtcdServer<'_> {
    /// Handles a request for which [`is_gateway_path`] holds, and whose Host and Origin have been
    /// checked. The response is charged to its source.
    pub(crate) async fn handle_gateway(&self, request: StreamRequest) -> StreamAnswer {
        if let Err(error) = self.check_etcd_enabled() {
            return error_answer(404, &error);
        }
        let (path, _) = request.path_and_query();
        let method = request.head.method.as_str();
        let reads = matches!(method, "GET" | "HEAD");
        match (path, grpc_path_of(path)) {
            // Clients ask before they authenticate, so a private ring answers too.
            (VERSION, _) if reads => version_answer(),
            (HEALTH, _) if reads => self.etcd_health(&request).await,
            (VERSION | HEALTH, _) => method_not_allowed("GET, HEAD"),
            (_, Some(grpc_path)) if method == "POST" => {
                let answer = self.run_gateway_call(request, grpc_path).await;
                answer.unwrap_or_else(|error| error_answer(error.code.http_status(), &error))
            }
            (_, Some(_)) => method_not_allowed("POST"),
            (_, None) => {
                let reason = below_gateway(path).map_or(NO_V2, |_| UNKNOWN_PATH);
                error_answer(404, &RpcError::new(Code::NotFound, reason))
            }
        }
    }

    async fn run_gateway_call(
        &self,
        request: StreamRequest,
        grpc_path: &str,
    ) -> Result<StreamAnswer, RpcError> {
        let mut call = self.admit_etcd_call(&request, grpc_path, &METADATA)?;
        let inbox = read_body(request, call.method, call.body_memory()).await?;
        let Method::Unary(method) = call.method else {
            return Lines::open(call, inbox).await;
        };
        let response = call.answer(method, inbox).await?;
        let body = call.hold(json_of("", response, ""))?;
        Ok(StreamAnswer::new(200, JSON, body))
    }

    /// Answers 200 if a linearizable read succeeds.
    async fn etcd_health(&self, request: &StreamRequest) -> StreamAnswer {
        let token = request.header("authorization");
        let checked = async {
            let session = Session::open(self.service, &request.head, token, false)?;
            session.check_health().await
        };
        let (status, reason) = match checked.await {
            Ok(()) => (200, String::new()),
            Err(error) => {
                let status = match error.code {
                    Code::Unauthenticated | Code::PermissionDenied => error.code.http_status(),
                    _ => 503,
                };
                (status, error.reason.unwrap_or(error.message.into()))
            }
        };
        let health = json!({"health": (status == 200).to_string(), "reason": reason});
        StreamAnswer::new(status, JSON, health.to_string())
    }
}

impl Lines {
    async fn open(call: AdmittedCall, inbox: Inbox) -> Result<StreamAnswer, RpcError> {
        let is_watch = call.method == Method::Watch;
        let mut responses = call.into_responses(inbox)?;
        // A renewal answers at once, so its failure can still set the HTTP status.
        let first = match is_watch {
            true => None,
            false => next_line(&mut responses).await?,
        };
        let lines = Lines {
            first,
            responses: Some(responses),
            is_watch,
        };
        Ok(StreamAnswer {
            body: AnswerBody::Pieces(Box::new(lines)),
            ..StreamAnswer::empty(200).with("content-type", JSON)
        })
    }
}

impl Pieces for Lines {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async {
            if let Some(first) = self.first.take() {
                return Ok(Some(first));
            }
            let Some(responses) = &mut self.responses else {
                return Ok(None);
            };
            Ok(next_line(responses).await.unwrap_or_else(|error| {
                self.responses = None;
                Some(error_line(&error))
            }))
        })
    }

    fn is_open_ended(&self) -> bool {
        self.is_watch
    }
}

/// Reads the whole body, and translates it into gRPC's frames.
async fn read_body(
    mut request: StreamRequest,
    method: Method,
    mut memory: RequestMemory,
) -> Result<Inbox, RpcError> {
    let encoding = request.header("content-encoding");
    if encoding.is_some_and(|it| !it.eq_ignore_ascii_case("identity")) {
        return Err(DecodeError::Compressed.into());
    }
    if request.length > Some(JSON_BYTES_MAX as u64) {
        return Err(DecodeError::TooLarge.into());
    }
    let mut text = Vec::new();
    while let Some(piece) = request.next_piece().await? {
        if text.len() + piece.len() > JSON_BYTES_MAX {
            return Err(DecodeError::TooLarge.into());
        }
        text.extend_from_slice(&piece);
        memory.resize(text.capacity())?;
    }
    let frames = frames_from_json(method.request_schema(), &text)?;
    memory.resize(frames.len())?;
    Ok(Inbox::complete(frames, memory))
}

async fn next_line(responses: &mut Responses) -> Result<Option<Bytes>, RpcError> {
    let Some(response) = responses.next().await? else {
        return Ok(None);
    };
    let line = json_of("{\"result\":", response, "}\n");
    Ok(Some(responses.call.hold(line)?))
}

/// Writes a message between two texts. The result has no spare capacity, which nobody is charged
/// for.
fn json_of(before: &str, message: Framed, after: &str) -> Bytes {
    let mut text = before.to_owned();
    message.write_json(&mut text);
    text.push_str(after);
    text.into_bytes().into_boxed_slice().into()
}

fn version_answer() -> StreamAnswer {
    // etcd reports a cluster's version without the patch level.
    let minor = ETCD_VERSION.trim_end_matches(|character: char| character.is_ascii_digit());
    let text = format!(r#"{{"etcdserver":"{ETCD_VERSION}","etcdcluster":"{minor}0"}}"#);
    StreamAnswer::new(200, JSON, text)
}

fn method_not_allowed(allow: &'static str) -> StreamAnswer {
    let reason = format!("this HTTP method is not allowed here; use {allow}");
    error_answer(405, &RpcError::new(Code::Unimplemented, reason)).with("allow", allow)
}

fn error_answer(status: u16, error: &RpcError) -> StreamAnswer {
    let mut body = error_members(error);
    body["error"] = error.message.as_ref().into();
    body["code"] = (error.code as u8).into();
    let answer = StreamAnswer::new(status, JSON, body.to_string());
    match status {
        401 => answer.with("www-authenticate", "Bearer"),
        _ => answer,
    }
}

fn error_line(error: &RpcError) -> Bytes {
    let mut members = error_members(error);
    members["grpc_code"] = (error.code as u8).into();
    members["http_code"] = error.code.http_status().into();
    format!("{{\"error\":{members}}}\n").into()
}

fn error_members(error: &RpcError) -> serde_json::Value {
    let mut members = json!({"message": error.message});
    if let Some(reason) = &error.reason {
        members["reason"] = reason.as_str().into();
    }
    members
}
