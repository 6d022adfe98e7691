//! The requests between the boards of a ring that is in a council, and their answers.
//!
//! They travel as forwarded requests, which only boards of the ring can send: a zero byte, with
//! which no JSON begins, and then postcard. Each is answered at once.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::site::SiteName;
use roundel_base::time::Time;
use roundel_security::identity::Signer;
use roundel_service::Topic;
use roundel_service::front::site::Link;

use super::CouncilDriver;
use super::page::{Page, Selection};
use super::state::{Driving, Links};
use crate::machine::{Progress, Submission};
use crate::wire::{Octets, Proof, decode, encode};

/// Interval at which a board checks whether its links have changed.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// Asks for the board's public key.
    Key,
    /// From the driving board: the state has changed. With `true`, it needs the board's links.
    Notice(Vec<String>, bool),
    /// From the driving board: frames to send, each with its pairing.
    Send(Vec<(Id, Bytes)>),
    /// To the driving board: the sender, all its links, and frames that it has received.
    Report(Id, Links, Vec<(Id, Bytes)>),
    /// To the driving board, for a client.
    Query(Query),
    /// From the driving board, before a notice: its problems.
    Causes(Vec<crate::problem::CouncilProblem>),
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Query {
    Submit(Submission),
    Read(Selection),
    Prove(String),
    Status,
    /// Asks for the keys with which the site of a pairing has applied.
    Application(Id),
    /// Asks whether another member has the stored height.
    Confirmation,
    Resume,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Answer {
    Done,
    /// The board cannot answer now, for this reason.
    Unavailable(String),
    Key(Octets),
    /// The problems for `status`.
    Problems(Vec<String>),
    /// The state of a change, and the sites that have not voted.
    Progress(Progress, Vec<SiteName>),
    Page(Page),
    Proof(Option<Box<Proof>>),
    /// The result of `get_council`, in JSON.
    Status(String),
    /// The applicant's keys, its seat if it has one, and the names of all seats.
    Application(Vec<Octets>, Option<SiteName>, Vec<SiteName>),
}

fn unavailable(reason: &str) -> Answer {
    Answer::Unavailable(reason.to_owned())
}

impl CouncilDriver<'_> {
    /// Sends a request to a board, which may be this one.
    pub(super) async fn ask_board(&self, dest: Id, council: Id, request: Request) -> Answer {
        if dest == self.service.env().id {
            return self.answer_board(council, request);
        }
        let request = encode(&(Topic::Council as u8, council, request));
        let answer = self.service.board().relay(dest, request).await;
        let answer = answer.and_then(|it| decode(&it));
        answer.unwrap_or_else(|| unavailable("the board that runs it does not answer"))
    }

    /// Answers a forwarded request, if it is one of a council.
    pub(crate) fn answer_council_request(&self, request: &[u8]) -> Option<Bytes> {
        let (council, request) = decode(Topic::Council.payload(request)?)?;
        Some(encode(&self.answer_board(council, request)))
    }

    fn answer_board(&self, council: Id, request: Request) -> Answer {
        let answer = match request {
            Request::Key => {
                (self.identity()).map(|identity| Answer::Key(identity.public_key().into()))
            }
            _ if self.council_id() != Some(council) => None,
            Request::Notice(problems, needs_links) => {
                let mut tables = self.tables();
                tables.problems = problems;
                tables.reported.take_if(|_| needs_links);
                self.state.changes.send_replace(());
                self.state.arrivals.send_replace(());
                Some(Answer::Done)
            }
            Request::Causes(causes) => {
                self.tables().causes = causes;
                Some(Answer::Done)
            }
            Request::Send(frames) => {
                self.send_frames(frames);
                Some(Answer::Done)
            }
            Request::Report(board, links, frames) => {
                let done =
                    self.drive(|driving, now| driving.handle_report(now, board, &links, &frames));
                done.map(|()| Answer::Problems(self.tables().problems.clone()))
            }
            Request::Query(Query::Status) => self.describe_council(council).map(Answer::Status),
            Request::Query(query) => self.drive(|driving, now| driving.answer(now, query)),
        };
        answer.unwrap_or_else(|| unavailable("the board that runs it is starting"))
    }

    pub(super) fn send_frames(&self, frames: Vec<(Id, Bytes)>) {
        for (pairing, frame) in frames {
            self.sites.send_frame(pairing, frame);
        }
    }

    fn is_council_link(&self, link: &Link) -> bool {
        link.council.is_some() && link.council == self.council_id()
    }

    /// Queues a council frame that a link has received, if both sites are in the same council.
    pub(super) fn receive_council_frame(&self, link: &Link, frame: Bytes) {
        if self.is_council_link(link) {
            let inbox = &mut self.tables().inbox;
            (inbox.entry(link.pairing).or_default()).push(link.pairing, frame);
            self.state.arrivals.send_replace(());
        }
    }

    /// Passes this board's frames, and each change of its links, to the driving board.
    pub(super) async fn report_links(&self, council: Id) {
        let mut arrivals = self.state.arrivals.subscribe();
        loop {
            let mut inbox = std::mem::take(&mut self.tables().inbox).into_values();
            let links = self.sites.open_links().into_iter();
            let links = links.filter(|link| self.is_council_link(link));
            let links: Links = links.map(|link| (link.pairing, link.opened.0)).collect();
            loop {
                let (driver, frames) = (self.tables().driver, inbox.next());
                let report = driver.map(|driver| (driver, links.clone()));
                let old = std::mem::replace(&mut self.tables().reported, report.clone());
                let Some(driver) = driver.filter(|_| frames.is_some() || old != report) else {
                    break;
                };
                let frames = frames.unwrap_or_default().frames;
                let request = Request::Report(self.service.env().id, links.clone(), frames);
                let Answer::Problems(problems) = self.ask_board(driver, council, request).await
                else {
                    self.tables().reported = None;
                    break;
                };
                self.tables().problems = problems;
            }
            self.wait_for(&mut arrivals, REPORT_INTERVAL).await;
        }
    }
}

impl Driving {
    /// Removes the routes that fail a test.
    pub(super) fn retain_routes(&mut self, now: Time, is_kept: &dyn Fn(&Id, Id) -> bool) {
        for (pairing, (board, _)) in self.routes.clone() {
            if !is_kept(&pairing, board) {
                self.routes.remove(&pairing);
                if let Some(machine) = self.running() {
                    machine.handle_link(now, pairing, false);
                }
            }
        }
    }

    fn handle_report(&mut self, now: Time, board: Id, links: &Links, frames: &[(Id, Bytes)]) {
        self.retain_routes(now, &|pairing, holder| {
            holder != board || links.contains_key(pairing)
        });
        for (pairing, opened) in links {
            // Two boards may each have a link for a while. A report without frames announces new
            // links, and the link on which frames arrive is alive.
            let is_current = frames.iter().all(|(sender, _)| *sender == *pairing);
            if (is_current || !self.routes.contains_key(pairing))
                && self.routes.insert(*pairing, (board, *opened)) != Some((board, *opened))
                && let Some(machine) = self.running()
            {
                machine.handle_link(now, *pairing, true);
            }
        }
        if let Some(machine) = self.running() {
            (frames.iter()).for_each(|(from, frame)| machine.handle_message(now, *from, frame));
        }
    }

    fn answer(&mut self, now: Time, query: Query) -> Answer {
        let ledger = self.machine.as_ref().and_then(|it| it.ledger().cloned());
        let answer = match (query, self.running()) {
            (Query::Read(selection), _) => {
                ledger.map(|it| Answer::Page(self.page(&it, &selection)))
            }
            (Query::Prove(key), _) => ledger.map(|it| Answer::Proof(it.prove(&key).map(Box::new))),
            (Query::Submit(submission), Some(machine)) => {
                let progress = machine.submit(now, submission);
                let absent = machine
                    .members()
                    .into_iter()
                    .filter(|member| member.is_absent);
                Some(Answer::Progress(
                    progress,
                    absent.map(|member| member.name).collect(),
                ))
            }
            (Query::Application(pairing), Some(machine)) => ledger.map(|ledger| {
                let Some((keys, seat)) = machine.application(pairing) else {
                    return unavailable("that site has no link, or has not asked to join");
                };
                let seats = ledger.charter().seats.iter().map(|it| it.name.clone());
                Answer::Application(keys.to_vec(), seat.cloned(), seats.collect())
            }),
            (Query::Confirmation, Some(machine)) => Some(match machine.is_confirmed() {
                true => Answer::Done,
                false => unavailable("no other member has confirmed the last change"),
            }),
            (Query::Resume, Some(machine)) => {
                machine.resume(now);
                Some(Answer::Done)
            }
            _ => None,
        };
        answer.unwrap_or_else(|| match (&self.error, &self.machine) {
            (Some(error), _) => unavailable(error),
            (None, None) => unavailable("the board that runs it is starting"),
            (None, Some(_)) => unavailable("this ring is not admitted yet, or is catching up"),
        })
    }
}
