//! `--tls`: whether a verb uses TLS, and which board it pins.
//!
//! There is no trust on first use. Without an id, the verb exits before it sends a request, and
//! prints the board's id and how to verify it.

use std::str::FromStr;

use roundel_base::id::Id;
use roundel_runtime::tls::{Pin, PinError};

/// The value of `--tls` when no id is given.
pub const UNPINNED: &str = "unpinned";

/// The TLS mode of a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tls {
    /// Clear text.
    #[default]
    Off,
    /// TLS, only with the board that has this id.
    Pinned(Pin),
    /// Handshake only: the verb prints the board's id and exits.
    Unpinned,
}

impl Tls {
    /// Returns whether `id` is the pinned board.
    pub fn pins(self, id: &Id) -> bool {
        self == Tls::Pinned(Pin(*id))
    }
}

impl FromStr for Tls {
    type Err = PinError;

    fn from_str(text: &str) -> Result<Self, PinError> {
        match text {
            // An empty ROUNDEL_TLS counts as unset.
            "" => Ok(Tls::Off),
            UNPINNED => Ok(Tls::Unpinned),
            pin => pin.parse().map(Tls::Pinned),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Verb {
        #[command(flatten)]
        client: crate::client::args::ClientArgs,
    }

    #[test]
    fn tls_flag_parses_as_pinned_unpinned_or_off() {
        let of = |args: &[&str]| {
            Verb::try_parse_from([&["verb"], args].concat()).map(|verb| verb.client.tls)
        };
        let id = "ab".repeat(32);
        let pinned = Tls::Pinned(id.parse().expect("an id"));
        assert!(matches!(of(&["--tls", &id]), Ok(tls) if tls == pinned));
        assert!(matches!(of(&["--tls"]), Ok(Tls::Unpinned)));
        assert!(matches!(of(&[]), Ok(Tls::Off)));
        let refused = of(&["--tls", "greeting"]).unwrap_err().to_string();
        assert!(
            refused.contains("'greeting' is not a board id"),
            "{refused}"
        );
    }
}
