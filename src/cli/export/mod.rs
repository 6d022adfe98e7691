//! `roundel export`: writes the ring's items as JSON lines, or with `--all` a full backup.

mod file;
mod header;

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::backup::{self, Header, Trailer};
use super::client::args::ClientArgs;
use super::client::pages::{Method, Pages};
use super::client::rpc::Client;
use super::client::target;
use super::failure::{Failure, Kind};
use super::file::{reading, state};
use super::output::out::{Out, counted, note, one_line};
use super::output::progress::Progress;
use super::path::is_stream;
use super::system::private;
use file::{PendingExport, SaveOutcome};
use roundel_service::file::bucket::FileSpace;

const HISTORY: &str = "the history of keys and its settings (see `roundel history`)";

/// Arguments of `roundel export`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each line is a JSON object with \"key\", \"value\" or \"value_base64\", and \"version\". A \
counter, set or map also has \"type\", and a key that expires has \"expires_ms\", or \"ttl_s\" \
if it is a strong key. Locks, the keys attached to them and the history of keys are not exported.

If a board is offline, items may be missing. The exit code is then 4, and if FILE exists, it is \
kept and the export is written to FILE.incomplete.

Examples:
  roundel export --all backup.jsonl
  roundel export --prefix lamp/ | gzip > lamps.jsonl.gz")]
pub struct Args {
    /// The file to write [default: standard output].
    file: Option<PathBuf>,
    /// Export only the keys that start with this prefix.
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "",
        hide_default_value = true
    )]
    prefix: String,
    /// Write a full backup, with scripts, timers, triggers and devices. Requires admin access.
    #[arg(long, conflicts_with = "prefix")]
    all: bool,
    /// Omit the passwords and tokens of devices from the backup.
    #[arg(long, requires = "all")]
    no_secrets: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel backup`, which is `roundel export --all`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Requires admin access: run it on a board, or add --key FILE. The backup contains the secrets of \
devices, so keep it private.

If a board is offline, items may be missing. The exit code is then 4, and if FILE exists, it is \
kept and the backup is written to FILE.incomplete.

Examples:
  roundel backup backup.jsonl
  roundel restore backup.jsonl")]
pub(super) struct BackupArgs {
    /// The file to write [default: standard output].
    file: Option<PathBuf>,
    /// Omit the passwords and tokens of devices from the backup.
    #[arg(long)]
    no_secrets: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

impl From<BackupArgs> for Args {
    fn from(backup: BackupArgs) -> Self {
        Args {
            file: backup.file,
            prefix: String::new(),
            all: true,
            no_secrets: backup.no_secrets,
            client: backup.client,
        }
    }
}

/// Writes the items.
///
/// # Errors
/// Fails if no board is found, a call fails or the file cannot be written, and with "unavailable"
/// if items may be missing.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    let (mut header, has_secrets) = match args.all {
        true => {
            let (header, has_secrets) = header::fetch(&mut client, !args.no_secrets).await?;
            (Some(header), has_secrets)
        }
        false => (None, false),
    };
    let files = state::space(&mut client).await;
    let has_history = reading::has_history(&mut client, &args.prefix).await;
    if let Some(header) = &mut header {
        header.omitted.extend(state::omission(&files));
        header
            .omitted
            .extend(has_history.then(|| HISTORY.to_owned()));
    }
    let mut export = Export {
        files,
        has_history,
        client,
        pages: Pages::new(Method::Scan, args.prefix, None),
        header,
        items: 0,
    };
    let path = args.file.as_deref().filter(|file| *file != Path::new("-"));
    let outcome = match path {
        None => {
            // The shell may have created a file for it.
            private::restrict(std::io::stdout());
            export.write(out).await?;
            SaveOutcome::AtDestination
        }
        Some(path) => export.save(path).await?,
    };
    if !args.client.json {
        export.report(has_secrets);
    } else if let Some(path) = path.filter(|path| !is_stream(path)) {
        // A stream may be standard output, where a summary would become part of the export.
        writeln!(out, "{}", export.summary(path, &outcome, has_secrets))?;
    }
    let suffix = match outcome {
        SaveOutcome::AtDestination => "; it was written anyway".to_owned(),
        SaveOutcome::Beside(path) => {
            format!(
                "; the old file was kept, and this export is in {}",
                path.display()
            )
        }
        SaveOutcome::KeptPrevious(path) => {
            let path = path.display();
            note(&format!(
                "the export is empty; the old file was kept as {path}"
            ));
            String::new()
        }
    };
    if export.pages.degraded {
        return Err(Failure::new(
            Kind::Unavailable,
            format!("a board is offline, so items may be missing from the export{suffix}"),
            "find the board with `roundel nodes`, bring it back or remove it, and export again",
        ));
    }
    Ok(())
}

/// An export in progress.
struct Export {
    /// The ring's files, which no export contains.
    files: FileSpace,
    /// Some of the keys have a history, which no export contains either.
    has_history: bool,
    client: Client,
    pages: Pages,
    /// The backup header; `None` when only items are exported.
    header: Option<Header>,
    /// Items written so far.
    items: u64,
}

impl Export {
    async fn save(&mut self, path: &Path) -> Result<SaveOutcome, Failure> {
        let failed = |error: std::io::Error| {
            Failure::new(
                Kind::Failed,
                format!("{} cannot be written: {error}", path.display()),
                "free some disk space or choose another path; an existing file was not changed",
            )
        };
        if is_stream(path) {
            let stream = File::options().append(true).open(path).map_err(failed)?;
            private::restrict(&stream);
            let mut stream = BufWriter::new(stream);
            self.write(&mut stream).await?;
            return stream
                .flush()
                .map(|()| SaveOutcome::AtDestination)
                .map_err(failed);
        }
        let mut pending = PendingExport::create(path).map_err(failed)?;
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

    /// Returns the result for `--json`. `file` is where the export actually is.
    fn summary(&self, path: &Path, outcome: &SaveOutcome, has_secrets: bool) -> Value {
        let file = match outcome {
            SaveOutcome::Beside(other) => other,
            SaveOutcome::AtDestination | SaveOutcome::KeptPrevious(_) => path,
        };
        let mut summary = json!({
            "file": file.to_string_lossy(), "items": self.items, "complete": !self.pages.degraded,
        });
        if state::has_files(&self.files) {
            summary["omitted_file_bytes"] = json!(self.files.bytes);
        }
        if self.has_history {
            summary["omitted_history"] = json!(true);
        }
        if let Some(header) = &self.header {
            summary["definitions"] = json!(backup::definition_count(&header.program));
            summary["secrets"] = json!(has_secrets);
            summary["omitted"] = json!(header.omitted);
        }
        summary
    }

    fn report(&self, has_secrets: bool) {
        let items = counted(self.items, "item");
        let Some(header) = &self.header else {
            note(&format!("{items} written"));
            if let Some(files) = state::omission(&self.files) {
                note(&format!("not in the export: {files}"));
            }
            if self.has_history {
                note(&format!("not in the export: {HISTORY}"));
            }
            return;
        };
        let definitions = counted(
            backup::definition_count(&header.program) as u64,
            "definition",
        );
        note(&format!("{items} and {definitions} written"));
        if has_secrets {
            note("the backup contains the secrets of devices; keep it private");
        }
        header.note_omissions();
    }
}

/// Serializes to one line of JSON.
pub(crate) fn line(value: &impl serde::Serialize) -> String {
    let text = serde_json::to_string(value);
    one_line(&text.expect("the header and the trailer have only string keys"))
}
