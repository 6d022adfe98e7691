//! The method `get_health`.

use super::Outcome;
use crate::context::CallContext;
use crate::health::HealthView;
use crate::{Service, methods};

methods! {
    /// Gives the verdict (healthy, degraded or needs_you), the problems and the room for files.
    get_health: Read, Files, Reads, Plain;
}

async fn get_health(service: &Service, (): (), context: &CallContext) -> Outcome<HealthView> {
    Ok(service.health().report(context.caller).await?.view())
}
