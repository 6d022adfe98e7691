//! The age of an SD card's software. An update renews the program, but only a new card the kernel.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::text::counted;
use roundel_base::time::WallTime;

const DAY_MS: u64 = 86_400_000;
/// A card is old after this many days.
const KERNEL_DAYS_MAX: u64 = 365;

/// The age of the software, as `get_machine` shows it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SoftwareState {
    pub age: String,
    pub has_update_key: bool,
    pub is_old: bool,
}

/// The software on the SD card.
#[derive(Clone, Debug, Default)]
pub struct Software {
    /// The build time of the running image.
    pub built: Option<WallTime>,
    /// The output of `uname -v`, which Debian ends with `(YYYY-MM-DD)`.
    pub kernel_version: String,
    /// The board trusts some key to sign its updates.
    pub has_update_key: bool,
}

impl Software {
    /// Returns the member `software` of `get_machine`.
    pub(crate) fn state(&self, now: WallTime) -> SoftwareState {
        let last = self
            .kernel_version
            .rsplit('(')
            .next()
            .and_then(|it| it.strip_suffix(')'));
        let kernel_date = last.filter(|it| it.len() == 10 && it.starts_with("20"));
        let year_ago = WallTime(now.0.saturating_sub(KERNEL_DAYS_MAX * DAY_MS)).to_string();
        let is_old = kernel_date.is_some_and(|date| *date < *year_ago);
        let days = self
            .built
            .map(|built| now.0.saturating_sub(built.0) / DAY_MS);
        let mut sentences =
            Vec::from_iter(days.map(|it| format!("The software is {} old", counted(it, "day"))));
        sentences
            .extend(kernel_date.map(|date| format!("The SD card's Linux was built on {date}")));
        if is_old {
            let advice = "Updates do not renew that, so write a new card when you can. Replace one \
                          at a time, and keep the old card until the ring is healthy";
            sentences.push(advice.into());
        }
        SoftwareState {
            age: sentences.join(". "),
            has_update_key: self.has_update_key,
            is_old,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_card_is_advised_when_the_kernel_is_a_year_old_even_after_an_update() {
        // 2027-01-15
        let now = WallTime(1_800_000_000_000);
        for (version, is_old) in [
            ("#1 SMP (2026-01-14)", true),
            ("#1 (2026-01-17)", false),
            ("#1 (x)", false),
        ] {
            let (built, kernel_version) = (Some(WallTime(now.0 - 3 * DAY_MS)), version.into());
            let shown = Software {
                built,
                kernel_version,
                has_update_key: true,
            }
            .state(now);
            let age = shown.age;
            assert!(
                age.contains("3 days old") && age.contains("new card") == is_old,
                "{age}"
            );
        }
    }
}
