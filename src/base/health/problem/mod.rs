//! Every problem that a ring can have, with one file for each subject.
//!
//! A problem is a value. Its `describe` gives it a code, a key, a severity, an action and a
//! wording. `tests/service/health/catalogue.txt` shows the result for each.

mod access;
mod backup;
mod data;
mod disk;
mod finding;
mod guest;
mod membership;
mod network;
mod outage;
mod release;
mod room;
mod script;
mod secret;
mod strong;
mod system;

pub use access::{Access, Refusal, Table, TokenEnd};
pub use backup::{Backup, Change, JobFault};
pub use data::Data;
pub use disk::Disk;
pub use guest::Guest;
pub use membership::{COST_OF_JOINING, Membership, Waiter, cost_of_accepting};
pub use network::Network;
pub use outage::{Impact, Offline, Outage};
pub use release::Release;
pub use room::TRASH_KEY;
pub use room::{FULL_KEY, LOW_KEY, NEEDED_KEY, SECOND_KEY, THIRD_KEY};
pub use room::{Fullness, Lack, LargeTrash, Room, Shortage, Trash, TrashEffect};
pub use room::{NOTICE, describe_kept};
pub use script::Script;
pub use secret::{ExposedSecret, SecretKind};
pub use strong::Strong;
pub use system::{Relayed, System};

use super::alert::Alert;
use super::board::Reader;

/// Declares [`Problem`] with a variant for each subject.
macro_rules! subjects {
    ($($subject:ident),*) => {
        /// Something that the owner should know of.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Problem {
            $($subject($subject),)*
            /// A front end or a report has already described it.
            Described(Box<Alert>),
        }

        impl Problem {
            pub fn describe(&self, reader: Reader<'_>) -> Alert {
                match self {
                    $(Problem::$subject(it) => it.describe(reader),)*
                    Problem::Described(alert) => Alert::clone(alert),
                }
            }
        }

        $(impl From<$subject> for Problem {
            fn from(it: $subject) -> Self {
                Problem::$subject(it)
            }
        })*
    };
}

subjects!(
    Access, Backup, Data, Disk, Guest, Membership, Network, Outage, Release, Room, Script, Strong,
    System
);

impl From<Alert> for Problem {
    fn from(alert: Alert) -> Self {
        Problem::Described(Box::new(alert))
    }
}
