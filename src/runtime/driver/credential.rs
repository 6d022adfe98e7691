//! Passes the board's cluster keys and the owner's password on to the service and to their files.

use std::sync::Arc;

use super::{Driver, Report};
use roundel_base::call::Event;
use roundel_proto::board::Board;
use roundel_service::http::caller::Keys;

/// Returns a snapshot of the board's cluster keys, for the service.
pub(super) fn keys_of(board: &Board) -> Arc<Keys> {
    let keys = board.keys();
    let keyring = (!keys.is_open()).then(|| keys.client_keyring());
    Arc::new(Keys {
        access: keys.access(),
        keyring,
        is_private: keys.is_private(),
        generation: keys.generation(),
    })
}

impl Driver {
    /// Publishes changed keys to the service and to their file. Returns false if nothing has
    /// changed.
    pub(super) fn publish_keys(&mut self) -> bool {
        let changed_keyring = self.board.poll_keyring();
        let keys = self.board.keys();
        // A board whose keyring file is damaged writes none, but still follows its ring's setting.
        let is_stale = {
            let published = self.keys.borrow();
            (published.access, published.is_private, published.generation)
                != (keys.access(), keys.is_private(), keys.generation())
        };
        if changed_keyring.is_none() && !is_stale {
            return false;
        }
        self.owner.set_generation(keys.generation());
        self.keys.send_replace(keys_of(&self.board));
        self.changed.send_replace(());
        if let Some(changed_keyring) = changed_keyring {
            // If the writer has stopped, all its results were already delivered.
            let _ = self.keyrings.send(changed_keyring.to_text());
        }
        true
    }

    /// Reports an event, and stores a password that came from another board.
    pub(super) fn report_event(&mut self, event: Event) {
        if let Event::OwnerChanged(credential) = &event {
            let owner = self.owner.clone();
            owner.queue(self.board.keys().generation(), credential.clone());
            tokio::task::spawn_blocking(move || owner.adopt_queued());
        }
        self.changed.send_replace(());
        let _ = self.reports.send(Report::Event(event));
    }
}
