//! The HTTP routes of a front end.

use roundel_script::BoxFuture;

use crate::Service;
use crate::exchange::{Answer, Fields, Request};
use crate::principal::{Principal, Refusal};
use crate::stream::{StreamAnswer, StreamRequest};

type Answering<'a, T> = BoxFuture<'a, Result<T, Refusal>>;
type Handler =
    for<'a> fn(&'a Service, &'a Request, &'a Fields, &'a Principal) -> Answering<'a, Answer>;
type StreamHandler = fn(&Service, StreamRequest) -> Answering<'_, StreamAnswer>;

/// A route whose request is read whole. The core checks its Host and Origin, identifies its sender
/// and charges it. The handler checks the scope.
pub struct Route {
    /// Takes the HTTP method and the path.
    pub matches: fn(&str, &str) -> bool,
    /// Answers the request.
    pub handle: Handler,
    /// The callers that reach the handler.
    pub audience: Audience,
    /// The route also answers at port 80, which otherwise redirects.
    pub serves_port_80: bool,
}

/// The callers that reach the handler of a [`Route`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// The ring's usual clients, except for tokens that are limited to a prefix or a bucket.
    Standard,
    /// Limited tokens too. The handler keeps them within their limits.
    LimitedTokens,
    /// Everyone on the LAN, also in a private ring. The handler shows only what is public.
    Lan,
}

/// A route whose bodies are streamed. Its handler checks the head and authenticates the sender.
pub struct StreamRoute {
    /// Takes the Authorization field and the target.
    pub matches: fn(Option<&str>, &str) -> bool,
    /// Answers the request.
    pub handle: StreamHandler,
    /// Returns whether a request runs to its end even if its client disconnects.
    pub outlives_client: fn(&Request) -> bool,
    /// The handler charges its responses, and ends them with their credentials, by itself.
    pub guards_response: bool,
    /// The core never replaces an error of the handler by one of its own.
    pub has_own_errors: bool,
    /// A connection that begins with such a request gets the names of fields in lower case.
    pub has_lowercase_fields: bool,
}

impl StreamRoute {
    /// Returns a route with every option off.
    pub const fn new(matches: fn(Option<&str>, &str) -> bool, handle: StreamHandler) -> Self {
        StreamRoute {
            matches,
            handle,
            outlives_client: |_| false,
            guards_response: false,
            has_own_errors: false,
            has_lowercase_fields: false,
        }
    }
}
