//! Arguments that several verbs share.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use serde::Serialize;

use roundel_base::endpoint::Name;
use roundel_runtime::client::{Tls, UNPINNED};

/// The board that a client verb connects to, the credentials, and the output format.
#[derive(Clone, Debug, Default, Args)]
pub struct ClientArgs {
    /// The board to connect to: a host, HOST:PORT or a URL. The default port is 38400.
    #[arg(long, value_name = "HOST:PORT", env = "ROUNDEL_NODE")]
    pub node: Option<String>,
    /// Search for boards only on this network interface. Can be repeated.
    #[arg(long = "interface", value_name = "IF")]
    pub interfaces: Vec<String>,
    /// Without --node, use only boards with this cluster name.
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<Name>,
    /// Use TLS, and accept only the board with this id (64 hex digits, or sha256//BASE64). Without
    /// an id, print the board's id and exit without sending a request.
    #[arg(long, value_name = "ID", env = "ROUNDEL_TLS", num_args = 0..=1, default_value = "",
        default_missing_value = UNPINNED, hide_default_value = true)]
    pub tls: Tls,
    /// Authenticate with the cluster key in this file, and verify the board's replies.
    #[arg(long = "key", value_name = "FILE", env = "ROUNDEL_KEY_FILE")]
    pub key_file: Option<PathBuf>,
    /// Authenticate with a token from `roundel key token`.
    #[arg(
        long,
        value_name = "TOKEN",
        env = "ROUNDEL_TOKEN",
        hide_env_values = true
    )]
    pub token: Option<String>,
    /// Print results as JSON, one per line. Errors are printed as JSON on standard error.
    #[arg(long)]
    pub json: bool,
}

/// How many replicas must reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Consistency {
    /// One replica. Works while the others are offline, but may miss a newer write.
    One,
    /// A majority of the replicas.
    Quorum,
    /// All replicas.
    All,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Verb {
        #[command(flatten)]
        client: ClientArgs,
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
