//! The one list of a ring's problems. Every reader displays a [`Report`], and decides nothing.
//!
//! | Module | Purpose |
//! |---|---|
//! | `alert`, `report` | one problem; all of them, with the verdict |
//! | `board` | converts the problems of the state machine and the store |
//! | `text`, `data` | describe those, with their remedies |
//! | `outage` | whether backups go on while boards are offline |
//! | `waiting` | boards that wait to be accepted |
//! | `other_ring` | another ring of this name on the LAN |
//! | `exclusion` | revoked boards, and those with another cluster key |
//! | `remark` | files that a board has kept under another name |
//! | `summary` | the headline and the one sentence of an alert |
//! | `cause` | problems that another one causes or blocks |
//! | `network` | a board that keeps dropping out, and a silent router |
//! | `clock` | no board knows the time |
//! | `room`, `replica` | when the room for files is low, or costs them a replica |
//! | `purchase` | which disks to buy, and what they gain |
//! | `disk` | a disk that is slow, or is wearing out |
//! | `survey` | asks the other boards for their room, and for what they have refused |
//!
//! Other features supply their own alerts. A report wakes no disk and sets no timer.

mod alert;
mod board;
mod cause;
mod clock;
mod data;
mod disk;
mod exclusion;
mod network;
mod other_ring;
mod outage;
mod purchase;
mod remark;
mod replica;
mod report;
mod room;
mod summary;
mod survey;
mod text;
mod waiting;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use roundel_base::access::{Caller, Scope};
use roundel_base::activity::ExcludedBoard;
use roundel_base::call::{Call, CallError, HealthProblem, Overview, Reply};
use roundel_base::id::Id;
use roundel_base::integrity::{Action, COUNTER_FOREIGN_STORE, Dismissal};
use roundel_base::internal::InternalCall;
use roundel_base::keys::JoinRequestView;
use roundel_base::limit;
use roundel_base::object::BucketName;
use roundel_base::sync::lock;
use roundel_base::time::Time;

pub(crate) use alert::Severity;
pub use alert::{Alert, AlertKind, Subject};
pub use board::unwritable_voters;
pub(crate) use board::{OUTAGE, name_of, prefix_of, prefix_of_namesakes};
pub(crate) use data::{describe_finding, replicated};
pub(crate) use network::NO_ROUTER_KEY;
pub use other_ring::COST_OF_JOINING;
pub(crate) use outage::reassurance;
pub(crate) use outage::remedy as outage_remedy;
pub(crate) use replica::NOTICE;
pub use report::Report;
pub(crate) use report::{VERDICTS, problems, room_mib, verdict};
pub use text::describe_problem;
pub(crate) use text::{unplug_caveat, unplug_reason};

use crate::{Service, race};

/// The reader of whatever is sent to all clients alike.
pub(crate) const GUEST: Caller = Caller::Stranger { on_link: false };

/// The state that a board keeps in memory between reports.
#[derive(Default)]
pub(crate) struct HealthState {
    room: room::Room,
    arrivals: network::Arrivals,
    /// The start of the last survey, and whether each member was online then.
    surveyed: Option<(Time, Vec<bool>)>,
    /// The ids of the named tokens that clients have used, and whether each was refused.
    token_uses: BTreeMap<String, bool>,
    /// Some board has refused a credential for lack of the time.
    has_missed_time: bool,
    /// Whether each other board has a blank disk that it does not use.
    unused_disks: BTreeMap<Id, bool>,
    is_update_dismissed: bool,
    /// The boards that waited to be accepted at the last survey.
    waiting: Vec<JoinRequestView>,
    /// The excluded boards that were running then.
    excluded: Vec<ExcludedBoard>,
    /// The other rings then, and the waiting boards of earlier releases.
    outsiders: roundel_base::outsider::Outsiders,
    /// The problems of the settings, images and updates of other boards.
    peer_texts: BTreeMap<Id, Vec<String>>,
    /// The keys of the last report's sentences, by their text.
    sentence_keys: BTreeMap<String, String>,
    /// The problems in UPnP's last event, and their keys and texts without the figures.
    evented: (Vec<HealthProblem>, Vec<String>),
}

/// The health of a service's ring.
pub(crate) struct Health<'a> {
    service: &'a Service,
    state: &'a Mutex<HealthState>,
}

impl<'a> Health<'a> {
    pub(crate) fn new(service: &'a Service, state: &'a Mutex<HealthState>) -> Self {
        Health { service, state }
    }

    /// Returns the report, without the names that `reader` may not list.
    pub(crate) async fn report(&self, reader: Caller) -> Result<Report, CallError> {
        let overview = self.service.overview().await?;
        Box::pin(self.survey(&overview)).await;
        Ok(self.assemble(overview, reader))
    }

    /// Like [`Health::report`], but within a second. Only a slow board makes it `None`.
    pub(crate) async fn try_report(&self, reader: Caller) -> Option<Report> {
        let mut overview = None;
        let gather = async {
            if let Ok(answer) = self.service.overview().await {
                Box::pin(self.survey(overview.insert(answer))).await;
            }
        };
        race(gather, self.service.sleep(limit::PROBE_TIME_MAX)).await;
        Some(self.assemble(overview?, reader))
    }

    /// Returns the overview for UPnP's events. A figure that changes in a text is no event.
    pub(crate) async fn evented(&self) -> Option<Box<Overview>> {
        let mut report = self.report(GUEST).await.ok()?;
        let outline = |it: &Alert| it.key.clone() + &it.text.replace(char::is_numeric, "");
        let outlines = Vec::from_iter(report.alerts.iter().map(outline));
        let (last, troubles) = (
            &mut self.state().evented,
            &mut report.overview.health.troubles,
        );
        match last.1 == outlines {
            true => troubles.clone_from(&last.0),
            false => *last = (troubles.clone(), outlines),
        }
        Some(report.into_evented())
    }

    /// Executes a client's call that reads the report or changes it.
    pub(crate) async fn call(&self, call: Call, caller: Caller) -> Result<Reply, CallError> {
        match call {
            Call::Overview => return Ok(Reply::Overview(self.report(caller).await?.overview)),
            Call::Check(InternalCall::Survey(Action::Dismiss(Dismissal::Update))) => {
                self.state().is_update_dismissed = true;
            }
            Call::Check(InternalCall::CarryOn) => return self.service.failover().carry_on().await,
            _ => {}
        }
        let reply = self.service.board.call(call).await;
        self.state().surveyed = None;
        reply
    }

    /// Records which members are online.
    pub(crate) fn note_members(&self, overview: &Overview) {
        self.state()
            .arrivals
            .note(self.service.now().time, &overview.members);
    }

    /// Returns the problems of this board's system, which the other boards repeat.
    fn own_problems(&self, overview: &Overview) -> Vec<String> {
        let env = self.service.env();
        // On an SD card, the scripts for disks report old stores.
        let foreign = report::counter(overview, COUNTER_FOREIGN_STORE)
            .filter(|_| env.installer.machine().is_none())
            .map(|_| data::FOREIGN_STORE.to_owned());
        let network = (self.service.shared.network_problem.get()).and_then(|it| it());
        let texts = env.problem_texts().into_iter();
        let disk = disk::problems(overview, env.installer.machine().is_some());
        texts.chain(foreign).chain(network).chain(disk).collect()
    }

    fn state(&self) -> MutexGuard<'_, HealthState> {
        lock(self.state)
    }

    fn assemble(&self, mut overview: Box<Overview>, reader: Caller) -> Report {
        let (service, room) = (self.service, self.state().room.clone());
        let unreadable = service.definitions_unreadable(&overview.outdated);
        (overview.health.troubles).extend(service.names_unknown().into_iter().chain(unreadable));
        let mut report = Report::new(overview, room);
        report.alerts.splice(..0, self.sentences(&report.overview));
        report.alerts.extend(self.failed_update(&report.overview));
        self.add_peer_problems(&mut report);
        self.add_unused_disks(&mut report);
        add_removed_boards(&mut report);
        outage::add_alerts(&mut report);
        report
            .alerts
            .extend(outage::broken_repository(&report.overview));
        self.add_waiting(&mut report);
        self.add_other_rings(&mut report);
        service.failover().add_alerts(&mut report);
        network::add_alerts(&mut report, &self.state().arrivals, service.now().time);
        report.alerts.extend(self.clock_alert());
        replica::add_alerts(&mut report);
        add_room(&mut report, service.histories().room_advice());
        for front_end in service.front_ends().iter() {
            front_end.add_alerts(service, &mut report);
        }
        service.notifier().add_alerts(&mut report);
        service.histories().add_alerts(&mut report);
        remark::add_alerts(&mut report, &service.env().program.borrow());
        service
            .imported_certificate()
            .add_alerts(service, &mut report);
        service
            .program_alerts()
            .add(&mut self.state().token_uses, &mut report);
        exclusion::add_alerts(&mut report, &self.state().excluded);
        cause::link(&mut report);
        let is_hidden = |alert: &&mut Alert| match &alert.subject {
            Subject::Bucket(name) => {
                !BucketName::new(name).is_ok_and(|it| service.may_read_bucket(reader, &it).is_ok())
            }
            Subject::Setting(_) => service.authorize(reader, Scope::Admin).is_err(),
            _ => false,
        };
        report
            .alerts
            .iter_mut()
            .filter(is_hidden)
            .for_each(Alert::hide);
        report.fill_troubles();
        report
    }

    /// Returns the problems that arrive as sentences. Where their keys collide, each gets a number
    /// that it keeps while its text stays the same.
    fn sentences(&self, overview: &Overview) -> Vec<Alert> {
        let me = board::own_name(overview);
        let own = self.own_problems(overview).into_iter().map(|text| {
            Alert::of_sentence(
                AlertKind::System,
                Subject::Board(me.clone()),
                &prefix_of(&me),
                text,
            )
        });
        let front_ends = self.service.front_ends().iter();
        let theirs = front_ends.flat_map(|front_end| front_end.sentence_alerts(self.service));
        let mut alerts = Vec::from_iter(own.chain(theirs));
        let keys = &mut self.state().sentence_keys;
        keys.retain(|text, _| alerts.iter().any(|it| it.text == *text));
        for alert in &mut alerts {
            let numbered = (2..).map(|number| format!("{} {number}", alert.key));
            let mut candidates = std::iter::once(alert.key.clone()).chain(numbered);
            let free = candidates.find(|key| keys.values().all(|it| it != key));
            alert.key = keys
                .entry(alert.text.clone())
                .or_insert(free.unwrap_or_default())
                .clone();
        }
        alerts
    }

    /// Each board passes its own to the sender of notifications.
    fn add_peer_problems(&self, report: &mut Report) {
        let (state, members) = (self.state(), report.overview.members.iter());
        for member in members.filter(|it| it.alive && it.standing.is_storage_member()) {
            for text in state.peer_texts.get(&member.id).into_iter().flatten() {
                let name = name_of(member);
                let (key, text) = (prefix_of(&name), format!("{name}: {text}"));
                let alert = Alert::new(AlertKind::System, Subject::Board(name), key, text);
                report.alerts.push(Alert {
                    is_sent: false,
                    ..alert
                });
            }
        }
    }

    fn has_unused_disk(&self) -> bool {
        let machine = self.service.env().installer.machine();
        machine.is_some_and(|it| it.report().storage.has_unused_disk())
    }

    fn add_unused_disks(&self, report: &mut Report) {
        let members = report.overview.members.iter();
        for member in members.filter(|it| it.alive && report.room.bytes().is_some()) {
            let is_own = member.id == report.overview.id && self.has_unused_disk();
            if is_own || self.state().unused_disks.get(&member.id) == Some(&true) {
                let name = name_of(member);
                let (key, text) = (prefix_of(&name) + "unused disk", data::unused_disk(&name));
                report.alerts.push(Alert::new(
                    AlertKind::DiskUnused,
                    Subject::Board(name),
                    key,
                    text,
                ));
            }
        }
    }

    fn failed_update(&self, overview: &Overview) -> Option<Alert> {
        let last = self.service.env().installer.image()?.last_update?;
        if last.outcome != "back" || self.state().is_update_dismissed {
            return None;
        }
        let text = format!(
            "The update to {} was rolled back: {}. The board runs its previous release. Update it \
             again, or dismiss this with `roundel check --dismiss update --node {}`.",
            last.version,
            last.reason.as_deref().unwrap_or("it failed its trial"),
            overview.endpoint
        );
        let me = board::own_name(overview);
        let key = prefix_of(&me) + "update";
        Some(Alert::new(
            AlertKind::UpdateFailed,
            Subject::Board(me),
            key,
            text,
        ))
    }
}

/// Says how many replicas a lost board has left, and which removed boards hold up freeing.
fn add_removed_boards(report: &mut Report) {
    let (replicas, awaited) = (report.replicas(), report.room.awaited());
    let replicas = if report.room.has_single_replicas() {
        1
    } else {
        replicas
    };
    let mut members = report.overview.members.iter();
    let has_joiner =
        members.any(|it| it.alive && it.standing == roundel_base::member::Standing::Joining);
    for alert in &mut report.alerts {
        if let (AlertKind::BoardRemoved, Subject::Board(name)) = (alert.kind, &alert.subject) {
            let is_awaited = awaited.iter().any(|it| it.1 == *name);
            (alert.text, alert.source) = (data::removed(name, Some(replicas), is_awaited), None);
            if has_joiner && !is_awaited {
                alert.text = data::being_replaced(name);
            }
        }
    }
    for (id, name) in awaited {
        let key = format!("{OUTAGE}{name}");
        let is_member = report.overview.members.iter().any(|it| it.id == *id);
        if !is_member && report.alerts.iter().all(|it| it.key != key) {
            let subject = Subject::Board(name.clone());
            let alert = Alert::new(AlertKind::BoardAwaited, subject, key, data::awaited(name));
            report.alerts.push(Alert {
                severity: Severity::Degraded,
                ..alert
            });
        }
    }
}

/// Describes the room that the boards keep for a recovery, if there is any.
pub(crate) fn describe_kept(overview: &Overview) -> Option<String> {
    let (_, bytes) = overview
        .counters
        .iter()
        .find(|it| it.0 == roundel_base::integrity::COUNTER_KEPT_BYTES)?;
    let mb = bytes.div_ceil(1_000_000);
    Some(format!(
        "Removed files that are kept for a recovery take {mb} MB; see `roundel check`"
    ))
}

fn add_room(report: &mut Report, history_advice: Option<&str>) {
    if !report.room.is_ample {
        (report.undecided).extend([room::LOW_KEY, room::FULL_KEY].map(|key| format!("{key}$")));
    }
    if let Some(mut alert) = report.room.alert(history_advice) {
        let has_full_disk = report
            .alerts
            .iter()
            .any(|it| it.kind == AlertKind::DiskFull);
        alert
            .text
            .extend(describe_kept(&report.overview).map(|it| format!(" {it}.")));
        alert.is_sent = report.room.is_full || !has_full_disk;
        report.alerts.push(alert);
    }
}
