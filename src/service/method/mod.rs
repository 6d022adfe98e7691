//! The methods of JSON-RPC. A method is one row and one typed function, in the file of its subject.
//!
//! ```text
//! methods! {
//!     /// Removes a target.
//!     remove_notification: Admin, Ring, ChangesUnlessDry, Plain;
//! }
//!
//! async fn remove_notification(notifier: Notifier<'_>, params: Target, context: &CallContext)
//!     -> Outcome<Named>
//! ```
//!
//! The function's arguments are a [`Part`] of the service, its [`Params`] and the call's context.
//! The command line reads the result with the same type. The GET form, ring messages at `/chord`,
//! `rpc.discover` and the reference page all derive from the rows and the types.
//!
//! The files here have the methods that are a call on the board, or need only its environment.
//!
//! Source: the thirteen messages of Chord over ZeroMQ and Round's native methods.

mod argument;
pub mod bucket;
mod calls;
pub mod check;
pub mod health;
pub mod key;
mod label;
pub mod machine;
pub mod merge;
pub mod message;
pub(crate) mod openrpc;
mod params;
pub mod peer;
pub mod result;
pub mod ring;
pub mod state;
pub mod stats;
pub mod strong;
mod table;
pub mod transaction;
pub mod update;

use schemars::{JsonSchema, Schema, SchemaGenerator};

pub use argument::{Argument, Prefix, Raw, Required, Seconds, StoredValue, check_range, within};
pub use bucket::{check_value_size, value as put_value};
pub use calls::CallOptions;
pub(crate) use calls::Calls;
pub(crate) use label::{Label, labels};
pub use params::{Args, Param, Params, Takes, parse_message};
pub(crate) use params::{PARSED_PARAMS_MAX, trim_params};
pub use result::{encode_result, unexpected_reply};
pub use roundel_base::access::Scope;
pub use roundel_script::BoxFuture;
pub use table::Table;

use crate::context::CallContext;
pub use crate::failure::Outcome;
use crate::{Environment, Service};

/// Defines `METHODS`, the rows of a file. A row is its documentation, the name of its function, and
/// its [`Scope`], [`Domain`], [`Effect`] and [`Secrecy`].
#[macro_export]
macro_rules! methods {
    ($(
        $(#[doc = $doc:literal])+
        $function:ident $(as $name:literal)?:
            $scope:ident, $domain:ident, $effect:ident, $secrecy:ident;
    )+) => {
        pub(crate) const METHODS: &[$crate::method::Method] = &[$($crate::method::Method {
            name: [$($name,)? stringify!($function)][0],
            scope: $crate::method::Scope::$scope,
            domain: $crate::method::Domain::$domain,
            effect: $crate::method::Effect::$effect,
            secrecy: $crate::method::Secrecy::$secrecy,
            doc: concat!($($doc),+).trim_ascii(),
            signature: || $crate::method::Signature::of($function),
            start: |service, method, args, context| {
                Box::pin(async move {
                    let part = $crate::method::Part::of(service, method);
                    let params = $crate::method::Params::read(args)?;
                    $crate::method::encode_result(&$function(part, params, context).await?)
                })
            },
        }),+];
    };
}

/// A JSON-RPC method.
#[derive(Clone, Copy)]
pub struct Method {
    /// The method's name.
    pub name: &'static str,
    /// The scope that a caller needs. With `read`, the method may be called by GET.
    pub scope: Scope,
    pub domain: Domain,
    pub effect: Effect,
    pub secrecy: Secrecy,
    /// A description for users.
    pub doc: &'static str,
    /// Returns the types of the function.
    pub signature: fn() -> Signature,
    /// Parses the arguments, runs the function, and encodes its result.
    pub start: Start,
}

type Start = for<'a> fn(
    &'a Service,
    &'static Method,
    &'a Args<'a>,
    &'a CallContext,
) -> BoxFuture<'a, Outcome>;

impl Method {
    /// Returns the parameters that the method accepts.
    pub fn takes(&self) -> Takes {
        (self.signature)().takes
    }

    /// Returns whether the method may be called by GET.
    pub fn allows_get(&self) -> bool {
        self.scope == Scope::Read
    }

    pub(crate) fn changes(&self) -> bool {
        self.effect != Effect::Reads
    }
}

/// The data that a method works on. It decides what a token with a key prefix or a bucket may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Domain {
    /// The ring as a whole. A limited token is refused.
    Ring,
    /// Calls on the board. Each is checked against the token's limits and the published keys.
    Board,
    /// Files. Above the scope `read`, the parameter `bucket` is checked against the token's limits.
    /// A function with the scope `read` checks each bucket itself, because it may be public.
    Files,
}

/// The changes that a method makes. Those of an administrator are audited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The method itself changes nothing. A job may call other methods that do.
    Reads,
    /// A dry run simulates the method's calls on the board, or else skips the method.
    Changes,
    /// A dry run calls the function, which must then check the context and change nothing.
    ChangesUnlessDry,
    /// As `Changes`, and the method may end the credentials of its own caller.
    ReplacesKey,
}

/// The connections over which a method may be called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secrecy {
    /// Any connection that the ring accepts.
    Plain,
    /// The method takes or returns a secret. It runs only over TLS or on the board itself, and is
    /// never forwarded.
    Secret,
}

/// The types of a method's function.
pub struct Signature {
    pub takes: Takes,
    /// Returns the schema of the result.
    pub result: fn(&mut SchemaGenerator) -> Schema,
}

impl Signature {
    /// Returns the types of a function, without calling it.
    pub fn of<A, P: Params, R: JsonSchema, F: Future<Output = Outcome<R>>>(
        _: impl Fn(A, P, &'static CallContext) -> F,
    ) -> Self {
        Signature {
            takes: P::TAKES,
            result: R::json_schema,
        }
    }
}

/// The part of the service that a method's function works with.
pub trait Part<'a> {
    /// Returns the part for one call of a method.
    fn of(service: &'a Service, method: &'static Method) -> Self;
}

impl<'a> Part<'a> for &'a Service {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        service
    }
}

impl<'a> Part<'a> for &'a Environment {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        service.env()
    }
}
