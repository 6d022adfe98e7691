//! Follows keys as server-sent events: `GET /kv/KEY` or `/kv/?prefix=…` with
//! `Accept: text/event-stream`. The rights are those of `watch_items`, checked for each step.
//!
//! | Event | Meaning |
//! |---|---|
//! | `reset` | all current keys follow; any other key no longer exists |
//! | `message` | one key, as an item of `watch_items` |
//! | `synced` | that listing is complete |
//! | `unavailable` | the ring cannot answer at present; the stream stays open |
//!
//! The id of an event is the position, so a browser that reconnects misses nothing.
//!
//! Source: HTML Living Standard §9.2 (server-sent events).

use std::time::Duration;

use bytes::Bytes;
use serde_json::json;

use roundel_base::access::Caller;
use roundel_security::rnd1::SCHEME;
use roundel_wire::form;
use roundel_wire::jsonrpc::Code;

use super::{Query, as_data, key_of};
use crate::call::ExecuteError;
use crate::context::CallContext;
use crate::exchange::{Answer, Request};
use crate::follow::{Changes, Follower};
use crate::http::path::{kv_key, path};
use crate::http::revocation::grant_of;
use crate::principal::{Refusal, is_local, refuse};
use crate::quota::Source;
use crate::stream::{AnswerBody, PieceFuture, Pieces, StreamAnswer, StreamRequest};
use crate::{Failure, Service};

const EVENT_STREAM: &str = "text/event-stream";
/// A quiet stream gets a comment this often, so that proxies keep it open.
const HEARTBEAT_TIME: Duration = Duration::from_secs(20);
/// The pause before a step that has failed is repeated, and before a browser reconnects.
const RETRY_TIME: Duration = Duration::from_secs(1);

/// The body of a response.
struct Events {
    service: Service,
    request: Request,
    context: CallContext,
    source: Source,
    follower: Follower,
    /// The events that were produced before the head of the response.
    first: Option<Bytes>,
    /// The last step has failed, and the client has been told.
    is_unavailable: bool,
}

/// Returns whether a request follows keys. `accept` is the value of that header field.
pub(in crate::http) fn is_requested(target: &str, accept: Option<&str>) -> bool {
    kv_key(path(target)).is_some() && accept.is_some_and(|it| it.contains(EVENT_STREAM))
}

pub(in crate::http) async fn open(
    service: &Service,
    request: StreamRequest,
) -> Result<StreamAnswer, Refusal> {
    let (head, principal) = (&request.head, service.enter(&request.head).principal?);
    if request
        .header("authorization")
        .is_some_and(|it| it.starts_with(SCHEME))
    {
        return refuse(
            401,
            "an RND1 signature cannot cover a stream; use a token over https://",
        );
    } else if head.method != "GET" {
        return Ok(service.not_allowed("GET").into());
    } else if let Some(redirect) =
        (head.fields.iter()).find_map(|it| service.redirect_port_80(head, it))
    {
        return Ok(redirect.into());
    }
    let caller = principal.caller;
    if !matches!(caller, Caller::Stranger { .. }) {
        request.account.carrier.authenticate();
    }
    if let Some(grant) = grant_of(service, head, caller) {
        request.account.depend_on(move || grant());
    }
    let opened = async {
        let is_exempt = is_local(head) && service.has_loopback_rights(head);
        let mut events = Events {
            follower: follower_of(&request)?,
            service: service.clone(),
            request: head.clone(),
            context: CallContext::from(&principal),
            source: Source::new(head.from.ip(), is_exempt, Some(caller)),
            first: None,
            is_unavailable: false,
        };
        let retry = format!("retry: {}\n\n", RETRY_TIME.as_millis());
        events.first = Some(events.step(retry, Duration::ZERO).await?);
        Ok(events)
    };
    Ok(match opened.await {
        Ok(events) => StreamAnswer {
            body: AnswerBody::Pieces(Box::new(events)),
            ..as_data(Answer::new(200, EVENT_STREAM, ""))
                .with("X-Accel-Buffering", "no")
                .into()
        },
        Err(failure) => service.fail(failure).into(),
    })
}

fn follower_of(request: &StreamRequest) -> Result<Follower, Failure> {
    let (path, query) = request.path_and_query();
    let (key, query) = (
        kv_key(path).unwrap_or_default(),
        Query::parse(query, &["prefix"])?,
    );
    let text = match (key, query.get("prefix")) {
        ("", prefix) => prefix.unwrap_or_default().to_owned(),
        (_, None) => form::decode(key)?,
        _ => {
            return Err(Failure::params(
                "name a key or the parameter 'prefix', not both",
            ));
        }
    };
    if !text.is_empty() {
        key_of(&text)?;
    }
    let since = request
        .header("last-event-id")
        .and_then(|it| it.parse().ok());
    Ok(Follower::new(text, !key.is_empty(), since))
}

impl Events {
    /// Appends the events of one step to `text`. A ring that is unavailable is no error, because a
    /// browser gives up after any status but 200.
    async fn step(&mut self, mut text: String, wait: Duration) -> Result<Bytes, Failure> {
        let service = self.service.charged(self.source, None, None);
        service
            .begin_work(false)
            .await
            .map_err(ExecuteError::from)?;
        let was_listing = self.follower.is_listing();
        let step = self.follower.next(&service, &self.context, wait).await;
        if service.is_locked_for(&self.request, self.context.caller) {
            return Err(ExecuteError::Withheld.into());
        }
        match step {
            Ok(changes) => {
                write_events(&mut text, &changes, was_listing);
                self.is_unavailable = false;
            }
            Err(failure) if failure.code == Code::Unavailable.number() => {
                if !std::mem::replace(&mut self.is_unavailable, true) {
                    // The follower gets all keys again, which also tells it that the ring is back.
                    self.follower.restart();
                    let data = json!({"reason": failure.reason()});
                    text += &format!("event: unavailable\ndata: {data}\n\n");
                }
            }
            Err(failure) => return Err(failure),
        }
        if text.is_empty() {
            text += ":\n\n";
        }
        let held = service.quota().hold_answer(self.source, text.into());
        Ok(held.map_err(ExecuteError::from)?)
    }
}

impl Pieces for Events {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async {
            if let Some(first) = self.first.take() {
                return Ok(Some(first));
            } else if self.is_unavailable {
                self.service.sleep(RETRY_TIME).await;
            }
            // The client learns the reason when it reconnects.
            Ok(self.step(String::new(), HEARTBEAT_TIME).await.ok())
        })
    }

    fn is_open_ended(&self) -> bool {
        true
    }
}

fn write_events(text: &mut String, changes: &Changes, was_listing: bool) {
    if changes.whole && !was_listing {
        // The empty id makes a client that reconnects during the listing start again.
        *text += "event: reset\nid:\ndata: {}\n\n";
    }
    for item in &changes.items {
        // A stored value may have line breaks, but only between its tokens.
        let data = serde_json::to_string(item).unwrap_or_default();
        *text += &format!("data: {}\n\n", data.replace(['\r', '\n'], " "));
    }
    match (changes.whole, &changes.next) {
        (true, Some(_)) => {}
        (true, None) => *text += &format!("event: synced\nid: {}\ndata: {{}}\n\n", changes.since),
        (false, _) => *text += &format!("id: {}\n\n", changes.since),
    }
}
