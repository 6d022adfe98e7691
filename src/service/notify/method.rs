//! The methods for notifications.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Service;
use crate::method::Method;
use roundel_base::health::SecretKind;
use roundel_base::object::BucketName;
use roundel_base::program::{Definition, Slot};
use roundel_wire::device::url::Url;
use roundel_wire::jsonrpc::Code;

use super::Notifier;
use super::definition::{Expectation, TARGETS_MAX, Target};
use super::format::{Event, Format};
use crate::context::CallContext;
use crate::method::result::{InBucket, Named};
use crate::method::{Outcome, Part};
use crate::program::DefinitionName;
use crate::program::device::{Post, canonical_fingerprint};
use crate::setting::Setting;
use crate::{Failure, methods, params};

const URL_BYTES_MAX: usize = 2_048;
const AFTER_S_DEFAULT: u64 = 120;
const DAY_S: u64 = 86_400;
/// Ends before the clients' own timeouts.
const TEST_TIME_MAX: Duration = Duration::from_secs(12);
const PROBE_TIME_MAX: Duration = Duration::from_secs(3);

methods! {
    /// Adds or replaces a target for notifications. Only over TLS or on the board itself.
    add_notification: Admin, Ring, ChangesUnlessDry, Secret;
    /// Lists the targets without their URLs, and the buckets that expect writes.
    get_notifications: Admin, Ring, Reads, Plain;
    /// Sends a test message.
    test_notification: Admin, Ring, ChangesUnlessDry, Plain;
    /// Removes a target.
    remove_notification: Admin, Ring, ChangesUnlessDry, Plain;
    /// Makes it a problem if a bucket is not written for this long.
    expect_writes: Admin, Ring, ChangesUnlessDry, Plain;
}

params! {
    struct NewTarget {
        /// the URL to send to
        url: String,
        /// that of the service by default
        name: Option<DefinitionName>,
        /// recognised from the URL by default
        service: Option<String>,
        /// how long a problem must last, 120 by default
        after_s: Option<u64> = 1..=7 * DAY_S,
        /// the SHA-256 of a self-signed certificate
        certificate: Option<String>,
    }

    struct OfTarget {
        /// a target's name
        name: String,
    }

    struct ExpectWrites {
        /// a bucket's name
        bucket: BucketName,
        /// seconds; 0 to stop
        every_s: u64 = 0..=400 * DAY_S,
    }
}

/// The result of `add_notification`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Added {
    pub name: String,
    pub service: String,
}

/// The result of `get_notifications`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Notifications {
    pub buckets: Vec<ExpectationView>,
    pub targets: Vec<TargetView>,
}

/// A target, without its URL.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TargetView {
    pub after_s: u64,
    pub delivered_ms: Option<u64>,
    pub error: Option<String>,
    pub exposed: bool,
    pub host: Option<String>,
    pub name: String,
    pub service: String,
}

/// A bucket that expects writes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExpectationView {
    pub bucket: String,
    pub every_s: u64,
    pub stale: bool,
}

/// The result of `test_notification`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Tested {
    pub name: String,
    /// The thing that the owner should check now.
    pub next: String,
}

async fn add_notification(
    notifier: Notifier<'_>,
    params: NewTarget,
    context: &CallContext,
) -> Outcome<Added> {
    notifier.service.check_confirmed()?;
    let (url, mut service) = parse_url(&params)?;
    let certificate = params.certificate.map(|it| canonical_fingerprint(&it));
    let certificate = certificate.transpose()?;
    let is_unknown = service == Format::Webhook && params.service.is_none();
    if is_unknown
        && context.dry.is_none()
        && notifier.is_ntfy(&url, certificate.clone()).await == Some(true)
    {
        service = Format::Ntfy;
    }
    let targets = notifier.definitions().targets;
    let is_free = |name: &String| targets.iter().all(|it| it.name != *name);
    let word = word_of(service);
    let mut names = std::iter::once(word.clone()).chain((2..).map(|it| format!("{word}-{it}")));
    let same = targets.iter().find(|it| it.url == url);
    let name = match (params.name, same) {
        (Some(name), _) => name.0.to_string(),
        (None, Some(same)) => same.name.clone(),
        (None, None) => names.find(is_free).unwrap_or_default(),
    };
    if is_free(&name) && targets.len() >= TARGETS_MAX {
        let reason = format!("a ring has at most {TARGETS_MAX} targets; remove one first");
        return Err(Failure::params(reason));
    }
    let target = Target {
        name,
        id: hex::encode(&notifier.service.random_secret()[..8]),
        url,
        service,
        after_s: params.after_s.unwrap_or(AFTER_S_DEFAULT),
        certificate,
    };
    notifier
        .service
        .settings()
        .set(&target.name, &target, context)
        .await?;
    Ok(Added {
        name: target.name,
        service: word,
    })
}

async fn get_notifications(
    notifier: Notifier<'_>,
    (): (),
    _: &CallContext,
) -> Outcome<Notifications> {
    let exposure = notifier.service.secrets().exposure().await;
    let (definitions, ledger) = (notifier.definitions(), notifier.ledger());
    let targets = definitions.targets.iter().map(|it| {
        let outbox = ledger.outboxes.get(&it.id).cloned().unwrap_or_default();
        TargetView {
            after_s: it.after_s,
            delivered_ms: outbox.delivered_ms,
            error: outbox.error,
            exposed: exposure.has(SecretKind::Target, &it.name),
            host: Url::parse(&it.url).ok().map(|it| it.authority()),
            name: it.name.clone(),
            service: word_of(it.service),
        }
    });
    let buckets = definitions.expectations.iter().map(|it| ExpectationView {
        bucket: it.bucket.clone(),
        every_s: it.every_s,
        stale: ledger.stale.contains_key(&it.bucket),
    });
    Ok(Notifications {
        buckets: buckets.collect(),
        targets: targets.collect(),
    })
}

async fn test_notification(
    notifier: Notifier<'_>,
    params: OfTarget,
    context: &CallContext,
) -> Outcome<Tested> {
    let target = notifier.find(&params.name)?;
    let board = &notifier.service.env().name;
    let text = format!("This is a test from {board}. Problems of your ring will appear here.");
    if context.dry.is_none() {
        let sent = notifier.send(&target, Event::Test, (&text, None), TEST_TIME_MAX);
        let sent = notifier.service.without_permit(sent).await;
        let error = sent.err().map(|it| it.reason);
        notifier
            .ledger()
            .note_test(&target.id, notifier.service.now().wall.0, error.clone());
        notifier.state.changed.notify_one();
        error.map_or(Ok(()), |it| Err(Failure::new(Code::Unavailable, it)))?;
    }
    let next = match target.service {
        Format::HomeAssistant => "Check that your automation ran: Home Assistant accepts any id.",
        Format::Heartbeat => "Check that your monitor shows the ping.",
        _ => "Check that it has arrived.",
    };
    Ok(Tested {
        name: target.name,
        next: next.into(),
    })
}

async fn remove_notification(
    notifier: Notifier<'_>,
    params: OfTarget,
    context: &CallContext,
) -> Outcome<Named> {
    let name = notifier.find(&params.name)?.name;
    let settings = notifier.service.settings();
    (settings.remove::<Target>(&name, context.dry.is_some())).await?;
    Ok(Named { name })
}

async fn expect_writes(
    notifier: Notifier<'_>,
    params: ExpectWrites,
    context: &CallContext,
) -> Outcome<InBucket> {
    let ExpectWrites { bucket, every_s } = params;
    let (settings, name) = (notifier.service.settings(), bucket.as_str());
    if every_s == 0 {
        settings
            .remove::<Expectation>(name, context.dry.is_some())
            .await?;
    } else {
        notifier.service.objects().check_bucket(&bucket).await?;
        let time_ms = notifier.service.write_time_ms().await;
        settings
            .set(
                name,
                &Expectation {
                    bucket: name.to_owned(),
                    every_s,
                    time_ms,
                },
                context,
            )
            .await?;
        notifier.service.backups().resume(&bucket, context).await?;
    }
    Ok(InBucket {
        bucket: name.into(),
    })
}

impl<'a> Part<'a> for Notifier<'a> {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        service.notifier()
    }
}

impl Notifier<'_> {
    /// Returns whether a URL looks like a topic, and its server answers ntfy's health check.
    async fn is_ntfy(&self, url: &str, certificate: Option<String>) -> Option<bool> {
        let (server, topic) = url
            .split('?')
            .next()?
            .trim_end_matches('/')
            .rsplit_once('/')?;
        (!topic.is_empty() && Url::parse(server).ok()?.path == "/").then_some(())?;
        let check = format!("{server}/v1/health");
        let (url, request) = Format::Heartbeat
            .request(&check, Event::Test, "", None)
            .ok()?;
        let post = Post {
            url,
            request,
            certificate,
            time_max: PROBE_TIME_MAX,
        };
        let response = self
            .service
            .without_permit(self.service.env().devices.post(post))
            .await
            .ok()?;
        Some(response.body.replace(char::is_whitespace, "") == r#"{"healthy":true}"#)
    }

    /// Parses a definition, if it is that of a target.
    pub(crate) fn target_in(&self, slot: &Slot, definition: &Definition) -> Option<Target> {
        Target::read(slot, definition)
    }

    fn find(&self, name: &str) -> Result<Target, Failure> {
        let target = self
            .definitions()
            .targets
            .into_iter()
            .find(|it| it.name == name);
        // The argument is not repeated, because it may be the URL.
        let reason = "no target has this name; list them with `roundel notify list`";
        target.ok_or_else(|| Failure::new(Code::NotFound, reason))
    }
}

fn parse_url(params: &NewTarget) -> Result<(String, Format), Failure> {
    let invalid = |why: String| Failure::params(format!("the URL is invalid: {why}"));
    let url = &params.url;
    if url.len() > URL_BYTES_MAX {
        return Err(invalid(format!(
            "it has more than {URL_BYTES_MAX} bytes; copy only the URL"
        )));
    }
    // ntfy's app shows a topic without the scheme.
    let is_bare = !url.contains("://") && url.contains('.') && url.contains('/');
    let url = [if is_bare { "https://" } else { "" }, url.trim()].concat();
    let service = match &params.service {
        Some(word) => serde_json::from_value(json!(word)).map_err(|_| {
            Failure::params(
                "parameter 'service' must be ntfy, gotify, home-assistant, discord, slack, \
                 telegram, webhook or heartbeat",
            )
        })?,
        None => Url::parse(&url).map_or(Format::Webhook, |it| Format::recognise(&it)),
    };
    if url.contains('@') && Url::parse(&url).is_err() {
        let why = "check its host and port; in a password, write # as %23, / as %2F and ? as %3F";
        return Err(invalid(why.into()));
    }
    service
        .request(&url, Event::Test, "", None)
        .map_err(invalid)?;
    Ok((url, service))
}

fn word_of(service: Format) -> String {
    json!(service).as_str().unwrap_or_default().to_owned()
}
