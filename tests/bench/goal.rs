//! Performance goals. Each compares a median of roundel with another system's median from the same
//! run, or with a fixed limit. A goal without a limit only puts a figure into the report's table.

use serde::{Deserialize, Serialize};

use crate::figure::{Figure, find};

/// The name of roundel in its usual configuration.
const ROUNDEL: &str = "roundel";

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
    /// The figure is reported, but not judged.
    Unlimited,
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
    /// The figure has no limit.
    NoGoal,
}

impl Judgement {
    /// The outcome in words.
    pub fn label(self) -> &'static str {
        match self {
            Judgement::Met => "met",
            Judgement::Missed => "not met",
            Judgement::NotJudged => "not judged (busy)",
            Judgement::Unmeasured => "not measured",
            Judgement::NoGoal => "",
        }
    }
}

/// A goal with its outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GoalResult {
    pub row: u32,
    /// The measured quantity, with the configuration if it is not the usual one.
    pub measure: String,
    pub unit: String,
    /// roundel's median.
    pub median: Option<f64>,
    /// The system that roundel is compared with.
    pub reference: Option<String>,
    pub reference_median: Option<f64>,
    /// The bound on `reached`, such as `≥ 2.5 ×`. Empty if there is none.
    pub limit: String,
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

    /// Reports roundel's median beside that of `other`, without a limit.
    pub const fn compare(row: u32, measure: &'static str, other: &'static str) -> Self {
        Goal::new(row, measure, Limit::Unlimited, Reference::System(other))
    }

    const fn new(row: u32, measure: &'static str, limit: Limit, against: Reference) -> Self {
        Goal {
            row,
            system: ROUNDEL,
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
        let figure = |system| find(figures, self.row, system, self.measure);
        let median_of = |system| Some(figure(system)?.summary()?.median);
        let reference = match self.against {
            Reference::System(other) => Some(other),
            Reference::Nothing => None,
        };
        let (median, reference_median) = (median_of(self.system), reference.and_then(median_of));
        let reached = match reference {
            None => median,
            Some(_) => median
                .zip(reference_median)
                .map(|(own, other)| own / other)
                .filter(|ratio| ratio.is_finite()),
        };
        let unit = figure(self.system).map_or("", |it| it.unit.as_str());
        GoalResult {
            row: self.row,
            measure: match self.system {
                ROUNDEL => self.measure.to_owned(),
                system => format!("{} ({system})", self.measure),
            },
            unit: unit.to_owned(),
            median,
            reference: reference.map(str::to_owned),
            reference_median,
            limit: self.limit.describe(reference.map_or(unit, |_| "×")),
            reached,
            judgement: self.judgement(reached, quiet),
        }
    }

    fn judgement(&self, reached: Option<f64>, quiet: bool) -> Judgement {
        match (reached, self.limit) {
            (None, _) => Judgement::Unmeasured,
            (_, Limit::Unlimited) => Judgement::NoGoal,
            _ if self.when == Precondition::Quiet && !quiet => Judgement::NotJudged,
            (Some(value), Limit::AtLeast(min)) if value >= min => Judgement::Met,
            (Some(value), Limit::AtMost(max)) if value <= max => Judgement::Met,
            _ => Judgement::Missed,
        }
    }
}

impl Limit {
    fn describe(self, unit: &str) -> String {
        let text = match self {
            Limit::AtLeast(limit) => format!("≥ {limit} {unit}"),
            Limit::AtMost(limit) => format!("≤ {limit} {unit}"),
            Limit::Unlimited => String::new(),
        };
        text.trim_end().to_owned()
    }
}
