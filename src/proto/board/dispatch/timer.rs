//! Dispatches each expired timer to the part of the board that set it.

use crate::board::context::{BOOTSTRAP_PERIOD, Phase, Timer};
use crate::board::{Board, trust};
use roundel_base::time::Now;

impl Board {
    /// Runs all timers that have expired.
    // Long function: one arm for each timer.
    pub fn handle_timeout(&mut self, now: Now) {
        self.cx.now = now;
        if self.cx.phase != Phase::Departed {
            self.cx.detector.handle_timeout(now.time);
        }
        self.trust.handle_timeout(now.time);
        while let Some(&(at, timer)) = self.cx.timers.first() {
            if at > now.time {
                break;
            }
            self.cx.timers.pop_first();
            let cx = &mut self.cx;
            match timer {
                Timer::LinkOpen(link) => self.links.on_open_timeout(cx, link),
                Timer::LinkIdle => self.links.sweep_links(cx),
                Timer::RingCall(call) => {
                    let ended = self.calls.abort(call);
                    self.on_call_finished(ended);
                }
                // The log of a former identity must not get into the ring.
                Timer::Bootstrap if self.strong.is_disowning_log() => {
                    cx.rearm(now.time + BOOTSTRAP_PERIOD, Timer::Bootstrap);
                }
                Timer::Bootstrap => {
                    let opening = self.links.first_contact_count(cx);
                    self.member.bootstrap(cx, opening);
                }
                Timer::Connect(id) => self.member.connect_hinted(cx, id),
                Timer::Reconnect => self.member.reconnect(cx),
                Timer::Gossip => self.member.gossip_round(cx),
                Timer::FlushGossip => self.member.flush_changes(cx),
                Timer::Handoff => self.repair.start_handoff(cx),
                Timer::RequestRanges => self.member.request_ranges(cx),
                Timer::LeaveDeadline => self.member.on_leave_deadline(cx),
                Timer::PersistRoster => self.member.persist_roster(cx),
                Timer::RingTick => self.chord.tick_ring(cx),
                Timer::EnterRing => self.chord.enter_ring(cx),
                Timer::Removal => self.member.on_removal_timer(cx),
                Timer::Pace => self.repair.advance_pass(cx),
                Timer::HintReview => self.repair.request_handoff(cx),
                Timer::Discard => self.repair.load_discard_page(cx),
                Timer::AntiEntropy => self.repair.anti_entropy_round(cx),
                Timer::Comparison(operation) => self.repair.on_comparison_timer(cx, operation),
                Timer::Keys => self.trust.on_keys_timer(cx, &mut self.links),
                Timer::KeyringRetry => self.trust.retry_keyring_write(),
                Timer::Rotation => self.finish_rotation(),
                Timer::Reset if !self.trust.is_keyring_stored() => trust::delay_reset(cx),
                Timer::Reset => self.yield_identity(self.cx.settings.endpoint),
                Timer::Privacy => self.trust.answer_privacy_calls(cx),
                Timer::VerifyUnknown => self.on_verify_timer(),
                Timer::CallBack => self.links.on_call_back_timer(cx),
                Timer::Code => self.trust.on_code_timer(cx, &mut self.links),
                Timer::Strong => self.strong.handle_timeout(cx),
                Timer::Files => self.files.handle_timeout(cx),
                Timer::Integrity => self.integrity.advance(cx),
                Timer::Pair => self.pair.advance(cx),
                Timer::Uplink => self.uplink.advance(cx),
                Timer::Program => self.program.handle_timeout(cx),
                Timer::Schedule => self.scheduler.handle_timeout(cx),
                Timer::Expiry => self.bucket.remove_expired(cx),
                Timer::Readings => self.bucket.flush_readings(cx),
                Timer::Follow => self.follow.tick(cx),
                // Only a wake-up: `settle` loads the next page.
                Timer::Sweep => {}
            }
        }
        self.integrity.check_hang(&mut self.cx);
        self.member.lineage.tick(&mut self.cx);
        self.pair.tick(&mut self.cx);
        self.bucket.handle_timeout(&mut self.cx);
        self.settle();
    }
}
