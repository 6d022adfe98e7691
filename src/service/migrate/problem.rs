//! The keys under which earlier releases have stored open problems in the ledger of notifications.

use roundel_base::health::{Board, Problem, System};

/// Returns the key under which an earlier release has sent a problem, if that was another one.
pub(crate) fn former_key(problem: &Problem, me: &Board) -> Option<String> {
    let text = match problem {
        Problem::System(System::Line(line)) => line.to_string(),
        Problem::System(System::NoScripts(reason)) => {
            format!("No script can run on this board {reason}")
        }
        Problem::System(System::ForeignStore) => {
            "The files in store previous of this board's data directory are".to_owned()
        }
        _ => return None,
    };
    let key = String::from_iter(text.chars().filter(char::is_ascii_alphabetic).take(48));
    Some(me.key_prefix() + &key)
}
