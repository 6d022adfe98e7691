//! Determines which boards can reach a common cluster key by themselves, and simulates the owner
//! who gives the key to the others.

use roundel_base::id::Id;
use roundel_proto::keyring::Keys;

use crate::fault::Fault;
use crate::world::World;

impl World {
    /// Groups the running boards into the connected components of `can_merge`.
    fn key_groups(&self) -> Vec<Vec<usize>> {
        let mut key_groups: Vec<Vec<usize>> = Vec::new();
        for node in self.up() {
            let (near, far): (Vec<_>, Vec<_>) = key_groups
                .into_iter()
                .partition(|group| group.iter().any(|other| self.can_merge(node, *other)));
            key_groups = far;
            key_groups.push(near.into_iter().flatten().chain([node]).collect());
        }
        key_groups
    }

    fn can_merge(&self, a: usize, b: usize) -> bool {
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
        let (winner, loser) = match outranks(mine, theirs) {
            true => (a, b),
            false => (b, a),
        };
        knows(mine, theirs)
            || knows(theirs, mine)
            || (has(a, b) && has(b, a) && self.trusts(loser, winner))
    }

    /// Whether `taker` accepts the key of `giver`. A board that has revoked another accepts only a
    /// key of known origin: one that replaced its own key, or that a member generated.
    fn trusts(&self, taker: usize, giver: usize) -> bool {
        let stored = |node: usize| self.nodes[node].card.keyring.stored.as_ref();
        let (Some(mine), Some(theirs)) = (stored(taker), stored(giver)) else {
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
                .creator(&theirs.keyring.current)
                .is_some_and(by_member)
    }

    /// Gives the ring's key to boards that cannot obtain it themselves: they paired separately, or
    /// their SD card has a key that was rotated in the meantime.
    ///
    /// # Panics
    /// If such a board once had the ring's key.
    pub fn owner_gives_keys(&mut self) {
        if self.keying.plan.is_none() {
            return;
        }
        let epoch = |world: &World, node: usize| {
            let keys = world.keys_of(node);
            keys.map_or(0, |keys| keys.keyring().current.epoch())
        };
        let key_groups = self.key_groups();
        // A board that left may have rotated its key more often than the ring has.
        let main = key_groups.iter().max_by_key(|group| {
            let epochs = group.iter().map(|node| epoch(self, *node));
            let confirmed = |node: &usize| self.keys_of(*node).is_some_and(Keys::is_confirmed);
            (group.iter().any(confirmed), group.len(), epochs.max())
        });
        let Some(main) = main.cloned() else {
            return;
        };
        let first = main.iter().max_by_key(|node| epoch(self, **node));
        let key = first.and_then(|node| self.keys_of(*node));
        let key = key.map(|keys| keys.keyring().current.clone());
        // A board with a replaced SD card may have founded a ring and attracted other boards.
        let may_lack = self.pairs() || self.nodes.iter().any(|node| node.card.may_lack_key);
        for node in self.up().into_iter().filter(|node| !main.contains(node)) {
            assert!(
                may_lack,
                "board {node} had the ring's key and cannot come in"
            );
            self.log(|| format!("{node} is given the key by hand"));
            self.keying.stats.given += 1;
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

/// Whether the first of two unrelated keys wins.
fn outranks(keys: &Keys, other: &Keys) -> bool {
    let rank = |keys: &Keys| {
        let current = &keys.keyring().current;
        (keys.is_confirmed(), current.epoch(), current.kid().0)
    };
    rank(keys) > rank(other)
}
