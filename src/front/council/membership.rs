//! The methods that found, join and leave a council, and that change its members.

use std::time::Duration;

use serde_json::{Value, json};

use roundel_base::id::Id;
use roundel_base::program::Kind;
use roundel_base::site::SiteName;
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::front::site::Membership;
use roundel_service::front::site::{required_site_name, site_name};
use roundel_service::method::{Args, CouncilMethod, unexpected_reply};
use roundel_service::program::{flag, slot};
use roundel_wire::jsonrpc::Code;

use super::CouncilDriver;
use super::exchange::{Answer, Query};
use super::seat::board_ids;
use crate::machine::{Outcome, Write};
use crate::wire::{Action, Charter, Octets, Seat, Subject};

/// The times that a site's hello is looked at, because a new council takes a moment to arrive.
const HELLO_ATTEMPTS: u32 = 10;
const HELLO_PAUSE: Duration = Duration::from_millis(300);

impl CouncilDriver<'_> {
    pub(super) async fn change_membership(
        &self,
        op: CouncilMethod,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        if op == CouncilMethod::MoveCouncil {
            return self.move_council(args).await;
        }
        let _editing = self.service.without_permit(self.state.editing.lock()).await;
        match (op, self.council_id()) {
            (CouncilMethod::LeaveCouncil, _) => self.leave_council(args, context).await,
            (_, Some(id)) => Err(Failure::params(format!(
                "this ring is already in the council {id}; run `roundel council leave` first"
            ))),
            (CouncilMethod::FoundCouncil, None) => self.found_council(args, context).await,
            (_, None) => self.join_council(args, context).await,
        }
    }

    /// Checks that the ring can be in a council, raises it, and returns the keys for its seat.
    async fn prepare_seat(&self) -> Result<Vec<Octets>, Failure> {
        self.service.check_confirmed()?;
        self.service.objects().raise().await?;
        self.wanted_keys(&[]).await
    }

    /// Stores the first rows, and then the definition that starts the council on every board.
    async fn enter_council(
        &self,
        (id, keys): (Id, &[Octets]),
        first: Option<Charter>,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let (epoch, has_record) = self.clear_rows(id).await?;
        if !has_record {
            let write = first.map_or_else(
                || Write::join(epoch),
                |charter| Write::found(charter, epoch),
            );
            self.store_rows(id, &write, None).await?;
        }
        let membership = Membership {
            time_ms: self.service.write_time_ms().await,
            id,
            boards: board_ids(keys),
        };
        self.store_membership(&membership, context).await
    }

    async fn found_council(
        &self,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let name = site_name(args, "as")?.unwrap_or_else(|| self.sites.suggested_name());
        let keys = self.prepare_seat().await?;
        let first = Charter {
            previous: Id::from_bytes(self.service.random_secret()),
            seats: vec![Seat {
                name: name.clone(),
                keys: keys.clone(),
            }],
        };
        let id = first.hash();
        self.enter_council((id, &keys), Some(first), context)
            .await?;
        Ok(json!({"id": id, "name": name}))
    }

    async fn join_council(&self, args: &Args<'_>, context: &CallContext) -> Result<Value, Failure> {
        let name = required_site_name(args, "site")?;
        self.sites.pairing(&name)?;
        let id = args.text_required("id")?;
        let reason = "a council's id has 64 hex digits; copy it from `roundel council` at a member";
        let id: Id =
            (id.trim().to_ascii_lowercase().parse()).map_err(|_| Failure::params(reason))?;
        let mut found = Ok(None);
        for _ in 0..HELLO_ATTEMPTS {
            found = self.sites.council_of(&name).await;
            if found.as_ref().ok() == Some(&Some(id)) {
                let keys = self.prepare_seat().await?;
                self.enter_council((id, &keys), None, context).await?;
                return Ok(json!({"id": id}));
            }
            self.service
                .without_permit(self.service.sleep(HELLO_PAUSE))
                .await;
        }
        Err(match found? {
            None => Failure::params(format!("site {name} is in no council; name a member")),
            Some(_) => Failure::params(format!(
                "site {name} is in a council with another id; ask its owner for the id again"
            )),
        })
    }

    async fn leave_council(
        &self,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let id = self.membership()?.id;
        if !flag(args, "force")? {
            let advise = |failure: Failure| {
                let reason = format!(
                    "{}. To leave without the others, add --force",
                    failure.reason()
                );
                Failure::new(Code::Unavailable, reason)
            };
            self.resign().await.map_err(advise)?;
        }
        let slot = slot(Kind::Council, &id.to_string());
        self.service.define(vec![(slot, None)], context).await?;
        // Rows that remain are removed when the ring founds or joins a council.
        let _ = self.clear_rows(id).await;
        Ok(json!({"id": id}))
    }

    /// Has this site's seat removed, and waits until another member has that decision.
    async fn resign(&self) -> Result<(), Failure> {
        let status = self.get_council().await?;
        let status: Value = serde_json::from_str(status.get()).map_err(|_| unexpected_reply())?;
        let seats = status["sites"].as_array().map_or(0, Vec::len);
        if status["name"].is_string() && seats > 1 {
            self.decide(Action::Leave).await?;
            self.query(Query::Confirmation).await?;
        }
        Ok(())
    }

    async fn move_council(&self, args: &Args<'_>) -> Result<Value, Failure> {
        let (admit, dismiss) = (site_name(args, "admit")?, site_name(args, "dismiss")?);
        let (agree, name) = (args.number("agree", 1, u64::MAX)?, site_name(args, "as")?);
        let action = match (admit, name, dismiss, agree, flag(args, "resume")?) {
            (Some(site), name, None, None, false) => {
                Action::Move(Subject::Admit(self.applicant(&site, name).await?))
            }
            (None, None, Some(name), None, false) => Action::Move(Subject::Dismiss(name)),
            (None, None, None, Some(number), false) => Action::Agree(number),
            (None, None, None, None, true) => {
                self.query(Query::Resume).await?;
                return Ok(json!({"resumed": true}));
            }
            _ => {
                return Err(Failure::params(
                    "move_council takes one of 'admit' (with 'as'), 'dismiss', 'agree' and \
                     'resume'; give exactly one",
                ));
            }
        };
        match self.decide(action).await?.outcome {
            Outcome::Counted {
                motion,
                agreed,
                needed,
            } => Ok(
                json!({"motion": motion, "passed": agreed >= needed, "agreed": agreed,
                "needed": needed}),
            ),
            _ => Err(unexpected_reply()),
        }
    }

    /// Returns the seat for a paired site that has asked to join.
    async fn applicant(&self, site: &SiteName, given: Option<SiteName>) -> Result<Seat, Failure> {
        let (council, pairing) = (self.membership()?.id, self.sites.pairing(site)?);
        let answer = self.query(Query::Application(pairing)).await;
        let Ok(Answer::Application(keys, seat, seats)) = answer else {
            return Err(Failure::params(format!(
                "site {site} has no link, or has not asked to join; its owner must run `roundel \
                 council join SITE {council}`"
            )));
        };
        match (seat, given) {
            (Some(seat), given) if given.as_ref() != Some(&seat) => Err(Failure::params(format!(
                "site {site} is already the member {seat}; to renew its boards, add --as {seat}"
            ))),
            (_, None) if seats.contains(site) => Err(Failure::params(format!(
                "a member {site} exists; choose another name with --as. If this is the same \
                 owner's new ring, add --as {site}, which gives it that member's keys"
            ))),
            (_, given) => Ok(Seat {
                name: given.unwrap_or_else(|| site.clone()),
                keys,
            }),
        }
    }
}
