//! `roundel import`: stores what an export wrote.
//!
//! Each line is a put of its own, several at a time, but never two of one key: the last line of a
//! key wins, as if they had gone one after the other. A line that cannot be read or stored is named
//! by its number and the others go on; a board that takes none, or no longer answers, ends the
//! import.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use serde_json::json;
use tokio::task::JoinSet;

use crate::args::{ClientArgs, Consistency};
use crate::failure::{Failure, Kind};
use crate::out::{Out, note};
use crate::progress::Progress;
use crate::put::{Params, PutValue};
use crate::rpc::{Client, RpcError};
use crate::shape::Item;
use crate::target;

mod lines;

/// Puts under way at a time: as many as share the syncs of a card well.
const PUTS_MAX: usize = 16;
/// Lines named one by one before the rest is only counted.
const NAMED_MAX: u64 = 20;
/// Bytes of a file that the progress counts as one.
const STEP_BYTES: u64 = 1_024;

/// Arguments of `roundel import`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each line is {\"key\": …, \"value\": … or \"value_base64\": …}; a version is ignored: the items \
are written anew, over what is there. A strong key with \"ttl_s\" goes after that time. A bad \
line is named and left out, the others are stored; the exit code is then 1.")]
pub struct Args {
    /// Read this file [default: standard input].
    file: Option<PathBuf>,
    /// How many copies must have each item on stable storage [default: quorum].
    #[arg(long, value_name = "LEVEL")]
    consistency: Option<Consistency>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// What became of the lines so far.
#[derive(Debug, Default)]
struct Count {
    stored: u64,
    failed: u64,
}

impl Count {
    fn leave_out(&mut self, number: u64, why: &str) {
        self.failed += 1;
        match self.failed {
            1..NAMED_MAX => note(&format!("line {number} is left out: {why}")),
            NAMED_MAX => note(&format!("line {number} is left out: {why}; and more")),
            _ => {}
        }
    }
}

/// Stores the items and counts them.
///
/// # Errors
/// [`Failure`] of the file or the target; of the first line that the board does not take, whatever
/// its item; of failure when some line was left out.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let (from, size) = open(args.file.as_deref())?;
    let mut import = Import {
        client: target::connect(&args.client).await?,
        idle: Vec::new(),
        busy: JoinSet::new(),
        keys: BTreeSet::new(),
        consistency: args.consistency,
        count: Count::default(),
        refused: None,
    };
    let read = import.store(from, size).await;
    let Count { stored, failed } = import.count;
    if args.client.json {
        writeln!(out, "{}", json!({"stored": stored, "failed": failed}))?;
    } else {
        writeln!(out, "{stored} items stored, {failed} left out")?;
    }
    if let Some((number, failure)) = import.refused {
        return Err(failure.at(&format!("line {number}")));
    }
    read?;
    if failed == 0 {
        return Ok(());
    }
    Err(Failure::new(
        Kind::Failed,
        format!("{failed} lines were left out"),
        "correct the lines named above and import again; storing the others twice is harmless",
    ))
}

/// What to read, and the size of a file.
fn open(file: Option<&Path>) -> Result<(Box<dyn Read + Send>, Option<u64>), Failure> {
    let Some(path) = file.filter(|path| path.as_os_str() != "-") else {
        return Ok((Box::new(std::io::stdin()), None));
    };
    let opened = std::fs::File::open(path).and_then(|file| Ok((file.metadata()?, file)));
    let (facts, file) = opened.map_err(|error| {
        Failure::new(
            Kind::Failed,
            format!("{} cannot be read: {error}", path.display()),
            "check the name; `roundel export FILE` writes such a file",
        )
    })?;
    Ok((Box::new(file), facts.is_file().then_some(facts.len())))
}

/// A put that is over.
struct Done {
    client: Client,
    key: String,
    number: u64,
    result: Result<(), RpcError>,
}

/// Puts under way, and connections that wait for one.
struct Import {
    /// The others are made like this one.
    client: Client,
    idle: Vec<Client>,
    busy: JoinSet<Done>,
    /// Of the puts under way.
    keys: BTreeSet<String>,
    consistency: Option<Consistency>,
    count: Count,
    /// The first line after which it makes no sense to go on, and why.
    refused: Option<(u64, Failure)>,
}

impl Import {
    async fn store(
        &mut self,
        from: Box<dyn Read + Send>,
        size: Option<u64>,
    ) -> Result<(), Failure> {
        let mut progress = match size {
            Some(size) => Progress::new("importing", "KiB", Some(size.div_ceil(STEP_BYTES))),
            None => Progress::new("importing", "items", None),
        };
        let mut lines = lines::read_ahead(from);
        let mut steps = 0;
        let mut read = Ok(());
        while self.refused.is_none()
            && let Some(line) = lines.recv().await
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
            match line.content {
                Ok(item) => self.begin(line.number, item).await,
                Err(why) => self.count.leave_out(line.number, &why),
            }
        }
        while !self.busy.is_empty() {
            self.end_one().await;
        }
        read
    }

    /// Puts an item once there is room, and none of its key is under way.
    async fn begin(&mut self, number: u64, item: Item) {
        while self.busy.len() >= PUTS_MAX || self.keys.contains(&item.key) {
            self.end_one().await;
        }
        if self.refused.is_some() {
            return;
        }
        let mut client = self.idle.pop().unwrap_or_else(|| self.client.another());
        let consistency = self.consistency;
        self.keys.insert(item.key.clone());
        self.busy.spawn(async move {
            let params = Params {
                key: &item.key,
                value: PutValue {
                    value: item.value.as_deref(),
                    value_base64: item.value_base64.as_deref(),
                },
                consistency,
                expect: None,
                ttl_s: item.ttl_s,
                held: None,
            };
            let result = client.call("put", &params).await.map(drop);
            Done {
                client,
                key: item.key,
                number,
                result,
            }
        });
    }

    /// Waits for a put to be over.
    async fn end_one(&mut self) {
        let Some(Ok(done)) = self.busy.join_next().await else {
            return;
        };
        self.keys.remove(&done.key);
        self.idle.push(done.client);
        let error = match done.result {
            Ok(()) => {
                self.count.stored += 1;
                return;
            }
            Err(error) => error,
        };
        let is_answer = matches!(error, RpcError::Answer(_));
        let why = error.to_string();
        let failure = Failure::from(error);
        // What keeps this item out keeps every other out as well.
        let is_general = matches!(failure.kind(), Kind::Unauthorised | Kind::Unavailable);
        if is_answer && !is_general {
            self.count.leave_out(done.number, &why);
        } else if self
            .refused
            .as_ref()
            .is_none_or(|(first, _)| done.number < *first)
        {
            self.refused = Some((done.number, failure));
        }
    }
}
