//! `roundel certificate`: prints the ring's authority, and manages an imported certificate.

use std::fs::File;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::client::address;
use crate::client::args::ClientArgs;
use crate::client::authority;
use crate::client::rpc::Parsed;
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::file::earlier::call;
use crate::output::out::{Out, escaped, note};
use roundel_base::text;
use roundel_base::time::WallTime;
use roundel_service::certificate::PEM_BYTES_MAX;
use roundel_service::program::certificate::Certificate;

/// The note after a revocation, and after the end of a leaked cluster key.
pub(crate) const AUTHORITY_REPLACED: &str = "the ring's certificate authority is replaced. Give \
    your programs the new one from `roundel certificate authority`, and remove the old one";

/// Arguments of `roundel certificate`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Programs verify every board with the ring's certificate authority. It can sign only for local \
names and private addresses. For a name on the internet, import a certificate: every board \
presents it to clients that ask for one of its names. Requires admin access.

Examples:
  roundel certificate authority > roundel-ca.crt
  roundel certificate import fullchain.pem key.pem")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Print the ring's certificate authority in PEM.
    Authority {
        /// End the self-signed certificates that updated boards have kept. Programs that have
        /// stored one then need the authority.
        #[arg(long)]
        drop_old: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Import a certificate for all boards, in place of an earlier one.
    Import {
        /// The PEM files with the certificate, its issuers and its private key.
        #[arg(value_name = "FILE", required = true, num_args = 1..=4)]
        files: Vec<PathBuf>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Show the imported certificate's names and expiry.
    Show(ClientArgs),
    /// Remove the imported certificate and its key from all boards.
    Remove(ClientArgs),
}

/// Runs the subcommand.
pub(crate) async fn run(Args { verb }: Args, out: &mut Out) -> Result<(), Failure> {
    let (Verb::Authority { client, .. }
    | Verb::Import { client, .. }
    | Verb::Show(client)
    | Verb::Remove(client)) = &verb;
    let Parsed::<Certificate> { typed, json } = match &verb {
        Verb::Authority { drop_old, .. } => return print_authority(client, *drop_old, out).await,
        Verb::Import { files, .. } => {
            let texts: Result<Vec<_>, _> = files.iter().map(|it| read(it)).collect();
            let params = json!({"pem": texts?.join("\n")});
            let mut board = target::connect(client).await?.confidential().await?;
            call(&mut board, "set_certificate", params).await?
        }
        Verb::Show(_) => {
            let mut board = target::connect(client).await?;
            call(&mut board, "get_certificate", json!({})).await?
        }
        Verb::Remove(_) => {
            let mut board = target::connect(client).await?;
            let result: Value = call(&mut board, "remove_certificate", json!({})).await?;
            match client.json {
                true => writeln!(out, "{result}")?,
                false => note("removed the certificate; the boards present their own"),
            }
            return Ok(());
        }
    };
    for warning in &typed.warnings {
        note(&format!("warning: {}", escaped(warning)));
    }
    if client.json {
        return Ok(writeln!(out, "{json}")?);
    }
    let fingerprint = escaped(&typed.fingerprint.unwrap_or_default());
    writeln!(out, "Names        {}", escaped(&typed.names.join(", ")))?;
    writeln!(out, "Expires      {} UTC", WallTime(typed.expires_ms))?;
    Ok(writeln!(out, "Fingerprint  {fingerprint}")?)
}

async fn print_authority(args: &ClientArgs, drop_old: bool, out: &mut Out) -> Result<(), Failure> {
    let mut board = target::connect(args).await?;
    if drop_old {
        board.call("drop_old_certificates", &json!({})).await?;
    }
    let address = address::of_board(&mut board).await?.to_string();
    let authority = authority::fetch(&mut board, &address)
        .await?
        .ok_or_else(|| {
            let what = "this board's release has no certificate authority";
            Failure::new(Kind::Failed, what, "update it with `roundel update`")
        })?;
    if authority.old > 0 {
        note(
            "updated boards still present their self-signed certificates, which are included. \
             Browsers and phones use only the authority: for them, add --drop-old",
        );
    }
    if args.json {
        return Ok(writeln!(out, "{}", json!(authority))?);
    }
    for line in authority.pem.lines() {
        writeln!(out, "{}", escaped(line))?;
    }
    Ok(())
}

fn read(path: &Path) -> Result<String, Failure> {
    let failure = |cause: &str, next: &str| {
        let what = format!("cannot read {}: {cause}", escaped(&path.to_string_lossy()));
        Failure::new(Kind::Failed, what, next)
    };
    let mut bytes = Vec::new();
    let file = File::open(path).map(|it| it.take(PEM_BYTES_MAX as u64 + 1));
    file.and_then(|mut it| it.read_to_end(&mut bytes))
        .map_err(|error| failure(&error.to_string(), "check its name and permissions"))?;
    if bytes.len() > PEM_BYTES_MAX {
        let cause = format!("it exceeds {} KiB", PEM_BYTES_MAX / 1_024);
        return Err(failure(
            &cause,
            "give only your certificate and its issuers",
        ));
    }
    // PEM is ASCII, so this decodes UTF-16 and skips comments in other encodings.
    let is_wide = text::is_utf16(&bytes);
    bytes.retain(|it| it.is_ascii() && (*it != 0 || !is_wide));
    let text = String::from_utf8_lossy(&bytes).into_owned();
    match text.contains("-----BEGIN ") {
        true => Ok(text),
        false => Err(failure(
            "it is not PEM",
            "convert DER with `openssl x509` or `openssl pkey`, and a .pfx or .p12 file with \
             `openssl pkcs12 -nodes -in FILE -out all.pem`",
        )),
    }
}
