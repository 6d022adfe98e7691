//! The ring-wide setting "private": how the owner changes it and how it reaches every board.
//!
//! The setting is a last-writer-wins register ([`Privacy`]) in the keyring file. A board sends it
//! first on every link, so a new member has it before it receives any value. The board
//! sends it again when it changes and once it is stored. A ring that never changed the setting
//! sends nothing.
//!
//! The service enforces the rules for clients.
//!
//! The keyring file holds the setting so that it applies before the store opens, and before the
//! first request is served.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::board::outbox::LinkId;
use crate::board::{Board, Timer};
use roundel_base::call::{CallError, CallId, Rejection, Reply};
use roundel_base::id::Id;
use roundel_base::keys::Privacy;
use roundel_base::time::Time;
use roundel_wire::peer::Message;

/// Online members have this long to acknowledge a change before the caller is answered.
const ACKNOWLEDGE_TIME_MAX: Duration = Duration::from_secs(4);

/// Progress of the current value of the setting.
#[derive(Debug, Default)]
pub(in crate::board) struct PrivacySync {
    /// The value in this board's keyring file.
    stored: Privacy,
    /// Boards that reported that they have stored the current value.
    acknowledged: BTreeSet<Id>,
    /// Calls that changed the setting and wait for acknowledgements until `deadline`.
    calls: Vec<CallId>,
    deadline: Time,
}

impl PrivacySync {
    pub(in crate::board) fn new(stored: Privacy) -> Self {
        PrivacySync {
            stored,
            ..PrivacySync::default()
        }
    }
}

impl Board {
    /// Turns the setting on or off for the whole ring.
    pub(in crate::board) fn set_private(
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
        if self.keys.is_open() {
            Some(Rejection::PrivacyNeedsKey)
        } else if !self.keys.is_confirmed() {
            Some(Rejection::PrivacyNeedsConfirmation)
        } else if self.cx.is_partial() {
            Some(Rejection::PrivacyNeedsFullMode)
        } else {
            None
        }
    }

    /// Handles the value that another board sent.
    pub(in crate::board) fn handle_privacy(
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
    pub(in crate::board) fn privacy_written(&mut self) {
        if self.is_keyring_settled() && self.key_store.problem().is_none() {
            self.privacy.stored = self.keys.privacy();
            self.send_privacy_to_all();
        }
        self.answer_privacy_calls();
    }

    fn privacy_changed(&mut self) {
        self.privacy.acknowledged.clear();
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
    pub(in crate::board) fn send_privacy(&mut self, id: LinkId) {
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
    pub(in crate::board) fn answer_privacy_calls(&mut self) {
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
}
