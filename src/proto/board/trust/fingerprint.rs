//! Connects the fingerprint machine (`proto/fingerprint`) to a ring whose boards paired
//! automatically. Passes it changes of the ring and sends its messages.
//!
//! The messages are datagrams between members. Offline members are skipped.

use super::Trust;
use crate::board::context::{Context, Phase};
use crate::board::outbox::{Route, Transmit};
use crate::fingerprint::{Group, Progress};
use roundel_base::call::Event;
use roundel_base::id::Id;
use roundel_base::keys::Fingerprint;
use roundel_base::limit;
use roundel_security::key::Kid;
use roundel_wire::peer::{Message, RosterDigest, mark};

/// The roster and key that a fingerprint covers, stored to detect changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Basis {
    roster: RosterDigest,
    kid: Kid,
}

impl Trust {
    /// Passes changes of the ring to the machine, and sends its output.
    pub(in crate::board) fn settle_fingerprint(&mut self, cx: &mut Context) {
        let basis = self.needs_fingerprint(cx).then(|| Basis {
            // This digest includes diskless boards, which also receive the key.
            roster: cx.gossip_digest(),
            kid: self.keys.keyring().current.kid(),
        });
        if basis != self.fingerprint_basis {
            self.fingerprint_basis = basis;
            let group = basis.map(|basis| Group {
                members: cx.member_ids(),
                kid: basis.kid,
            });
            let group = group.filter(|it| it.members.len() <= limit::FINGERPRINT_MEMBERS_MAX);
            self.fingerprint.handle_group(cx.now.time, group);
        }
        while let Some((to, note)) = self.fingerprint.poll_transmit() {
            let contact = cx.roster_contact(&to);
            let Some(endpoint) = contact.map(|it| it.endpoint) else {
                continue;
            };
            if cx.is_online(&to) {
                cx.out.transmits.push_back(Transmit {
                    to: Route::Datagram(endpoint, to),
                    bytes: Message::Mark(note).encode(),
                    after: None,
                });
            }
        }
        if let Some(digits) = self.fingerprint.poll_complete() {
            let members = cx.member_ids().len();
            cx.out
                .events
                .push_back(Event::Fingerprint { digits, members });
        }
    }

    pub(in crate::board) fn handle_mark(&mut self, cx: &Context, from: &Id, note: &mark::Note) {
        self.fingerprint.handle_note(cx.now.time, from, note);
    }

    /// Returns the number of the machine's messages that were refused.
    pub(in crate::board) fn refused_mark_count(&self) -> u64 {
        self.fingerprint.refused()
    }

    /// Returns the state of the fingerprint for display.
    pub(in crate::board) fn fingerprint_view(&self, cx: &Context) -> Fingerprint {
        if self.keys.is_open() || self.keys.is_confirmed() || cx.phase != Phase::Joined {
            return Fingerprint::Unneeded;
        }
        if cx.is_partial() {
            return Fingerprint::Unavailable("in ring mode partial");
        }
        if cx.member_ids().len() > limit::FINGERPRINT_MEMBERS_MAX {
            return Fingerprint::Unavailable("in a ring with this many boards");
        }
        match self.fingerprint.progress() {
            Progress::Idle => Fingerprint::Unneeded,
            Progress::Complete(digits) => Fingerprint::Complete(digits),
            Progress::Waiting(ids) => {
                let names = ids.iter().map(|id| cx.name_of(id));
                Fingerprint::Waiting(names.collect())
            }
        }
    }

    /// Returns whether the boards paired automatically and the owner has not confirmed the key.
    fn needs_fingerprint(&self, cx: &Context) -> bool {
        let provisional = !self.keys.is_open() && !self.keys.is_confirmed();
        provisional && cx.phase == Phase::Joined && !cx.is_partial()
    }
}
