//! Figures: the samples of one measure of one system, one sample per repetition.

use serde::{Deserialize, Serialize};

/// The samples of one measure of one system, identified by (row, system, measure).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Figure {
    /// Row number in the table of goals.
    pub row: u32,
    /// The measured system: `roundel`, `etcd`, …
    pub system: String,
    /// The measured quantity: `puts`, `p99`, …
    pub measure: String,
    /// `/s`, `ms`, `MB`, …
    pub unit: String,
    /// One sample per repetition. Never empty.
    pub samples: Vec<f64>,
}

/// Summary statistics of a figure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Summary {
    /// For an even number of samples, the mean of the middle two.
    pub median: f64,
    pub min: f64,
    pub max: f64,
}

impl Figure {
    /// Returns median, minimum and maximum, or `None` if there are no samples.
    pub fn summary(&self) -> Option<Summary> {
        let mut sorted = self.samples.clone();
        sorted.sort_by(f64::total_cmp);
        let (min, max) = (*sorted.first()?, *sorted.last()?);
        let middle = sorted.len() / 2;
        let median = match sorted.len() % 2 {
            0 => (sorted[middle - 1] + sorted[middle]) / 2.0,
            _ => sorted[middle],
        };
        Some(Summary { median, min, max })
    }
}

/// Collects the figures of a running row. Each repetition adds a sample.
#[derive(Debug, Default)]
pub struct Figures(Vec<Figure>);

impl Figures {
    /// Adds a sample to a figure, creating the figure if necessary.
    pub fn add(&mut self, row: u32, system: &str, (measure, unit): (&str, &str), sample: f64) {
        let same = |it: &&mut Figure| it.row == row && it.system == system && it.measure == measure;
        match self.0.iter_mut().find(same) {
            Some(figure) => figure.samples.push(sample),
            None => self.0.push(Figure {
                row,
                system: system.to_owned(),
                measure: measure.to_owned(),
                unit: unit.to_owned(),
                samples: vec![sample],
            }),
        }
    }

    pub fn into_vec(self) -> Vec<Figure> {
        self.0
    }
}

/// Finds a figure by row, system and measure.
pub fn find<'a>(
    figures: &'a [Figure],
    row: u32,
    system: &str,
    measure: &str,
) -> Option<&'a Figure> {
    let same = |it: &&Figure| it.row == row && it.system == system && it.measure == measure;
    figures.iter().find(same)
}

/// Formats a number with about three significant digits.
pub fn format_number(value: f64) -> String {
    match value.abs() {
        size if size >= 999.5 => {
            let whole = format!("{:.0}", value.abs());
            let mut text = String::new();
            for (index, digit) in whole.chars().enumerate() {
                if index > 0 && (whole.len() - index) % 3 == 0 {
                    text.push(',');
                }
                text.push(digit);
            }
            if value < 0.0 {
                format!("-{text}")
            } else {
                text
            }
        }
        size if size >= 100.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        size if size >= 0.1 || size == 0.0 => format!("{value:.2}"),
        _ => format!("{value:.4}"),
    }
}
