//! The key of an encrypted copy: `roundel site sheet`, and the question for it before a restore.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::path::Path;

use serde_json::{Value, json};

use super::state::{details, lacks_encryption};
use super::{call, ring};
use crate::client::args::ClientArgs;
use crate::client::rpc::{Client, Parsed};
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, escaped, note};
use crate::system::secret::read_secret;
use roundel_site::result::CopyKey;

/// Bytes that are read of a file with a key or a password.
const SECRET_BYTES_MAX: u64 = 4_096;

/// Arguments of `roundel site sheet`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The sheet has the key that opens the site's encrypted copy of this ring. Print it, and keep it \
away from your home, but not with the site's board. Your password opens the copy too, once the \
site has stored the key under it.")]
pub(super) struct SheetArgs {
    /// The site that keeps the copy.
    site: String,
    /// Also record that you have the sheet on paper.
    #[arg(long)]
    confirm: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Prints the recovery sheet.
pub(super) async fn sheet(
    board: &mut Client,
    args: &SheetArgs,
    out: &mut Out,
) -> Result<(), Failure> {
    let (site, state) = (escaped(&args.site), ring::find(board, &args.site).await);
    if lacks_encryption(&state) {
        let what = "this board's release does not encrypt copies, so it has no sheet";
        return Err(Failure::new(Kind::Failed, what, "update the ring first"));
    }
    let secure = &mut board.confidential().await?;
    let result: Parsed<CopyKey> = call(secure, "get_copy_key", json!({"site": args.site})).await?;
    let key = escaped(&result.typed.key);
    match args.client.json {
        true => writeln!(out, "{}", result.json)?,
        false => write!(out, "{}", sheet_text(&site, &key))?,
    }
    // A sheet that could not be written must not count as confirmed.
    out.flush()?;
    let encryption = details(&state).ring.encryption.as_ref();
    let has_sheet = encryption.is_some_and(|it| it.has_sheet);
    if args.confirm {
        let params = json!({"name": args.site, "has_sheet": true});
        call::<Value>(board, "set_site", params).await?;
    }
    match (args.confirm, has_sheet) {
        _ if args.client.json => {}
        (true, _) => note("recorded that you have this sheet"),
        (false, true) => {}
        (false, false) => note(&format!(
            "once you have it on paper, run `roundel site sheet {site} --confirm`"
        )),
    }
    Ok(())
}

fn sheet_text(site: &str, key: &str) -> String {
    format!(
        "\
Recovery sheet: your ring at {site}

Keep this sheet safe, away from your home, and not with the board at {site}.

Key of the copy:  {key}

The copy is encrypted. This key opens it, also if you forget your ring's
password. The backup of a computer needs the password on its own sheet.

Where the board of {site} is, and the password of its page:


Get a few files back
  On the network at {site}, go to roundel.local, and log in. Under Sites, find
  the bucket, choose Open, and type the key.

Get everything back
  Set up a new ring. NAME is your ring's name at {site}. The last command asks
  for the key.
    new ring$ roundel site invite {site} --reach ADDRESS
    {site}$ roundel site add INVITATION --name NAME
    new ring$ roundel site restore {site}

If only the disk is left
  Attach it to a Linux computer that has roundel. Do not format it. lsblk shows
  its largest partition, here sdb1. The second command asks for the key.
    sudo mount -o ro /dev/sdb1 /mnt
    sudo roundel extract /mnt --to saved
    sudo chown -R \"$USER\" saved
"
    )
}

/// Gives this ring the key of the site's copy, if it lacks it. The key or the earlier ring's
/// password comes from the file, or else from the terminal.
pub(super) async fn unlock(
    board: &mut Client,
    site: &str,
    file: Option<&Path>,
) -> Result<(), Failure> {
    let state = ring::find(board, site).await;
    let encryption = details(&state).ring.encryption.as_ref();
    if !encryption.is_some_and(|it| it.is_locked) {
        return Ok(());
    }
    let secret = match file {
        Some(path) => Some(read_first_line(path)?),
        None if io::stdin().is_terminal() => {
            read_secret("The key on the recovery sheet, or the earlier ring's password: ")?
        }
        None => None,
    };
    let secret = secret.ok_or_else(|| {
        Failure::usage(
            format!("the copy at {} is encrypted", escaped(site)),
            "type the key from its recovery sheet or the earlier ring's password on a terminal, \
             or add --password-file FILE",
        )
    })?;
    let params = json!({"site": site, "secret": secret});
    call::<Value>(&mut board.confidential().await?, "unlock_copy", params).await?;
    Ok(())
}

fn read_first_line(path: &Path) -> Result<String, Failure> {
    let text = File::open(path).and_then(|file| io::read_to_string(file.take(SECRET_BYTES_MAX)));
    // Editors on Windows begin a file with a byte order mark.
    let line = |text: String| {
        Some(
            text.trim_start_matches('\u{feff}')
                .lines()
                .next()?
                .to_owned(),
        )
    };
    let cause = match text.map(line) {
        Ok(Some(line)) if !line.is_empty() => return Ok(line),
        Ok(_) => "its first line is empty".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::usage(
        escaped(&format!("cannot read {}: {cause}", path.display())),
        "give a text file whose first line is the key or the password",
    ))
}
