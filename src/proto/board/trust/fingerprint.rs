//! Connects the fingerprint machine (`proto/fingerprint`) to a ring whose boards paired
//! automatically. Passes it changes of the ring and sends its messages.
//!
//! The messages are datagrams between members. Offline members are skipped.

use crate::board::outbox::{Route, Transmit};
use crate::board::{Board, Phase};
use crate::fingerprint::{Group, Progress};
use roundel_base::call::Event;
use roundel_base::keys::Fingerprint;
use roundel_base::limit;
use roundel_security::key::Kid;
use roundel_wire::peer::{Message, RosterDigest};

/// The roster and key that a fingerprint covers, stored to detect changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::board) struct Basis {
    roster: RosterDigest,
    kid: Kid,
}

impl Board {
    /// Passes changes of the ring to the machine, and sends its output.
    pub(in crate::board) fn settle_fingerprint(&mut self) {
        let basis = self.needs_fingerprint().then(|| Basis {
            // This digest includes diskless boards, which also receive the key.
            roster: self.cx.gossip_digest(),
            kid: self.keys.keyring().current.kid(),
        });
        if basis != self.fingerprint_basis {
            self.fingerprint_basis = basis;
            let group = basis.map(|basis| Group {
                members: self.cx.member_ids(),
                kid: basis.kid,
            });
            let group = group.filter(|it| it.members.len() <= limit::FINGERPRINT_MEMBERS_MAX);
            self.fingerprint.handle_group(self.cx.now.time, group);
        }
        while let Some((to, note)) = self.fingerprint.poll_transmit() {
            let contact = self.cx.roster_contact(&to);
            let Some(endpoint) = contact.map(|it| it.endpoint) else {
                continue;
            };
            if self.cx.is_online(&to) {
                self.cx.out.transmits.push_back(Transmit {
                    to: Route::Datagram(endpoint, to),
                    bytes: Message::Mark(note).encode(),
                    after: None,
                });
            }
        }
        if let Some(digits) = self.fingerprint.poll_complete() {
            let members = self.cx.member_ids().len();
            self.cx
                .out
                .events
                .push_back(Event::Fingerprint { digits, members });
        }
    }

    /// Returns the state of the fingerprint for display.
    pub(in crate::board) fn fingerprint_view(&self) -> Fingerprint {
        if self.keys.is_open() || self.keys.is_confirmed() || self.cx.phase != Phase::Joined {
            return Fingerprint::Unneeded;
        }
        if self.cx.is_partial() {
            return Fingerprint::Unavailable("in ring mode partial");
        }
        if self.cx.member_ids().len() > limit::FINGERPRINT_MEMBERS_MAX {
            return Fingerprint::Unavailable("in a ring with this many boards");
        }
        match self.fingerprint.progress() {
            Progress::Idle => Fingerprint::Unneeded,
            Progress::Complete(digits) => Fingerprint::Complete(digits),
            Progress::Waiting(ids) => {
                let names = ids.iter().map(|id| self.cx.name_of(id));
                Fingerprint::Waiting(names.collect())
            }
        }
    }

    /// Returns whether the boards paired automatically and the owner has not confirmed the key.
    fn needs_fingerprint(&self) -> bool {
        let provisional = !self.keys.is_open() && !self.keys.is_confirmed();
        provisional && self.cx.phase == Phase::Joined && !self.cx.is_partial()
    }
}
