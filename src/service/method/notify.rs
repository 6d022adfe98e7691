//! The methods for notifications. `service/notify` implements them.

use super::{Method, Param, Run, Scope, Takes};

/// A method for notifications.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NotifyMethod {
    /// `add_notification`.
    Add,
    /// `get_notifications`.
    List,
    /// `test_notification`.
    Test,
    /// `remove_notification`.
    Remove,
    /// `expect_writes`.
    ExpectWrites,
    /// `get_health`.
    Health,
}

const NAME: &[Param] = &[Param::required("name", "a target's name")];

const fn method(
    name: &'static str,
    op: NotifyMethod,
    params: &'static [Param],
    result: &'static str,
    doc: &'static str,
) -> Method {
    let reads = matches!(op, NotifyMethod::Health);
    let scope = if reads { Scope::Read } else { Scope::Admin };
    let (takes, run) = (Takes::Params(params), Run::Notify(op));
    Method {
        name,
        aliases: &[],
        reads,
        scope,
        takes,
        result,
        doc,
        run,
    }
}

pub(super) const METHODS: &[Method] = &[
    method(
        "get_health",
        NotifyMethod::Health,
        &[],
        "{verdict, problems, alerts: [{code, kind, subject, severity, action, headline, advice, \
         explanation, text, details?}], note, room_mib, file_replicas?, kept_apart?}",
        "Gives the verdict (healthy, degraded or needs_you), the problems and the room for files.",
    ),
    method(
        "add_notification",
        NotifyMethod::Add,
        &[
            Param::required("url", "the URL to send to"),
            Param::optional("name", "that of the service by default"),
            Param::optional("service", "recognised from the URL by default"),
            Param::optional("after_s", "how long a problem must last, 120 by default"),
            Param::optional("certificate", "the SHA-256 of a self-signed certificate"),
        ],
        "{name, service}",
        "Adds or replaces a target for notifications. Only over TLS or on the board itself.",
    ),
    method(
        "get_notifications",
        NotifyMethod::List,
        &[],
        "{targets: [{name, service, host, after_s, delivered_ms, error, exposed}], buckets: \
         [{bucket, every_s, stale}]}",
        "Lists the targets without their URLs, and the buckets that expect writes.",
    ),
    method(
        "test_notification",
        NotifyMethod::Test,
        NAME,
        "{name, next}",
        "Sends a test message.",
    ),
    method(
        "remove_notification",
        NotifyMethod::Remove,
        NAME,
        "{name}",
        "Removes a target.",
    ),
    method(
        "expect_writes",
        NotifyMethod::ExpectWrites,
        &[
            Param::required("bucket", "a bucket's name"),
            Param::required("every_s", "seconds; 0 to stop"),
        ],
        "{bucket}",
        "Makes it a problem if a bucket is not written for this long.",
    ),
];
