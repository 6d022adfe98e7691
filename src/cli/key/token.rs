//! `roundel key token`: derives a token from the cluster key, without contacting a board.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::json;

use crate::client::credential::key;
use crate::failure::Failure;
use crate::output::out::Out;
use crate::path::default_data_dir;
use crate::span;
use roundel_base::access::Scope;
use roundel_base::time::UNSET_BELOW_MS;
use roundel_proto::keyring::StoredKeyring;
use roundel_runtime::keyring;
use roundel_security::key::ClusterKey;
use roundel_security::token::Token;

/// Arguments of `roundel key token`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Every board of the ring accepts the token until it expires, or until the cluster key it was made \
with is no longer accepted. Pass it with --token, in ROUNDEL_TOKEN, or as `Authorization: Bearer \
TOKEN`. Boards accept tokens only over TLS or from their own machine. Keep the token secret: \
anyone who has it can use it.")]
pub struct Args {
    /// The token's permissions: read values, also write them, or also administer the ring.
    #[arg(long, value_name = "SCOPE", value_parser = ["read", "write", "admin"])]
    scope: String,
    /// How long the token is valid, such as 45m, 12h, 30d or never.
    #[arg(long, value_name = "TIME", default_value = "30d", value_parser = parse_expiry)]
    expires: Expiry,
    /// The file with the cluster key [default: the cluster key in the data directory].
    #[arg(long = "key", value_name = "FILE", env = "ROUNDEL_KEY_FILE")]
    key_file: Option<PathBuf>,
    /// The data directory to read the cluster key from [default: the same as for `roundel run`].
    #[arg(long, value_name = "DIR", conflicts_with = "key_file")]
    data: Option<PathBuf>,
    /// Print the result as JSON: token, scope and expires (Unix time in seconds, or null).
    #[arg(long)]
    pub(crate) json: bool,
}

/// The lifetime of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expiry {
    Never,
    After(Duration),
}

fn parse_expiry(text: &str) -> Result<Expiry, String> {
    match text {
        "never" => Ok(Expiry::Never),
        _ => span::parse(text)
            .map(Expiry::After)
            .map_err(|form| format!("{form}, or 'never'")),
    }
}

/// Prints a token.
///
/// # Errors
/// A usage error if there is no cluster key, or the clock is not set.
pub fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let key = match &args.key_file {
        Some(path) => key(path)?,
        None => key_from_data_dir(
            &args
                .data
                .clone()
                .or_else(default_data_dir)
                .unwrap_or_default(),
        )?,
    };
    let scope = Scope::from_word(&args.scope).expect("clap accepts only valid scope names");
    let expires = match args.expires {
        Expiry::Never => None,
        Expiry::After(time) => Some((now()? + time).as_secs()),
    };
    let mut id = [0; 8];
    getrandom::fill(&mut id).map_err(|error| {
        Failure::failed(format!(
            "cannot get random numbers from the system: {error}"
        ))
    })?;
    let token = Token::new(&key, id, scope, expires).to_text();
    match args.json {
        true => {
            let all = json!({"token": token, "scope": scope.as_str(), "expires": expires});
            writeln!(out, "{all}")?;
        }
        false => writeln!(out, "{token}")?,
    }
    Ok(())
}

/// Reads the cluster key that the board in `data` signs with, or the one that it will import.
fn key_from_data_dir(data: &Path) -> Result<ClusterKey, Failure> {
    let path = data.join("keyring");
    let next = "pass the cluster key with --key FILE, or run this as the board's user with --data \
        DIR";
    let text =
        keyring::read_text(&path).map_err(|error| Failure::usage(error.to_string(), next))?;
    let Some(text) = text else {
        return key(&data.join("cluster.key"));
    };
    match StoredKeyring::from_text(&text) {
        Ok(stored) => Ok(stored.keyring.current),
        Err(error) => Err(Failure::usage(format!("{}: {error}", path.display()), next)),
    }
}

/// Returns the time since the Unix epoch.
fn now() -> Result<Duration, Failure> {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    match now.as_millis() < u128::from(UNSET_BELOW_MS) {
        false => Ok(now),
        true => Err(Failure::usage(
            "cannot create a token with an expiry date: this machine's clock is not set",
            "set the clock, create the token on another machine, or use --expires never",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_needs_a_unit() {
        let after = |seconds| Ok(Expiry::After(Duration::from_secs(seconds)));
        assert_eq!(parse_expiry("45m"), after(2_700));
        assert_eq!(parse_expiry("12h"), after(43_200));
        assert_eq!(parse_expiry("30d"), after(2_592_000));
        assert_eq!(parse_expiry("never"), Ok(Expiry::Never));
        for bad in [
            "",
            "d",
            "0d",
            "-1d",
            "30",
            "1.5h",
            "30 d",
            "5000000000d",
            "3ß",
        ] {
            assert!(parse_expiry(bad).unwrap_err().contains("30d"), "{bad}");
        }
    }
}
