//! Reports that no board knows the time, if something needs it. Backups and logins do not.

use std::time::Duration;

use roundel_base::time::Time;

use super::Health;
use roundel_base::health::Network;

/// A router with an internet connection has provided the time this long after a power cut.
const START_TIME_MAX: Duration = Duration::from_secs(180);

impl Health<'_> {
    /// Records that an otherwise valid credential was refused, because its expiry is unknown.
    pub(crate) fn note_missing_time(&self) {
        self.state().has_missed_time = true;
    }

    pub(super) fn clock_problem(&self) -> Option<Network> {
        let service = self.service;
        if (service.env().entrance.is_clock_set)() {
            self.state().has_missed_time = false;
            return None;
        }
        let program = service.env().program.borrow().clone();
        let mut schedules = program.definitions().filter_map(|it| it.1.duty.as_ref());
        let is_awaited = service.now().time.since(Time::ZERO) >= START_TIME_MAX
            && (schedules.any(|it| it.when.time_of_day().is_some())
                || service.histories().is_used()
                || service.notifier().expects_backups());
        (is_awaited || self.state().has_missed_time).then_some(Network::NoTime)
    }
}
