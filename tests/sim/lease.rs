//! Checks the lock history that clients observed: no lock has two holders at the same true time,
//! each holder's lease number exceeds the earlier ones, no put under a lease commits after the next
//! lease was granted, and no lease expires early.

use roundel_base::strong::request::Revision;
use roundel_base::time::Time;

/// One period in which a client held a lock.
#[derive(Clone, Copy, Debug)]
pub struct Hold {
    pub lock: usize,
    pub lease: Revision,
    /// Times of the lock request and of its reply.
    pub requested: Time,
    pub answered: Time,
    /// The client relies on the lock until this time: one TTL after it sent the last acknowledged
    /// request, or the moment it released the lock.
    pub until: Time,
}

/// A reply that reported a lease as expired.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    pub lease: Revision,
    pub reported: Time,
}

/// A committed put that was conditional on a lease.
#[derive(Clone, Copy, Debug)]
pub struct GuardedPut {
    pub lock: usize,
    pub lease: Revision,
    /// The revision of the value.
    pub revision: Revision,
}

/// Checks the history for violations.
///
/// # Errors
/// Describes the records that contradict each other.
pub fn check(holds: &[Hold], expired: &[Expiry], puts: &[GuardedPut]) -> Result<(), String> {
    for one in holds {
        let others = holds.iter().filter(|other| other.lock == one.lock);
        for other in others.filter(|other| !std::ptr::eq(*other, one)) {
            let is_before = one.answered < other.requested;
            if one.lease == other.lease || is_before && one.lease > other.lease {
                return Err(format!("the numbers do not rise: {one:?}, {other:?}"));
            }
            // A reply that arrives after the lease has expired does not make the client a holder.
            let from = one.answered.max(other.answered);
            if from < one.until.min(other.until) {
                return Err(format!("a lock has two holders: {one:?}, {other:?}"));
            }
        }
    }
    for put in puts {
        let next = holds.iter().find(|hold| {
            hold.lock == put.lock && put.lease < hold.lease && hold.lease < put.revision
        });
        if let Some(next) = next {
            return Err(format!("{put:?} stands after it was granted to {next:?}"));
        }
    }
    for end in expired {
        let mut holds = holds.iter().filter(|hold| hold.lease == end.lease);
        if let Some(hold) = holds.find(|hold| end.reported < hold.until) {
            return Err(format!("{hold:?} is over before its time: {end:?}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(lease: u64, requested: u64, answered: u64, until: u64) -> Hold {
        Hold {
            lock: 0,
            lease: Revision(lease),
            requested: Time(requested),
            answered: Time(answered),
            until: Time(until),
        }
    }

    fn put(lease: u64, revision: u64) -> GuardedPut {
        GuardedPut {
            lock: 0,
            lease: Revision(lease),
            revision: Revision(revision),
        }
    }

    fn expiry(lease: u64, reported: u64) -> Expiry {
        Expiry {
            lease: Revision(lease),
            reported: Time(reported),
        }
    }

    #[test]
    fn valid_lock_histories_are_accepted() {
        let elsewhere = Hold {
            lock: 1,
            ..hold(3, 1, 2, 9)
        };
        let holds = [hold(2, 1, 2, 9), hold(7, 3, 9, 12), elsewhere];
        check(&holds, &[expiry(2, 9)], &[put(2, 5), put(7, 8), put(2, 6)]).unwrap();
        // A client whose reply came too late never held the lock, whoever holds it by then.
        check(&[hold(2, 1, 9, 5), hold(4, 6, 7, 12)], &[], &[]).unwrap();
    }

    #[test]
    fn invalid_lock_histories_are_rejected() {
        for bad in [
            // Two holders overlap, in either order, or one within the other.
            vec![hold(2, 1, 2, 9), hold(4, 3, 8, 12)],
            vec![hold(4, 3, 8, 12), hold(2, 1, 2, 9)],
            vec![hold(2, 1, 2, 20), hold(4, 3, 8, 12)],
            // The lease numbers decrease or repeat.
            vec![hold(4, 1, 2, 3), hold(2, 5, 6, 9)],
            vec![hold(2, 1, 2, 3), hold(2, 5, 6, 9)],
        ] {
            assert!(check(&bad, &[], &[]).is_err(), "{bad:?}");
        }
        let holds = [hold(2, 1, 2, 3), hold(4, 5, 6, 9)];
        let late = check(&holds, &[], &[put(2, 5)]);
        assert!(late.is_err(), "it came after the next holder");
        let early = check(&holds, &[expiry(4, 8)], &[]);
        assert!(early.is_err(), "it had another moment");
    }
}
