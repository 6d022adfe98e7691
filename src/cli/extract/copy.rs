//! `roundel copy-store [--previous] FROM TO`, which only the card's scripts run. It prints how many
//! files could not be read.

use std::ffi::OsString;
use std::io::Write;

use crate::failure::Failure;
use crate::file::download::unwritable;
use crate::output::out::Out;
use roundel_runtime::store::copy;

pub(crate) const NAME: &str = "copy-store";

pub(crate) fn run(args: &[OsString], out: &mut Out) -> Result<(), Failure> {
    let unread = match args {
        [from, to] => copy::complete(from.as_ref(), to.as_ref()),
        [flag, from, to] if flag == "--previous" => copy::as_previous(from.as_ref(), to.as_ref()),
        _ => {
            return Err(Failure::usage(
                "this command is for the card's scripts",
                "use `roundel extract`",
            ));
        }
    };
    Ok(writeln!(out, "{}", unread.map_err(unwritable)?)?)
}
