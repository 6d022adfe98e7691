//! Describes a board's own disk if it is slow, or is wearing out.

use roundel_base::call::Overview;
use roundel_base::integrity::{COUNTER_DISK_SLOW, COUNTER_DISK_WORN};

use super::report::counter;

const WORN: &str = "the disk is wearing out: the board keeps finding damaged data on it";
const SLOW: &str = "the disk is very slow: its writes take seconds, so backups stall or fail";
const MOVE_ON_IMAGE: &str = "leave it attached, plug in a new disk, and choose Erase and use for \
    the new one under Boards on the web page. The data then moves there";
const MOVE_BY_HAND: &str = "replace the disk or SD card that holds the board's data directory. \
    Stop the board, and copy that directory to the new one";

/// Returns the problems of the disk. `has_image`: the board runs the SD card image.
pub(super) fn problems(overview: &Overview, has_image: bool) -> impl Iterator<Item = String> {
    let remedy = if has_image {
        MOVE_ON_IMAGE
    } else {
        MOVE_BY_HAND
    };
    let worn = counter(overview, COUNTER_DISK_WORN).map(|_| format!("{WORN}; {remedy}"));
    let slow = counter(overview, COUNTER_DISK_SLOW).map(|_| {
        format!(
            "{SLOW}; check its cable and power supply, and replace it if it stays slow. To do \
             that, {remedy}"
        )
    });
    worn.into_iter().chain(slow)
}
