//! Which boards can come together by what they hold, and the owner who gives the others a key.

use roundel_base::id::Id;
use roundel_proto::keyring::Keys;

use crate::fault::Fault;
use crate::world::World;

impl World {
    /// Boards of which each can come in where the next is, by what both hold.
    fn circles(&self) -> Vec<Vec<usize>> {
        let mut circles: Vec<Vec<usize>> = Vec::new();
        for node in self.up() {
            let (near, far): (Vec<_>, Vec<_>) = circles
                .into_iter()
                .partition(|circle| circle.iter().any(|other| self.come_together(node, *other)));
            circles = far;
            circles.push(near.into_iter().flatten().chain([node]).collect());
        }
        circles
    }

    fn come_together(&self, a: usize, b: usize) -> bool {
        let (Some(mine), Some(theirs)) = (self.keys_of(a), self.keys_of(b)) else {
            return false;
        };
        let knows = |keys: &Keys, other: &Keys| {
            let current = other.keyring().current.kid();
            keys.keyring().find(&current).is_some() && {
                let previous = keys.keyring().previous.as_ref();
                previous.is_none_or(|key| key.kid() != current)
            }
        };
        let has = |a: usize, b: usize| {
            let roster = self.nodes[a].roster();
            roster.is_some_and(|roster| roster.has(&self.nodes[b].card.id()))
        };
        let (winner, loser) = match is_above(mine, theirs) {
            true => (a, b),
            false => (b, a),
        };
        knows(mine, theirs)
            || knows(theirs, mine)
            || (has(a, b) && has(b, a) && self.trusts(loser, winner))
    }

    /// A board that has revoked another takes the key of a member only if it knows whose that is:
    /// the ring held this board's own before, or a member drew it.
    fn trusts(&self, taker: usize, giver: usize) -> bool {
        let kept = |node: usize| self.nodes[node].card.keyring.kept.as_ref();
        let (Some(mine), Some(theirs)) = (kept(taker), kept(giver)) else {
            return false;
        };
        let Some(lineage) = &theirs.lineage else {
            return mine.revoked.is_empty();
        };
        let by_member = |id: Id| {
            let roster = self.nodes[taker].roster();
            !mine.revoked.contains(&id) && roster.is_some_and(|roster| roster.has(&id))
        };
        mine.revoked.is_empty()
            || lineage.replaced(&mine.keyring.current)
            || lineage
                .drawer(&theirs.keyring.current)
                .is_some_and(by_member)
    }

    /// The owner gives the ring's key to boards that cannot come by it: they paired apart, or came
    /// with a card whose key was replaced meanwhile.
    ///
    /// # Panics
    /// When a board is among them that had the ring's key once.
    pub fn owner_gives_keys(&mut self) {
        if self.keying.plan.is_none() {
            return;
        }
        let epoch = |world: &World, node: usize| {
            let keys = world.keys_of(node);
            keys.map_or(0, |keys| keys.keyring().current.epoch())
        };
        let circles = self.circles();
        // A board that left may have rotated by itself more often than the ring has.
        let main = circles.iter().max_by_key(|circle| {
            let epochs = circle.iter().map(|node| epoch(self, *node));
            let confirmed = |node: &usize| self.keys_of(*node).is_some_and(Keys::is_confirmed);
            (circle.iter().any(confirmed), circle.len(), epochs.max())
        });
        let Some(main) = main.cloned() else {
            return;
        };
        let first = main.iter().max_by_key(|node| epoch(self, **node));
        let key = first.and_then(|node| self.keys_of(*node));
        let key = key.map(|keys| keys.keyring().current.clone());
        // A replaced card may have founded a ring, and drawn boards over to it.
        let may_lack = self.pairs() || self.nodes.iter().any(|node| node.card.may_lack_key);
        for node in self.up().into_iter().filter(|node| !main.contains(node)) {
            assert!(
                may_lack,
                "board {node} had the ring's key and cannot come in"
            );
            self.tell(|| format!("{node} is given the key by hand"));
            self.keying.deeds.given += 1;
            self.apply(Fault::Kill(node));
            self.nodes[node].card.given.clone_from(&key);
            self.nodes[node].card.owner = None;
            self.nodes[node].card.forbidden.clear();
            self.nodes[node].card.keyring.import(key.as_ref());
            self.apply(Fault::Start(node));
            self.replace_unreadable(node);
        }
    }
}

/// Of two keys that have nothing in common the first one stays.
fn is_above(keys: &Keys, other: &Keys) -> bool {
    let rank = |keys: &Keys| {
        let current = &keys.keyring().current;
        (keys.is_confirmed(), current.epoch(), current.kid().0)
    };
    rank(keys) > rank(other)
}
