//! Decides whether a board may be erased, and takes it out of its ring first.
//!
//! ```text
//! idle ──erase_board──▶ leaving ──the handoff is complete──▶ erasing ──▶ the board stops
//!          ╰──it has no ring to hand over to───────────────────╯
//! ```
//!
//! `retire_board` takes only the first step, in the state `retiring`, and returns to `idle`.
//!
//! A step that fails leads to `failed`, with nothing erased. The work runs in [`run`], because a
//! leave can outlast the request. The node overwrites the files, or on an SD card image root does.

pub mod former;

use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::method::Method;
use roundel_base::activity::{Activity, Wait};
use roundel_base::call::{Call, LeaveMode, NodeState, Overview, Reply};
use roundel_base::id::Id;
use roundel_base::sync::lock;
use roundel_wire::jsonrpc::Code;

use crate::context::CallContext;
use crate::machine::{Machine, Storage, TaskState};
use crate::method::result::Accepted;
use crate::method::{Outcome, Part};
use crate::{Failure, Service, methods, params};

/// The time for clients to see the state `erasing`, before the board stops.
const STOP_DELAY: Duration = Duration::from_secs(1);
/// Root stops this process, or reports a failure, within this many periods.
const ROOT_POLLS: (u32, Duration) = (40, Duration::from_secs(15));
const NOT_HANDED_OVER: &str = "It has records that it has set aside or has yet to take over. No \
    other board gets them. `roundel check` says more.";
const HAS_LEFT: &str = "It has left its ring, and has handed its data to the other boards. It \
    knows nothing of them since, so check first that they still have your files.";
const ONE_BOARD_LEFT: &str = "Afterwards only one board has your files, and they are lost if its \
    disk fails. To avoid that, add another board first.";
const OVERWRITES_FILES: &str = "Its files, keys, password, cluster key and identity are \
    overwritten for good. Files that it removed earlier may still be recoverable from its disk, \
    and so may old copies of small files, keys and secrets. Overwrite the whole disk before you \
    give it away.";
const OVERWRITES_DISKS: &str = "Its files, keys, password, cluster key and identity are \
    overwritten for good, with all free space of its SD card and its disks. That can take a day. \
    The board then switches itself off. Its SD card keeps wifi.conf and roundel.toml.";
const LIMITS: &str = "SD cards, SSDs and snapshots can hide old blocks from overwriting. Disks \
    that are not attached keep their data. If somebody may have copied the cluster key, also \
    revoke the board.";

/// The header field with the [`Progress`], in each response of a board that is being erased.
pub const PROGRESS_FIELD: &str = "Roundel-Erasure";
/// The header field with the id that this board had, unless it was erased while it was stopped.
pub const BOARD_FIELD: &str = "Roundel-Board";

/// The state of a board that has stopped in order to overwrite its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Progress {
    /// The board is overwriting its data.
    Running,
    /// All of it is overwritten.
    Done,
    /// All files are deleted, but some could not be overwritten.
    Partial,
    /// The SD card or a disk fails or is missing. The board keeps trying.
    Blocked,
}

impl Progress {
    /// Returns the value of [`PROGRESS_FIELD`].
    pub fn word(self) -> &'static str {
        match self {
            Progress::Running => "running",
            Progress::Done => "done",
            Progress::Partial => "partial",
            Progress::Blocked => "blocked",
        }
    }

    /// The reverse of [`Progress::word`].
    pub fn from_word(word: &str) -> Option<Self> {
        let all = [Self::Running, Self::Done, Self::Partial, Self::Blocked];
        all.into_iter().find(|it| it.word() == word)
    }

    pub(crate) fn has_ended(self) -> bool {
        matches!(self, Progress::Done | Progress::Partial)
    }
}

/// The step that an erasure has reached while the board still runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "state", content = "fault", rename_all = "lowercase")]
pub enum Stage {
    #[default]
    Idle,
    Retiring,
    Leaving,
    Erasing,
    Failed(String),
}

/// The state of a board's erasure.
#[derive(Default)]
pub(crate) struct ErasureState {
    stage: Mutex<Stage>,
    requested: Notify,
}

/// What erasing the board would do now.
#[derive(Debug, Default, Serialize, Clone, Deserialize, JsonSchema)]
pub struct Plan {
    /// The board first hands its data to its ring.
    pub leaves: bool,
    /// The board may have the only replica of something.
    pub discards: bool,
    /// The reason why it cannot be erased now, with the next step.
    pub refusal: Option<String>,
    /// The paragraphs that the owner must see before confirming.
    pub warnings: Vec<String>,
}

impl Plan {
    /// `has_aside`: the board has set records aside. `storage` is `None` unless it runs the SD
    /// card image.
    fn new(overview: &Overview, has_aside: bool, storage: Option<&Storage>) -> Self {
        let others = overview.members.iter().filter(|it| it.id != overview.id);
        let mut holders = others.filter(|it| it.standing.is_storage_member());
        let holder_count = holders.clone().count();
        let has_receiver = holders.any(|it| it.alive);
        // The other side of a removal by hand takes no data, although it may be running.
        let is_apart =
            overview.admission.is_asking || overview.activity == Activity::Waits(Wait::Choice);
        let is_shut_out = matches!(
            overview.activity,
            Activity::Out | Activity::Waits(Wait::Acceptance)
        ) || (is_apart && !has_receiver);
        let is_stopped = overview.state == NodeState::Stop;
        let is_diskless = overview.health.store == "diskless";
        let mut plan = Plan {
            leaves: holder_count > 0 && !is_shut_out && !is_stopped,
            ..Plan::default()
        };
        plan.warnings.push(if plan.leaves {
            "It first hands its data to the other boards and leaves the ring, which can take hours."
                .to_owned()
        } else if is_stopped && overview.health.risk.is_none() && !is_diskless {
            HAS_LEFT.to_owned()
        } else {
            plan.discards = true;
            let bytes = overview.health.disk_bytes;
            format!(
                "It has no ring to hand its data to, and may have the only replica. What no other \
                 board has is lost: up to {} of keys and files.",
                megabytes(bytes)
            )
        });
        if plan.leaves {
            plan.warnings.push(format!(
                "A phone or another program that uses its address, {}, stops until you give it \
                 that of another board. The daily backups of computers find one by themselves.",
                overview.endpoint.ip()
            ));
        }
        if plan.leaves && holder_count == 1 {
            plan.warnings.push(ONE_BOARD_LEFT.to_owned());
        }
        if has_aside || overview.health.has_foreign_store {
            plan.discards = true;
            plan.warnings.push(NOT_HANDED_OVER.to_owned());
        }
        if plan.leaves && !has_receiver {
            plan.refuse(
                "the other boards are offline, so this one cannot hand its data over; switch them \
                 on, or remove them from the ring",
            );
        }
        match storage {
            Some(storage) => plan.add_disks(storage),
            None if is_diskless => plan.refuse(
                "this board cannot write to its disk; repair the disk, or remove and destroy it",
            ),
            None => plan.warnings.push(OVERWRITES_FILES.to_owned()),
        }
        plan.warnings.push(LIMITS.to_owned());
        plan
    }

    fn add_disks(&mut self, storage: &Storage) {
        if (storage.task.as_ref()).is_some_and(|it| it.state == TaskState::Running) {
            self.refuse("this board is changing its disks; wait until that is done");
        }
        for disk in &storage.disks {
            let name = &disk.name;
            if disk.in_use && !storage.is_working() {
                self.refuse(&format!(
                    "the disk {name} cannot be written; unplug it, and destroy it if nobody may \
                     read it"
                ));
            }
            for store in &disk.old_stores {
                if store.may_be_foreign() {
                    self.refuse(&format!(
                        "the disk {name} may have the store of another board; unplug the disk, or \
                         delete that store under Boards on the web page"
                    ));
                }
                self.discards = true;
                self.warnings.push(format!(
                    "An old store of {} on {name} is erased too, and is not handed over.",
                    megabytes(store.bytes)
                ));
            }
        }
        if !storage.is_working() {
            let text = "Its own disk is not in use, and keeps its data.";
            self.warnings.push(text.to_owned());
        }
        self.warnings.push(OVERWRITES_DISKS.to_owned());
    }

    fn refuse(&mut self, reason: &str) {
        self.refusal.get_or_insert_with(|| reason.to_owned());
    }
}

fn megabytes(bytes: u64) -> String {
    match bytes.div_ceil(1_000_000) {
        small @ ..10_000 => format!("{small} MB"),
        large => format!("{} GB", large.div_ceil(1_000)),
    }
}

/// The erasure of a service's board.
pub(crate) struct Erasure<'a> {
    service: &'a Service,
    state: &'a ErasureState,
}

impl<'a> Erasure<'a> {
    pub(crate) fn new(service: &'a Service) -> Self {
        let state = &service.shared.erasure;
        Erasure { service, state }
    }

    async fn leave(&self) -> Result<(), String> {
        let left = self.service.board.call(Call::Leave(LeaveMode::Orderly));
        left.await.map(drop).map_err(|error| error.to_string())
    }

    fn machine(&self) -> Option<&dyn Machine> {
        self.service.env().installer.machine()
    }

    async fn plan(&self) -> Result<Plan, Failure> {
        let overview = self.service.overview().await?;
        if overview.health.store == "starting" {
            let reason = "this board is starting; try again in a minute";
            return Err(Failure::new(Code::Unavailable, reason));
        }
        let storage = self.machine().map(|it| it.report().storage);
        // A revoked board lists none, but its plan warns of a loss anyway.
        let aside = Call::ListAside(None);
        let aside = self.service.board.call(aside).await;
        let has_aside = matches!(aside, Ok(Reply::Page { items, .. }) if !items.is_empty());
        let mut plan = Plan::new(&overview, has_aside, storage.as_ref());
        // A stopped board fails its trial, and the previous release may not overwrite anything.
        if (self.service.env().installer.image()).is_some_and(|it| it.trial) {
            plan.refuse("this board is trying an update; try again in ten minutes");
        }
        Ok(plan)
    }

    /// Takes the board up to the point at which its files may be destroyed.
    async fn prepare(&self) -> Result<(), String> {
        if *lock(&self.state.stage) == Stage::Leaving {
            self.leave().await?;
            *lock(&self.state.stage) = Stage::Erasing;
        }
        self.service.sleep(STOP_DELAY).await;
        match self.plan().await.map_err(|it| it.reason())?.leaves {
            true => Err("the board has joined a ring meanwhile; try again".to_owned()),
            false => Ok(()),
        }
    }

    /// Passes the erasure to root, which stops this process. Returns the reason if it does not.
    async fn delegate(&self, machine: &dyn Machine) -> String {
        if machine.erase_board(self.service.env().id).is_ok() {
            for _ in 0..ROOT_POLLS.0 {
                self.service.sleep(ROOT_POLLS.1).await;
                let task = machine.report().storage.task;
                if let Some(task) = task.filter(|it| it.state == TaskState::Failed) {
                    return task.text;
                }
            }
        }
        "the board's system does not respond; restart the board, and try again".to_owned()
    }
}

impl<'a> Part<'a> for Erasure<'a> {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        Erasure::new(service)
    }
}

methods! {
    /// Shows what erasing this board would do, and how far it has come.
    get_erasure: Read, Ring, Reads, Plain;
    /// Starts an orderly leave, and returns at once. get_erasure has its progress.
    retire_board: Admin, Ring, Changes, Plain;
    /// Makes this board leave its ring, and then overwrites its data, keys and identity.
    erase_board: Admin, Ring, Changes, Plain;
}

params! {
    struct Erase {
        /// this board's id, as a confirmation
        node: Id,
        /// true: also if it may have the only replica
        discard: bool,
    }
}

/// The result of `get_erasure`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ErasureView {
    pub node: String,
    pub name: String,
    /// The address that shows the progress once the board has stopped.
    pub url: String,
    pub powers_off: bool,
    pub plan: Plan,
    pub progress: Stage,
}

async fn get_erasure(erasure: Erasure<'_>, (): (), _: &CallContext) -> Outcome<ErasureView> {
    let (env, plan) = (erasure.service.env(), erasure.plan().await?);
    let endpoint = erasure.service.overview().await?.endpoint;
    Ok(ErasureView {
        node: env.id.to_string(),
        name: env.name.to_string(),
        url: format!(
            "http://{}/",
            SocketAddr::new(endpoint.ip(), endpoint.port())
        ),
        powers_off: erasure.machine().is_some(),
        plan,
        progress: lock(&erasure.state.stage).clone(),
    })
}

async fn retire_board(erasure: Erasure<'_>, (): (), _: &CallContext) -> Outcome<Accepted> {
    let mut stage = lock(&erasure.state.stage);
    if matches!(*stage, Stage::Idle | Stage::Failed(_)) {
        *stage = Stage::Retiring;
        erasure.state.requested.notify_one();
    }
    Ok(Accepted { accepted: true })
}

async fn erase_board(erasure: Erasure<'_>, params: Erase, _: &CallContext) -> Outcome<Accepted> {
    if params.node != erasure.service.env().id {
        return Err(Failure::params(
            "that is not this board's id, so nothing was erased; see get_erasure",
        ));
    }
    let (may_discard, plan) = (params.discard, erasure.plan().await?);
    let mut stage = lock(&erasure.state.stage);
    if *stage == Stage::Retiring {
        let reason = "this board is leaving its ring; erase it once it has left";
        return Err(Failure::new(Code::Unavailable, reason));
    } else if !matches!(*stage, Stage::Leaving | Stage::Erasing) {
        if let Some(reason) = plan.refusal {
            return Err(Failure::new(Code::Unavailable, reason));
        } else if plan.discards && !may_discard {
            return Err(Failure::params(
                "this board may have the only replica of some data, so nothing was erased; \
                     read the warnings of get_erasure, and confirm with discard",
            ));
        }
        *stage = match plan.leaves {
            true => Stage::Leaving,
            false => Stage::Erasing,
        };
        erasure.state.requested.notify_one();
    }
    Ok(Accepted { accepted: true })
}

/// Carries out the requests to erase this board. Returns once `begin` has made the erasure durable.
/// The caller must then stop the board and erase its files.
pub async fn run(service: &Service, begin: &(dyn Fn() -> io::Result<()> + Sync)) {
    let erasure = Erasure::new(service);
    loop {
        erasure.state.requested.notified().await;
        if *lock(&erasure.state.stage) == Stage::Retiring {
            let left = erasure.leave().await;
            *lock(&erasure.state.stage) = left.map_or_else(Stage::Failed, |()| Stage::Idle);
            continue;
        }
        let fault = match (erasure.prepare().await, erasure.machine()) {
            (Err(fault), _) => fault,
            (Ok(()), Some(machine)) => erasure.delegate(machine).await,
            (Ok(()), None) => match begin() {
                Ok(()) => return,
                Err(error) => format!("cannot write to the board's disk ({error}); check it"),
            },
        };
        *lock(&erasure.state.stage) = Stage::Failed(fault);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn old_stores_need_consent_and_foreign_or_unwritable_disks_are_refused() {
        for (state, in_use, kind, discards, refusal) in [
            ("working", true, None, false, None),
            ("missing", false, None, false, None),
            ("working", true, Some("old"), true, None),
            ("working", false, Some("pending"), true, None),
            ("working", false, Some("other"), true, Some("another board")),
            ("working", false, Some("damaged"), true, Some("another")),
            ("failing", true, None, false, Some("cannot be written")),
        ] {
            let store = |kind| json!({"id": "s", "bytes": 1, "modified_ms": 0, "kind": kind});
            let disk = json!({"id": "d", "name": "WD", "model": "", "bytes": 1, "boot": false,
                "in_use": in_use, "volumes": [], "old_stores": Vec::from_iter(kind.map(store))});
            let storage = serde_json::from_value(json!({"disks": [disk], "state": state}));
            let mut plan = Plan::default();
            plan.add_disks(&storage.unwrap());
            assert_eq!(plan.discards, discards, "{plan:?}");
            assert_eq!(plan.refusal.is_some(), refusal.is_some(), "{plan:?}");
            let reason = plan.refusal.unwrap_or_default();
            assert!(reason.contains(refusal.unwrap_or_default()), "{reason}");
        }
    }
}
