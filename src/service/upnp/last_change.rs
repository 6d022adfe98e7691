//! The variable `LastChange` of the service `Bucket`: the keys that one subscriber may read.
//!
//! The publisher asks for the next value once the previous one is on its way. So a slow subscriber
//! skips values, holds one page of keys at most, and ends on the latest value of each key.
//!
//! Events are not encrypted, and any account on the subscriber's host may take over their port. A
//! subscriber without a link therefore gets only what a guest may read, whatever its other rights.
//!
//! Source: UPnP AV RenderingControl:1 §2.3.1 (LastChange).

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::FutureExt;

use roundel_base::access::Caller;
use roundel_base::limit;
use roundel_script::BoxFuture;
use roundel_wire::xml::{Element, attribute_bytes, is_xml_char};

use crate::call::ExecuteError;
use crate::context::CallContext;
use crate::follow::{Change, Changes, Follower};
use crate::method::Outcome;
use crate::quota::Source;
use crate::{Service, race};

const NAMESPACE: &str = "urn:roundel-org:metadata:Bucket";
/// The size of the entries in one event. An event escapes them again, and must stay below the
/// 64 KiB that control points commonly accept.
const ENTRIES_BYTES_MAX: usize = 16 * 1_024;
/// The size of an entry besides the values of its attributes.
const ENTRY_BYTES: usize = 48;
/// A larger value is left out of its entry.
const VALUE_BYTES_MAX: usize = 4 * 1_024;
/// The time for which a subscriber with one prefix waits for a change in one call.
const WAIT_TIME: Duration = Duration::from_secs(30);
/// Several prefixes are polled in turn, because a wait for each would let one subscriber use up the
/// board's waits. This is the pause for each of them.
const POLL_TIME: Duration = Duration::from_millis(100);
/// The pause after a round in which a call has failed.
const RETRY_TIME: Duration = Duration::from_secs(1);

/// The source of one subscriber's values.
pub struct LastChange {
    service: Service,
    context: CallContext,
    source: Source,
    /// What the subscriber could read at the last check; `None` before the first.
    readable: Option<Vec<String>>,
    /// One for each of those prefixes. The first has the next turn.
    followed: VecDeque<Followed>,
    /// The entries that are not in an event yet.
    entries: VecDeque<Element>,
}

struct Followed {
    prefix: String,
    follower: Follower,
    /// The last step has failed, and the subscriber has been told.
    has_failed: bool,
}

impl LastChange {
    /// The name of the variable.
    pub const NAME: &str = "LastChange";

    pub(super) fn new(service: Service, caller: Caller, address: IpAddr) -> Self {
        let caller = match caller {
            Caller::Limited(..) => caller,
            // Not on the link, so that a prefix which is withdrawn is not reported as a refusal.
            _ => Caller::Stranger { on_link: false },
        };
        LastChange {
            service,
            context: CallContext::of_client(caller, address),
            source: Source::new(address, false, None),
            readable: None,
            followed: VecDeque::new(),
            entries: VecDeque::new(),
        }
    }

    /// Waits for the next value. The first one begins to list the current keys.
    pub fn next_value(&mut self) -> BoxFuture<'_, String> {
        Box::pin(async {
            loop {
                if self.readable.is_some() {
                    self.service.sleep(self.pause()).await;
                }
                self.check_rights();
                self.collect().await;
                self.check_rights();
                if !self.entries.is_empty() {
                    return self.take_event();
                }
            }
        })
    }

    fn pause(&self) -> Duration {
        let pause = match self.followed.iter().any(|it| it.has_failed) {
            _ if !self.entries.is_empty() => Duration::ZERO,
            true => RETRY_TIME.max(POLL_TIME * self.followed.len() as u32),
            false => POLL_TIME * self.followed.len() as u32,
        };
        pause.max(limit::GENA_EVENT_INTERVAL_MIN)
    }

    /// Starts again if the subscriber may now read other prefixes.
    fn check_rights(&mut self) {
        let readable = match self.service.reach(self.context.caller) {
            _ if self.service.is_private() => Vec::new(),
            Some(reach) => Vec::from_iter(reach.prefix.clone()),
            None => self.service.publication().readable_by_guests(),
        };
        if self.readable.as_ref() == Some(&readable) {
            return;
        }
        self.entries.clear();
        if self.readable.is_some() {
            self.entries.push_back(entry("Reset", ""));
        }
        if readable.is_empty() {
            let reason = "this ring is private, and events travel in clear text; use /kv";
            self.entries.push_back(entry("Unavailable", reason));
        }
        self.followed = VecDeque::from_iter(readable.iter().map(|prefix| Followed {
            prefix: prefix.clone(),
            follower: Follower::new(prefix.clone(), false, None),
            has_failed: false,
        }));
        self.readable = Some(readable);
    }

    /// Takes a step for each prefix, until there are enough entries for an event.
    async fn collect(&mut self) {
        let wait = match self.followed.len() == 1 && self.entries.is_empty() {
            true => WAIT_TIME,
            false => Duration::ZERO,
        };
        for _ in 0..self.followed.len() {
            if self.entries.iter().map(size).sum::<usize>() >= ENTRIES_BYTES_MAX {
                return;
            }
            let followed = &mut self.followed[0];
            let was_listing = followed.follower.is_listing();
            let step = async {
                let service = self.service.charged(self.source, None, None);
                let permit = service.begin_work(false).await;
                permit.map_err(ExecuteError::from)?;
                followed.follower.next(&service, &self.context, wait).await
            };
            let Some(step) = race(step, rights_may_change(&self.service)).await else {
                return;
            };
            followed.note(step, was_listing, &mut self.entries);
            self.followed.rotate_left(1);
        }
    }

    fn take_event(&mut self) -> String {
        let (mut instance, mut bytes) = (entry("InstanceID", "0"), 0);
        while let Some(next) = self.entries.pop_front_if(|it| {
            bytes += size(it);
            bytes <= ENTRIES_BYTES_MAX || instance.children.is_empty()
        }) {
            instance.children.push(next);
        }
        let (event, mut text) = (Element::new(NAMESPACE, "Event"), String::new());
        event.with(instance).write(&mut text, "", 0);
        text
    }
}

impl Followed {
    /// Appends the entries of a step.
    fn note(&mut self, step: Outcome<Changes>, was_listing: bool, to: &mut VecDeque<Element>) {
        let had_failed = std::mem::replace(&mut self.has_failed, step.is_err());
        match step {
            Ok(changes) => {
                if changes.whole && !was_listing {
                    to.push_back(entry("Reset", &self.prefix));
                }
                to.extend(changes.items.iter().filter_map(entry_of));
            }
            Err(_) if had_failed => {}
            Err(failure) => {
                // The listing then shows that the ring is back.
                self.follower.restart();
                to.push_back(entry("Unavailable", &failure.reason()));
            }
        }
    }
}

/// Returns when the ring's settings or its access state have changed.
async fn rights_may_change(service: &Service) {
    let env = service.env();
    let (mut program, mut keys) = (env.program.clone(), env.entrance.keys.clone());
    program.mark_unchanged();
    keys.mark_unchanged();
    let program = async { program.changed().await.is_ok() || std::future::pending().await };
    let keys = async { keys.changed().await.is_ok() || std::future::pending().await };
    race(program, keys.map(drop)).await;
}

/// Every entry has the attribute `val`, which the parsers of UPnP AV expect.
fn entry(name: &str, value: &str) -> Element {
    Element::new(NAMESPACE, name).attribute("val", value)
}

/// Returns `None` for a key that XML cannot carry.
fn entry_of(change: &Change) -> Option<Element> {
    let is_xml = |text: &str| text.chars().all(is_xml_char);
    let fits = |text: &str| attribute_bytes(text) <= VALUE_BYTES_MAX && is_xml(text);
    let entry = match (&change.value, &change.value_base64) {
        _ if change.removed => entry("Removed", ""),
        (Some(json), _) if fits(json.get()) => entry("Value", json.get()),
        (_, Some(base64)) if fits(base64) => entry("ValueBytes", base64),
        _ => entry("Changed", ""),
    };
    is_xml(&change.key).then(|| entry.attribute("key", &change.key))
}

fn size(entry: &Element) -> usize {
    let values = entry.attributes.iter().map(|it| attribute_bytes(&it.1));
    ENTRY_BYTES + values.sum::<usize>()
}
