//! Keeps the keys of the ring's seat, and the boards in its definition, in step with the roster.

use std::time::Duration;

use roundel_base::access::{Caller, Scope};
use roundel_base::call::CallError;
use roundel_base::id::Id;
use roundel_base::program::Kind;
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::front::site::Membership;
use roundel_service::program::slot;

use super::CouncilDriver;
use super::driver::CHECK_INTERVAL;
use super::exchange::{Answer, Request};
use crate::wire::{Action, Octets, SEAT_KEYS_MAX};

/// The time for which the boards must stay the same before the seat follows them, because it may
/// do so only a few times.
const SETTLE_TIME: Duration = Duration::from_secs(5);

pub(super) fn board_ids(keys: &[Octets]) -> Vec<Id> {
    keys.iter().map(|key| Id::of(key)).collect()
}

impl CouncilDriver<'_> {
    /// Returns the boards that should sign for the ring, by ascending id: those of `seat` that are
    /// still in the ring, and then online ones.
    async fn wanted_boards(&self, seat: &[Id]) -> Result<Vec<Id>, Failure> {
        let (overview, me) = (self.service.overview().await?, self.service.env().id);
        if overview.cluster.is_none() {
            return Err(CallError::unavailable("this board is in no ring yet; try again").into());
        }
        let members = overview
            .members
            .iter()
            .filter(|member| member.standing.belongs());
        let members =
            members.filter(|member| member.id != me && (member.alive || seat.contains(&member.id)));
        let mut boards: Vec<Id> = members.map(|member| member.id).chain([me]).collect();
        boards.sort_by_key(|id| (*id != me, !seat.contains(id), *id));
        boards.truncate(SEAT_KEYS_MAX);
        boards.sort();
        Ok(boards)
    }

    /// Returns the keys of those boards. A board that does not answer is left out.
    pub(super) async fn wanted_keys(&self, seat: &[Octets]) -> Result<Vec<Octets>, Failure> {
        let mut keys = Vec::new();
        for board in self.wanted_boards(&board_ids(seat)).await? {
            if let Some(key) = seat.iter().find(|key| Id::of(key) == board) {
                keys.push(key.clone());
            } else if let Answer::Key(key) = self.ask_board(board, Id::ZERO, Request::Key).await {
                keys.push(key);
            }
        }
        match keys.is_empty() {
            true => Err(CallError::unavailable("the board is starting; try again").into()),
            false => Ok(keys),
        }
    }

    pub(super) async fn store_membership(
        &self,
        membership: &Membership,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let slot = slot(Kind::Council, &membership.id.to_string());
        let change = self
            .service
            .definition_change((Kind::Council, slot), membership, context)?;
        self.service.define(vec![change], context).await
    }

    /// Returns the keys of this board's seat, and whether the site may replace them.
    fn seat_keys(&self) -> Option<(Vec<Octets>, bool)> {
        self.with_driving(|driving| {
            let machine = driving.running()?;
            let (ledger, name) = (machine.ledger()?, machine.name()?);
            Some((
                ledger.charter().seat(name)?.keys.clone(),
                ledger.may_set_keys(name),
            ))
        })?
    }

    /// Runs on the driving board. A failed step is tried again in the next pass.
    pub(super) async fn maintain_seat(&self, council: Id) {
        let mut offered = Vec::new();
        loop {
            self.service.sleep(CHECK_INTERVAL).await;
            let (seat, may_change) = self.seat_keys().unwrap_or_default();
            let (current, Ok(old)) = (board_ids(&seat), self.membership()) else {
                continue;
            };
            if !seat.is_empty() && old.id == council && old.boards != current {
                let boards = current.clone();
                let context = Caller::Site(Scope::Read).into();
                let _ = (self.store_membership(&Membership { boards, ..old }, &context)).await;
            }
            let Ok(wanted) = self.wanted_boards(&current).await else {
                continue;
            };
            let differs = !seat.is_empty() && wanted != current;
            self.with_driving(|driving| driving.needs_motion = differs && !may_change);
            if wanted == offered && !(differs && may_change) {
                continue;
            }
            self.service
                .sleep(if differs { SETTLE_TIME } else { Duration::ZERO })
                .await;
            let keys = self.wanted_keys(&seat).await.unwrap_or_default();
            if board_ids(&keys) == wanted {
                self.drive(|driving, now| {
                    driving
                        .running()
                        .map(|machine| machine.set_keys(now, keys.clone()))
                });
                offered = wanted;
                if differs && may_change {
                    let _ = self.decide(Action::SetKeys(keys)).await;
                }
            }
        }
    }
}
