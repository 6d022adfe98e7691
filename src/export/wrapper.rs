//! The exported [`Service`], which is generic over its board. It wraps the concrete service.

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::Value;
use tokio::sync::watch;

use roundel_base::call::{Call, Event, Reply};
use roundel_base::id::Id;
use roundel_base::program::firing::{Firing, Misfire};
use roundel_base::time::Now;
use roundel_council::CouncilDriver;
use roundel_decube::Deltas;
use roundel_etcd::EtcdServer;
use roundel_media::{MediaServer, UpdateId};
use roundel_proto::ssdp::SharedDevice;
use roundel_security::identity::Signer;
use roundel_service::call::{CallOptions, Client, ExecuteError};
use roundel_service::certificate::Imported;
use roundel_service::duplex::DuplexAnswer;
use roundel_service::exchange::{Answer, Fields, Request};
use roundel_service::failover::FailoverState;
use roundel_service::front::frame::{FrameAnswer, FrameRequest};
use roundel_service::http::caller::Entry;
use roundel_service::http::charge::Arrival;
use roundel_service::method::Table;
use roundel_service::quota::Quota;
use roundel_service::stream::{StreamAnswer, StreamRequest};
use roundel_service::web::feed::Subscription;
use roundel_service::{Backend, BoardHandle, Environment, Failure, Publisher};
use roundel_site::wire::{Address, Greeting, Request as SiteRequest, Verdict};
use roundel_site::{Destination, Dialer, Site, SiteLink, Sites};

/// Defines methods that each call the method of the same name on `$part(&self.core)`.
macro_rules! delegate {
    ($part:path => $owner:literal:) => {};
    ($part:path => $owner:literal:
     fn $name:ident($($arg:ident: $type:ty),*) $(-> $result:ty)?; $($rest:tt)*) => {
        #[doc = concat!("See [`", $owner, "::", stringify!($name), "`].")]
        pub fn $name(&self, $($arg: $type),*) $(-> $result)? {
            $part(&self.core).$name($($arg),*)
        }
        delegate!($part => $owner: $($rest)*);
    };
    ($part:path => $owner:literal:
     async fn $name:ident($($arg:ident: $type:ty),*) $(-> $result:ty)?; $($rest:tt)*) => {
        #[doc = concat!("See [`", $owner, "::", stringify!($name), "`].")]
        pub async fn $name(&self, $($arg: $type),*) $(-> $result)? {
            $part(&self.core).$name($($arg),*).await
        }
        delegate!($part => $owner: $($rest)*);
    };
}

/// Handles client requests for one board, with every front end.
#[derive(Clone)]
pub struct Service<B> {
    pub(super) core: roundel_service::Service,
    board: PhantomData<Arc<B>>,
}

impl<B: Backend> Service<B> {
    /// Creates a service with the standard method table.
    pub fn new(board: B, env: Environment) -> Self {
        Service::with_table(board, env, Table::standard())
    }

    /// Creates a service with the given method table.
    pub fn with_table(board: B, env: Environment, table: Table) -> Self {
        Service {
            core: roundel_service::Service::new(
                BoardHandle::new(board),
                env,
                table,
                roundel_node::front_ends(),
            ),
            board: PhantomData,
        }
    }

    /// Sleeps for `duration` on the board's clock.
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + '_ {
        self.core.sleep(duration)
    }

    /// Returns the concrete service, whose interface may change with any release.
    #[doc(hidden)]
    pub fn core(&self) -> &roundel_service::Service {
        &self.core
    }

    delegate! { std::convert::identity => "roundel_service::Service":
        fn quota() -> &Quota;
        async fn execute(client: &Client, call: Call, options: CallOptions)
            -> Result<Reply, ExecuteError>;
        async fn handle_frame(request: FrameRequest, arrival: Arrival) -> FrameAnswer;
        async fn handle_grpc(request: StreamRequest) -> DuplexAnswer;
        fn enter(request: &Request) -> Entry;
        fn is_bounded(from: IpAddr) -> bool;
        fn is_private() -> bool;
        fn precheck_credentials(fields: &Fields) -> Option<Answer>;
        async fn attend_charged(request: &Request, entry: Entry, arrival: Arrival) -> Answer;
        fn too_large(body: &[u8], content_type: &str, location: String) -> Answer;
        fn without_vts(answer: &Answer) -> Option<Answer>;
        async fn handle(request: &Request) -> Answer;
        async fn attend(request: &Request, entry: Entry) -> Answer;
        fn refused(entry: &Entry) -> Option<Answer>;
        fn refuse_with(status: u16, reason: &str) -> Answer;
        async fn handle_stream(request: StreamRequest) -> StreamAnswer;
        fn env() -> &Environment;
        fn imported_certificate() -> &Arc<Imported>;
        fn failover_state() -> &Arc<FailoverState>;
        fn table() -> &Table;
        fn jitter(max: Duration) -> Duration;
        async fn run_due(firing: Firing);
        fn log_misfire(misfire: &Misfire);
        async fn raise_event(event: &str, board: Option<Id>, hops: u8);
        async fn raise_log_event(line: &str, me: Id) -> bool;
        async fn before_leaving();
        async fn after_leaving();
        async fn advise(method: &str, params: &Value) -> Option<Value>;
        fn is_question(body: &[u8]) -> bool;
        async fn handle_relayed(request: Bytes) -> Option<Bytes>;
        fn record_event(now: Now, event: &Event) -> (&'static str, Option<Id>);
        async fn listen(source: IpAddr) -> Option<Subscription>;
        async fn feed();
        fn stop_feed();
    }

    delegate! { Deltas::of => "Deltas":
        fn sign_deltas_with(signer: Box<dyn Signer + Sync>);
    }

    delegate! { EtcdServer::of => "EtcdServer":
        fn disable_etcd();
    }

    delegate! { MediaServer::of => "MediaServer":
        fn media_update_id() -> UpdateId;
        async fn run_media_server(changes: watch::Receiver<()>, publisher: Publisher,
            updated: watch::Sender<()>, announce: &(dyn Fn(&SharedDevice) + Send + Sync));
    }

    delegate! { CouncilDriver::of => "CouncilDriver":
        async fn run_council(council: Id);
        fn council_id() -> Option<Id>;
    }

    delegate! { Sites::of => "Sites":
        async fn copy_from_site(link: &SiteLink);
        async fn greet_site(board: Id, greeting: Greeting) -> (Verdict, Option<Id>);
        async fn answer_site(link: Arc<SiteLink>, number: u32, request: SiteRequest);
        fn site(pairing: Id) -> Option<Site>;
        fn has_sites() -> bool;
        fn expects_sites() -> bool;
        fn report_site_port(error: Option<String>);
        async fn open_site_link(pairing: Id, from: (Id, IpAddr)) -> Result<Arc<SiteLink>, Failure>;
        fn close_site_link(link: &Arc<SiteLink>);
        fn report_site_error(pairing: Id, error: String);
        async fn maintain_site_link(link: &SiteLink);
        fn served_link(ticket: Id) -> Option<Arc<SiteLink>>;
        fn served_rate(pairing: Id) -> Option<u64>;
        fn server_addresses(pairing: Id) -> Option<Vec<Address>>;
        fn carried_groups() -> BTreeSet<String>;
        fn carry_shout(group: &str, content: &Bytes);
        async fn repeat_shout(link: &SiteLink, group: String, content: Bytes);
        fn reach_sites_with(dialer: Arc<dyn Dialer>);
        async fn monitor_sites();
        fn mapped_ports() -> BTreeSet<u16>;
        fn report_port_mapping(port: u16, error: Option<String>);
        async fn online_ring() -> Option<(String, BTreeSet<Id>)>;
        fn dialled_sites() -> BTreeSet<(Id, Vec<String>)>;
        async fn turn_to_dial(pairing: Id) -> Option<Destination>;
        fn receive_council_frame(link: &SiteLink, frame: Bytes);
    }

    roundel_base::renamed! {
        facts => env(&Self) -> &Environment;
        moment => jitter(&Self, max: Duration) -> Duration;
        turn_away => precheck_credentials(&Self, fields: &Fields) -> Option<Answer>;
        happened => record_event(&Self, now: Now, event: &Event) -> (&'static str, Option<Id>);
        note_incident => log_misfire(&Self, misfire: &Misfire);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `raise_event`"]
    pub async fn note_event(&self, event: &str, board: Option<Id>, hops: u8) {
        self.raise_event(event, board, hops).await;
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `raise_log_event`"]
    pub async fn note_line(&self, line: &str, me: Id) -> bool {
        self.raise_log_event(line, me).await
    }
}
