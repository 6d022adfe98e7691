//! The ring's former boards, and which of them are erased.
//!
//! A board that is being erased answers every request with its former id and its progress. So the
//! ring asks the last address of a board that has left, and stores the last answer. A board counts
//! as erased only if it has said so under its own id, since another may have its address by now.
//! The answer holds until that id rejoins, as a copy of the erased card does.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::method::Method;
use roundel_base::activity::{ExcludedBoard, Exclusion};
use roundel_base::call::{Call, Event, Reply};
use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_wire::device::request::Request;
use roundel_wire::device::url::Url;

use super::{BOARD_FIELD, PROGRESS_FIELD, Progress};
use crate::context::CallContext;
use crate::method::{Outcome, Part, unexpected_reply};
use crate::program::device::Post;
use crate::setting::{Setting, Table};
use crate::{Failure, Service, methods};

/// A board is probed for this long after it has left, was listed, or has last reported progress.
const WATCH_TIME: Duration = Duration::from_secs(600);
/// A board with the SD card image reports its end for five seconds, and then switches itself off.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const PROBE_TIME_MAX: Duration = Duration::from_secs(1);
/// The most boards whose probes one call of `get_former_nodes` starts.
const LISTED_WATCH_MAX: usize = 8;
/// The boards whose progress is stored. The oldest is dropped first.
const STORED_MAX: usize = 64;

/// A board's id, and its generation in the roster.
type Departure = (Id, u32);

fn departure_of(board: &ExcludedBoard) -> Departure {
    (board.id, board.generation)
}

/// The last progress of each board that has reported any, oldest first.
#[derive(Default, Serialize, Deserialize)]
struct Erasures(Vec<(Departure, Progress)>);

impl Setting for Erasures {
    const TABLE: Table = Table::ERASURES;
}

/// The in-memory state of the probes of former boards. Their results are stored in `Erasures`.
#[derive(Default)]
pub(crate) struct FormerState {
    /// The boards to probe, each with the time at which its probes end.
    watched: Mutex<BTreeMap<Id, Time>>,
    /// The answers that are not stored. A ring without an owner stores no settings.
    unsaved: Mutex<BTreeMap<Departure, Progress>>,
    changed: Notify,
}

/// The former boards of a service's ring.
pub(crate) struct Former<'a> {
    service: &'a Service,
    state: &'a FormerState,
}

impl<'a> Former<'a> {
    pub(crate) fn new(service: &'a Service) -> Self {
        let state = &service.shared.former;
        Former { service, state }
    }

    /// Begins to ask a board that has just left.
    pub(crate) fn note(&self, event: &Event) {
        if let Event::NodeRemoved(id, Standing::Left) = event {
            self.watch(*id);
        }
    }

    async fn list(&self) -> Result<Vec<ExcludedBoard>, Failure> {
        let Reply::Excluded(mut boards) = self.service.board.call(Call::Excluded).await? else {
            return Err(unexpected_reply());
        };
        boards.retain(|it| it.exclusion != Exclusion::OtherKey);
        Ok(boards)
    }

    fn stored(&self) -> Vec<(Departure, Progress)> {
        let program = self.service.env().program.borrow();
        Erasures::get(&program, "").unwrap_or_default().0
    }

    fn progress_of(&self, board: &ExcludedBoard) -> Option<Progress> {
        let key = departure_of(board);
        let unsaved = lock(&self.state.unsaved).get(&key).copied();
        unsaved.or_else(|| Some(self.stored().into_iter().find(|it| it.0 == key)?.1))
    }

    fn watch(&self, id: Id) {
        lock(&self.state.watched).insert(id, self.service.now().time + WATCH_TIME);
        self.state.changed.notify_one();
    }

    /// Asks each watched board once.
    async fn probe_all(&self) {
        let (now, boards) = (self.service.now().time, self.list().await);
        let boards = boards.unwrap_or_default();
        let mut due = Vec::new();
        lock(&self.state.watched).retain(|id, until| {
            let board = boards.iter().find(|it| it.id == *id && now < *until);
            due.extend(board);
            board.is_some()
        });
        join_all(due.into_iter().map(|it| self.follow(it))).await;
        self.save().await;
    }

    async fn follow(&self, board: &ExcludedBoard) {
        let Some(progress) = self.probe(board).await else {
            return;
        };
        match progress.has_ended() {
            true => drop(lock(&self.state.watched).remove(&board.id)),
            false => self.watch(board.id),
        }
        if self.progress_of(board) != Some(progress) {
            lock(&self.state.unsaved).insert(departure_of(board), progress);
        }
    }

    async fn probe(&self, board: &ExcludedBoard) -> Option<Progress> {
        let post = Post {
            url: Url::parse(&format!("http://{}/", board.endpoint?)).ok()?,
            request: Request::new("GET", "/".into(), Vec::new(), Vec::new()).ok()?,
            certificate: None,
            time_max: PROBE_TIME_MAX,
        };
        let response = self.service.env().devices.post(post).await.ok()?;
        let field = |name: &str| response.headers.get(&name.to_lowercase());
        let is_own = *field(BOARD_FIELD)? == board.id.to_string();
        Progress::from_word(field(PROGRESS_FIELD)?).filter(|_| is_own)
    }

    async fn save(&self) {
        let unsaved = lock(&self.state.unsaved).clone();
        if unsaved.is_empty() || self.service.check_confirmed().is_err() {
            return;
        }
        let mut all = self.stored();
        all.retain(|(key, _)| !unsaved.contains_key(key));
        all.extend(unsaved);
        all.drain(..all.len().saturating_sub(STORED_MAX));
        let settings = self.service.settings();
        if settings.replace(Some(Erasures(all))).await.is_ok() {
            lock(&self.state.unsaved).clear();
        }
    }
}

impl<'a> Part<'a> for Former<'a> {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        Former::new(service)
    }
}

methods! {
    /// Lists the boards that were `removed` or `revoked`. `erasure` is the last state that a board
    /// has reported of its own: running, blocked, partial or done.
    get_former_nodes: Read, Ring, Reads, Plain;
}

/// The result of `get_former_nodes`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FormerNodes {
    pub nodes: Vec<FormerNode>,
}

/// A board that was removed or revoked.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FormerNode {
    pub addr: Option<IpAddr>,
    pub erasure: Option<Progress>,
    pub has_left: bool,
    pub id: String,
    pub name: Option<String>,
    pub port: Option<u16>,
    pub state: String,
}

/// A board may be erased long after it has left, so this also begins to ask them.
async fn get_former_nodes(former: Former<'_>, (): (), _: &CallContext) -> Outcome<FormerNodes> {
    let mut boards = former.list().await?;
    boards.sort_by_key(|it| !it.has_left);
    let is_erased = |board| former.progress_of(board).is_some_and(Progress::has_ended);
    let unerased = boards.iter().filter(|it| !is_erased(it));
    unerased
        .take(LISTED_WATCH_MAX)
        .for_each(|it| former.watch(it.id));
    let rows = boards.iter().map(|board| {
        let state = match board.exclusion {
            Exclusion::Revoked => "revoked",
            Exclusion::Removed | Exclusion::OtherKey => "removed",
        };
        let (addr, port) = board.endpoint.map(|it| (it.ip(), it.port())).unzip();
        FormerNode {
            addr,
            erasure: former.progress_of(board),
            has_left: board.has_left,
            id: board.id.to_string(),
            name: board.name.as_ref().map(ToString::to_string),
            port,
            state: state.into(),
        }
    });
    Ok(FormerNodes {
        nodes: rows.collect(),
    })
}

/// Follows the erasure of former boards. It sleeps while no board is watched.
pub async fn run(service: Service) {
    let former = service.former();
    let unfinished = former.stored().into_iter().filter(|it| !it.1.has_ended());
    unfinished.for_each(|((id, _), _)| former.watch(id));
    loop {
        while lock(&former.state.watched).is_empty() {
            former.state.changed.notified().await;
        }
        tokio::join!(Box::pin(former.probe_all()), service.sleep(PROBE_INTERVAL));
    }
}
