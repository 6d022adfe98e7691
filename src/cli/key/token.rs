//! `roundel key token`: derives a token from the cluster key, without contacting a board, or
//! manages the named tokens that the ring lists.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use crate::client::args::ClientArgs;
use crate::client::credential::key;
use crate::client::rpc::Parsed;
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note, table};
use crate::{span, system};
use roundel_base::access::Scope;
use roundel_base::time::UNSET_BELOW_MS;
use roundel_base::time::WallTime;
use roundel_proto::keyring::StoredKeyring;
use roundel_runtime::keyring;
use roundel_security::key::ClusterKey;
use roundel_security::token::Token;
use roundel_service::program::credential::{Credentials, IssuedToken, TokenView};

/// Arguments of `roundel key token`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Every board of the ring accepts the token until it expires, or until the cluster key it was made \
with is no longer accepted. Pass it with --token, in ROUNDEL_TOKEN, or as `Authorization: Bearer \
TOKEN`. Boards accept tokens only over TLS or from their own machine. Keep the token secret: \
anyone who has it can use it.")]
pub struct Args {
    /// The token's permissions: read values; also write them, and read and write files; or also
    /// administer the ring. To read private files with `read`, add --bucket.
    #[arg(long, value_name = "SCOPE", value_parser = ["read", "write", "admin"],
        required_unless_present_any = ["list", "remove"])]
    scope: Option<String>,
    /// How long the token is valid, such as 45m, 12h, 30d or never.
    #[arg(long, value_name = "TIME", default_value = "30d", value_parser = parse_expiry)]
    expires: Expiry,
    /// Have a board create the token under this name, so that it can be listed and removed.
    #[arg(long, value_name = "NAME", conflicts_with = "data")]
    name: Option<String>,
    /// Limit a named token to the keys with this prefix.
    #[arg(long, value_name = "PREFIX", requires = "name")]
    prefix: Option<String>,
    /// Limit a named token to the files of this bucket, or of all with '*'. It reaches keys only
    /// with --prefix.
    #[arg(long, value_name = "BUCKET", requires = "name")]
    bucket: Option<String>,
    /// List the named tokens.
    #[arg(long, conflicts_with_all = ["scope", "name", "remove"])]
    list: bool,
    /// Revoke the token with this name.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["scope", "name"])]
    remove: Option<String>,
    /// The data directory to read the cluster key from [default: the same as for `roundel run`].
    #[arg(long, value_name = "DIR", conflicts_with = "key_file")]
    data: Option<PathBuf>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

impl Args {
    pub(super) fn is_named(&self) -> bool {
        self.list || self.name.is_some() || self.remove.is_some()
    }
}

/// Creates, lists or revokes named tokens.
pub(super) async fn run_named(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    let (text, result) = if let Some(name) = &args.remove {
        let result: Value = client.call_as("revoke_token", &json!([name])).await?;
        (format!("revoked {}", escaped(name)), result)
    } else if args.list {
        let all: Parsed<Credentials> = client.fetch("get_credentials").await?;
        let header = ["NAME", "SCOPE", "PREFIX", "BUCKET", "EXPIRES"];
        let text = table(&header, all.typed.tokens.iter().map(row_of), out.paint);
        (text, json!({"tokens": all.json["tokens"]}))
    } else {
        let mut params = json!({"name": args.name, "scope": args.scope});
        if let Expiry::After(time) = args.expires {
            params["ttl_s"] = time.as_secs().into();
        }
        if args.prefix.as_deref() == Some("") {
            note("warning: the prefix is empty, so this token reaches all keys");
        }
        if args.prefix.is_some() || args.bucket.is_some() {
            (params["prefix"], params["bucket"]) = (json!(args.prefix), json!(args.bucket));
        }
        let mut client = client.confidential().await?;
        let issued: Parsed<IssuedToken> = client.call_as("create_token", &params).await?;
        note_expiry(args, &issued.typed.token);
        (escaped(&issued.typed.token), issued.json)
    };
    Ok(out.report(args.client.json, result, text.trim_end())?)
}

fn note_expiry(args: &Args, token: &str) {
    if let Some(seconds) = Token::lifetime(token).1.filter(|_| !args.client.json) {
        let time = WallTime(seconds.saturating_mul(1_000));
        note(&format!(
            "this token expires at {time} UTC; for one that lasts, add --expires never"
        ));
    }
}

fn row_of(token: &TokenView) -> Vec<String> {
    let limit = |it: &Option<Option<String>>| it.clone().flatten().unwrap_or("–".into());
    let (prefix, bucket) = (limit(&token.prefix), limit(&token.bucket));
    let cells = [&token.name, &token.scope, &prefix, &bucket];
    let mut row = cells.map(|it| escaped(it)).to_vec();
    row.push(match token.expires {
        _ if !token.valid => "no longer valid".to_owned(),
        Some(seconds) => format!("{} UTC", WallTime(seconds.saturating_mul(1_000))),
        None => "never".to_owned(),
    });
    row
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
    let key = match &args.client.key_file {
        Some(path) => key(path)?,
        None => key_from_data_dir(&super::file::directory(&args.data))?,
    };
    let scope = args
        .scope
        .as_deref()
        .and_then(Scope::from_word)
        .expect("clap accepts only valid scope names");
    let expires = match args.expires {
        Expiry::Never => None,
        Expiry::After(time) => Some((now()? + time).as_secs()),
    };
    let token = Token::new(&key, system::random()?, scope, expires).to_text();
    note_expiry(args, &token);
    let all = json!({"token": token, "scope": scope.as_str(), "expires": expires});
    Ok(out.report(args.client.json, all, &token)?)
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
    let now = system::now();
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
        for bad in ["", "d", "0d", "-1d", "30", "1.5h", "5000000000d", "3ß"] {
            assert!(parse_expiry(bad).unwrap_err().contains("30d"), "{bad}");
        }
    }
}
