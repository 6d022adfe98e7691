//! `roundel import`: stores the items of an export.
//!
//! Each line becomes one put. Several run concurrently, but never two for one key, so the last line
//! of a key wins as it would sequentially. A line that cannot be parsed or stored is reported by
//! number and skipped. The import aborts if the board refuses all puts or stops responding. The
//! items of a backup fire no triggers, and its program is restored after them. Items that would
//! replace a newer value wait until the end, when the user is asked.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::BuildHasher;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::json;
use tokio::task::JoinSet;

use crate::backup::{Header, Trailer};
use crate::client::args::{ClientArgs, Consistency};
use crate::client::item::TypedItem;
use crate::client::rpc::{Client, RpcError};
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, counted, escaped, note};
use crate::output::progress::Progress;
use crate::put::{Params, PutValue};
use crate::{replace, system};
use roundel_base::limit;
use roundel_base::time::UNSET_BELOW_MS;

mod conflict;
mod lines;
mod pool;
mod program;

use lines::Content;
use pool::Pool;

/// The maximum bytes of the items in flight. It is below the bytes of requests that a board
/// accepts from one source at a time.
const IN_FLIGHT_BYTES_MAX: usize = limit::UNAUTHENTICATED_BODIES_BYTES_MAX / 2;
/// The number of skipped lines that are reported individually; the rest are only counted.
const REPORTED_MAX: u64 = 20;
/// The number of file bytes in one unit of progress.
const STEP_BYTES: u64 = 1_024;

/// Arguments of `roundel import`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reads a file from `roundel backup`, `roundel export` or the web page. Keys that are not in the \
file are kept. Before a newer value or a changed definition is replaced, import asks. Without a \
terminal it skips and names them, and the exit code is 1.

Each line is a JSON object with \"key\" and either \"value\" or \"value_base64\". Outside a \
backup, a line without \"version\" replaces any value, as `put` does. A counter, set or map has \
\"type\", and replaces the current value instead of adding to it. A key with \"ttl_s\" \
expires after that many seconds. A value with \"expires_ms\" keeps that deadline, and is left out \
if it has passed. Other members are named and ignored. Invalid lines are reported \
and skipped, the other lines are stored, and the exit code is 1.

A backup also restores scripts, timers, triggers and devices. Its keys do not fire triggers.")]
pub struct Args {
    /// The file to read [default: standard input].
    file: Option<PathBuf>,
    /// How many replicas must have written each value to disk [default: quorum].
    #[arg(long, value_name = "LEVEL")]
    consistency: Option<Consistency>,
    /// Do not fire triggers. Requires admin access if the ring has triggers.
    #[arg(long)]
    no_triggers: bool,
    /// Replace newer values and changed definitions without asking.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Counts of the lines processed so far.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    stored: u64,
    failed: u64,
    expired: u64,
}

impl Counts {
    fn skip_line(&mut self, number: u64, why: &str) {
        self.failed += 1;
        match self.failed {
            1..REPORTED_MAX => note(&format!("skipped line {number}: {why}")),
            REPORTED_MAX => note(&format!(
                "skipped line {number}: {why}; further errors are only counted"
            )),
            _ => {}
        }
    }
}

/// Stores the items and prints the counts.
///
/// # Errors
/// Fails if the file cannot be read, no board is found, or any line was skipped. An error that
/// would affect every item aborts the import, and names the first line that it hit.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let (input, size) = open(args.file.as_deref())?;
    let client = target::connect(&args.client).await?;
    let mut import = Import::new(client, &args);
    let read = import.store(input, size).await;
    let is_backup = import.header.is_some();
    if read.is_ok() {
        import.offer_withheld().await;
    }
    let Counts {
        stored,
        failed,
        expired,
    } = import.count;
    let withheld = import.withheld.len() as u64;
    let is_stored = import.fatal.is_none() && read.is_ok();
    let restored = match import.header.take().filter(|_| is_stored) {
        Some(header) => Some(import.restore(header, args.yes).await),
        None => None,
    };
    let definitions = restored.as_ref().and_then(|it| it.as_ref().ok());
    let skipped = withheld + definitions.map_or(0, |it| it.withheld as u64);
    if is_stored && !is_backup && stored + failed + expired + skipped == 0 {
        note("the input is empty, so there was nothing to import");
    }
    writeln!(
        out,
        "{}",
        import.summary(definitions, skipped, args.client.json)
    )?;
    if let Some((number, failure)) = import.fatal {
        return Err(failure.at(&format!("line {number}")));
    }
    read?;
    let restored = restored.transpose();
    let restored = restored.map_err(|failure| failure.at("the scripts were not restored"))?;
    let (what, next) = if is_backup && import.trailer.is_none() {
        let what = "the backup file is truncated, so items may be missing";
        (
            what.to_owned(),
            "everything in the file was restored; look for a complete copy of it",
        )
    } else if failed > 0 {
        (
            format!("{} could not be imported", counted(failed, "line")),
            "correct the lines listed above and import the whole file again",
        )
    } else if restored.is_some_and(|it| it.refused > 0) {
        (
            "some devices could not be restored".to_owned(),
            "add their secrets to the first line of the file and import it again, or define them \
             with `roundel call set_device`",
        )
    } else if skipped > 0 {
        return Err(replace::not_replaced(&counted(skipped, "value")));
    } else {
        return Ok(());
    };
    Err(Failure::new(Kind::Failed, what, next))
}

/// Returns the whole seconds that are left until a deadline, or `None` if the clock is not set.
fn seconds_until(deadline_ms: u64) -> Option<u64> {
    let now_ms = system::now().as_millis() as u64;
    (now_ms >= UNSET_BELOW_MS).then(|| deadline_ms.saturating_sub(now_ms) / 1_000)
}

/// Opens the input, and returns it with its size if it is a regular file.
fn open(file: Option<&Path>) -> Result<(Box<dyn Read + Send>, Option<u64>), Failure> {
    let Some(path) = file.filter(|path| path.as_os_str() != "-") else {
        return Ok((Box::new(std::io::stdin()), None));
    };
    let opened = std::fs::File::open(path).and_then(|file| Ok((file.metadata()?, file)));
    let (metadata, file) = opened.map_err(|error| {
        Failure::new(
            Kind::Failed,
            format!("{} cannot be read: {error}", path.display()),
            "check the path; `roundel backup FILE` creates a file to import",
        )
    })?;
    Ok((Box::new(file), metadata.is_file().then_some(metadata.len())))
}

/// The parameters of a put, with the type of a merged value and the option to suppress triggers.
#[derive(Serialize)]
struct Put<'a> {
    #[serde(flatten)]
    params: Params<'a>,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    triggers: Option<bool>,
}

/// A completed put.
struct CompletedPut {
    client: Client,
    item: TypedItem,
    number: u64,
    /// Whether the item was stored. If not, the ring has a newer value.
    result: Result<bool, RpcError>,
}

/// The state of an import: the puts in flight and their connections.
struct Import {
    /// The client that restores the program of a backup.
    client: Client,
    pool: Pool,
    in_flight: JoinSet<CompletedPut>,
    in_flight_bytes: usize,
    /// The keys of the puts in flight.
    keys: BTreeSet<String>,
    consistency: Option<Consistency>,
    count: Counts,
    /// The number of the first line with a fatal error, and that error.
    fatal: Option<(u64, Failure)>,
    skips_triggers: bool,
    has_noted_unknown_type: bool,
    /// The unknown members that have been named.
    unknown_members: BTreeSet<String>,
    /// Whether newer values are replaced.
    replaces_newer: bool,
    /// By key, the items that would replace a newer value, with the numbers of their lines.
    withheld: BTreeMap<String, (u64, TypedItem)>,
    /// The hashes of the keys that were stored. A later line may replace such a value.
    stored_keys: HashSet<u64>,
    /// The first and the last line of a backup, once they are read.
    header: Option<Header>,
    trailer: Option<Trailer>,
}

impl Import {
    fn new(client: Client, args: &Args) -> Self {
        Import {
            pool: Pool::new(&client),
            client,
            in_flight: JoinSet::new(),
            in_flight_bytes: 0,
            keys: BTreeSet::new(),
            consistency: args.consistency,
            count: Counts::default(),
            fatal: None,
            skips_triggers: args.no_triggers,
            has_noted_unknown_type: false,
            unknown_members: BTreeSet::new(),
            replaces_newer: args.yes,
            withheld: BTreeMap::new(),
            stored_keys: HashSet::new(),
            header: None,
            trailer: None,
        }
    }

    /// Returns the counts. `skipped` values and definitions were not replaced.
    fn summary(&self, restored: Option<&program::Restored>, skipped: u64, json: bool) -> String {
        let Counts {
            stored,
            failed,
            expired,
        } = self.count;
        let mut counts = json!({"stored": stored, "failed": failed});
        let left_out = failed + self.withheld.len() as u64;
        let mut text = format!("{} stored, {left_out} left out", counted(stored, "item"));
        if expired > 0 {
            counts["expired"] = expired.into();
            text += &format!(", {expired} expired");
        }
        if let Some(it) = restored {
            (counts["defined"], counts["refused"]) = (json!(it.defined), json!(it.refused));
            let defined = counted(it.defined, "definition");
            text += &format!(
                "; {defined} restored, {} left out",
                it.refused + it.withheld
            );
        }
        if skipped > 0 {
            counts["skipped"] = skipped.into();
        }
        if json { counts.to_string() } else { text }
    }

    /// Names the keys that have newer values, asks whether to replace those, and does so.
    async fn offer_withheld(&mut self) {
        for key in self.withheld.keys() {
            replace::note_skipped(&format!("the key '{}'", escaped(key)));
        }
        let values = counted(self.withheld.len(), "value");
        if self.withheld.is_empty() || self.fatal.is_some() || !replace::is_confirmed(&values).await
        {
            return;
        }
        self.replaces_newer = true;
        for (number, item) in std::mem::take(&mut self.withheld).into_values() {
            self.start_put(number, item).await;
        }
        self.finish_puts().await;
    }

    /// Names each unknown member at its first line.
    fn note_unknown(&mut self, number: u64, members: Vec<String>) {
        for member in members {
            let name = escaped(&member);
            if (self.unknown_members.len() as u64) < REPORTED_MAX
                && self.unknown_members.insert(member)
            {
                note(&format!(
                    "line {number}: the member '{name}' is unknown, and is ignored in every line; \
                     `roundel import --help` lists the members"
                ));
            }
        }
    }

    /// Restores the program of a backup, and prints what the backup omits.
    async fn restore(&mut self, header: Header, yes: bool) -> Result<program::Restored, Failure> {
        header.note_omissions();
        if self.trailer.as_ref().is_some_and(|it| !it.complete) {
            note("a board was offline when the backup was made, so items may be missing");
        }
        program::restore(&mut self.client, header.program, yes).await
    }

    async fn store(
        &mut self,
        input: Box<dyn Read + Send>,
        size: Option<u64>,
    ) -> Result<(), Failure> {
        let mut progress = match size {
            Some(size) => Progress::new("importing", "KiB", Some(size.div_ceil(STEP_BYTES))),
            None => Progress::new("importing", "items", None),
        };
        let mut lines = lines::read_ahead(input);
        let mut steps = 0;
        let mut read = Ok(());
        while self.fatal.is_none()
            && let Some(line) = lines.next().await
        {
            let line = match line {
                Ok(line) => line,
                Err(failure) => {
                    read = Err(failure);
                    break;
                }
            };
            let before = steps;
            steps = match size {
                Some(_) => line.read / STEP_BYTES,
                None => steps + 1,
            };
            progress.advance(steps - before);
            self.note_unknown(line.number, line.unknown);
            match line.content {
                Ok(Content::Item(item)) => self.start_put(line.number, item).await,
                Ok(Content::Header(_)) if self.header.is_some() => {
                    let why = "a second backup starts here; import it separately";
                    self.count.skip_line(line.number, why);
                }
                Ok(Content::Header(header)) => {
                    (self.header, self.skips_triggers) = (Some(header), true);
                }
                Ok(Content::Trailer(trailer)) => self.trailer = Some(trailer),
                Err(why) => self.count.skip_line(line.number, &why),
            }
        }
        self.finish_puts().await;
        read
    }

    async fn finish_puts(&mut self) {
        while !self.in_flight.is_empty() {
            self.finish_put().await;
        }
    }

    /// Returns a client once the item fits among those in flight, and none of them has its key.
    /// Returns `None` after a fatal error.
    async fn wait_for_client(&mut self, item: &TypedItem) -> Option<Client> {
        while self.fatal.is_none() {
            let fits = self.in_flight_bytes + item.bytes() <= IN_FLIGHT_BYTES_MAX;
            if (fits || self.in_flight.is_empty())
                && !self.keys.contains(&item.key)
                && let Some(client) = self.pool.take()
            {
                return Some(client);
            }
            self.finish_put().await;
        }
        None
    }

    /// Starts a put as soon as a client is available for it.
    async fn start_put(&mut self, number: u64, item: TypedItem) {
        let ttl_s = match item.expires_ms.map(seconds_until) {
            None => item.ttl_s,
            Some(Some(0)) => return self.count.expired += 1,
            Some(Some(ttl_s)) => Some(ttl_s),
            Some(None) => {
                let why = "it has a deadline, and this machine's clock is not set; set the clock";
                return self.count.skip_line(number, why);
            }
        };
        let Some(mut client) = self.wait_for_client(&item).await else {
            return;
        };
        let kind = item.merged_type().map(|kind| kind.as_str());
        if kind.is_none() && item.kind.is_some() && !self.has_noted_unknown_type {
            self.has_noted_unknown_type = true;
            note(&format!(
                "line {number}: the type is not pncounter, orset or lwwmap; such lines are stored \
                 as plain values"
            ));
        }
        let consistency = self.consistency;
        let triggers = self.skips_triggers.then_some(false);
        let key_hash = self.stored_keys.hasher().hash_one(&item.key);
        let is_checked = (self.header.is_some() || item.version().is_some())
            && !(self.replaces_newer || self.stored_keys.contains(&key_hash));
        self.withheld.remove(&item.key);
        self.keys.insert(item.key.clone());
        self.in_flight_bytes += item.bytes();
        self.in_flight.spawn(async move {
            let params = Params {
                key: &item.key,
                value: PutValue {
                    value: item.value.as_deref(),
                    value_base64: item.value_base64.as_deref(),
                },
                consistency,
                expect: None,
                ttl_s,
                held: None,
            };
            let put = Put {
                params,
                kind,
                triggers,
            };
            let result = async {
                if is_checked && conflict::has_newer(&mut client, &item).await? {
                    return Ok(false);
                }
                client.call("put", &put).await.map(|_| true)
            };
            let result = result.await;
            CompletedPut {
                client,
                item,
                number,
                result,
            }
        });
    }

    /// Waits for one put to complete, and records its result.
    async fn finish_put(&mut self) {
        let Some(Ok(done)) = self.in_flight.join_next().await else {
            return;
        };
        self.keys.remove(&done.item.key);
        self.in_flight_bytes -= done.item.bytes();
        self.pool.release(done.client);
        let error = match done.result {
            Ok(true) => {
                self.count.stored += 1;
                if !self.replaces_newer {
                    let key_hash = self.stored_keys.hasher().hash_one(&done.item.key);
                    self.stored_keys.insert(key_hash);
                }
                return;
            }
            Ok(false) => {
                (self.withheld).insert(done.item.key.clone(), (done.number, done.item));
                return;
            }
            Err(error) => error,
        };
        let is_answer = matches!(error, RpcError::Answer(_));
        let why = error.to_string();
        let failure = Failure::from(error);
        // These errors would affect every other item too.
        let is_fatal = matches!(failure.kind(), Kind::Unauthorised | Kind::Unavailable);
        if is_answer && !is_fatal {
            self.count.skip_line(done.number, &why);
        } else if self
            .fatal
            .as_ref()
            .is_none_or(|(first, _)| done.number < *first)
        {
            self.fatal = Some((done.number, failure));
        }
    }
}
