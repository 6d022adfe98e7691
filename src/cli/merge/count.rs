//! `roundel count`: adds a number to a counter.

use std::num::IntErrorKind;

use super::{Change, Options, to_json};
use crate::failure::Failure;
use crate::output::out::Out;
use roundel_base::merge::COUNT_MAX;

/// Arguments of `roundel count`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints the new total. A key that does not exist starts at 0. Boards that count while they are \
disconnected add up their counts afterwards. Read the total with `roundel get`, and reset it with \
`roundel remove`.

Examples:
  roundel count visitors 1
  roundel count stock/filters -1")]
pub(crate) struct Args {
    /// The key of the counter.
    key: String,
    /// The whole number to add. A negative number subtracts.
    #[arg(allow_negative_numbers = true, value_parser = parse_step)]
    by: i64,
    #[command(flatten)]
    pub(crate) options: Options,
}

/// Adds to the counter and prints its total.
///
/// # Errors
/// Fails if no board is found or the call fails.
pub(crate) async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let change = Change {
        method: "add_count",
        key: &args.key,
        parameter: "by",
        operand: to_json(&args.by),
        if_unknown: "the number may or may not have been added, so repeating the command could \
                     count it twice; check the total with `roundel get`",
    };
    change.apply(&args.options, out).await
}

/// Parses the number that is added to a counter. The board checks the range of the total.
fn parse_step(text: &str) -> Result<i64, &'static str> {
    match text.trim().parse::<i64>().map_err(|error| *error.kind()) {
        Ok(by) if (-COUNT_MAX..=COUNT_MAX).contains(&by) => Ok(by),
        Ok(_) | Err(IntErrorKind::PosOverflow | IntErrorKind::NegOverflow) => {
            Err("expected a number from -2^53 to 2^53; count in a larger unit")
        }
        Err(_) => {
            Err("expected a whole number, such as 1 or -20; for fractions, use a smaller unit")
        }
    }
}
