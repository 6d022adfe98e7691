//! `roundel key s3`: creates, lists and removes the keys of S3 clients.
//!
//! Without `--json`, a shell can evaluate whatever is written to a pipe: every line is an `export`
//! with a quoted value, an `unset` or a comment.

use std::io::Write;

use serde_json::json;

use crate::client::address;
use crate::client::args::ClientArgs;
use crate::client::authority;
use crate::client::rpc::Client;
use crate::client::target;
use crate::failure::Failure;
use crate::file::session::failure_of;
use crate::output::out::{Out, escaped, note, table};
use roundel_service::backup::list::KeyRow;
use roundel_service::backup::method::BackupList;
use roundel_service::program::s3_key::{KeyPair, S3Keys};

/// The region that clients are given. Boards accept any.
const REGION: &str = "roundel";
/// The access key and the secret key of an open ring.
const WELL_KNOWN: &str = "roundel";
/// The same for restoring from the only board that is left.
const WELL_KNOWN_RESTORE: &str = "roundel-restore";
/// The variables that name a file of trusted authorities: for Go and OpenSSL, for boto3, and for
/// curl. `AWS_CA_BUNDLE` is not among them, because rclone does not start while that is set.
const TRUST_VARIABLES: [&str; 3] = ["SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"];

/// Arguments of `roundel key s3`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints shell commands that set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_DEFAULT_REGION and \
AWS_ENDPOINT_URL. For an https endpoint they also make programs trust the ring's certificate \
authority. The secret is shown only once. Requires admin access: run it on a board, or add \
--key FILE. The key is also a login for the network drive.

Example:
  eval \"$(roundel key s3)\"
  restic -r \"s3:$AWS_ENDPOINT_URL/backup\" init")]
pub(super) struct Args {
    /// Limit the key to this bucket [default: all buckets].
    #[arg(long, value_name = "BUCKET")]
    bucket: Option<String>,
    /// The key's permissions: read files, or also write and remove them.
    #[arg(long, value_name = "SCOPE", default_value = "write", value_parser = ["read", "write"])]
    scope: String,
    /// A name by which to recognise the key in the list.
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Create a read-only key that also lists files while this is the only board left. It works
    /// on this board until it restarts.
    #[arg(long, conflicts_with_all = ["scope", "name", "list", "remove"])]
    restore: bool,
    /// List the S3 keys, without their secrets.
    #[arg(long, conflicts_with_all = ["bucket", "scope", "name", "remove"])]
    list: bool,
    /// Remove an S3 key.
    #[arg(long, value_name = "ACCESS_KEY", conflicts_with_all = ["bucket", "scope", "name"])]
    remove: Option<String>,
    /// Keep an S3 key that is older than a revocation, and stop reporting it.
    #[arg(long, value_name = "ACCESS_KEY",
        conflicts_with_all = ["bucket", "scope", "name", "restore", "list", "remove"])]
    keep: Option<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Creates, lists or removes a key.
///
/// # Errors
/// Fails if no board is found or a call fails.
pub(super) async fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    if args.list {
        return list(&mut client, args.client.json, out).await;
    }
    let (access_key, method, verb) = match (&args.remove, &args.keep) {
        (Some(access_key), _) => (access_key, "remove_s3_key", "removed"),
        (_, Some(access_key)) => (access_key, "keep_credential", "kept"),
        _ => return create(&mut client, args, out).await,
    };
    let stopped = match args.remove {
        Some(_) => backups_of(&mut client, access_key).await,
        None => Vec::new(),
    };
    let params = json!({"access_key": access_key});
    let result = client.call(method, &params).await;
    let result = result.map_err(failure_of)?;
    match args.client.json {
        true => writeln!(out, "{}", result.get())?,
        false => note(&format!("{verb} the S3 key {}", escaped(access_key))),
    }
    for bucket in stopped {
        note(&format!(
            "the backup of {bucket} used this key; unless it has another, set it up again or \
             retire it under Backups on the web page"
        ));
    }
    Ok(())
}

/// Returns the buckets whose backup needs a key.
async fn backups_of(client: &mut Client, access_key: &str) -> Vec<String> {
    let all: BackupList = client.fetch("get_backups").await.unwrap_or_default();
    let is_needed = |it: &KeyRow| it.access_key == access_key && it.in_use;
    let backups = all
        .backups
        .iter()
        .filter(|it| it.keys.iter().any(is_needed));
    backups.map(|it| escaped(&it.bucket)).collect()
}

async fn create(client: &mut Client, args: &Args, out: &mut Out) -> Result<(), Failure> {
    let cluster = client.cluster().await?;
    let is_open = cluster.access == "open";
    // This address has just worked from here, which the one that the board announces may not.
    let board = client.address();
    let host = match args.restore {
        true => board.to_string(),
        false => address::of_ring_or(client, board).await,
    };
    let mut endpoint = address::origin(&host, !is_open);
    let (pair, authority) = match is_open {
        true => (well_known_pair(args), None),
        false => {
            let mut client = client.confidential().await?;
            let pair = make_pair(&mut client, args).await?;
            match endpoint.starts_with("https:") {
                true => (pair, authority::fetch(&mut client, &host).await?),
                false => (pair, None),
            }
        }
    };
    let trusted = authority.as_ref().map(authority::save).transpose()?;
    let trusted = trusted.as_ref().map(|it| it.to_string_lossy());
    if trusted.is_none() && endpoint.starts_with("https:") {
        endpoint = address::origin(&host, cluster.private);
        note("this board's release has no certificate authority; update it, and run this again");
    }
    if args.restore {
        note(
            "listings with this key may omit files that only the offline boards have. Use it to \
             restore, and never with a program that deletes what is not listed, like `rclone sync`",
        );
    }
    if args.client.json {
        let all = json!({
            "access_key": pair.access_key, "secret_key": pair.secret_key, "region": REGION,
            "endpoint": endpoint, "ca_file": trusted,
        });
        return Ok(writeln!(out, "{all}")?);
    }
    for (variable, value) in [
        ("AWS_ACCESS_KEY_ID", pair.access_key.as_str()),
        ("AWS_SECRET_ACCESS_KEY", &pair.secret_key),
        ("AWS_DEFAULT_REGION", REGION),
        ("AWS_ENDPOINT_URL", &endpoint),
    ] {
        writeln!(out, "export {variable}={}", quoted(value))?;
    }
    if let Some(path) = trusted {
        for variable in TRUST_VARIABLES {
            writeln!(out, "export {variable}={}", quoted(&path))?;
        }
        writeln!(out, "unset AWS_CA_BUNDLE")?;
    }
    Ok(())
}

async fn make_pair(client: &mut Client, args: &Args) -> Result<KeyPair, Failure> {
    let mut params = match args.restore {
        true => json!({"scope": "read", "restore": true}),
        false => json!({"scope": args.scope}),
    };
    for (member, value) in [("bucket", &args.bucket), ("name", &args.name)] {
        if let Some(value) = value {
            params[member] = value.as_str().into();
        }
    }
    let pair = client.call_as("make_s3_key", &params).await;
    pair.map_err(failure_of)
}

fn well_known_pair(args: &Args) -> KeyPair {
    let key = match args.restore {
        true => WELL_KNOWN_RESTORE,
        false => WELL_KNOWN,
    };
    note(&format!(
        "this ring is open, so anybody on the LAN can use the S3 key '{key}'. It works until the \
         ring gets a cluster key; then run `roundel key s3` again"
    ));
    if !args.restore && (args.bucket.is_some() || args.scope != "write") {
        note("--bucket and --scope have no effect until then: this key may write every bucket");
    }
    KeyPair {
        access_key: key.to_owned(),
        secret_key: key.to_owned(),
    }
}

async fn list(client: &mut Client, json: bool, out: &mut Out) -> Result<(), Failure> {
    let result = client.call("list_s3_keys", &json!({})).await;
    let result = result.map_err(failure_of)?;
    if json {
        return Ok(writeln!(out, "{}", result.get())?);
    }
    let S3Keys { keys } = client.parse(&result)?;
    let header = ["ACCESS KEY", "SCOPE", "BUCKET", "NAME"];
    let rows = keys.iter().map(|key| {
        let bucket = key.bucket.as_deref().unwrap_or("(all)");
        let name = key.name.as_deref().unwrap_or_default();
        let cells = [key.access_key.as_str(), &key.scope, bucket, name];
        cells.map(escaped).to_vec()
    });
    if keys.is_empty() {
        note("there are no S3 keys; create one with `roundel key s3`");
        return Ok(());
    }
    let comment = if out.is_terminal { "" } else { "# " };
    for line in table(&header, rows, out.paint).lines() {
        writeln!(out, "{comment}{line}")?;
    }
    for key in keys.iter().filter(|it| it.exposed) {
        let id = escaped(&key.access_key);
        writeln!(
            out,
            "{comment}{id} is older than a revocation; replace it, or keep it with --keep {id}"
        )?;
    }
    Ok(())
}

/// Quotes text as one word of a POSIX shell.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_quoted_value_back_unchanged() {
        let value = "a'b\"c $HOME `echo d` $(echo e)\n\\ '; echo f #";
        let script = format!("export V={}; printf %s \"$V\"", quoted(value));
        let mut shell = std::process::Command::new("sh");
        let output = shell.args(["-c", &script]).output().unwrap();
        assert_eq!(output.stdout, value.as_bytes());
    }
}
