//! `roundel add` and `roundel discard`: change the elements of a set.

use super::{Change, Options, REPEAT, parse_name, to_json};
use crate::failure::Failure;
use crate::output::out::Out;
use roundel_base::merge::NAMES_MAX;

/// Arguments of `roundel add` and `roundel discard`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints the set as a sorted JSON array. Elements are always text, so 7 and 07 are different \
elements. Put -- before an element that starts with '-'. If one board adds an element while a \
disconnected board discards it, the element stays. Read the set with `roundel get`.

Examples:
  roundel add shopping milk 'rye bread'
  roundel discard shopping milk")]
pub(crate) struct Args {
    /// The key of the set.
    key: String,
    /// 1 to 64 texts, each of 1 to 1,024 bytes.
    #[arg(value_name = "ELEMENT", required = true, allow_negative_numbers = true,
        value_parser = parse_name)]
    elements: Vec<String>,
    #[command(flatten)]
    pub(crate) options: Options,
}

/// The operation on the elements.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    Add,
    Discard,
}

/// Adds or discards the elements, and prints the set.
///
/// # Errors
/// A usage error if there are too many elements. Also fails if no board is found or the call fails.
pub(crate) async fn run(args: Args, operation: Operation, out: &mut Out) -> Result<(), Failure> {
    if args.elements.len() > NAMES_MAX {
        return Err(Failure::usage(
            format!("one command takes at most {NAMES_MAX} elements"),
            format!("use several commands, for example with `xargs -n {NAMES_MAX}`"),
        ));
    }
    let change = Change {
        method: match operation {
            Operation::Add => "add_elements",
            Operation::Discard => "remove_elements",
        },
        key: &args.key,
        parameter: "elements",
        operand: to_json(&args.elements),
        if_unknown: REPEAT,
    };
    change.apply(&args.options, out).await
}
