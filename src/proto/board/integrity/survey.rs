//! Some requests concern every disk, for example the owner's request to check the data.
//!
//! This module sends one action to every online storage member, and collects their reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Integrity;
use crate::board::context::{Context, Phase};
use roundel_base::call::{CallError, CallId, Reply, Unavailability};
use roundel_base::id::Id;
use roundel_base::integrity::{Action, BoardData};
use roundel_base::time::Time;
use roundel_wire::peer::Message;
use roundel_wire::peer::integrity::{IntegrityMessage, Report};

/// A board that has not answered after this time is left out.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);
/// Surveys that may run at once.
const SURVEYS_MAX: usize = 8;

/// Who waits for a survey.
#[derive(Debug)]
pub(super) enum Purpose {
    Clients(Vec<CallId>),
    /// The review with this number.
    Review(u64),
    Leave,
}

/// A survey in progress.
#[derive(Debug)]
pub(super) struct Survey {
    pub(super) purpose: Purpose,
    action: Action,
    waiting: BTreeSet<Id>,
    answers: BTreeMap<Id, Report>,
    pub(super) deadline: Time,
}

/// Returns the boards that a survey covers.
fn surveyed(cx: &Context) -> Vec<Id> {
    match cx.phase {
        Phase::Joined => cx.storage_member_ids(),
        _ => Vec::from_iter((!cx.is_diskless()).then_some(cx.me)),
    }
}

impl Integrity {
    /// Starts a survey for a client, or adds the client to a running one with the same action.
    pub(super) fn survey_for_client(
        &mut self,
        cx: &mut Context,
        call: CallId,
        action: Action,
    ) -> Result<(), CallError> {
        for survey in self.surveys.values_mut().filter(|it| it.action == action) {
            if let Purpose::Clients(calls) = &mut survey.purpose {
                calls.push(call);
                return Ok(());
            }
        }
        if self.surveys.len() >= SURVEYS_MAX {
            return Err(Unavailability::Busy.into());
        }
        self.begin_survey(cx, Purpose::Clients(vec![call]), action);
        Ok(())
    }

    pub(super) fn begin_survey(&mut self, cx: &mut Context, purpose: Purpose, action: Action) {
        let mut boards = surveyed(cx);
        boards.retain(|id| match *id == cx.me {
            true => matches!(purpose, Purpose::Clients(_)),
            false => cx.is_online(id),
        });
        let survey = Survey {
            purpose,
            action: action.clone(),
            waiting: boards.iter().copied().collect(),
            answers: BTreeMap::new(),
            deadline: cx.now.time + ANSWER_TIME_MAX,
        };
        let request = cx.out.next_id();
        self.surveys.insert(request, survey);
        for to in boards {
            let action = action.clone();
            match to == cx.me {
                true => self.on_request(cx, to, request, action),
                false => cx.send(
                    &to,
                    &Message::Integrity(IntegrityMessage::Ask { request, action }),
                ),
            }
        }
        self.end_surveys(cx);
    }

    pub(super) fn note_answer(&mut self, from: Id, report: &Report) {
        if let Some(survey) = self.surveys.get_mut(&report.request)
            && survey.waiting.remove(&from)
        {
            survey.answers.insert(from, report.clone());
        }
    }

    /// Stops waiting for a board that cannot be reached. Its last report is no evidence any more.
    pub(in crate::board) fn on_peer_failed(&mut self, cx: &mut Context, peer: &Id) {
        self.withdraw_report(peer);
        for survey in self.surveys.values_mut() {
            survey.waiting.remove(peer);
        }
        self.advance(cx);
    }

    fn withdraw_report(&mut self, peer: &Id) {
        if let Some((life, _)) = self.reports.received.get_mut(peer) {
            *life = None;
        }
    }

    /// Ends the surveys that are complete or overdue.
    pub(super) fn end_surveys(&mut self, cx: &mut Context) {
        let now = cx.now.time;
        let is_over = |it: &Survey| it.waiting.is_empty() || it.deadline <= now;
        while let Some((&number, _)) = self.surveys.iter().find(|(_, it)| is_over(it))
            && let Some(survey) = self.surveys.remove(&number)
        {
            survey
                .waiting
                .iter()
                .for_each(|id| self.withdraw_report(id));
            match survey.purpose {
                Purpose::Review(pass) => self.load_aside(cx, pass),
                Purpose::Leave => self.on_receivers_surveyed(cx, &survey.answers),
                Purpose::Clients(calls) => {
                    let rows = rows(cx, survey.answers);
                    let reply = Reply::Boards(rows);
                    for call in calls {
                        cx.out.answer(call, Ok(reply.clone()));
                    }
                }
            }
        }
    }
}

fn rows(cx: &Context, mut answers: BTreeMap<Id, Report>) -> Vec<BoardData> {
    let row = |id: Id| {
        let (state, files) = match answers.remove(&id) {
            Some(report) => (Ok(report.state), report.files),
            None if id != cx.me && !cx.is_online(&id) => (Err("it is offline"), Vec::new()),
            None => (Err("its disk did not answer in time"), Vec::new()),
        };
        let name = cx.name_of(&id);
        BoardData {
            id,
            name,
            state,
            files,
        }
    };
    surveyed(cx).into_iter().map(row).collect()
}
