//! Keeps clients working when a board dies: one address, one certificate and one login for the
//! ring. `proto/board/pair` elects the board that serves them.
//!
//! | Module | Purpose |
//! |---|---|
//! | `setting` | the stored settings |
//! | `method` | `get_failover` and `set_failover` |
//! | `address` | chooses the ring's address, and reports its problems |
//! | `upkeep` | directs the script that holds it, records the holder, and issues the certificate |
//! | `authority` | the certificate authority, with which clients verify every board |
//! | `session` | the owner's sessions at the ring's name or address |

mod address;
pub mod authority;
pub mod method;
mod session;
mod setting;
mod upkeep;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use futures_util::future::join_all;
use rustls::sign::CertifiedKey;
use tokio::sync::{Notify, watch};

use roundel_base::call::{CallError, Overview};
use roundel_base::owner::Credential;
use roundel_base::program::Program;
use roundel_base::sync::lock;
use roundel_base::version::Version;
use roundel_proto::ssdp::link::Prefix;

pub use upkeep::run;

use self::authority::RingAuthority;
use self::setting::{Certificate, LocalCertificate, ring_host};
use crate::Topic;
use crate::certificate::{Authority, is_local};
use crate::setting::Setting;
use crate::{Service, online_others};

/// The ring's name in mDNS.
const LOCAL_NAME: &str = "roundel.local";
/// The line on which the card's script drops the ring's address.
pub const OFF: &str = "off";
/// The boards that get it. Only the lowest ids serve the ring's address.
const BOARDS_MAX: usize = 8;

/// The parts of the node that the failover needs.
pub trait System: Send + Sync {
    /// Returns whether the board answers for `roundel.local`.
    fn has_mdns(&self) -> bool;
    /// Sends a line to the card's script `ring-address`. Returns false if there is no such script.
    fn direct(&self, line: &str) -> bool;
    /// Returns the last result of that script, or `None` if there is no such script.
    fn offer(&self) -> Option<String>;
    /// Returns the subnets of this board's own addresses on the interfaces that are connected. That
    /// of the default route comes first.
    fn networks(&self) -> Vec<Prefix> {
        Vec::new()
    }
    /// Returns whether this board has an address now. With `None`, the script's word counts.
    fn holds(&self, _address: Ipv4Addr) -> Option<bool> {
        None
    }
    /// Generates a private key, as a PKCS#8 document.
    fn generate_key(&self) -> Option<Vec<u8>>;
    /// Returns a certificate authority whose key no other board has had.
    fn share_authority(&self) -> Option<Authority> {
        None
    }
    /// Returns the self-signed certificate of 583784b, if the board still presents it.
    fn old_certificate(&self) -> Option<Vec<u8>> {
        None
    }
    /// Returns the board's certificate for a name or an address.
    fn certificate_for(&self, _host: &str, _ring: &Authority) -> Option<Vec<u8>> {
        None
    }
    /// Returns the owner's current credential.
    fn credential(&self) -> Option<Credential>;
}

/// The state of the failover on one board.
pub struct FailoverState {
    program: watch::Receiver<Arc<Program>>,
    system: OnceLock<Box<dyn System>>,
    certified: Mutex<Option<(Version, Arc<CertifiedKey>)>>,
    /// Held while this board creates an authority.
    authority_lock: tokio::sync::Mutex<()>,
    search: Mutex<address::Search>,
    sessions: Mutex<session::Sessions>,
    /// The store is not open yet, or there is none.
    lacks_store: AtomicBool,
    /// This board is in no ring, or cut off from most of it, so it may lack new S3 keys.
    is_behind: AtomicBool,
    /// Wakes the upkeep.
    changed: Notify,
}

impl FailoverState {
    pub(crate) fn new(program: watch::Receiver<Arc<Program>>) -> Self {
        FailoverState {
            program,
            system: OnceLock::new(),
            certified: Mutex::default(),
            authority_lock: Default::default(),
            search: Mutex::default(),
            sessions: Mutex::default(),
            lacks_store: AtomicBool::default(),
            is_behind: AtomicBool::default(),
            changed: Notify::new(),
        }
    }

    fn program(&self) -> Arc<Program> {
        self.program.borrow().clone()
    }

    fn system(&self) -> Option<&dyn System> {
        self.system.get().map(|it| &**it)
    }

    /// Returns the ring's certificate authority, if it has one.
    pub fn authority(&self) -> Option<Authority> {
        authority::current(&self.program())
    }

    /// Returns the ring's certificate, if it is in use and the authority has not signed it.
    fn certificate_outside(&self, authority: &Authority) -> Option<Vec<u8>> {
        let stored = Certificate::get(&self.program(), "")?;
        let is_signed = stored.authority.is_some() && stored.host.as_deref().is_none_or(is_local);
        let certified = (!is_signed && stored.fits(authority)).then(|| stored.certified())??;
        Some(certified.cert.first()?.to_vec())
    }

    /// Records that requests are served before the store is open, until [`run`] starts.
    pub fn await_store(&self) {
        self.lacks_store.store(true, Ordering::Relaxed);
    }

    /// Returns the reason why this board knows no token or webhook yet.
    pub(crate) fn why_credentials_are_unknown(&self) -> Option<&'static str> {
        (self.lacks_store.load(Ordering::Relaxed) && self.program().entries.is_empty()).then_some(
            "this board is starting or has no working disk, and knows no tokens or webhooks yet; \
             try again, or use another board",
        )
    }

    /// Returns the reason why this board cannot tell whether an S3 key exists. Clients repeat a
    /// request after that, but not after a refusal.
    pub fn why_keys_are_unknown(&self) -> Option<&'static str> {
        let knows_none = self.why_credentials_are_unknown().is_some();
        (knows_none || self.is_behind.load(Ordering::Relaxed)).then_some(
            "this board is starting, has no working disk or is cut off, and may not know this S3 \
             key yet; try again, or see `roundel status`",
        )
    }

    fn has_mdns(&self) -> bool {
        self.system.get().is_some_and(|it| it.has_mdns())
    }

    /// Returns whether a host without a port is the ring's address.
    pub(crate) fn is_ring_address(&self, host: &str) -> bool {
        ring_host(&self.program()).is_some_and(|it| is_same_host(host, &it))
    }

    /// Returns the ring's certificate, if it is for the name that a client has asked for, or else
    /// for the address to which it has connected.
    pub fn certificate_for(&self, name: Option<&str>, local: IpAddr) -> Option<Arc<CertifiedKey>> {
        let program = self.program();
        let version = Certificate::version(&program, "")?;
        let is_wanted = match name {
            Some(name) if is_same_host(name, LOCAL_NAME) => {
                LocalCertificate::get(&program, "").is_some()
            }
            Some(name) => self.is_ring_address(name),
            None => self.is_ring_address(&local.to_string()),
        };
        let stored = is_wanted.then(|| Certificate::get(&program, ""))??;
        // Until it is reissued, each board's own certificate is one that clients can verify.
        if authority::current(&program).is_some_and(|it| !stored.fits(&it)) {
            return None;
        }
        let mut certified = lock(&self.certified);
        if certified.as_ref().is_none_or(|it| it.0 != version) {
            *certified = Some((version, Arc::new(stored.certified()?)));
        }
        certified.as_ref().map(|it| it.1.clone())
    }

    /// Waits until [`Self::certificate_for`] or [`Self::authority`] may return something else.
    pub async fn certificate_changed(&self) {
        let mut program = self.program.clone();
        program.mark_unchanged();
        if program.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// Handles a member that has gone offline.
    pub fn on_member_offline(&self) {
        self.changed.notify_one();
    }

    /// Handles a member that has come online.
    pub fn on_member_online(&self) {
        lock(&self.sessions).on_member_online();
        self.changed.notify_one();
    }
}

fn is_same_host(sent: &str, known: &str) -> bool {
    sent.strip_suffix('.')
        .unwrap_or(sent)
        .eq_ignore_ascii_case(known)
}

/// The failover of a service's ring.
pub(crate) struct Failover<'a> {
    service: &'a Service,
    state: &'a FailoverState,
}

impl<'a> Failover<'a> {
    pub(crate) fn new(service: &'a Service) -> Self {
        let state = service.failover_state();
        Failover { service, state }
    }

    /// Returns the ring's certificate authority.
    pub(crate) fn authority(&self) -> RingAuthority<'a> {
        RingAuthority(self.service)
    }

    /// Answers a relayed request, if it is one of this module.
    pub(crate) fn answer(&self, request: &[u8]) -> Option<Bytes> {
        if let Some(answer) = self.authority().answer(request) {
            return Some(answer);
        }
        if Topic::Address.payload(request).is_some() {
            let id = self.reaches_address().then_some(self.service.env().id);
            return serde_json::to_vec(&id).ok().map(Bytes::from);
        }
        let list = serde_json::from_slice(Topic::Sessions.payload(request)?).ok()?;
        lock(&self.state.sessions).merge(self.service.now().time, list);
        Some(Bytes::new())
    }

    fn script_report(&self) -> Option<String> {
        self.state.system.get()?.offer()
    }

    /// Sends a request to the other online members, and returns their answers.
    async fn ask_members(&self, overview: &Overview, request: Bytes) -> Vec<Bytes> {
        let others = online_others(overview).take(BOARDS_MAX);
        let calls = others.map(|it| self.service.board.relay(it.id, request.clone()));
        let replies = join_all(Vec::from_iter(calls)).await;
        replies.into_iter().flatten().collect()
    }

    /// Stores or removes a setting in the board's own name.
    pub(crate) async fn store<T: Setting>(&self, value: Option<T>) -> Result<(), CallError> {
        self.service.settings().replace(value).await
    }

    /// Gives `roundel.local` the ring's certificate at the first claim. In a ring that was claimed
    /// by an older release, clients may have pinned a board's key there.
    pub(crate) async fn on_first_claim(&self) {
        // The owner's browser has accepted this board's certificate, which then stays the same.
        let _ = self.authority().ensure().await;
        if self.state.has_mdns() {
            // Without it, the name keeps the certificates of the boards.
            let _ = self.store(Some(LocalCertificate {})).await;
        }
    }
}
