//! The baseline of instruction counts in `counts.toml`, and its comparison with fresh counts.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::PathBuf;

use serde::Deserialize;

/// Allowed deviation from the baseline, in either direction.
const TOLERANCE_PERCENT: u64 = 2;

/// Environment variable that makes the test rewrite the baseline.
pub const RENEW: &str = "ROUNDEL_RENEW";

/// The contents of `counts.toml`.
#[derive(Debug, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct Baseline {
    /// Version of the compiler that built the measured program.
    pub compiler: String,
    /// Version of valgrind.
    pub valgrind: String,
    /// Instructions of one repetition, by path.
    pub instructions: BTreeMap<String, u64>,
}

fn file() -> PathBuf {
    let package = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    package.join("tests/instruction/counts.toml")
}

impl Baseline {
    /// Reads `counts.toml`.
    ///
    /// # Errors
    /// A message, if the file cannot be read or parsed.
    pub fn read() -> Result<Self, String> {
        let text = fs::read_to_string(file()).map_err(|error| error.to_string())?;
        toml::from_str(&text).map_err(|error| error.to_string())
    }

    /// Writes `counts.toml`.
    pub fn write(&self) {
        fs::write(file(), self.text()).expect("the sources can be written to");
    }

    fn text(&self) -> String {
        let Baseline {
            compiler, valgrind, ..
        } = self;
        let mut text = format!(
            "# Instructions of a repetition of each hot path: x86-64 with AVX2, release build.\n\
             # Written by {RENEW}=1 ./tests/run instruction\n\
             compiler = \"{compiler}\"\nvalgrind = \"{valgrind}\"\n\n[instructions]\n"
        );
        for (name, count) in &self.instructions {
            writeln!(text, "{name} = {count}").expect("writing to a String cannot fail");
        }
        text
    }

    /// Describes each difference between the baseline and fresh counts.
    pub fn differences(&self, fresh: &Baseline) -> Vec<String> {
        let mut found = Vec::new();
        for (name, count) in &fresh.instructions {
            let Some(baseline) = self.instructions.get(name) else {
                found.push(format!("{name}: {count} instructions, none are kept"));
                continue;
            };
            if 100 * count.abs_diff(*baseline) > TOLERANCE_PERCENT * baseline {
                let percent = change_percent(*baseline, *count);
                found.push(format!(
                    "{name}: {count} instructions, {baseline} are kept ({percent:+.1} %)"
                ));
            }
        }
        let obsolete = self.instructions.keys();
        let obsolete = obsolete.filter(|name| !fresh.instructions.contains_key(*name));
        found
            .extend(obsolete.map(|name| format!("{name}: counts are kept, there is no such path")));
        if !found.is_empty() {
            let tools = [
                ("the compiler", &self.compiler, &fresh.compiler),
                ("valgrind", &self.valgrind, &fresh.valgrind),
            ];
            let other = tools
                .into_iter()
                .filter(|(_, baseline, fresh)| baseline != fresh);
            found.extend(other.map(|(tool, baseline, fresh)| {
                format!("{tool} is another: {fresh:?}, the counts were kept with {baseline:?}")
            }));
        }
        found
    }
}

/// The change from `baseline` to `count`, in per cent.
pub fn change_percent(baseline: u64, count: u64) -> f64 {
    (count as f64 / baseline as f64 - 1.0) * 100.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn baseline(counts: &[(&str, u64)]) -> Baseline {
        let pair = |(name, count): &(&str, u64)| ((*name).to_owned(), *count);
        Baseline {
            compiler: "rustc 1".into(),
            valgrind: "valgrind-3".into(),
            instructions: counts.iter().map(pair).collect(),
        }
    }

    #[test]
    fn two_percent_either_way_pass_and_three_do_not() {
        let before = baseline(&[("parse", 10_000)]);
        for count in [9_800, 10_000, 10_200] {
            assert!(
                before
                    .differences(&baseline(&[("parse", count)]))
                    .is_empty()
            );
        }
        for (count, change) in [(9_700, "-3.0 %"), (10_300, "+3.0 %")] {
            let found = before.differences(&baseline(&[("parse", count)]));
            assert!(found.len() == 1 && found[0].contains(change), "{found:?}");
        }
    }

    #[test]
    fn missing_count_and_obsolete_count_are_differences() {
        let found = baseline(&[("old", 1)]).differences(&baseline(&[("new", 1)]));
        assert_eq!(found.len(), 2, "{found:?}");
    }

    #[test]
    fn changed_compiler_is_reported_when_counts_differ() {
        let mut fresh = baseline(&[("parse", 200)]);
        fresh.compiler = "rustc 2".into();
        let found = baseline(&[("parse", 100)]).differences(&fresh);
        assert!(found[1].contains("\"rustc 2\""), "{found:?}");
        let before = baseline(&[("parse", 200)]);
        assert!(before.differences(&fresh).is_empty());
    }

    #[test]
    fn baseline_round_trips_through_toml() {
        let before = baseline(&[("a", 1), ("b", 2)]);
        assert_eq!(toml::from_str::<Baseline>(&before.text()).unwrap(), before);
    }
}
