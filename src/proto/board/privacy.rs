//! The ring-wide setting "private": how the owner changes it and how it reaches every board.
//!
//! The setting is a last-writer-wins register ([`Privacy`]) in the keyring file. A board sends it
//! first on every encrypted link, so a new member has it before it receives any value. The board
//! sends it again when it changes and once it is stored. A ring that never changed the setting
//! sends nothing.
//!
//! A private board closes its unencrypted links and refuses new ones (`hello.rs`). The service
//! enforces the rules for clients.
//!
//! The keyring file holds the setting so that it applies before the store opens, and before the
//! first request is served.

use std::collections::BTreeSet;
use std::time::Duration;

use super::outbox::LinkId;
use super::{Board, Timer};
use crate::session::VERSION_ENCRYPTED;
use roundel_base::call::{CallError, CallId, HealthProblem, Rejection, Reply};
use roundel_base::endpoint::Name;
use roundel_base::id::Id;
use roundel_base::keys::Privacy;
use roundel_base::time::Time;
use roundel_wire::peer::{Hello, Message};

/// Online members have this long to acknowledge a change before the caller is answered.
const ACKNOWLEDGE_TIME_MAX: Duration = Duration::from_secs(4);
/// A refused board is reported for this long. While it runs, it retries more often than this.
const REFUSAL_SHOWN_TIME: Duration = Duration::from_secs(120);

/// Progress of the current value of the setting.
#[derive(Debug, Default)]
pub(super) struct PrivacySync {
    /// The value in this board's keyring file.
    stored: Privacy,
    /// Boards that reported that they have stored the current value.
    acknowledged: BTreeSet<Id>,
    /// Calls that changed the setting and wait for acknowledgements until `deadline`.
    calls: Vec<CallId>,
    deadline: Time,
    /// The last board that was refused because it cannot encrypt, and when.
    refused: Option<(Name, Time)>,
}

impl PrivacySync {
    pub(super) fn new(stored: Privacy) -> Self {
        PrivacySync {
            stored,
            ..PrivacySync::default()
        }
    }
}

impl Board {
    /// Turns the setting on or off for the whole ring.
    pub(super) fn set_private(
        &mut self,
        call: CallId,
        is_on: bool,
    ) -> Result<Option<Reply>, CallError> {
        self.cx.check_ring()?;
        if let Some(reason) = self.why_not_private().filter(|_| is_on) {
            return Err(reason.into());
        }
        if self.keys.is_open() {
            return Ok(Some(self.key_state()));
        }
        self.keys.set_private(is_on);
        self.privacy_changed();
        for member in self.cx.online_peers() {
            if self.trusted_link_to(&member).is_none() {
                self.connect(&member);
            }
        }
        self.privacy.calls.push(call);
        self.privacy.deadline = self.cx.now.time + ACKNOWLEDGE_TIME_MAX;
        self.cx.rearm(self.privacy.deadline, Timer::Privacy);
        self.answer_privacy_calls();
        Ok(None)
    }

    fn why_not_private(&self) -> Option<Rejection> {
        let outdated: Vec<String> = self.outdated().iter().map(Name::to_string).collect();
        if self.keys.is_open() {
            Some(Rejection::PrivacyNeedsKey)
        } else if !self.keys.is_confirmed() {
            Some(Rejection::PrivacyNeedsConfirmation)
        } else if self.cx.is_partial() {
            Some(Rejection::PrivacyNeedsFullMode)
        } else if !outdated.is_empty() {
            Some(Rejection::PrivacyNeedsUpdate(outdated))
        } else {
            None
        }
    }

    /// Returns the names of the members, online or not, whose software last ran without protocol 5.
    pub(super) fn outdated(&self) -> Vec<Name> {
        let Some(roster) = &self.cx.roster else {
            return Vec::new();
        };
        let others = roster.members().filter(|entry| entry.id != self.cx.me);
        let outdated = others.filter_map(|entry| match roster.contact(&entry.id) {
            Some(contact) if contact.lists_protocol(VERSION_ENCRYPTED) => None,
            Some(contact) => Some(contact.name.clone()),
            None => entry.id.short().parse().ok(),
        });
        outdated.collect()
    }

    /// Handles the value that another board sent.
    pub(super) fn handle_privacy(
        &mut self,
        id: LinkId,
        peer: Id,
        privacy: Privacy,
        is_stored: bool,
    ) {
        if !self
            .links
            .session(id)
            .is_some_and(|session| session.has_privacy())
        {
            return;
        }
        if self.keys.merge_privacy(privacy) {
            self.privacy_changed();
        }
        if is_stored && privacy == self.keys.privacy() {
            self.privacy.acknowledged.insert(peer);
            self.answer_privacy_calls();
        }
    }

    /// Handles the end of a write of the keyring file, successful or not.
    pub(super) fn privacy_written(&mut self) {
        if self.is_keyring_settled() && self.key_store.problem().is_none() {
            self.privacy.stored = self.keys.privacy();
            self.send_privacy_to_all();
        }
        self.answer_privacy_calls();
    }

    fn privacy_changed(&mut self) {
        self.privacy.acknowledged.clear();
        if self.keys.is_private() {
            let links = self.links.links.iter();
            let plain =
                links.filter(|(_, it)| it.session.as_ref().is_some_and(|it| !it.can_encrypt));
            for id in plain.map(|(id, _)| *id).collect::<Vec<_>>() {
                self.links.drop_link(&mut self.cx, id, true);
            }
        }
        self.send_privacy_to_all();
    }

    fn send_privacy_to_all(&mut self) {
        if self.keys.privacy() != Privacy::default() {
            for id in self.links.links.keys().copied().collect::<Vec<_>>() {
                self.send_privacy(id);
            }
        }
    }

    /// Sends the current value on a link, unless it was sent there already.
    pub(super) fn send_privacy(&mut self, id: LinkId) {
        let privacy = self.keys.privacy();
        let is_stored = self.privacy.stored == privacy;
        let Some(session) = self
            .links
            .session(id)
            .filter(|session| session.has_privacy())
        else {
            return;
        };
        if privacy != Privacy::default() && session.privacy_sent != Some((privacy, is_stored)) {
            session.privacy_sent = Some((privacy, is_stored));
            let message = Message::Privacy { privacy, is_stored };
            self.cx.out.transmit(id, &message);
        }
    }

    /// Answers waiting calls once the change is stored here and on every online member, or the
    /// deadline has passed.
    pub(super) fn answer_privacy_calls(&mut self) {
        if self.privacy.calls.is_empty() || !self.is_keyring_settled() {
            return;
        }
        let mut waiting = self.cx.member_ids();
        waiting.retain(|id| *id != self.cx.me && !self.privacy.acknowledged.contains(id));
        if self.cx.now.time < self.privacy.deadline
            && waiting.iter().any(|id| self.cx.is_online(id))
        {
            return;
        }
        self.cx.disarm(Timer::Privacy);
        for call in std::mem::take(&mut self.privacy.calls) {
            let mut result = self.stored_key_state();
            if let Ok(Reply::Keys(view)) = &mut result {
                view.waiting.clone_from(&waiting);
            }
            self.cx.out.answer(call, result);
        }
    }

    /// Returns whether this board is private and the other one cannot encrypt a link.
    pub(super) fn refuses_as_unencrypted(&self, hello: &Hello) -> bool {
        self.keys.is_private() && !hello.versions.contains(&VERSION_ENCRYPTED)
    }

    /// Remembers an older board that was entitled to join, so that `status` can name it.
    pub(super) fn note_unencrypted(&mut self, hello: &Hello) {
        self.cx.counters.count("links_unencrypted_refused");
        self.privacy.refused = Some((hello.contact.name.clone(), self.cx.now.time));
    }

    /// Reports the board that was last refused, until it has joined with newer software.
    pub(super) fn unencrypted_problem(&self) -> Option<HealthProblem> {
        let (name, at) = self.privacy.refused.as_ref()?;
        let is_linked = self.cx.linked.values().any(|it| it.contact.name == *name);
        let is_recent = self.cx.now.time.since(*at) < REFUSAL_SHOWN_TIME;
        (self.keys.is_private() && is_recent && !is_linked)
            .then(|| HealthProblem::Unencrypted(name.clone()))
    }
}
