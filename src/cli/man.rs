//! `roundel man`: generates the manual pages.

use std::io::Write;
use std::path::{Path, PathBuf};

use super::failure::{Failure, Kind};
use super::output::out::{Out, note};

/// Arguments of `roundel man`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  roundel man | man -l -
  roundel man --out /usr/local/share/man/man1")]
pub struct Args {
    /// Write the main page and one page for each command to this directory.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// The date to print in the footer of the pages.
    #[arg(long, value_name = "YYYY-MM-DD", default_value = "")]
    date: String,
}

/// Prints the main page, or writes all pages into a directory.
///
/// # Errors
/// Fails if the pages cannot be written.
pub fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let command = super::command();
    let Some(dir) = &args.out else {
        return Ok(out.write_all(render_page(command, &args.date)?.as_bytes())?);
    };
    let unwritable = |error: std::io::Error| {
        Failure::new(
            Kind::Failed,
            format!("{} cannot be written: {error}", dir.display()),
            "choose a directory that you have permission to write to",
        )
    };
    std::fs::create_dir_all(dir)
        .and_then(|()| {
            let mut command = command.disable_help_subcommand(true);
            command.build();
            write_all(&command, &args.date, dir)
        })
        .map_err(unwritable)?;
    note(&format!("wrote the manual pages to {}", dir.display()));
    Ok(())
}

fn render_page(command: clap::Command, date: &str) -> std::io::Result<String> {
    let name = command.get_display_name().unwrap_or(command.get_name());
    let title = name.to_uppercase();
    let page = clap_mangen::Man::new(command).title(title).date(date);
    let mut text = Vec::new();
    page.manual("User Commands").render(&mut text)?;
    let text = String::from_utf8_lossy(&text);
    // A `.br` next to a blank line has no effect, and mandoc warns about it.
    Ok(text.replace(".br\n\n.br\n", "\n"))
}

fn write_all(command: &clap::Command, date: &str, dir: &Path) -> std::io::Result<()> {
    let visible = command.get_subcommands().filter(|it| !it.is_hide_set());
    for verb in visible {
        write_all(verb, date, dir)?;
    }
    let name = command.get_display_name().unwrap_or(command.get_name());
    std::fs::write(
        dir.join(format!("{name}.1")),
        render_page(command.clone(), date)?,
    )
}
