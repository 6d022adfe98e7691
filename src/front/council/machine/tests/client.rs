//! Clients that poll any running board of their site once a second.

use roundel_base::rng::RngExt;

use super::world::World;
use crate::machine::{Progress, Submission};
use crate::wire::Action;

pub(super) struct Client {
    pub(super) site: usize,
    submission: Submission,
}

impl World {
    /// Adds a client that waits for a change.
    pub(super) fn request(&mut self, site: usize, action: Action) {
        let ticket = self.oracle.requests.len() as u64 + 1;
        self.oracle.requests.insert(ticket, (site, action.clone()));
        let since = None;
        let submission = Submission {
            ticket,
            action,
            since,
        };
        self.clients.push(Client { site, submission });
    }

    /// Returns a write of one of a few keys, for which the sites compete.
    pub(super) fn random_write(&mut self, value_bytes: usize) -> Action {
        let key = format!("k{}", self.rng.random_range(0..6 + value_bytes / 256));
        let version = (self.oracle.model().entries.get(&key)).map_or(0, |it| it.version);
        let value = vec![self.rng.random(); value_bytes];
        Action::Write {
            key,
            value: (self.chance(0.8)).then(|| (self.rng.random(), value[..].into())),
            expect: self.chance(0.3).then_some(version),
        }
    }

    pub(super) fn poll_clients(&mut self) {
        for mut client in std::mem::take(&mut self.clients) {
            let is_new = client.submission.since.is_none();
            if self.poll(&mut client) && (!is_new || self.poll(&mut client)) {
                self.clients.push(client);
            }
        }
    }

    /// Returns whether the client goes on waiting.
    fn poll(&mut self, client: &mut Client) -> bool {
        let (site, submission) = (client.site, &mut client.submission);
        let boards = (0..self.boards.len()).filter(|it| self.boards[*it].site == site);
        let boards: Vec<usize> = boards.collect();
        let board = boards[self.rng.random_range(0..boards.len())];
        match self.input(board, |it, now| it.submit(now, submission.clone())) {
            None | Some(Progress::NoSeat) => {}
            Some(Progress::Waiting(since)) => submission.since = Some(since),
            Some(Progress::Decided(decision)) => {
                if self.sites[site].lies.is_empty() {
                    self.oracle.check_decision(submission.ticket, &decision);
                }
                return false;
            }
            Some(Progress::Forgotten) => {
                assert!(
                    self.sites[site].starts > 1,
                    "{site} has forgotten an outcome"
                );
                self.request(site, submission.action.clone());
                return false;
            }
        }
        true
    }
}
