//! Claims of the web page by people who are not the owner: a thief at the stolen board, and an
//! unauthenticated client at a fresh card that a keyed ring is about to accept. Neither password
//! may reach the owner's boards.

use roundel_base::owner::Credential;

use crate::world::World;

const THIEF: &str = "thief";
const INTRUDER: &str = "intruder";

impl World {
    fn set_password(&mut self, node: usize, phc: String) {
        let now = self.clock_of(node);
        let card = &mut self.nodes[node].card;
        let version = card.owner.as_ref().map_or(100, |it| it.version + 1);
        let credential = Credential { version, phc };
        card.owner = Some(credential.clone());
        self.keying.stats.claims += 1;
        if let Some(running) = &mut self.nodes[node].running {
            running.process.board.handle_owner(now, credential);
        }
        self.after_input(node);
    }

    /// The thief sets a new password on the stolen board.
    pub fn thief_claims(&mut self, node: usize) {
        self.set_password(node, THIEF.to_owned());
    }

    /// An intruder claims a lone board that has no confirmed cluster key. Boards that have a
    /// confirmed key now must never accept this password.
    pub fn intruder_claims(&mut self, card: usize) {
        let is_keyed = |node: &usize| self.keys_of(*node).is_some_and(|it| it.is_confirmed());
        let roster = self.nodes[card].roster();
        if is_keyed(&card) || roster.is_none_or(|roster| roster.members().count() > 1) {
            return;
        }
        let phc = format!("{INTRUDER} {}", self.keying.stats.claims);
        for node in self.up().into_iter().filter(is_keyed).collect::<Vec<_>>() {
            self.nodes[node].card.forbidden.push(phc.clone());
        }
        self.set_password(card, phc);
    }

    /// Records that a board accepted a password from another board.
    ///
    /// # Panics
    /// If the password is a thief's or an intruder's.
    pub fn on_password_changed(&mut self, index: usize, credential: &Credential) {
        let node = &mut self.nodes[index];
        let is_with_thief = node.thief || self.keying.sleeper == Some(index);
        assert!(
            (credential.phc != THIEF || is_with_thief)
                && !node.card.forbidden.contains(&credential.phc),
            "board {index} takes the password of the {}",
            credential.phc
        );
        node.card.owner = Some(credential.clone());
    }

    /// Checks that the board that was offline during the revocation dropped the thief's password
    /// when it rejoined.
    pub fn check_no_thief_password(&self) -> Result<(), String> {
        let has_it = |node: &usize| {
            let owner = self.nodes[*node].card.owner.as_ref();
            owner.is_some_and(|it| it.phc == THIEF)
        };
        match self.up().into_iter().find(has_it) {
            Some(node) => Err(format!("board {node} has the thief's password")),
            None => Ok(()),
        }
    }
}
