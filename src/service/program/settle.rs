//! Gives a trigger with `each` the value into which concurrent changes of a merged value join.
//!
//! Each change carries the value as its own board saw it, so none need have the total.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use roundel_base::call::{Call, Consistency, Reply};
use roundel_base::item::Key;
use roundel_base::merge::kind_of;
use roundel_base::program::firing::{Cause, Change, Firing};
use roundel_base::sync::lock;
use roundel_base::version::Version;

/// The time without a run for a key after which its value is compared.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// For each trigger and key that ran within [`QUIET_TIME`]: the number of the last firing, and the
/// highest version that was delivered.
#[derive(Default)]
pub(super) struct Unsettled(Mutex<BTreeMap<(String, Key), (u64, Version)>>);

impl Unsettled {
    /// Queues one more change if `firing` turns out to be its key's last, and had another value.
    pub(super) async fn settle(&self, board: &crate::BoardHandle, firing: Firing) {
        let Firing {
            name,
            number,
            hops,
            cause,
            ..
        } = firing;
        let Cause::Changed {
            key,
            version,
            change: Change::Written(delivered),
        } = cause
        else {
            return;
        };
        if kind_of(&version).is_none() {
            return;
        }
        let subject = (name, key.clone());
        let highest = lock(&self.0)
            .get(&subject)
            .map_or(version, |it| it.1.max(version));
        lock(&self.0).insert(subject.clone(), (number, highest));
        board.sleep(QUIET_TIME).await;
        if lock(&self.0).get(&subject) != Some(&(number, highest)) {
            return;
        }
        lock(&self.0).remove(&subject);
        let get = Call::Get {
            key: subject.1,
            consistency: Consistency::Quorum,
        };
        if let Ok(Reply::Value {
            value, mut version, ..
        }) = board.call(get).await
            && kind_of(&version).is_some()
            && value != delivered
        {
            // The scheduler runs a version once, also if its change is still on its way.
            if version <= highest {
                version.stamp = highest.stamp.next();
            }
            let _ = board
                .call(Call::Wrote {
                    key,
                    version,
                    value,
                    hops,
                })
                .await;
        }
    }
}
