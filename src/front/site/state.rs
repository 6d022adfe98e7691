//! The state of sites on one board. It allocates nothing until a site is defined.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::program::Program;
use roundel_base::site::{CopyStatus, PORT_OFFSET, Share};
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_script::BoxFuture;
use roundel_security::identity::Identity;

use super::Sites;
use super::copier::LastPass;
use super::definition::Definitions;
use super::link::SiteLink;
use super::progress::Progress;
use crate::machine::copy::Memory;
use crate::machine::encrypted;
use crate::wire::{Address, Greeting, Hello, Verdict};

/// What serves an encrypted copy is freed after this time without a request.
const UNUSED_TIME_MAX: Duration = Duration::from_secs(60);

/// The place at which a site is dialled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The addresses of the site, or of its server.
    pub addresses: Vec<Address>,
    /// The ticket for the server.
    pub ticket: Option<Id>,
    /// The boards that may answer.
    pub boards: Vec<Id>,
}

/// The connections of a board to other sites.
pub trait Dialer: Send + Sync {
    /// Returns the port on which this board listens for sites.
    fn port(&self) -> u16;

    /// Returns the identity with which this board signs for its site.
    fn identity(&self) -> Option<Identity>;

    /// Connects, sends a greeting and returns its verdict, or the reason why that failed.
    fn greet(&self, to: Destination, greeting: Greeting) -> BoxFuture<'_, Result<Verdict, String>>;
}

/// The links and copies of one board.
#[derive(Default)]
pub struct SiteFrontEnd {
    /// The most recently parsed program, and its sites.
    parsed: Mutex<(Arc<Program>, Arc<Definitions>)>,
    tables: Mutex<Tables>,
    dialer: OnceLock<Arc<dyn Dialer>>,
    /// Serialises this board's changes of sites, each of which reads a definition first.
    pub(crate) editing: tokio::sync::Mutex<()>,
}

/// The volatile state of all pairings and copies.
#[derive(Default)]
pub(super) struct Tables {
    /// The state of each pairing, by its id.
    pub(super) pairings: BTreeMap<Id, Pairing>,
    /// The status of each copy, by its id.
    pub(super) statuses: BTreeMap<u64, CopyStatus>,
    pub(super) memories: BTreeMap<u64, Memory>,
    pub(super) passes: BTreeMap<u64, LastPass>,
    pub(super) inventory: Inventory,
    /// The reason why this board cannot listen for sites.
    pub(super) listen_error: Option<String>,
    /// Why the router does not forward each port that it was asked to.
    pub(super) mapping_errors: BTreeMap<u16, Option<String>>,
}

/// What this ring has, as this board last listed it.
#[derive(Default)]
pub(super) struct Inventory {
    /// The kinds of keys and the buckets, each with the time of its creation if that is known.
    pub(super) shares: Vec<(Share, u64)>,
    pub(super) due: Option<Time>,
}

/// This board's knowledge of the link to one site.
pub(super) struct Pairing {
    /// The time at which this board learnt of the pairing.
    pub(super) since: Time,
    /// This board's link.
    pub(super) link: Option<Arc<SiteLink>>,
    /// The id and name of the other board that had the link when it was last asked.
    pub(super) holder: Option<(Id, String)>,
    /// The last time at which a board of the ring is known to have had a link.
    pub(super) seen: Option<Time>,
    /// The site's latest hello.
    pub(super) hello: Option<Hello>,
    /// The reason why this board's last attempt failed.
    pub(super) error: Option<String>,
    /// The same for another board.
    pub(super) error_elsewhere: Option<String>,
    /// The last time at which this board stored the site's boards.
    pub(super) learnt: Option<Time>,
    /// The last time at which the site read from its copy.
    pub(super) restore_read: Option<Time>,
    /// The limit that this ring has last announced, in KiB/s.
    pub(super) rate_kib: Option<u32>,
    /// The link stays within one LAN.
    pub(super) is_local: bool,
    /// Of this ring's copies, and of the site's.
    pub(super) progress: [Progress; 2],
    /// The time at which this board began to find out what its new parts lack.
    pub(super) measuring: Option<Time>,
    /// The files of each shared bucket that stay at home, as the site's last pass has found them.
    pub(super) left_out_files: BTreeMap<Share, u64>,
    /// What serves the site's encrypted copy, and when it was last asked.
    pub(super) serving: (Arc<tokio::sync::Mutex<encrypted::Memory>>, Time),
}

impl Tables {
    pub(super) fn pairing(&mut self, id: Id, now: Time) -> &mut Pairing {
        self.pairings.entry(id).or_insert_with(|| Pairing {
            since: now,
            link: None,
            holder: None,
            seen: None,
            hello: None,
            error: None,
            error_elsewhere: None,
            learnt: None,
            restore_read: None,
            rate_kib: None,
            is_local: false,
            progress: Default::default(),
            measuring: None,
            left_out_files: BTreeMap::new(),
            serving: (Arc::default(), now),
        })
    }
}

impl Pairing {
    /// Returns this board's link, once the site has sent its hello.
    pub(super) fn open_link(&self) -> Option<&Arc<SiteLink>> {
        self.link.as_ref().filter(|link| link.is_open())
    }

    pub(super) fn free_unused(&self, now: Time) {
        let (memory, used) = &self.serving;
        if now.since(*used) >= UNUSED_TIME_MAX
            && let Ok(mut memory) = memory.try_lock()
        {
            memory.shrink();
        }
    }

    pub(super) fn is_linked(&self) -> bool {
        self.open_link().is_some() || self.holder.is_some()
    }

    /// Returns the time since which the ring has had no link, as far as this board knows.
    pub(super) fn unlinked_since(&self) -> Time {
        self.seen.unwrap_or(self.since)
    }
}

impl Sites<'_> {
    /// Gives the service the means to reach other sites. Only the first call counts.
    pub fn reach_sites_with(&self, dialer: Arc<dyn Dialer>) {
        let _ = self.state.dialer.set(dialer);
    }

    pub(crate) fn dialer(&self) -> Option<&dyn Dialer> {
        self.state.dialer.get().map(Arc::as_ref)
    }

    pub(super) fn site_port(&self) -> u16 {
        let default = self
            .service
            .env()
            .endpoint
            .port()
            .saturating_add(PORT_OFFSET);
        self.dialer().map_or(default, Dialer::port)
    }

    /// Returns the sites and copies of the current program.
    pub(crate) fn definitions(&self) -> Arc<Definitions> {
        let program = self.service.env().program.borrow();
        let mut parsed = lock(&self.state.parsed);
        let (source, definitions) = &mut *parsed;
        if !Arc::ptr_eq(source, &program) {
            (*source, *definitions) = (program.clone(), Arc::new(Definitions::read(&program)));
        }
        definitions.clone()
    }

    pub(super) fn tables(&self) -> MutexGuard<'_, Tables> {
        lock(&self.state.tables)
    }

    /// Calls `work` with this board's knowledge of a pairing.
    pub(super) fn with_pairing<T>(&self, id: Id, work: impl FnOnce(&mut Pairing) -> T) -> T {
        let now = self.service.now().time;
        work(self.tables().pairing(id, now))
    }
}
