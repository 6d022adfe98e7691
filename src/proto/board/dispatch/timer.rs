//! Dispatches each expired timer to the part of the board that set it.

use crate::board::Board;
use crate::board::context::{BOOTSTRAP_PERIOD, Phase, Timer};
use roundel_base::time::Now;

impl Board {
    /// Runs all timers that have expired.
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
            match timer {
                Timer::LinkOpen(link) => self.links.on_open_timeout(&mut self.cx, link),
                Timer::LinkIdle => self.links.sweep_links(&mut self.cx),
                Timer::RingCall(call) => {
                    let ended = self.calls.abort(call);
                    self.on_call_finished(ended);
                }
                // The log of a former identity must not get into the ring.
                Timer::Bootstrap if self.strong.is_disowning_log() => {
                    self.cx.rearm(now.time + BOOTSTRAP_PERIOD, Timer::Bootstrap);
                }
                Timer::Bootstrap => {
                    let opening = self.links.first_contact_count(&self.cx);
                    self.member.bootstrap(&mut self.cx, opening);
                }
                Timer::Connect(id) => self.member.connect_hinted(&mut self.cx, id),
                Timer::Reconnect => self.member.reconnect(&mut self.cx),
                Timer::Gossip => self.member.gossip_round(&mut self.cx),
                Timer::FlushGossip => self.member.flush_changes(&mut self.cx),
                Timer::Handoff => self.repair.start_handoff(&mut self.cx),
                Timer::RequestRanges => self.member.request_ranges(&mut self.cx),
                Timer::LeaveDeadline => self.member.on_leave_deadline(&mut self.cx),
                Timer::PersistRoster => self.member.persist_roster(&mut self.cx),
                Timer::RingTick => self.chord.tick_ring(&mut self.cx),
                Timer::EnterRing => self.chord.enter_ring(&mut self.cx),
                Timer::Removal => self.member.on_removal_timer(&mut self.cx),
                Timer::Pace => self.repair.advance_pass(&mut self.cx),
                Timer::HintReview => self.repair.request_handoff(&mut self.cx),
                Timer::Discard => self.repair.load_discard_page(&mut self.cx),
                Timer::AntiEntropy => self.repair.anti_entropy_round(&mut self.cx),
                Timer::Comparison(operation) => {
                    self.repair.on_comparison_timer(&mut self.cx, operation)
                }
                Timer::Keys => self.trust.on_keys_timer(&mut self.cx, &mut self.links),
                Timer::KeyringRetry => self.trust.retry_keyring_write(),
                Timer::Rotation => self.finish_rotation(),
                Timer::Reset => {
                    if self.trust.on_reset_timer(&mut self.cx) {
                        self.yield_identity(self.cx.settings.endpoint);
                    }
                }
                Timer::Privacy => self.trust.answer_privacy_calls(&mut self.cx),
                Timer::VerifyUnknown => self.on_verify_timer(),
                Timer::CallBack => self.links.on_call_back_timer(&mut self.cx),
                Timer::Code => self.trust.on_code_timer(&mut self.cx, &mut self.links),
                Timer::Strong => self.strong.handle_timeout(&mut self.cx),
                Timer::Files => self.files.handle_timeout(&mut self.cx),
                Timer::Integrity => self.integrity.advance(&mut self.cx),
                Timer::Pair => self.pair.advance(&mut self.cx),
                Timer::Uplink => self.uplink.advance(&mut self.cx),
                Timer::Program => self.program.handle_timeout(&mut self.cx),
                Timer::Schedule => self.scheduler.handle_timeout(&mut self.cx),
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
