//! The parameters of the methods that add definitions.

use std::sync::Arc;

use roundel_base::limit;
use roundel_base::object::BucketName;
use roundel_wire::jsonrpc::Json;

use crate::method::{Argument, Outcome, Raw};
use crate::{Failure, params};

/// The maximum length of a name, in characters.
const NAME_CHARS_MAX: usize = 64;

/// The longest time limit of a run, in milliseconds.
pub(crate) const TIMEOUT_MS_MAX: u64 = limit::SCRIPT_TIME_MAX.as_millis() as u64;

/// The name of a new definition.
pub(crate) struct DefinitionName(pub(crate) Arc<str>);

impl DefinitionName {
    pub(super) fn new(name: &str) -> Outcome<Self> {
        let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        if name.is_empty() || name.len() > NAME_CHARS_MAX || !name.chars().all(fits) {
            return Err(Failure::params(format!(
                "parameter 'name' must be 1 to {NAME_CHARS_MAX} characters from a to z, digits, \
                 '-' and '_'; choose another one"
            )));
        }
        Ok(DefinitionName(name.into()))
    }
}

impl Argument for DefinitionName {
    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        DefinitionName::new(&Option::<String>::read(name, value)?.unwrap_or_default())
    }
}

params! {
    pub(crate) struct NewMethod {
        /// 1 to 64 letters, digits, '-' and '_'
        name: DefinitionName,
        /// JavaScript that defines a function of that name
        code: String,
        /// "js"
        lang: Option<String>,
        /// alias of lang
        language: Option<String>,
        /// "none" or "base64"
        enc: Option<String>,
        /// alias of enc
        encoding: Option<String>,
        /// time limit of a run in milliseconds, 1000 by default
        timeout: Option<u64> = 1..=TIMEOUT_MS_MAX,
        /// true: allow concurrent calls on a board
        parallel: bool,
        /// the scope that a caller needs, "read" or "write"
        scope: Option<String>,
        /// the scope that the script runs with, regardless of the caller: "read" or "write"
        grant: Option<String>,
        /// true: keep the definition but do not run it
        paused: bool,
    }

    pub(crate) struct NewTimer {
        /// 1 to 64 letters, digits, '-' and '_'
        name: DefinitionName,
        /// milliseconds
        duration: Raw as "integer",
        /// true: repeat
        r#loop: bool,
        /// a time of day like "07:30", instead of duration
        at: Option<String>,
        /// an IANA name or a POSIX rule; UTC by default
        zone: Option<String>,
        /// the method to call
        method: Option<String>,
        /// its parameters
        params: Raw,
        /// "?" (one board), "*" (each) or a board's id
        dest: Option<String>,
        /// true: restart a run that was interrupted
        retry: bool,
        /// "both", "majority" or "lock"
        split: Option<String>,
        /// true: keep the definition but do not run it
        paused: bool,
        /// with at: days like "mon-fri" or ["sat", "sun"]
        weekdays: Raw,
    }

    pub(crate) struct NewTrigger {
        /// 1 to 64 letters, digits, '-' and '_'
        name: DefinitionName,
        /// a key prefix; "" for all keys
        prefix: Option<String>,
        /// an event, instead of prefix
        event: Option<String>,
        /// true: also run for keys that already exist
        sweep: bool,
        /// true: run for every value of a key, in order
        each: bool,
        /// true: also run when a key's ttl expires
        expired: bool,
        /// the method to call
        method: Option<String>,
        /// its parameters
        params: Raw,
        /// "?" (one board), "*" (each) or a board's id
        dest: Option<String>,
        /// true: restart a run that was interrupted
        retry: bool,
        /// "both", "majority" or "lock"
        split: Option<String>,
        /// true: keep the definition but do not run it
        paused: bool,
        /// a bucket: watch its files instead of keys
        bucket: Option<BucketName>,
    }

    pub(crate) struct NewRoute {
        /// a method, timer, trigger or event
        src: String,
        /// [cluster.][node.]method
        dest: String,
        /// a name; replaces an existing route of that name
        name: Option<String>,
        /// "pipe" (return the destination's result) or "event" (ignore it)
        r#type: Option<String>,
        /// a JavaScript expression using result and params
        cond: Option<String>,
        /// {name: a JavaScript expression using result and params}
        params: Raw,
        /// true: keep the definition but do not run it
        paused: bool,
    }

    pub(crate) struct NewAlias {
        /// 1 to 64 letters, digits, '-' and '_'
        name: DefinitionName,
        /// the method to call
        method: String,
        /// parameters to add to each call
        defaults: Raw,
        /// true: keep the definition but do not run it
        paused: bool,
    }

    pub(crate) struct NewDevice {
        /// 1 to 64 letters, digits, '-' and '_'
        name: DefinitionName,
        /// the device's base URL
        url: Option<String>,
        /// the USN of a UPnP device, instead of url
        usn: Option<String>,
        /// {name: text}, sent with each request and never shown
        headers: Raw as "object",
        /// true: keep the definition but do not run it
        paused: bool,
        /// for Digest or Basic authentication; never shown
        user: Option<String>,
        /// the user's password; never shown
        password: Option<String>,
        /// SHA-256 fingerprint of the only certificate to accept; never shown
        certificate: Option<String>,
    }
}
