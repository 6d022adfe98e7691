//! The messages of the service `etcdserverpb.Watch`.

use bytes::Bytes;

use super::kv::{KeyValue, ResponseHeader};
use super::schema::{Container, Field, Kind, Message, Schema};
use super::schema::{enumerations, kind, messages, oneofs};

messages! {
    /// A client's message on a stream of watches.
    WatchRequest {} + oneof request_union: RequestUnion = "1, 2, 3"

    /// Adds a watch to the stream.
    WatchCreateRequest {
        /// The first key of the range.
        1 key: Bytes = bytes,
        /// The exclusive end. Empty selects `key` alone, and one zero byte all keys from `key` on.
        2 range_end: Bytes = bytes,
        /// The first revision to report, or 0 for the next one.
        3 start_revision: i64 = int64,
        /// Requests a periodic empty response while there are no events.
        4 progress_notify: bool = bool,
        /// Each is a [`FilterType`].
        5 filters: Vec<i32> = enumeration(FilterType) repeated,
        /// Requests each key's state before the event.
        6 prev_kv: bool = bool,
        /// The id that the watch shall have, or 0 to let the server choose.
        7 watch_id: i64 = int64,
        /// Allows the server to split a revision over several responses.
        8 fragment: bool = bool,
    }

    /// Ends one watch of the stream.
    WatchCancelRequest {
        /// The id from the response that confirmed the watch.
        1 watch_id: i64 = int64,
    }

    /// Asks up to which revision the stream has delivered all events.
    WatchProgressRequest {}

    /// The server's message on a stream of watches.
    WatchResponse {
        /// Names the revision after which the client may resume.
        1 header: Option<ResponseHeader> = message,
        /// The watch that this concerns, or -1 for the whole stream.
        2 watch_id: i64 = int64,
        /// Whether this answers a [`WatchCreateRequest`].
        3 created: bool = bool,
        /// Whether the watch has ended.
        4 canceled: bool = bool,
        /// The oldest available revision if the watch needed an older one, otherwise 0.
        5 compact_revision: i64 = int64,
        /// Why the server ended the watch.
        6 cancel_reason: String = string,
        /// Whether the next response continues this revision.
        7 fragment: bool = bool,
        /// In the order of their revisions.
        11 events: Vec<Event> = message repeated,
    }

    /// One change of one key.
    Event {
        /// An [`EventType`].
        1 r#type "type": i32 = enumeration(EventType),
        /// The new state. After a deletion it has only `key` and `mod_revision`.
        2 kv: Option<KeyValue> = message,
        /// The previous state, if it was requested and the key existed.
        3 prev_kv: Option<KeyValue> = message,
    }
}

oneofs! {
    /// The content of a [`WatchRequest`].
    RequestUnion {
        /// Adds a watch.
        1 "create_request" CreateRequest(WatchCreateRequest) = message,
        /// Ends a watch.
        2 "cancel_request" CancelRequest(WatchCancelRequest) = message,
        /// Asks for the stream's progress.
        3 "progress_request" ProgressRequest(WatchProgressRequest) = message,
    }
}

enumerations! {
    /// A kind of event that a watch omits.
    FilterType {
        /// Omits puts.
        0 "NOPUT" Noput,
        /// Omits deletions.
        1 "NODELETE" Nodelete,
    }

    /// What happened to a key.
    EventType {
        /// It was created or overwritten.
        0 "PUT" Put,
        /// It was deleted, or its lease ended.
        1 "DELETE" Delete,
    }
}
