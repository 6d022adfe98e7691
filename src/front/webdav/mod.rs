//! WebDAV: the buckets as the folders of a network drive (RFC 4918, classes 1 and 2).
//!
//! It is a thin layer over `proto/object/folder`. The user and password are an S3 key.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`wire`] | the wire format |
//! | `call` | the state of one request, its rights, and its body |
//! | `login`, `digest` | Basic and Digest authentication |
//! | `content` | GET, PUT and MKCOL |
//! | `tree` | COPY, MOVE and DELETE |
//! | `find`, `patch`, `property` | PROPFIND and a folder's index; PROPPATCH; the properties |
//! | `lock` | LOCK and UNLOCK; the If header, and the locks that a write must hold |
//! | `local_lock` | the locks that only this board knows |

mod call;
mod content;
mod digest;
mod find;
mod local_lock;
mod lock;
mod login;
mod patch;
mod property;
mod tree;
pub mod wire;

use std::sync::Mutex;

use roundel_proto::object::ObjectError;
use roundel_service::Service;
use roundel_service::exchange::Answer;
use roundel_service::file::FileError;
use roundel_service::front::{Audience, FrontEnd, Route, StreamRoute};
use roundel_service::http::file::Rejection;
use roundel_service::http::guard::{check_head, check_head_for};
use roundel_service::http::path::{below, path};
use roundel_service::principal::Refusal;
use roundel_service::stream::{StreamAnswer, StreamRequest};

use crate::wire::ROOT;
use call::{DavCall, Outcome, refused};

const METHODS: &str =
    "OPTIONS, GET, HEAD, PUT, DELETE, MKCOL, COPY, MOVE, PROPFIND, PROPPATCH, LOCK, UNLOCK";

/// The state of the drive on one board.
#[derive(Default)]
pub struct WebDavFrontEnd {
    nonces: Mutex<digest::Nonces>,
    /// A change of a file's properties holds one of these, which its name selects.
    amendments: [tokio::sync::Mutex<()>; 16],
    locks: Mutex<local_lock::LocalLocks>,
}

impl FrontEnd for WebDavFrontEnd {
    fn routes(&self) -> &'static [Route] {
        // Windows sends this before it opens a drive.
        &[Route {
            matches: |method, path| method == "OPTIONS" && path == "/",
            handle: |_, _, _, _| Box::pin(async { Ok(options("OPTIONS, GET, HEAD")) }),
            audience: Audience::Standard,
            serves_port_80: true,
        }]
    }

    fn stream_routes(&self) -> &'static [StreamRoute] {
        const DRIVE: StreamRoute = StreamRoute {
            // These may change a whole folder.
            outlives_client: |head| matches!(head.method.as_str(), "COPY" | "MOVE" | "DELETE"),
            ..StreamRoute::new(
                |_, target| below(ROOT, path(target)).is_some(),
                |service, request| Box::pin(handle(service, request)),
            )
        };
        &[DRIVE]
    }
}

/// Answers OPTIONS, which needs no credentials.
fn options(methods: &str) -> Answer {
    let answer = Answer::silent(200).with("Allow", methods);
    answer.with("DAV", "1, 2").with("MS-Author-Via", "DAV")
}

/// Returns whether an Origin is that of a browser extension or of an installed app.
fn is_app_origin(origin: &str) -> bool {
    let scheme = origin.split_once("://").map_or("", |(scheme, _)| scheme);
    scheme.ends_with("-extension") || matches!(scheme, "app" | "capacitor" | "ionic" | "tauri")
}

/// Handles a request below `/dav`.
async fn handle(service: &Service, mut request: StreamRequest) -> Result<StreamAnswer, Refusal> {
    // A key works under any host name, but never from a page of another site.
    let fields = request.head.fields.as_mut();
    let is_app = fields.is_ok_and(|fields| {
        fields
            .origin
            .take_if(|origin| is_app_origin(origin))
            .is_some()
    });
    check_head_for(&request.head, &|_| true)?;
    if request.head.method == "OPTIONS" {
        return Ok(options(METHODS).into());
    }
    let access_key = match login::log_in(service, &request, is_app) {
        Ok(access_key) => access_key,
        Err(answer) => return Ok(answer),
    };
    if access_key.is_none() {
        check_head(service, &request.head)?;
    }
    let outcome = match DavCall::admit(service, request, access_key).await {
        Ok(call) => run(call).await,
        Err(rejection) => Err(rejection),
    };
    Ok(match outcome {
        Ok(answer) => answer,
        Err(rejection) => reject(service, rejection).await,
    })
}

async fn run(mut call: DavCall) -> Outcome {
    call.place = Box::pin(call.stored_spelling(call.place.clone())).await?;
    match call.request.head.method.as_str() {
        "GET" | "HEAD" => Box::pin(call.get()).await,
        "PUT" => Box::pin(call.put()).await,
        "MKCOL" => Box::pin(call.make_folder()).await,
        "DELETE" => Box::pin(call.delete()).await,
        "COPY" | "MOVE" => Box::pin(call.relocate()).await,
        "PROPFIND" => Box::pin(call.find()).await,
        "PROPPATCH" => Box::pin(call.patch()).await,
        "LOCK" => Box::pin(call.lock()).await,
        "UNLOCK" => Box::pin(call.unlock()).await,
        _ => refused(
            405,
            "this is no method of WebDAV; use one of those in Allow",
        ),
    }
}

/// Encodes a rejection as plain text, which some clients show.
async fn reject(service: &Service, rejection: Rejection) -> StreamAnswer {
    let (status, reason) = match &rejection {
        Rejection::Refused(status, reason) => (*status, reason.clone()),
        Rejection::Failed(FileError::Object(error @ ObjectError::Full(_))) => (
            507,
            Box::pin(service.explain_full(&error.to_string())).await,
        ),
        Rejection::Failed(error) => (error.status(), error.to_string()),
    };
    let answer = call::text(status, &reason);
    match (rejection, status) {
        (Rejection::Failed(FileError::Range(size)), _) => {
            answer.with("content-range", format!("bytes */{size}"))
        }
        (_, 405) => answer.with("allow", METHODS),
        (_, 503) => answer.with("retry-after", "1"),
        _ => answer,
    }
}
