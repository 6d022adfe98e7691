//! The service `grpc.health.v1.Health`. A board is serving while linearizable reads succeed.

use std::time::Duration;

use bytes::Bytes;

use crate::error::RpcError;
use crate::session::Session;
use crate::wire::{Code, Framed, HealthCheckRequest, HealthCheckResponse, ServingStatus, decode};

/// The period in which a watch checks the board.
const WATCH_PERIOD: Duration = Duration::from_secs(5);

/// One call of `Check` or `Watch`.
pub(super) struct Health {
    session: Session,
    is_known: bool,
    sent: Option<ServingStatus>,
}

impl Health {
    pub fn new(session: Session, request: &Bytes, is_watch: bool) -> Result<Self, RpcError> {
        let is_known = decode::<HealthCheckRequest>(request)?.service.is_empty();
        if !is_known && !is_watch {
            let reason = "unknown service; leave the name empty to check the board";
            return Err(RpcError::new(Code::NotFound, reason));
        }
        Ok(Health {
            session,
            is_known,
            sent: None,
        })
    }

    /// Returns the status as soon as it differs from the last one.
    pub async fn changed(&mut self) -> Result<Bytes, RpcError> {
        loop {
            let status = match self.session.check_health().await {
                Err(error) if error.code != Code::Unavailable => return Err(error),
                _ if !self.is_known => ServingStatus::ServiceUnknown,
                Ok(()) => ServingStatus::Serving,
                Err(_) => ServingStatus::NotServing,
            };
            if self.sent.replace(status) != Some(status) {
                return Ok(Framed::new(&HealthCheckResponse {
                    status: status.into(),
                })
                .into_bytes());
            }
            self.session.service.sleep(WATCH_PERIOD).await;
        }
    }
}
