//! Seeds the state with keys and leases that no entry created. A dry run starts from those that it
//! has read.

use roundel_base::item::{Key, Value};
use roundel_base::strong::request::Revision;

use super::{Lease, LeaseOwner, State};

impl State {
    /// Inserts a value as if it had been written at `revision`. It is attached to the lease of that
    /// revision, if there is one.
    pub fn assume(&mut self, key: Key, value: Value, revision: Revision) {
        let lease = self.leases.get_mut(&revision).map(|lease| {
            lease.owner = LeaseOwner::Key(key.clone());
            revision
        });
        let last = std::mem::replace(&mut self.revision, revision);
        self.put(key, value, lease);
        self.revision = last;
    }

    /// Inserts an active lease that was granted with this key.
    pub fn assume_lease(&mut self, lease: Revision, ttl_s: u32, key: Key) {
        self.leases
            .insert(lease, Lease::new(ttl_s, LeaseOwner::Key(key)));
    }
}
