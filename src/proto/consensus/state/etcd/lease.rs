//! Leases by their etcd ids.
//!
//! The state names each lease by the revision that granted it. For a lease that was granted with a
//! key, that revision is also the id. A grant of etcd's API has an id of its own.

use roundel_base::strong::capacity::Limit;
use roundel_base::strong::etcd::{self, EtcdError, EtcdResult, LeaseId, LeaseStatus, etcd_key};
use roundel_base::strong::request::Revision;

use super::super::row_name::RowName;
use super::super::{LEASES_MAX, Lease, LeaseOwner, State};

impl State {
    /// Returns the revision that granted the lease with this id. Leases of own keys have no id.
    pub fn find_lease(&self, id: LeaseId) -> Option<Revision> {
        let granted = self.grants.get(&id).copied();
        granted.or_else(|| {
            let revision = Revision(u64::try_from(id.0).ok()?);
            let key = self.leases.get(&revision)?.key()?;
            (!key.is_own()).then_some(revision)
        })
    }

    /// Returns the ids of all leases in ascending order.
    pub fn lease_ids(&self) -> Vec<LeaseId> {
        let ids = self.leases.iter().map(|(at, lease)| lease.id(*at));
        let mut ids: Vec<_> = ids.filter(|id| self.find_lease(*id).is_some()).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// Reports on a lease of which the leader's timer has `remaining_s` seconds left.
    ///
    /// # Errors
    /// If the list of keys is too large for a reply.
    pub fn lease_status(
        &self,
        lease: Revision,
        remaining_s: u32,
        with_keys: bool,
    ) -> Result<Option<LeaseStatus>, EtcdError> {
        let Some(lease) = self.leases.get(&lease) else {
            return Ok(None);
        };
        let keys = lease.keys.iter().take_while(|_| with_keys);
        let keys: Vec<_> = keys
            .filter(|key| etcd_key(key).is_some())
            .cloned()
            .collect();
        let bytes: usize = keys.iter().map(|key| key.as_str().len()).sum();
        if bytes > etcd::READ_REPLY_BYTES_MAX {
            return Err(EtcdError::ReplyTooLarge(etcd::READ_REPLY_BYTES_MAX as u64));
        }
        Ok(Some(LeaseStatus {
            remaining_s,
            granted_s: lease.age.ttl_s,
            keys,
        }))
    }

    pub(super) fn grant(
        &mut self,
        id: Option<LeaseId>,
        ttl_s: i64,
    ) -> Result<EtcdResult, EtcdError> {
        let is_used = |id: LeaseId| self.find_lease(id).is_some();
        let id = match id {
            Some(id) if is_used(id) => return Err(EtcdError::LeaseExists),
            Some(id) => id,
            None => {
                let mut id = LeaseId(self.revision.0 as i64);
                while is_used(id) {
                    id.0 += 1;
                }
                id
            }
        };
        if self.leases.len() >= LEASES_MAX {
            return Err(EtcdError::NoRoom(Limit::Leases));
        }
        let ttl_s = ttl_s.clamp(*etcd::LEASE_TTL_S.start(), *etcd::LEASE_TTL_S.end()) as u32;
        let lease = Lease::new(ttl_s, LeaseOwner::Grant(id));
        self.leases.insert(self.revision, lease);
        self.grants.insert(id, self.revision);
        self.unsaved.mark_created(RowName::Grant(self.revision));
        Ok(EtcdResult::Granted { id, ttl_s })
    }

    pub(super) fn revoke(&mut self, id: LeaseId) -> Result<EtcdResult, EtcdError> {
        let lease = self.find_lease(id).ok_or(EtcdError::LeaseNotFound)?;
        self.end_lease(lease, None);
        Ok(EtcdResult::Revoked)
    }
}
