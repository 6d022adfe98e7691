//! Authorisation: scopes, callers, the access mode of a ring, and the one function that decides.
//!
//! This module has only the values. The service identifies the caller (`service/http/caller.rs`),
//! and its method table gives the scope that a call needs.
//!
//! | caller | keyed or closed | provisional | open |
//! |---|---|---|---|
//! | root or the board's user, on the board | as configured, else admin | the same | the same |
//! | a member (proves the cluster key) | admin | admin | admin |
//! | the owner, on the web page | admin | admin | admin |
//! | a token | its scope | its scope | its scope |
//! | a script | the scope of its run | the same | the same |
//! | forwarded by a member | the scope that the member found | the same | the same |
//! | a site | the lower of its `allow` and its caller's scope | – | – |
//! | unauthenticated, on a local link | read | write | write |
//! | unauthenticated, from elsewhere | read | read | write |
//!
//! Two rules narrow the scope of an unauthenticated client. It uses files only in an open ring or
//! a public bucket. In a ring that has an owner, it reads only the keys that are published.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A level of permission, required by a call or granted to a caller. Each scope includes the ones
/// before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Scope {
    /// Read items and state.
    Read,
    /// Change items.
    Write,
    /// Change the ring.
    Admin,
}

impl Scope {
    /// All scopes, the smallest first.
    pub const ALL: [Scope; 3] = [Scope::Read, Scope::Write, Scope::Admin];

    /// The scope's name in the configuration, on the command line and in forwarded requests.
    pub const fn as_str(self) -> &'static str {
        match self {
            Scope::Read => "read",
            Scope::Write => "write",
            Scope::Admin => "admin",
        }
    }

    /// Parses the name that [`Scope::as_str`] returns.
    pub fn from_word(word: &str) -> Option<Self> {
        Scope::ALL.into_iter().find(|scope| scope.as_str() == word)
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The access mode of a ring, which decides what unauthenticated clients may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The cluster key came from a file or was confirmed by the owner.
    Keyed,
    /// The board has an owner's data, but its cluster key is not confirmed: it was updated from a
    /// release that needed no owner for that, or it asks to join another ring.
    Closed,
    /// The boards paired automatically and the ring has no owner. Its keys are the LAN's.
    Provisional,
    /// The configuration has `open = true`, and there is no cluster key.
    Open,
}

impl Access {
    /// The mode's name in status and statistics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Access::Keyed => "keyed",
            Access::Closed => "closed",
            Access::Provisional => "provisional",
            Access::Open => "open",
        }
    }

    /// Returns whether unauthenticated clients get only what is published.
    pub const fn has_owner(self) -> bool {
        matches!(self, Access::Keyed | Access::Closed)
    }
}

/// The identity of a caller, as far as authorisation needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// A process on this board, with the scope that the configuration grants.
    Loopback(Scope),
    /// A caller that proved possession of the cluster key.
    Member,
    /// A caller with a token of this scope.
    Token(Scope),
    /// The owner, logged in on the web page.
    Owner,
    /// A member that forwards the call of a client with this scope.
    Relayed(Scope),
    /// A script on this board, whose run has this scope.
    Script(Scope),
    /// An unauthenticated client.
    Stranger {
        /// The client's address is on one of this board's network links.
        on_link: bool,
    },
    /// A paired site, whose call has this scope.
    Site(Scope),
    /// A caller whose token, of this scope and id, is limited to a key prefix or a bucket. A
    /// control point with a link is such a caller too.
    Limited(Scope, [u8; 8]),
}

/// The reason why a call is refused. Each message also gives the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The client is unauthenticated and the ring has an owner.
    #[error(
        "this needs the owner; use `roundel login` (on a board, `sudo roundel login`) or a token"
    )]
    Stranger,
    /// The client is unauthenticated, and the call needs more than a ring without an owner grants.
    #[error(
        "this needs an owner; set a password on the web page and use `roundel login`, or `sudo` on \
         a board"
    )]
    Trust,
    /// The client is unauthenticated and outside the LAN that the ring trusts.
    #[error(
        "only clients on this board's LAN are trusted; connect from that LAN, or use --key FILE"
    )]
    Distant,
    /// The caller is authenticated, but its scope is too small.
    #[error(
        "this requires the scope '{needed}', but the caller has '{granted}'; use another token or \
         the cluster key"
    )]
    Scope {
        /// The scope that the call needs.
        needed: Scope,
        /// The scope of the caller.
        granted: Scope,
    },
    /// A script made a call that exceeds the scope of its run.
    #[error(
        "this requires the scope '{needed}', but the script runs with '{granted}'; a script has \
         the scope of its caller or of its 'grant', and never 'admin'"
    )]
    Script {
        /// The scope that the call needs.
        needed: Scope,
        /// The scope of the run.
        granted: Scope,
    },
    /// The caller is a local process, and the configuration limits its scope.
    #[error(
        "the setting `loopback = \"{granted}\"` does not allow this for local clients; use --key \
         FILE or a token"
    )]
    Loopback {
        /// The scope that the configuration grants.
        granted: Scope,
    },
    /// The caller is a site, and its call has a smaller scope.
    #[error(
        "this requires the scope '{needed}', but the call has '{granted}' at that site; its owner \
         can allow more with `roundel site set`"
    )]
    Site {
        /// The scope that the call needs.
        needed: Scope,
        /// The lower of the site's `allow` and the caller's scope at its own ring.
        granted: Scope,
    },
}

/// Returns the highest scope that a caller has.
pub const fn granted(caller: Caller, access: Access) -> Scope {
    match (caller, access) {
        (Caller::Member | Caller::Owner, _) => Scope::Admin,
        (
            Caller::Loopback(scope)
            | Caller::Token(scope)
            | Caller::Limited(scope, _)
            | Caller::Relayed(scope)
            | Caller::Script(scope)
            | Caller::Site(scope),
            _,
        ) => scope,
        (Caller::Stranger { on_link: true }, Access::Provisional)
        | (Caller::Stranger { .. }, Access::Open) => Scope::Write,
        (Caller::Stranger { .. }, _) => Scope::Read,
    }
}

/// Checks whether a caller may make a call that needs this scope.
///
/// # Errors
/// [`Refusal`], whose message gives the remedy.
pub fn may(caller: Caller, needed: Scope, access: Access) -> Result<(), Refusal> {
    let granted = granted(caller, access);
    if needed <= granted {
        return Ok(());
    }
    Err(match (caller, access) {
        (Caller::Stranger { .. }, Access::Keyed | Access::Closed) => Refusal::Stranger,
        (Caller::Stranger { on_link: false }, Access::Provisional) => Refusal::Distant,
        (Caller::Stranger { .. }, _) => Refusal::Trust,
        (Caller::Loopback(granted), _) => Refusal::Loopback { granted },
        (Caller::Script(granted), _) => Refusal::Script { needed, granted },
        (Caller::Site(granted), _) => Refusal::Site { needed, granted },
        _ => Refusal::Scope { needed, granted },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the scope of each caller in each of the three access modes.
    #[test]
    fn granted_scopes_match_the_table() {
        use Scope::{Admin, Read, Write};
        let table = [
            (Caller::Loopback(Admin), [Admin, Admin, Admin]),
            (Caller::Loopback(Write), [Write, Write, Write]),
            (Caller::Loopback(Read), [Read, Read, Read]),
            (Caller::Member, [Admin, Admin, Admin]),
            (Caller::Owner, [Admin, Admin, Admin]),
            (Caller::Token(Read), [Read, Read, Read]),
            (Caller::Token(Write), [Write, Write, Write]),
            (Caller::Token(Admin), [Admin, Admin, Admin]),
            (Caller::Relayed(Read), [Read, Read, Read]),
            (Caller::Relayed(Write), [Write, Write, Write]),
            (Caller::Script(Write), [Write, Write, Write]),
            (Caller::Stranger { on_link: true }, [Read, Write, Write]),
            (Caller::Stranger { on_link: false }, [Read, Read, Write]),
        ];
        let states = [Access::Keyed, Access::Provisional, Access::Open];
        for (caller, grants) in table {
            for (access, highest) in states.into_iter().zip(grants) {
                assert_eq!(granted(caller, access), highest, "{caller:?} {access:?}");
                assert_eq!(granted(caller, Access::Closed), grants[0], "{caller:?}");
                for needed in Scope::ALL {
                    let decided = may(caller, needed, access);
                    assert_eq!(decided.is_ok(), needed <= highest, "{caller:?} {access:?}");
                }
            }
        }
    }

    #[test]
    fn refusals_give_a_remedy_in_one_short_sentence() {
        let unauthenticated = [true, false].map(|on_link| Caller::Stranger { on_link });
        let others = [Caller::Loopback(Scope::Read), Caller::Token(Scope::Read)];
        for caller in unauthenticated.into_iter().chain(others) {
            for access in [Access::Keyed, Access::Provisional, Access::Open] {
                let message = may(caller, Scope::Admin, access).unwrap_err().to_string();
                assert!(message.contains("; ") && message.len() <= 100, "{message}");
            }
        }
    }

    #[test]
    fn scope_names_round_trip() {
        for scope in Scope::ALL {
            assert_eq!(Scope::from_word(scope.as_str()), Some(scope));
        }
        assert_eq!(Scope::from_word("Read"), None);
    }
}
