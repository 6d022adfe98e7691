//! Answers one frame of a foreign peer.
//!
//! A frame is inflated and parsed only under a work permit, and each frame is authenticated alone:
//! by its token, or else by its address.

use bytes::Bytes;

use roundel_base::access::Caller;
use roundel_service::Failure;
use roundel_service::call::ExecuteError;
use roundel_service::context::CallContext;
use roundel_service::exchange::{Fields, Request, Transport};
use roundel_service::front::frame::{FrameAnswer, FrameRequest, error_frame};
use roundel_service::http::charge::Arrival;
use roundel_service::principal::is_confidential;
use roundel_service::quota::{Class, Source, has_credentials};
use roundel_wire::foreign::{ACK, BATCH, DELTA, Frame, SYNC_REQUEST, SYNC_RESPONSE};
use roundel_wire::jsonrpc::{Code, Json};

use super::Deltas;
use super::error::parse_json;
use crate::wire::{SyncRequest, token};

impl Deltas<'_> {
    /// Answers a frame within the limits of its source. No frame makes this panic.
    pub(super) async fn handle_frame(
        &self,
        request: FrameRequest,
        arrival: Arrival,
    ) -> FrameAnswer {
        let (source, version) = (arrival.source, request.frame.version);
        let service = self
            .service
            .charged(source, Some(arrival.memory), arrival.connection);
        let mut is_authenticated = false;
        let deltas = Deltas::of(&service);
        let answered = deltas.answer_frame(&request, source, &mut is_authenticated);
        let bytes = answered.await.and_then(|(kind, message)| {
            let bytes = Frame::new(version, kind, message.into_bytes()).encode();
            Ok(self.service.quota().hold_answer(source, bytes)?)
        });
        FrameAnswer {
            bytes: bytes.unwrap_or_else(|failure| error_frame(version, &failure)),
            is_authenticated,
        }
    }

    /// Returns the type and the message of the answer.
    async fn answer_frame(
        &self,
        request: &FrameRequest,
        mut source: Source,
        is_authenticated: &mut bool,
    ) -> Result<(u8, String), Failure> {
        let (frame, kind) = (&request.frame, request.frame.kind);
        if !matches!(kind, DELTA | SYNC_REQUEST | BATCH) {
            let reason = format!(
                "a board does not accept frames of type {kind:#04x} from a peer; send 0x01 \
                 (delta), 0x02 (sync request) or 0x06 (batch)"
            );
            return Err(Failure::new(Code::InvalidRequest, reason));
        }
        let is_heavy = kind != DELTA || frame.is_compressed();
        self.service.begin_work(is_heavy).await?;
        let message = frame.message()?;
        self.service.retain_bytes(if frame.is_compressed() {
            message.len()
        } else {
            0
        });
        let json = parse_json(&message)?;
        let (caller, is_confidential) = self.frame_caller(request, json)?;
        *is_authenticated = has_credentials(caller);
        if *is_authenticated && source.class == Class::Unauthenticated {
            source.class = Class::Authenticated;
        }
        self.service.check_privacy(caller, is_confidential)?;
        let context = &CallContext::of_client(caller, request.from.ip());
        let answer = match kind {
            DELTA => (ACK, self.apply_one(json, context).await?),
            BATCH => (ACK, self.apply_batch(json, context).await?),
            _ => {
                let sync = self.sync(SyncRequest::parse(json)?, source, context);
                (SYNC_RESPONSE, sync.await?)
            }
        };
        match self
            .service
            .may_see_result(caller, is_confidential, || false)
        {
            true => Ok(answer),
            false => Err(ExecuteError::Withheld.into()),
        }
    }

    /// Returns the sender of a frame, and whether no other host can read the connection.
    fn frame_caller(
        &self,
        request: &FrameRequest,
        message: Json<'_>,
    ) -> Result<(Caller, bool), Failure> {
        // Addresses are judged by the same code as those of HTTP requests.
        let head = Request {
            method: String::new(),
            target: String::new(),
            minor: 0,
            fields: Ok(Fields::default()),
            body: Bytes::new(),
            from: request.from,
            local: request.local,
            secure: request.secure,
            is_privileged: request.is_privileged,
            transport: Transport::Tcp,
        };
        let is_confidential = is_confidential(&head);
        let caller = match token(message)? {
            None => self.service.identify_by_address(&head).caller,
            Some(token) => {
                match self
                    .service
                    .token_caller(&self.service.keys(), &token, is_confidential)
                {
                    Ok(caller) => caller,
                    Err(refusal) if refusal.status == 503 => {
                        return Err(Failure::new(Code::Unavailable, refusal.reason));
                    }
                    Err(refusal) => return Err(Failure::new(Code::Unauthorized, refusal.reason)),
                }
            }
        };
        Ok((caller, is_confidential))
    }
}
