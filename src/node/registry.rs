//! The implementations that a configuration can select by name.

use super::strategy::{Advisors, ScriptDetector, ScriptStructure};
use roundel_config::valid::{Structure as Choice, Suspicion};
use roundel_proto::detector::phi::Phi;
use roundel_proto::detector::strategy::Strategy;
use roundel_proto::detector::swim::Swim;
use roundel_proto::ring::structure::{Chord, Mesh, Structure};

/// Returns the configured routing strategy.
pub(super) fn structure(choice: Choice, advisors: &Advisors) -> Box<dyn Structure> {
    match choice {
        Choice::Chord => Box::new(Chord),
        Choice::Mesh => Box::new(Mesh),
        Choice::Script => Box::new(ScriptStructure(advisors.clone())),
    }
}

/// Returns the configured failure detector strategy.
pub(super) fn suspicion(choice: Suspicion, advisors: &Advisors) -> Box<dyn Strategy> {
    match choice {
        Suspicion::Script => Box::new(ScriptDetector::new(advisors.clone())),
        Suspicion::Swim => Box::new(Swim::default()),
        Suspicion::Phi => Box::new(Phi::default()),
    }
}
