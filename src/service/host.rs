//! The part of the service that sites, the council and notifications may use.

use std::sync::MutexGuard;
use std::time::Duration;

use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, CallError, Overview, Reply};
use roundel_base::object::BucketName;
use roundel_base::program::{Author, Definition, Slot};
use roundel_base::rng::Rng;
use roundel_base::time::Now;
use roundel_proto::object::Objects;
use roundel_wire::jsonrpc::Request;

use crate::call::Denial;
use crate::context::CallContext;
use crate::file::{FileError, Histories, ServiceRing};
use crate::health::Health;
use crate::method::Outcome;
use crate::quota::Source;
use crate::setting::Settings;
use crate::{Environment, Failure, Service};

/// Defines methods that each call the method of the same name on `self.$part()`.
macro_rules! delegate {
    ($vis:vis, $part:ident:) => {};
    ($vis:vis, $part:ident: $(#[$doc:meta])*
     fn $name:ident($($arg:ident: $type:ty),*) $(-> $result:ty)?; $($rest:tt)*) => {
        $(#[$doc])*
        $vis fn $name(&self, $($arg: $type),*) $(-> $result)? {
            self.$part().$name($($arg),*)
        }
        delegate!($vis, $part: $($rest)*);
    };
    ($vis:vis, $part:ident: $(#[$doc:meta])*
     async fn $name:ident($($arg:ident: $type:ty),*) $(-> $result:ty)?; $($rest:tt)*) => {
        $(#[$doc])*
        $vis async fn $name(&self, $($arg: $type),*) $(-> $result)? {
            self.$part().$name($($arg),*).await
        }
        delegate!($vis, $part: $($rest)*);
    };
}
pub(crate) use delegate;

/// A handle on the board, its clock, its program and its events. It hides the state of the other
/// features.
pub(crate) struct Host<'a>(&'a Service);

impl<'a> Host<'a> {
    pub(crate) fn new(service: &'a Service) -> Self {
        Host(service)
    }

    fn service(&self) -> &Service {
        self.0
    }

    pub(crate) async fn call(&self, call: Call) -> Result<Reply, CallError> {
        self.0.board.call(call).await
    }

    delegate! { pub(crate), service:
        fn env() -> &Environment;
        async fn overview() -> Result<Box<Overview>, CallError>;
        fn objects() -> Objects<ServiceRing>;
        fn health() -> Health<'_>;
        fn settings() -> Settings<'_>;
        fn histories() -> Histories<'_>;
        fn is_bucket_marked(bucket: &BucketName) -> bool;
        async fn mark_bucket(bucket: &BucketName, is_public: bool, context: &CallContext)
            -> Result<(), Failure>;
        fn check_writable(bucket: &BucketName) -> Result<(), FileError>;

        fn now() -> Now;
        async fn sleep(duration: Duration);
        async fn ring_time_ms() -> Option<u64>;
        async fn write_time_ms() -> u64;
        fn rng() -> MutexGuard<'_, Rng>;
        fn jitter(max: Duration) -> Duration;
        fn random_secret() -> [u8; 32];

        fn check_confirmed() -> Result<(), Failure>;
        fn author(context: &CallContext) -> Result<Author, Failure>;
        async fn define(changes: Vec<(Slot, Option<Definition>)>, context: &CallContext)
            -> Result<(), Failure>;
        async fn raise_text_event(event: &str, text: &str);

        fn authorize(caller: Caller, needed: Scope) -> Result<(), Denial>;
        fn granted_scope(caller: Caller) -> Scope;
        fn refuse_secret(method: &str) -> Result<(), Failure>;
        async fn run_waiting(wait: impl Future<Output = Result<(), Failure>>)
            -> Result<(), Failure>;
    }

    pub(crate) async fn without_permit<T>(&self, run: impl Future<Output = T>) -> T {
        self.0.without_permit(run).await
    }

    /// Runs a request of `bytes` bytes within the limits of its source.
    pub(crate) async fn run_request(
        &self,
        (source, bytes): (Source, usize),
        request: &Request<'_>,
        context: &CallContext,
    ) -> Outcome {
        let service = self.0.charged(source, None, None);
        service.0.retain_bytes(bytes);
        service.0.begin_work(false).await?;
        service.0.run_on_boards(request, context).await
    }
}
