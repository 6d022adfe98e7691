//! The one list of a ring's problems. Every reader displays a [`Report`], and decides nothing.
//!
//! A report is made in three steps. Each feature adds the problems that it finds, as values
//! ([`roundel_base::health`]). The table in `rules` relates them to each other. Only then are they
//! described, and no code reads those sentences.
//!
//! | Module | Purpose |
//! |---|---|
//! | `rules` | the problems that hide, cover or cause others |
//! | `report` | all problems, with the verdict |
//! | `overview` | describes the problems of an overview |
//! | `outage` | finds the problems of the state machine, and what offline boards stop |
//! | `admission` | finds waiting and excluded boards, and other rings |
//! | `system` | finds the problems of settings, images and hardware |
//! | `network`, `clock` | find an unstable board, a silent router, and a missing time |
//! | `room`, `replica` | decide when room is low; find the problems that follow |
//! | `s3_key` | finds the S3 keys that programs try in vain |
//! | `guest` | finds the programs that are refused for lack of credentials |
//! | `purchase` | which disks to buy, and what they gain |
//! | `survey` | asks the other boards for their room, and for what only they know |
//! | `unplug` | whether the data is replicated, and a board may be unplugged |
//!
//! A report wakes no disk and sets no timer.

mod admission;
mod clock;
mod guest;
mod network;
mod outage;
mod overview;
mod purchase;
mod replica;
mod report;
mod room;
mod rules;
mod s3_key;
mod survey;
mod system;
mod unplug;
mod view;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, CallError, MemberView, Overview, Reply};
use roundel_base::id::Id;
use roundel_base::integrity::{Action as CheckAction, Dismissal};
use roundel_base::limit;
use roundel_base::object::BucketName;
use roundel_base::remark::Remark;
use roundel_base::sync::lock;
use roundel_base::time::Time;

pub(crate) use overview::problems;
pub use overview::{describe, unwritable_voters};
pub(crate) use report::VERDICTS;
pub use report::{Evented, Report};
pub(crate) use room::{is_room_low, stored_bytes};
pub(crate) use unplug::{replicated, unplug_caveat, unplug_reason};
pub use view::{AlertView, HealthView};

use crate::{Service, race};
use roundel_base::health::{Alert, Backup, Data, Subject};

/// The reader of whatever is sent to all clients alike.
pub(crate) const GUEST: Caller = Caller::Stranger { on_link: false };

/// The state that a board keeps in memory between reports.
#[derive(Default)]
pub(crate) struct HealthState {
    room: room::Space,
    arrivals: network::Arrivals,
    /// The start of the last survey, and whether each member was online then.
    surveyed: Option<(Time, Vec<bool>)>,
    /// The ids of the named tokens that clients have used, and whether each was refused.
    token_uses: BTreeMap<String, bool>,
    key_uses: s3_key::Uses,
    /// Some board has refused a credential for lack of the time.
    has_missed_time: bool,
    is_update_dismissed: bool,
    visitors: admission::Visitors,
    /// The other boards' answers to the last survey.
    peers: BTreeMap<Id, survey::Observations>,
    /// The problems in UPnP's last event, and the code, key and cause of each.
    evented: (Vec<String>, Vec<Outline>),
}

type Outline = (std::borrow::Cow<'static, str>, String, Option<usize>);

/// Returns whether a client's call reads the report or may change it.
pub(crate) fn is_concerned_by(call: &Call) -> bool {
    matches!(
        call,
        Call::Overview
            | Call::Forget { .. }
            | Call::Survey(_)
            | Call::Resume
            | Call::CarryOn
            | Call::DismissRemarks
            | Call::RotateNow
            | Call::StartNewRing
    )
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
        let overview = self.ask_board().await?;
        Box::pin(self.survey(&overview)).await;
        Ok(self.assemble(Report::new(overview), reader))
    }

    /// Like [`Health::report`], but within a second. Only a slow board makes it `None`.
    pub(crate) async fn try_report(&self, reader: Caller) -> Option<Report> {
        let mut state = None;
        let gather = async {
            if let Ok(answer) = self.ask_board().await {
                Box::pin(self.survey(state.insert(answer))).await;
            }
        };
        race(gather, self.service.sleep(limit::PROBE_TIME_MAX)).await;
        Some(self.assemble(Report::new(state?), reader))
    }

    /// Returns the state for UPnP's events. A wording that changes is no event.
    pub(crate) async fn evented(&self) -> Option<Evented> {
        let report = self.report(GUEST).await.ok()?;
        let outline = |it: &report::Entry| {
            (
                it.alert.code.clone(),
                it.alert.key.clone(),
                report.root_cause(it),
            )
        };
        let outlines = Vec::from_iter(report.entries.iter().map(outline));
        let (last, mut evented) = (&mut self.state().evented, Evented::from(report));
        match last.1 == outlines {
            true => evented.problems.clone_from(&last.0),
            false => *last = (evented.problems.clone(), outlines),
        }
        Some(evented)
    }

    /// Executes a client's call that reads the report or changes it.
    pub(crate) async fn call(&self, call: Call, caller: Caller) -> Result<Reply, CallError> {
        match call {
            Call::Overview => return Ok(Reply::Overview(self.report(caller).await?.overview)),
            Call::Survey(CheckAction::Dismiss(Dismissal::Update)) => {
                self.state().is_update_dismissed = true;
            }
            Call::CarryOn => return self.service.failover().carry_on().await,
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
            .note(self.service.now().time, overview);
        self.service.backups().note_members(overview);
    }

    fn state(&self) -> MutexGuard<'_, HealthState> {
        lock(self.state)
    }

    async fn ask_board(&self) -> Result<Box<Overview>, CallError> {
        let test = self.service.board.call(Call::TestUplink);
        tokio::join!(biased; test, self.service.overview()).1
    }

    /// Finds the problems. A cause comes before its effects, and a gentle remedy before a harsh
    /// one.
    fn assemble(&self, mut report: Report, reader: Caller) -> Report {
        let service = self.service;
        report.room = self.state().room.clone();
        self.note_members(&report.overview);
        (report.overview.health.problems).extend(
            service
                .scripts()
                .names_unknown()
                .into_iter()
                .chain(service.scripts().names_taken()),
        );
        service.failover().add_problems(&mut report);
        admission::add_own(&mut report);
        outage::add_stoppage(&mut report);
        report.add_all(self.system_problems(&report.overview));
        let visitors = self.state().visitors.clone();
        let mut separate = service.settings().separate_rings();
        separate.extend(service.site_links().iter().flat_map(|it| it.rings()));
        visitors.add_problems(&mut report, &separate);
        let uptime = report.overview.uptime;
        outage::add_board_problems(&mut report, &|member| self.offline_since(member, uptime));
        outage::add_awaited(&mut report);
        self.add_peer_problems(&mut report);
        report.add_all(
            report
                .overview
                .health
                .has_broken_repository
                .then_some(Backup::RepositoryBroken),
        );
        network::add_problems(&mut report, &self.state().arrivals, service.now().time);
        report.add_all(self.clock_problem());
        replica::add_problems(&mut report);
        replica::add_shortage(&mut report, service.histories().trash());
        for front_end in service.front_ends().iter() {
            front_end.add_problems(service, &mut report);
        }
        service.program_alerts().add_s3_keys(&mut report);
        self.add_guests(&mut report);
        service.secrets().add_problems(&mut report);
        service.backups().add_problems(&mut report);
        service.notifier().add_problems(&mut report);
        service.histories().add_problems(&mut report);
        service.shared.readings.add_problems(&mut report);
        for (slot, remark) in Remark::all(&service.env().program.borrow()) {
            report.add(Data::Renamed {
                key: slot.name.replace("token//", ""),
                remark,
            });
        }
        service
            .imported_certificate()
            .add_problem(service, &mut report);
        service
            .program_alerts()
            .add(&mut self.state().token_uses, &mut report);
        report.finish();
        let alerts = report.entries.iter_mut().map(|it| &mut it.alert);
        alerts
            .filter(|it| !self.may_list(reader, &it.subject))
            .for_each(Alert::hide);
        let described = report.entries.iter().map(|it| it.alert.clone().into());
        report.overview.health.problems = described.collect();
        report
    }

    fn may_list(&self, reader: Caller, subject: &Subject) -> bool {
        match subject {
            Subject::Bucket(name) => BucketName::new(name)
                .is_ok_and(|it| self.service.may_read_bucket(reader, &it).is_ok()),
            Subject::Setting(_) => self.service.authorize(reader, Scope::Admin).is_ok(),
            _ => true,
        }
    }

    /// Returns the local time at which a member went offline, unless that was before this board's
    /// start.
    fn offline_since(&self, member: &MemberView, uptime: std::time::Duration) -> Option<String> {
        let (service, offline) = (self.service, member.for_time);
        let is_known =
            offline.as_secs() + 10 < uptime.as_secs() && (service.env().entrance.is_clock_set)();
        let began_ms = service
            .now()
            .wall
            .0
            .saturating_sub(offline.as_millis() as u64);
        is_known.then(|| service.notifier().local_time(began_ms))
    }
}
