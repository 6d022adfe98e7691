//! The ring's part in a council: its methods, and the tasks that run `src/council`.
//!
//! A definition of the program names the council, so every board knows of it. One board *drives*:
//! it runs the state machine, and stores its rows in the strong keys. The other boards pass it the
//! frames of their links and the queries of their clients. Clients wait at their own board.
//!
//! | Module | Purpose |
//! |---|---|
//! | `state` | the council's state on this board |
//! | `page` | selects entries for a read or a watch, and renders them |
//! | `exchange` | the requests between the boards of the ring |
//! | `driver` | chooses the driving board, and runs the machine there |
//! | `store` | the machine's rows in the strong keys |
//! | `seat` | keeps the keys of the ring's seat current |
//! | `report` | the result of `get_council`, and the problems for `status` |
//! | `entry`, `membership` | the JSON-RPC methods |
//! | `decision` | waits for a change to be decided, and explains its outcome |
//!
//! The council's keys have their own namespace, because clients may already use any prefix of the
//! ring's keys.

mod decision;
mod driver;
mod entry;
mod exchange;
mod membership;
mod page;
mod report;
mod seat;
mod state;
mod store;

pub(crate) use state::CouncilState;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_script::BoxFuture;

use crate::context::CallContext;
use crate::host::{Host, delegate};
use crate::method::{Args, CouncilMethod, Outcome};
use crate::program::to_json;
use crate::site::{SiteLink, Sites};
use crate::{Failure, Service};

/// This board's part in the ring's council.
pub(crate) struct CouncilDriver<'a> {
    host: Host<'a>,
    sites: Sites<'a>,
    state: &'a CouncilState,
}

impl Service {
    pub(crate) fn council(&self) -> CouncilDriver<'_> {
        let (host, sites, state) = (Host::new(self), self.sites(), &self.shared.council);
        CouncilDriver { host, sites, state }
    }

    delegate! { pub, council:
        /// Takes this board's part in a council, for as long as the ring is in it.
        async fn run_council(council: Id);
        /// Queues a council frame that a link has received, if both sites are in the same council.
        fn receive_council_frame(link: &SiteLink, frame: Bytes);
        /// Returns the id of the ring's council.
        fn council_id() -> Option<Id>;
    }
}

impl CouncilDriver<'_> {
    /// Runs a method of `method/council`. Boxed, so that the futures of other calls stay small.
    pub(crate) fn run_method<'a>(
        &'a self,
        op: CouncilMethod,
        args: &'a Args<'a>,
        context: &'a CallContext,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            match op {
                CouncilMethod::GetEntry => self.get_entry(args, context).await,
                CouncilMethod::ListEntries => self.list_entries(args, context).await,
                CouncilMethod::WatchEntries => self.watch_entries(args, context).await,
                CouncilMethod::GetProof => self.get_proof(args).await,
                CouncilMethod::GetCouncil => self.get_council().await,
                _ if context.dry.is_some() => Err(Failure::params(
                    "a change of the council has no dry run; run it for real",
                )),
                CouncilMethod::PutEntry | CouncilMethod::RemoveEntry => {
                    self.write_entry(args, op == CouncilMethod::PutEntry).await
                }
                _ => to_json(&self.change_membership(op, args, context).await?),
            }
        })
    }
}
