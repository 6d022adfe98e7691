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

use super::Trust;
use super::owner::trusted_link_to;
use crate::board::context::{Context, Timer};
use crate::board::link::Links;
use crate::board::outbox::LinkId;
use roundel_base::call::{CallError, CallId, Rejection, Reply};
use roundel_base::id::Id;
use roundel_base::keys::Privacy;
use roundel_base::time::Time;
use roundel_wire::peer::Message;

/// Online members have this long to acknowledge a change before the caller is answered.
const ACKNOWLEDGE_TIME_MAX: Duration = Duration::from_secs(4);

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
}

impl PrivacySync {
    pub(super) fn new(stored: Privacy) -> Self {
        PrivacySync {
            stored,
            ..PrivacySync::default()
        }
    }
}

impl Trust {
    /// Turns the setting on or off for the whole ring, and answers the call. Returns the members
    /// to which a link must be opened.
    pub(in crate::board) fn set_private(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        call: CallId,
        is_on: bool,
    ) -> Result<Vec<Id>, CallError> {
        cx.check_ring()?;
        if let Some(reason) = self.why_not_private(cx).filter(|_| is_on) {
            return Err(reason.into());
        }
        if self.keys.is_open() {
            let reply = self.key_state(cx);
            cx.out.answer(call, Ok(reply));
            return Ok(Vec::new());
        }
        self.keys.set_private(is_on);
        self.privacy_changed(cx, links);
        let mut unlinked = cx.online_peers();
        unlinked.retain(|member| trusted_link_to(cx, links, member).is_none());
        self.privacy.calls.push(call);
        self.privacy.deadline = cx.now.time + ACKNOWLEDGE_TIME_MAX;
        cx.rearm(self.privacy.deadline, Timer::Privacy);
        self.answer_privacy_calls(cx);
        Ok(unlinked)
    }

    fn why_not_private(&self, cx: &Context) -> Option<Rejection> {
        if self.keys.is_open() {
            Some(Rejection::PrivacyNeedsKey)
        } else if !self.keys.is_confirmed() {
            Some(Rejection::PrivacyNeedsConfirmation)
        } else if cx.is_partial() {
            Some(Rejection::PrivacyNeedsFullMode)
        } else {
            None
        }
    }

    /// Handles the value that another board sent.
    pub(in crate::board) fn handle_privacy(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        peer: Id,
        privacy: Privacy,
        is_stored: bool,
    ) {
        if !links.session(id).is_some_and(|it| it.has_privacy()) {
            return;
        }
        if self.keys.merge_privacy(privacy) {
            self.privacy_changed(cx, links);
        }
        if is_stored && privacy == self.keys.privacy() {
            self.privacy.acknowledged.insert(peer);
            self.answer_privacy_calls(cx);
        }
    }

    /// Handles the end of a write of the keyring file, successful or not.
    pub(in crate::board) fn privacy_written(&mut self, cx: &mut Context, links: &mut Links) {
        if self.is_keyring_stored() {
            self.privacy.stored = self.keys.privacy();
            self.send_privacy_to_all(cx, links);
        }
        self.answer_privacy_calls(cx);
    }

    fn privacy_changed(&mut self, cx: &mut Context, links: &mut Links) {
        self.privacy.acknowledged.clear();
        self.send_privacy_to_all(cx, links);
    }

    fn send_privacy_to_all(&mut self, cx: &mut Context, links: &mut Links) {
        if self.keys.privacy() != Privacy::default() {
            for id in links.links.keys().copied().collect::<Vec<_>>() {
                self.send_privacy(cx, links, id);
            }
        }
    }

    /// Sends the current value on a link, unless it was sent there already.
    pub(in crate::board) fn send_privacy(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
    ) {
        let privacy = self.keys.privacy();
        let is_stored = self.privacy.stored == privacy;
        let Some(session) = links.session(id).filter(|it| it.has_privacy()) else {
            return;
        };
        if privacy != Privacy::default() && session.privacy_sent != Some((privacy, is_stored)) {
            session.privacy_sent = Some((privacy, is_stored));
            let message = Message::Privacy { privacy, is_stored };
            cx.out.transmit(id, &message);
        }
    }

    /// Answers waiting calls once the change is stored here and on every online member, or the
    /// deadline has passed.
    pub(in crate::board) fn answer_privacy_calls(&mut self, cx: &mut Context) {
        if self.privacy.calls.is_empty() || !self.is_keyring_settled() {
            return;
        }
        let mut waiting = cx.member_ids();
        waiting.retain(|id| *id != cx.me && !self.privacy.acknowledged.contains(id));
        if cx.now.time < self.privacy.deadline && waiting.iter().any(|id| cx.is_online(id)) {
            return;
        }
        cx.disarm(Timer::Privacy);
        for call in std::mem::take(&mut self.privacy.calls) {
            let mut result = self.stored_key_state(cx);
            if let Ok(Reply::Keys(view)) = &mut result {
                view.waiting.clone_from(&waiting);
            }
            cx.out.answer(call, result);
        }
    }
}
