//! Performance goals. Each compares a median of roundel with another system's median from the same
//! run, or with a fixed limit.

use serde::{Deserialize, Serialize};

use crate::figure::{Figure, find};

/// A target for one of roundel's figures.
#[derive(Clone, Copy, Debug)]
pub struct Goal {
    row: u32,
    system: &'static str,
    measure: &'static str,
    limit: Limit,
    against: Reference,
    when: Precondition,
}

/// A lower or upper bound.
#[derive(Clone, Copy, Debug)]
enum Limit {
    AtLeast(f64),
    AtMost(f64),
}

/// The reference that a figure is divided by.
#[derive(Clone, Copy, Debug)]
enum Reference {
    /// Another system's median in the same measure and row.
    System(&'static str),
    /// No reference: the limit is in the figure's own unit.
    Nothing,
}

/// The conditions under which a goal can be judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Precondition {
    Always,
    Quiet,
}

/// The outcome of a goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Judgement {
    Met,
    Missed,
    /// The machine was busy with other work.
    NotJudged,
    /// A figure is missing because its row failed.
    Unmeasured,
}

/// A goal with its outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GoalResult {
    pub row: u32,
    /// Human-readable description of the goal.
    pub goal: String,
    /// The measured ratio, or the median itself for a fixed limit.
    pub reached: Option<f64>,
    pub judgement: Judgement,
}

impl Goal {
    /// Requires roundel's median to be at least `factor` times that of `other`.
    pub const fn at_least(
        row: u32,
        measure: &'static str,
        factor: f64,
        other: &'static str,
    ) -> Self {
        Goal::new(
            row,
            measure,
            Limit::AtLeast(factor),
            Reference::System(other),
        )
    }

    /// Requires roundel's median to be at most `factor` times that of `other`.
    pub const fn at_most(
        row: u32,
        measure: &'static str,
        factor: f64,
        other: &'static str,
    ) -> Self {
        Goal::new(
            row,
            measure,
            Limit::AtMost(factor),
            Reference::System(other),
        )
    }

    /// Requires roundel's median to be at most `max`, in the figure's unit.
    pub const fn within(row: u32, measure: &'static str, max: f64) -> Self {
        Goal::new(row, measure, Limit::AtMost(max), Reference::Nothing)
    }

    const fn new(row: u32, measure: &'static str, limit: Limit, against: Reference) -> Self {
        Goal {
            row,
            system: "roundel",
            measure,
            limit,
            against,
            when: Precondition::Always,
        }
    }

    /// Applies the goal to another configuration of roundel.
    pub const fn for_system(mut self, system: &'static str) -> Self {
        self.system = system;
        self
    }

    /// Restricts the goal to runs on a quiet machine.
    pub const fn when_quiet(mut self) -> Self {
        self.when = Precondition::Quiet;
        self
    }

    /// Evaluates the goal against the measured figures.
    pub fn judge(&self, figures: &[Figure], quiet: bool) -> GoalResult {
        let reached = self.reached(figures);
        let judgement = match (reached, self.limit) {
            (None, _) => Judgement::Unmeasured,
            _ if self.when == Precondition::Quiet && !quiet => Judgement::NotJudged,
            (Some(value), Limit::AtLeast(min)) if value >= min => Judgement::Met,
            (Some(value), Limit::AtMost(max)) if value <= max => Judgement::Met,
            _ => Judgement::Missed,
        };
        GoalResult {
            row: self.row,
            goal: self.describe(figures),
            reached,
            judgement,
        }
    }

    fn reached(&self, figures: &[Figure]) -> Option<f64> {
        let median = |system| {
            let figure = find(figures, self.row, system, self.measure)?;
            Some(figure.summary()?.median)
        };
        let own = median(self.system)?;
        match self.against {
            Reference::Nothing => Some(own),
            Reference::System(other) => Some(own / median(other)?).filter(|it| it.is_finite()),
        }
    }

    fn describe(&self, figures: &[Figure]) -> String {
        let (system, measure) = (self.system, self.measure);
        let (side, limit) = match self.limit {
            Limit::AtLeast(limit) => ("≥", limit),
            Limit::AtMost(limit) => ("≤", limit),
        };
        match self.against {
            Reference::System(other) => format!("{system} {measure} {side} {limit} × {other}"),
            Reference::Nothing => {
                let unit = find(figures, self.row, system, measure).map(|it| it.unit.as_str());
                format!("{system} {measure} {side} {limit} {}", unit.unwrap_or(""))
            }
        }
    }
}
