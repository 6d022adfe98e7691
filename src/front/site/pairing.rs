//! Pairs two rings: makes invitations, uses them, and answers the greetings of other rings.
//!
//! The inviting ring stores only the SHA-256 of an invitation's secret. The invited ring sends the
//! secret after TLS has proved that it talks to a board that the invitation names.

use std::time::Duration;

use roundel_base::access::{Caller, Scope};
use roundel_base::id::Id;
use roundel_base::program::{Definition, Kind, Slot};
use roundel_base::site::{ADDRESSES_MAX, SITES_MAX, SiteName};
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::method::Outcome;
use roundel_service::program::slot;
use roundel_wire::jsonrpc::Code;

use super::Sites;
use super::definition::{Route, Site, SiteBoards};
use super::method::addresses;
use super::state::Destination;
use crate::params::{AddSite, InviteSite};
use crate::result::{Invited, Paired};
use crate::wire::{Address, Greeting, Invitation, Verdict};

/// The lifetime of an invitation: a week.
pub(super) const INVITATION_TIME_MAX: Duration = Duration::from_secs(7 * 86_400);
/// The time in which a new ticket reaches the server, so that its invitation works at once.
const TICKET_DELAY: Duration = Duration::from_secs(1);
/// The inviting boards open their port only after the invitation is stored, so a connection that
/// fails is repeated for this long.
const JOIN_RETRY_TIME: Duration = Duration::from_secs(3);
/// The pause between those attempts.
const JOIN_PAUSE: Duration = Duration::from_secs(1);
/// The cluster name of a ring whose owner has chosen none.
const CLUSTER_DEFAULT: &str = "roundel";
/// The name that such a ring suggests for itself.
const NAME_DEFAULT: &str = "home";

impl Sites<'_> {
    /// Implements `invite_site`.
    pub(super) async fn invite(
        &self,
        params: &InviteSite,
        context: &CallContext,
    ) -> Outcome<Invited> {
        let name = params.name.clone();
        let own_name = params.r#as.clone().unwrap_or_else(|| self.suggested_name());
        let (mut changes, through) = (Vec::new(), params.through.clone());
        let (addresses, ticket) = match (addresses(&params.reach, self.site_port())?, &through) {
            (Some(addresses), None) => (addresses, None),
            (None, Some(server)) if *server != name => {
                let mut server = self.server(server).await?;
                let key = server
                    .ticket_key
                    .unwrap_or_else(|| Id::from_bytes(self.service.random_secret()));
                server.ticket_key = Some(key);
                changes.push(self.site_change(&server, context)?);
                (server.addresses().to_vec(), Some(Id::of(key.as_bytes())))
            }
            _ => {
                return Err(Failure::params(
                    "an invitation needs either 'reach', the address at which the site reaches \
                     this ring, or 'through', another site that acts as a server; give one",
                ));
            }
        };
        let own_port = self.service.env().endpoint.port();
        if through.is_none() && addresses.iter().any(|it| it.port == own_port) {
            return Err(Failure::params(format!(
                "that is the board's own port, which must never be open to the internet; forward \
                 port {} and name that one",
                self.site_port()
            )));
        }
        self.prepare_pairing(&name, context).await?;
        let reason = "no board's clock is set, so an invitation could not expire; connect the \
                      ring to the internet, and try again";
        let time_ms = self.service.ring_time_ms().await;
        let time_ms = time_ms.ok_or_else(|| Failure::new(Code::Unavailable, reason))?;
        let random = self.service.random_secret();
        let invitation = Invitation {
            secret: *random.first_chunk().expect("it has 32 bytes"),
            name: own_name,
            boards: self.own_ring().await?.1,
            addresses: self.with_lan_address(&addresses, params).await?,
            ticket,
        };
        let route = Route::Invited {
            time_ms,
            addresses,
            through,
        };
        let old = self.definitions().sites.get(&name).cloned();
        let mut site = Site::paired(name, Id::of(&invitation.secret), route, old.as_ref());
        site.set_map_port(params.map_port)?;
        changes.push(self.site_change(&site, context)?);
        self.service.define(changes, context).await?;
        if ticket.is_some() {
            self.service.sleep(TICKET_DELAY).await;
        }
        Ok(Invited {
            expires_s: INVITATION_TIME_MAX.as_secs(),
            invitation: invitation.to_text(),
            name: site.name.to_string(),
        })
    }

    /// Returns the addresses for an invitation. A ring that is still on this LAN tries this board
    /// first, because few routers lead from inside to their own outside address.
    async fn with_lan_address(
        &self,
        outside: &[Address],
        params: &InviteSite,
    ) -> Result<Vec<Address>, Failure> {
        if !params.nearby {
            return Ok(outside.to_vec());
        } else if params.through.is_some() || outside.len() == ADDRESSES_MAX {
            return Err(Failure::params(format!(
                "'nearby' goes with 'reach', and counts as one of its {ADDRESSES_MAX} addresses; \
                 leave it out"
            )));
        }
        let own = Address {
            host: self.service.overview().await?.endpoint.ip().to_string(),
            port: self.site_port(),
        };
        Ok([&[own], outside].concat())
    }

    pub(crate) fn suggested_name(&self) -> SiteName {
        let cluster =
            Some(self.service.env().cluster_name.as_str()).filter(|name| *name != CLUSTER_DEFAULT);
        let name = cluster.and_then(|name| SiteName::new(name).ok());
        name.unwrap_or_else(|| SiteName::new(NAME_DEFAULT).expect("the default name is valid"))
    }

    /// Returns a site that this ring dials directly, and that has offered to act as its server.
    async fn server(&self, name: &SiteName) -> Result<Site, Failure> {
        let site = self.known_site(name)?;
        self.refresh().await;
        let serves = self.with_pairing(site.pairing, |state| {
            let hello = state
                .open_link()
                .and_then(|link| link.peer())
                .or(state.hello.clone());
            hello.is_some_and(|hello| hello.serves)
        });
        match serves && matches!(site.route, Route::Dialled { ticket: None, .. }) {
            true => Ok(site),
            false => Err(Failure::params(format!(
                "site {name} has no link, or is not this ring's server; it must invite this ring \
                 with --reach, and its owner must run `roundel site set NAME --serve`"
            ))),
        }
    }

    /// Checks that the ring can have this site, and raises it.
    async fn prepare_pairing(&self, name: &SiteName, context: &CallContext) -> Result<(), Failure> {
        self.service.check_confirmed()?;
        let sites = self.definitions();
        if sites.sites.len() >= SITES_MAX && !sites.sites.contains_key(name) {
            return Err(Failure::params(format!(
                "a ring may have {SITES_MAX} sites; remove one with `roundel site remove`"
            )));
        }
        if context.dry.is_none() {
            self.service.objects().raise().await?;
        }
        Ok(())
    }

    /// Implements `add_site`.
    pub(super) async fn add(&self, params: &AddSite, context: &CallContext) -> Outcome<Paired> {
        let invitation = Invitation::parse(&params.invitation);
        let invitation = invitation.map_err(|error| Failure::params(error.to_string()))?;
        let (pairing, given) = (Id::of(&invitation.secret), params.name.clone());
        let (name, sites) = (given.clone().unwrap_or(invitation.name), self.definitions());
        let (old, (_, own_boards)) = (sites.sites.get(&name), self.own_ring().await?);
        if invitation.boards.iter().any(|id| own_boards.contains(id)) {
            let reason = "this ring made the invitation itself; use it at the other ring";
            return Err(Failure::params(reason));
        } else if let Some(Site { name, .. }) = sites.by_pairing(pairing) {
            return Err(Failure::params(format!(
                "this invitation was already used here, for site {name}; see `roundel site list`"
            )));
        } else if old.is_some() && given.is_none() {
            return Err(Failure::params(format!(
                "a site {name} exists; choose another name with --name. If this is the same \
                 owner's new ring, add --name {name}, which gives it that site's rights and \
                 copies. On the web page, choose Pair again beside that site"
            )));
        }
        self.prepare_pairing(&name, context).await?;
        let to = Destination {
            addresses: invitation.addresses,
            ticket: invitation.ticket,
            boards: invitation.boards,
        };
        if context.dry.is_none() {
            let (secret, boards) = (invitation.secret, own_boards);
            self.join_site(&to, Greeting::Join { secret, boards })
                .await?;
        }
        let route = Route::Dialled {
            addresses: to.addresses,
            ticket: to.ticket,
        };
        let (site, count) = (Site::paired(name, pairing, route, old), to.boards.len());
        let boards = self.boards_change(&site, to.boards, context)?;
        self.service
            .define(vec![self.site_change(&site, context)?, boards], context)
            .await?;
        Ok(Paired {
            boards: count,
            name: site.name.to_string(),
        })
    }

    async fn join_site(&self, to: &Destination, greeting: Greeting) -> Result<(), Failure> {
        let unavailable = |reason: String| Failure::new(Code::Unavailable, reason);
        let dialer = self.dialer();
        let dialer =
            dialer.ok_or_else(|| unavailable("the board is starting; try again".into()))?;
        let deadline = self.service.now().time + JOIN_RETRY_TIME;
        let verdict = loop {
            match dialer.greet(to.clone(), greeting.clone()).await {
                Err(_) if self.service.now().time < deadline => {
                    self.service.sleep(JOIN_PAUSE).await
                }
                verdict => break verdict,
            }
        };
        let state = match verdict {
            Ok(Verdict::Accepted) => return Ok(()),
            Ok(Verdict::Used) => "was already used by another ring",
            Ok(Verdict::Expired) => "has expired",
            Ok(Verdict::Unknown) => "was withdrawn, or replaced by a newer one",
            Ok(Verdict::Unavailable) => {
                let reason = "the other ring cannot store the pairing now; its owner should see \
                              `roundel status`. Then try again";
                return Err(unavailable(reason.into()));
            }
            Err(error) => {
                let port = to.addresses.last().map_or(0, |address| address.port);
                let remedy = match to.ticket {
                    Some(_) => {
                        "that ring must have a link to its server. Then try again".to_owned()
                    }
                    None => format!(
                        "its router must forward TCP port {port} to one of its boards. Behind \
                         carrier NAT or a second router that cannot work: invite from this side \
                         instead, use an IPv6 address, or meet through a third ring"
                    ),
                };
                return Err(unavailable(format!(
                    "cannot reach the other ring ({error}); {remedy}"
                )));
            }
        };
        Err(Failure::params(format!(
            "this invitation {state}; ask for a new one"
        )))
    }

    /// Judges the greeting of the board with this id. Also returns the pairing if a link follows.
    pub async fn greet_site(&self, board: Id, greeting: Greeting) -> (Verdict, Option<Id>) {
        match greeting {
            Greeting::Join { secret, boards } => {
                (self.admit_site(board, secret, boards).await, None)
            }
            Greeting::Link(pairing) => match self.site(pairing) {
                Some(Site {
                    route: Route::Invited { .. },
                    boards,
                    ..
                }) if boards.contains(&board) => (Verdict::Accepted, Some(pairing)),
                _ => (Verdict::Unknown, None),
            },
        }
    }

    async fn admit_site(&self, board: Id, secret: [u8; 16], boards: Vec<Id>) -> Verdict {
        let pairing = Id::of(&secret);
        if self.site(pairing).is_none() || !boards.contains(&board) {
            return Verdict::Unknown;
        }
        let _editing = self.state.editing.lock().await;
        let Some(site) = self.site(pairing) else {
            return Verdict::Unknown;
        };
        let verdict = judge_join(&site, board, self.service.ring_time_ms().await);
        if verdict != Verdict::Accepted || site.is_paired() {
            return verdict;
        }
        let context = Caller::Site(Scope::Read).into();
        let stored = self.store_site_boards(&site, boards, &context).await;
        stored.map_or(Verdict::Unavailable, |()| Verdict::Accepted)
    }

    pub(super) async fn store_site_boards(
        &self,
        site: &Site,
        boards: Vec<Id>,
        context: &CallContext,
    ) -> Result<(), Failure> {
        self.service
            .define(vec![self.boards_change(site, boards, context)?], context)
            .await
    }

    fn boards_change(
        &self,
        site: &Site,
        boards: Vec<Id>,
        context: &CallContext,
    ) -> Result<(Slot, Option<Definition>), Failure> {
        let (pairing, slot) = (site.pairing, slot(Kind::SiteBoards, site.name.as_str()));
        self.service.definition_change(
            (Kind::SiteBoards, slot),
            &SiteBoards { pairing, boards },
            context,
        )
    }
}

/// Judges a board that knows the secret of a site's invitation. `now_ms` is the ring's clock.
fn judge_join(site: &Site, board: Id, now_ms: Option<u64>) -> Verdict {
    let Route::Invited { time_ms, .. } = site.route else {
        return Verdict::Unknown;
    };
    match now_ms.map(|now_ms| Duration::from_millis(now_ms.saturating_sub(time_ms))) {
        // The first verdict may have been lost.
        _ if site.boards.contains(&board) => Verdict::Accepted,
        _ if site.is_paired() => Verdict::Used,
        None => Verdict::Unavailable,
        Some(age) if age > INVITATION_TIME_MAX => Verdict::Expired,
        Some(_) => Verdict::Accepted,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invitation_admits_one_ring_within_a_week() {
        let route = Route::Invited {
            time_ms: 1_000,
            addresses: Vec::new(),
            through: None,
        };
        let name = SiteName::new("aunt").unwrap();
        let mut site = Site::paired(name, Id::of(b"secret"), route, None);
        let (aunt, other, end_ms) = (Id::of(b"a"), Id::of(b"b"), 1_000 + 7 * 86_400_000);
        assert_eq!(judge_join(&site, aunt, Some(end_ms)), Verdict::Accepted);
        assert_eq!(judge_join(&site, aunt, Some(end_ms + 1)), Verdict::Expired);
        assert_eq!(judge_join(&site, aunt, None), Verdict::Unavailable);
        site.boards = vec![aunt];
        assert_eq!(judge_join(&site, aunt, Some(end_ms + 1)), Verdict::Accepted);
        assert_eq!(judge_join(&site, other, Some(end_ms)), Verdict::Used);
    }
}
