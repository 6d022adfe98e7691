//! The methods that found, join and leave a council, and that change its members.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::MutexGuard;

use roundel_base::id::Id;
use roundel_base::program::Kind;
use roundel_base::site::SiteName;
use roundel_service::context::CallContext;
use roundel_service::front::site::Membership;
use roundel_service::method::{self, unexpected_reply};
use roundel_service::program::slot;
use roundel_service::{Failure, methods, params};
use roundel_wire::jsonrpc::Code;

use super::exchange::{Answer, Query};
use super::seat::board_ids;
use super::{CouncilDriver, refuse_dry_run};
use crate::machine::{Outcome, Write};
use crate::wire::{Action, Charter, Octets, Seat, Subject};

/// The times that a site's hello is looked at, because a new council takes a moment to arrive.
const HELLO_ATTEMPTS: u32 = 10;
const HELLO_PAUSE: Duration = Duration::from_millis(300);

methods! {
    /// Founds a council with this ring as its only member.
    found_council: Admin, Ring, ChangesUnlessDry, Plain;
    /// Asks to join a council.
    join_council: Admin, Ring, ChangesUnlessDry, Plain;
    /// Leaves the council. The keys of this site are removed.
    leave_council: Admin, Ring, ChangesUnlessDry, Plain;
    /// Opens a motion that changes the members, or agrees to one.
    move_council: Admin, Ring, ChangesUnlessDry, Plain;
}

params! {
    struct Found {
        /// this site's name in the council
        r#as: Option<SiteName>,
    }

    struct Join {
        /// a paired site that is a member
        site: SiteName,
        /// the council's id
        id: String,
    }

    struct Leave {
        /// true to leave without a decision
        force: bool,
    }

    struct Move {
        /// a paired site that has asked to join
        admit: Option<SiteName>,
        /// its name in the council
        r#as: Option<SiteName>,
        /// a member's name
        dismiss: Option<SiteName>,
        /// the number of a motion
        agree: Option<u64> = 1..=u64::MAX,
        /// true to vote again after a lost record or a fork
        resume: bool,
    }
}

/// The result of `found_council`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Founded {
    pub id: String,
    pub name: String,
}

/// The council that the ring has joined or left.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CouncilId {
    pub id: String,
}

/// The result of `move_council`.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Moved {
    Counted {
        agreed: u64,
        motion: u64,
        needed: u64,
        passed: bool,
    },
    Resumed {
        resumed: bool,
    },
}

async fn found_council(
    council: CouncilDriver<'_>,
    params: Found,
    context: &CallContext,
) -> method::Outcome<Founded> {
    refuse_dry_run(context)?;
    let _editing = council.edit().await;
    council.check_outside()?;
    let name = params
        .r#as
        .unwrap_or_else(|| council.sites.suggested_name());
    let keys = council.prepare_seat().await?;
    let first = Charter {
        previous: Id::from_bytes(council.service.random_secret()),
        seats: vec![Seat {
            name: name.clone(),
            keys: keys.clone(),
        }],
    };
    let id = first.hash();
    council
        .enter_council((id, &keys), Some(first), context)
        .await?;
    Ok(Founded {
        id: id.to_string(),
        name: name.to_string(),
    })
}

async fn join_council(
    council: CouncilDriver<'_>,
    params: Join,
    context: &CallContext,
) -> method::Outcome<CouncilId> {
    refuse_dry_run(context)?;
    let _editing = council.edit().await;
    council.check_outside()?;
    let Join { site: name, id } = params;
    council.sites.pairing(&name)?;

    let reason = "a council's id has 64 hex digits; copy it from `roundel council` at a member";
    let id: Id = (id.trim().to_ascii_lowercase().parse()).map_err(|_| Failure::params(reason))?;
    let mut found = Ok(None);
    for _ in 0..HELLO_ATTEMPTS {
        found = council.sites.council_of(&name).await;
        if found.as_ref().ok() == Some(&Some(id)) {
            let keys = council.prepare_seat().await?;
            council.enter_council((id, &keys), None, context).await?;
            return Ok(CouncilId { id: id.to_string() });
        }
        council
            .service
            .without_permit(council.service.sleep(HELLO_PAUSE))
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
    council: CouncilDriver<'_>,
    params: Leave,
    context: &CallContext,
) -> method::Outcome<CouncilId> {
    refuse_dry_run(context)?;
    let _editing = council.edit().await;
    let id = council.membership()?.id;
    if !params.force {
        let advise = |failure: Failure| {
            let reason = format!(
                "{}. To leave without the others, add --force",
                failure.reason()
            );
            Failure::new(Code::Unavailable, reason)
        };
        council.resign().await.map_err(advise)?;
    }
    let slot = slot(Kind::Council, &id.to_string());
    council.service.define(vec![(slot, None)], context).await?;
    // Rows that remain are removed when the ring founds or joins a council.
    let _ = council.clear_rows(id).await;
    Ok(CouncilId { id: id.to_string() })
}

async fn move_council(
    council: CouncilDriver<'_>,
    params: Move,
    context: &CallContext,
) -> method::Outcome<Moved> {
    refuse_dry_run(context)?;
    let Move {
        admit,
        r#as: name,
        dismiss,
        agree,
        resume,
    } = params;
    let action = match (admit, name, dismiss, agree, resume) {
        (Some(site), name, None, None, false) => {
            Action::Move(Subject::Admit(council.applicant(&site, name).await?))
        }
        (None, None, Some(name), None, false) => Action::Move(Subject::Dismiss(name)),
        (None, None, None, Some(number), false) => Action::Agree(number),
        (None, None, None, None, true) => {
            council.query(Query::Resume).await?;
            return Ok(Moved::Resumed { resumed: true });
        }
        _ => {
            return Err(Failure::params(
                "move_council takes one of 'admit' (with 'as'), 'dismiss', 'agree' and \
                     'resume'; give exactly one",
            ));
        }
    };
    match council.decide(action).await?.outcome {
        Outcome::Counted {
            motion,
            agreed,
            needed,
        } => Ok(Moved::Counted {
            agreed: agreed as u64,
            motion,
            needed: needed as u64,
            passed: agreed >= needed,
        }),
        _ => Err(unexpected_reply()),
    }
}

impl CouncilDriver<'_> {
    /// Waits until no other call changes the membership.
    async fn edit(&self) -> MutexGuard<'_, ()> {
        self.service.without_permit(self.state.editing.lock()).await
    }

    fn check_outside(&self) -> Result<(), Failure> {
        self.council_id().map_or(Ok(()), |id| {
            Err(Failure::params(format!(
                "this ring is already in the council {id}; run `roundel council leave` first"
            )))
        })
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

    /// Has this site's seat removed, and waits until another member has that decision.
    async fn resign(&self) -> Result<(), Failure> {
        let state = self.council_state().await?.state;
        if state.is_some_and(|it| it.name.is_some() && it.sites.len() > 1) {
            self.decide(Action::Leave).await?;
            self.query(Query::Confirmation).await?;
        }
        Ok(())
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
