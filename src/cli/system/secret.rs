//! Asks the user for a password or a key.

use std::io::{self, Write};

use crate::failure::Failure;

/// Asks for a line that is not shown. Returns `None` if it is empty, or after Ctrl-D.
pub(crate) fn read_secret(prompt: &str) -> Result<Option<String>, Failure> {
    match rpassword::prompt_password(prompt) {
        Ok(secret) => Ok(Some(secret).filter(|it| !it.is_empty())),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            writeln!(io::stderr())?;
            Ok(None)
        }
        Err(error) => Err(Failure::usage(
            format!("cannot ask on the terminal: {error}"),
            "run the command from a shell that you have logged in to, and not with `su -c`",
        )),
    }
}
