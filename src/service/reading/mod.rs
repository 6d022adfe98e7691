//! The history of ordinary keys: the methods that choose its prefixes and purge it.
//!
//! The boards write it (`proto/board/bucket/reading`). [`query`] reads it, and `upkeep` removes
//! what has aged.

mod csv;
pub mod query;
mod room;
mod segments;
mod upkeep;
pub mod window;

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::access::Access;
use roundel_base::call::Call;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::reading::{self, Rule, Rules, segment};
use roundel_base::strong;

pub(crate) use self::room::ReadingState;
pub use self::segments::{Segment, Segments};
pub use self::upkeep::run as age_readings;
use crate::context::CallContext;
use crate::method::{Outcome, Prefix, Required, within};
use crate::setting::{Setting, Table};
use crate::{Failure, Service, methods, params};

/// Rules count as definitions, and must leave room for scripts.
const RULES_MAX: usize = limit::DEFINITIONS_MAX / 4;
/// After a change of the settings, the boards have this long to write what they have buffered.
const FLUSH_TIME: Duration = Duration::from_secs(1);
/// One call of a purge starts no further page after this time.
const PURGE_TIME: Duration = Duration::from_secs(3);

methods! {
    /// Keeps every value that is written below a prefix, or stops that.
    set_key_history: Admin, Ring, Changes, Plain;
    /// Lists the prefixes whose keys have a history.
    list_key_histories: Read, Ring, Reads, Plain;
    /// Destroys the past values of the keys with a prefix. Call it again while `more` is true.
    purge_key_history: Admin, Ring, Changes, Plain;
}

params! {
    struct Keep {
        /// text that the keys begin with
        prefix: Required<Prefix>,
        /// seconds, from an hour to ten years; 0 keeps no further values
        keep_s: u64,
        /// seconds for which a board may hold a value in memory, up to 600; unchanged by default
        buffer_s: Option<u64> = 0..=reading::BUFFER_S_MAX,
    }

    struct Purge {
        /// text that the keys begin with
        prefix: Required<Prefix>,
        /// true: `prefix` is one complete key
        exact: bool,
    }
}

/// The prefixes whose keys have a history.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyHistories {
    pub prefixes: Vec<KeyHistory>,
}

/// The settings of one prefix.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyHistory {
    pub prefix: String,
    /// The seconds of running time for which a value is kept.
    pub keep_s: u64,
    /// The seconds for which a board may hold a value in memory.
    pub buffer_s: u64,
}

/// The result of `purge_key_history`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PurgedReadings {
    /// The number of values that this call has destroyed.
    pub purged: u64,
    /// Whether further values are left.
    pub more: bool,
}

/// The setting that a purge changes.
#[derive(Serialize, Deserialize)]
struct LastPurge {}

impl Setting for LastPurge {
    const TABLE: Table = Table::KEY_PURGES;
}

/// Returns the rules of a service's ring.
pub fn rules(service: &Service) -> Rules {
    Rules::of(&service.env().program.borrow())
}

fn histories(service: &Service) -> KeyHistories {
    let prefixes = rules(service).0.into_iter().map(|it| KeyHistory {
        prefix: it.prefix,
        keep_s: it.keep_s,
        buffer_s: it.buffer_s,
    });
    KeyHistories {
        prefixes: prefixes.collect(),
    }
}

/// Stores a setting while every board is online, so that none writes on without it.
async fn store(service: &Service, name: &str, setting: &impl Setting) -> Outcome<()> {
    service.board.call(Call::PrepareReadings).await?;
    if service.keys().access != Access::Open {
        service.check_confirmed()?;
    }
    let change = service.settings().change(name, setting);
    Ok(service.settings().apply(Vec::from_iter(change)).await?)
}

async fn set_key_history(
    service: &Service,
    params: Keep,
    _: &CallContext,
) -> Outcome<KeyHistories> {
    let (prefix, settings) = (params.prefix.0.0, service.settings());
    let (name, mut others) = (Id::of(prefix.as_bytes()).to_string(), rules(service).0);
    let former = others.extract_if(.., |it| it.prefix == prefix).next();
    if params.keep_s == 0 {
        if let Some(wider) = Rules(others).find(&prefix).filter(|_| former.is_none()) {
            return Err(Failure::params(format!(
                "all keys that begin with {:?} have a history; stop it for that prefix",
                wider.prefix
            )));
        }
        settings.remove::<Rule>(&name, false).await?;
        return Ok(histories(service));
    } else if prefix.starts_with(strong::PREFIX) {
        return Err(Failure::params(
            "strong keys have no history; use names that do not begin with 'strong/'",
        ));
    } else if others.len() >= RULES_MAX {
        return Err(Failure::params(format!(
            "{RULES_MAX} prefixes have a history, which is the limit; use a shorter common prefix"
        )));
    }
    let rule = Rule {
        keep_s: within("keep_s", Some(params.keep_s), reading::KEEP_S)?,
        buffer_s: (params.buffer_s.or(former.map(|it| it.buffer_s))).unwrap_or(0),
        prefix,
    };
    store(service, &name, &rule).await?;
    Ok(histories(service))
}

async fn list_key_histories(
    service: &Service,
    (): (),
    context: &CallContext,
) -> Outcome<KeyHistories> {
    service.publication().check_unrestricted(context.caller)?;
    Ok(histories(service))
}

async fn purge_key_history(
    service: &Service,
    params: Purge,
    _: &CallContext,
) -> Outcome<PurgedReadings> {
    let prefix = params.prefix.0.0;
    let mut segments = match Key::new(&prefix) {
        Ok(key) if params.exact => Segments::of_key(&key),
        _ if params.exact => return Err(Failure::params("name a key, or leave 'exact' out")),
        _ => Segments::below(&prefix),
    };
    // A ring that never had a history keeps its format.
    let (board, mut result) = (service.board(), PurgedReadings::default());
    if rules(service).0.is_empty() && Segments::below("").finds_none(board).await? {
        return Ok(result);
    }
    store(service, "", &LastPurge {}).await?;
    service.sleep(FLUSH_TIME).await;
    let until = service.now().time + PURGE_TIME;
    while let Some(page) = segments.next_complete(board).await? {
        // The owner has asked for this, and no board still appends to an earlier segment.
        segments::remove(board, &page).await?;
        let count = |it: &Segment| segment::decode(it.opened, &it.bytes).count() as u64;
        result.purged += page.iter().map(count).sum::<u64>();
        if result.purged > 0 && service.now().time >= until {
            result.more = !segments.is_done();
            break;
        }
    }
    Ok(result)
}
