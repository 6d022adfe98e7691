//! `roundel completions`: prints a shell completion script for the verbs and flags.

use std::collections::BTreeSet;
use std::io::Write;

use super::failure::Failure;
use super::output::out::Out;

/// Arguments of `roundel completions`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  roundel completions bash > /etc/bash_completion.d/roundel
  roundel completions zsh > ~/.zfunc/_roundel
  roundel completions fish > ~/.config/fish/completions/roundel.fish")]
pub struct Args {
    /// The shell to generate the script for.
    shell: clap_complete::Shell,
}

/// Prints the completion script.
///
/// # Errors
/// Fails if the output cannot be written.
pub fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    Ok(out.write_all(script(args.shell).as_bytes())?)
}

fn script(shell: clap_complete::Shell) -> String {
    let mut script = Vec::new();
    let mut command = super::command();
    clap_complete::generate(shell, &mut command, "roundel", &mut script);
    let mut script = String::from_utf8_lossy(&script).into_owned();
    if shell == clap_complete::Shell::Zsh {
        // zsh runs the text after an unescaped colon as a command.
        for name in names_with_a_colon(&command) {
            let escaped = name.replace(':', "\\:");
            script = script.replace(&format!(":{name}:"), &format!(":{escaped}:"));
        }
    }
    script
}

fn names_with_a_colon(command: &clap::Command) -> BTreeSet<String> {
    let names = command
        .get_arguments()
        .filter_map(clap::Arg::get_value_names);
    let names = names.flatten().map(|name| name.to_string());
    let nested = command.get_subcommands().flat_map(names_with_a_colon);
    names
        .filter(|name| name.contains(':'))
        .chain(nested)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zsh_script_escapes_colons_in_value_names() {
        let script = script(clap_complete::Shell::Zsh);
        let node_lines = script.lines().filter(|line| line.contains("--node=["));
        assert!(node_lines.clone().count() > 5);
        for line in node_lines {
            assert!(line.contains(r":HOST\:PORT:_default"), "{line}");
        }
    }
}
