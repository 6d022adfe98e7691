//! `roundel export`: writes the ring's items as JSON lines, or with `--all` a full backup.

mod file;
mod header;

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use super::backup::{self, Header, Trailer};
use super::client::args::ClientArgs;
use super::client::pages::{Method, Pages};
use super::client::rpc::Client;
use super::client::target;
use super::failure::{Failure, Kind};
use super::output::out::{Out, escaped, note};
use super::output::progress::Progress;
use file::{PendingExport, SaveOutcome};

/// Arguments of `roundel export`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each line is {\"key\": …, \"value\": … or \"value_base64\": …, \"version\": …}. Locks, and keys \
that end with one, are left out; a key that expires has \"ttl_s\". If a board is offline, items \
may be missing: the exit code is then 4, an existing FILE is kept, and the export is written to \
FILE.incomplete.

  roundel export --all backup.jsonl
  roundel export --prefix lamp/ | gzip > lamps.jsonl.gz")]
pub struct Args {
    /// Write here [default: standard output].
    file: Option<PathBuf>,
    /// Only keys that start with this.
    #[arg(long, value_name = "TEXT", default_value = "")]
    prefix: String,
    /// A whole backup: also scripts, timers, triggers and devices. Needs an administrator.
    #[arg(long, conflicts_with = "prefix")]
    all: bool,
    /// Leave the passwords and tokens of devices out of the backup.
    #[arg(long, requires = "all")]
    no_secrets: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Writes the items.
///
/// # Errors
/// Fails if no board is found, a call fails or the file cannot be written, and with "unavailable"
/// if items may be missing.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    let (header, has_secrets) = match args.all {
        true => {
            let (header, has_secrets) = header::fetch(&mut client, !args.no_secrets).await?;
            (Some(header), has_secrets)
        }
        false => (None, false),
    };
    let mut export = Export {
        client,
        pages: Pages::new(Method::Scan, args.prefix, None),
        header,
        items: 0,
    };
    let outcome = match args.file.as_deref().filter(|file| *file != Path::new("-")) {
        None => export
            .write(out)
            .await
            .map(|()| SaveOutcome::AtDestination)?,
        Some(path) => export.save(path, has_secrets).await?,
    };
    if !args.client.json {
        export.report(has_secrets);
    }
    let suffix = match outcome {
        SaveOutcome::AtDestination => String::new(),
        SaveOutcome::Beside(path) => {
            format!("; the old file is kept, and this is {}", path.display())
        }
        SaveOutcome::KeptPrevious(path) => {
            let path = path.display();
            note(&format!(
                "there are no items; the old file is kept as {path}"
            ));
            String::new()
        }
    };
    if export.pages.degraded {
        return Err(Failure::new(
            Kind::Unavailable,
            format!("a board was absent: some items may be missing from what was written{suffix}"),
            "bring the board back or remove it (`roundel nodes` shows which), and export again",
        ));
    }
    Ok(())
}

/// An export in progress.
struct Export {
    client: Client,
    pages: Pages,
    /// The backup header; `None` when only items are exported.
    header: Option<Header>,
    /// Items written so far.
    items: u64,
}

impl Export {
    async fn save(&mut self, path: &Path, is_private: bool) -> Result<SaveOutcome, Failure> {
        let failed = |error: std::io::Error| {
            Failure::new(
                Kind::Failed,
                format!("{} cannot be written: {error}", path.display()),
                "make room or choose another place; what was there before is untouched",
            )
        };
        if file::is_stream(path) {
            let stream = File::options().append(true).open(path).map_err(failed)?;
            let mut stream = BufWriter::new(stream);
            self.write(&mut stream).await?;
            return stream
                .flush()
                .map(|()| SaveOutcome::AtDestination)
                .map_err(failed);
        }
        let mut pending = PendingExport::create(path, is_private).map_err(failed)?;
        self.write(&mut pending.writer).await?;
        pending
            .finish(self.items, !self.pages.degraded)
            .map_err(failed)
    }

    async fn write(&mut self, writer: &mut impl Write) -> Result<(), Failure> {
        if let Some(header) = &self.header {
            writeln!(writer, "{}", line(header))?;
        }
        let mut progress = Progress::new("exporting", "items", None);
        while let Some(mut items) = self.pages.next(&mut self.client).await? {
            // Locks are skipped. A restored lock would have no holder, and would end the lease of
            // the next holder.
            items.retain(|item| !item.locked);
            for item in &items {
                writeln!(writer, "{}", item.to_line())?;
            }
            self.items += items.len() as u64;
            progress.advance(items.len() as u64);
        }
        if self.header.is_some() {
            let trailer = Trailer {
                end: self.items,
                complete: !self.pages.degraded,
            };
            writeln!(writer, "{}", line(&trailer))?;
        }
        Ok(())
    }

    fn report(&self, has_secrets: bool) {
        let items = self.items;
        let Some(header) = &self.header else {
            return note(&format!("{items} items written"));
        };
        let definitions = backup::definition_count(&header.program);
        note(&format!(
            "{items} items and {definitions} definitions written"
        ));
        if has_secrets {
            note("the backup holds the secrets of devices: keep it private");
        }
        for omitted in &header.omitted {
            note(&format!("not in the backup: {}", escaped(omitted)));
        }
    }
}

/// Serializes to one line of JSON. A raw value may have line breaks between tokens, where a space
/// is equivalent.
fn line(value: &impl serde::Serialize) -> String {
    let text =
        serde_json::to_string(value).expect("the header and the trailer have only string keys");
    text.replace(['\n', '\r'], " ")
}
