//! Keys and leases that no entry has made: a rehearsal begins with those that it has read.

use roundel_base::item::{Key, Value};
use roundel_base::strong::request::Revision;

use super::{Lease, State};

impl State {
    /// Has a value stand under a key since a revision. It goes with the lease of that revision, if
    /// there is one.
    pub fn assume(&mut self, key: Key, value: Value, revision: Revision) {
        let lease = self.leases.get_mut(&revision).map(|lease| {
            lease.key = key.clone();
            revision
        });
        let last = std::mem::replace(&mut self.revision, revision);
        self.put(key, value, lease);
        self.revision = last;
    }

    /// Has a lease run that was granted with this key.
    pub fn assume_lease(&mut self, lease: Revision, ttl_s: u32, key: Key) {
        self.leases.insert(lease, Lease::new(ttl_s, key));
    }
}
