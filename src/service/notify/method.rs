//! Implements the methods of `method/notify`.

use std::time::Duration;

use serde_json::{Value, json};

use roundel_base::program::{Definition, Slot};
use roundel_script::BoxFuture;
use roundel_wire::device::url::Url;
use roundel_wire::jsonrpc::Code;

use super::Notifier;
use super::definition::{Expectation, TARGETS_MAX, Target};
use super::format::{Event, Format};
use crate::Failure;
use crate::context::CallContext;
use crate::method::{Args, NotifyMethod, Outcome};
use crate::program::device::{Post, canonical_fingerprint};
use crate::program::{definition_name, to_json};
use crate::setting::Setting;
use roundel_base::health::SecretKind;

const URL_BYTES_MAX: usize = 2_048;
const AFTER_S_DEFAULT: u64 = 120;
const DAY_S: u64 = 86_400;
/// Ends before the clients' own timeouts.
const TEST_TIME_MAX: Duration = Duration::from_secs(12);
const PROBE_TIME_MAX: Duration = Duration::from_secs(3);

impl<'a> Notifier<'a> {
    pub(crate) fn run_method(
        self,
        op: NotifyMethod,
        args: &'a Args<'a>,
        context: &'a CallContext,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            to_json(&match op {
                NotifyMethod::Add => self.add(args, context).await?,
                NotifyMethod::List => self.list().await,
                NotifyMethod::Test => self.test(&self.find(args)?, context).await?,
                NotifyMethod::Remove => {
                    let name = self.find(args)?.name;
                    self.service
                        .settings()
                        .remove::<Target>(&name, context.dry.is_some())
                        .await?;
                    json!({"name": name})
                }
                NotifyMethod::ExpectWrites => self.expect_writes(args, context).await?,
                NotifyMethod::Health => self
                    .service
                    .health()
                    .report(context.caller)
                    .await?
                    .to_json(),
            })
        })
    }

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

    async fn add(&self, args: &Args<'_>, context: &CallContext) -> Result<Value, Failure> {
        self.service.check_confirmed()?;
        let (url, mut service) = parse_url(args)?;
        let certificate = args
            .text_of("certificate")?
            .map(|it| canonical_fingerprint(&it));
        let certificate = certificate.transpose()?;
        let is_unknown = service == Format::Webhook && args.text_of("service")?.is_none();
        if is_unknown
            && context.dry.is_none()
            && self.is_ntfy(&url, certificate.clone()).await == Some(true)
        {
            service = Format::Ntfy;
        }
        let targets = self.definitions().targets;
        let is_free = |name: &String| targets.iter().all(|it| it.name != *name);
        let word = json!(service).as_str().unwrap_or_default().to_owned();
        let mut names = std::iter::once(word.clone()).chain((2..).map(|it| format!("{word}-{it}")));
        let same = targets.iter().find(|it| it.url == url);
        let name = match (args.text_of("name")?, same) {
            (Some(_), _) => definition_name(args)?.to_string(),
            (None, Some(same)) => same.name.clone(),
            (None, None) => names.find(is_free).unwrap_or_default(),
        };
        if is_free(&name) && targets.len() >= TARGETS_MAX {
            let reason = format!("a ring has at most {TARGETS_MAX} targets; remove one first");
            return Err(Failure::params(reason));
        }
        let target = Target {
            name,
            id: hex::encode(&self.service.random_secret()[..8]),
            url,
            service,
            after_s: args
                .number("after_s", 1, 7 * DAY_S)?
                .unwrap_or(AFTER_S_DEFAULT),
            certificate,
        };
        self.service
            .settings()
            .set(&target.name, &target, context)
            .await?;
        Ok(json!({"name": target.name, "service": service}))
    }

    async fn list(&self) -> Value {
        let exposure = self.service.secrets().exposure().await;
        let (definitions, ledger) = (self.definitions(), self.ledger());
        let targets = definitions.targets.iter().map(|it| {
            let outbox = ledger.outboxes.get(&it.id).cloned().unwrap_or_default();
            json!({"name": it.name, "service": it.service, "after_s": it.after_s,
                "host": Url::parse(&it.url).ok().map(|it| it.authority()),
                "delivered_ms": outbox.delivered_ms, "error": outbox.error,
                "exposed": exposure.has(SecretKind::Target, &it.name)})
        });
        let buckets = definitions.expectations.iter().map(|it| {
            json!({"bucket": it.bucket, "every_s": it.every_s,
                "stale": ledger.stale.contains_key(&it.bucket)})
        });
        json!({"targets": Value::from_iter(targets), "buckets": Value::from_iter(buckets)})
    }

    async fn test(&self, target: &Target, context: &CallContext) -> Result<Value, Failure> {
        let board = &self.service.env().name;
        let text = format!("This is a test from {board}. Problems of your ring will appear here.");
        if context.dry.is_none() {
            let sent = self.send(target, Event::Test, (&text, None), TEST_TIME_MAX);
            let sent = self.service.without_permit(sent).await;
            let error = sent.err().map(|it| it.reason);
            self.ledger()
                .note_test(&target.id, self.service.now().wall.0, error.clone());
            self.state.changed.notify_one();
            error.map_or(Ok(()), |it| Err(Failure::new(Code::Unavailable, it)))?;
        }
        let next = match target.service {
            Format::HomeAssistant => {
                "Check that your automation ran: Home Assistant accepts any id."
            }
            Format::Heartbeat => "Check that your monitor shows the ping.",
            _ => "Check that it has arrived.",
        };
        Ok(json!({"name": target.name, "next": next}))
    }

    async fn expect_writes(
        &self,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let bucket = args.bucket_required("bucket")?;
        let every_s = args.number("every_s", 0, 400 * DAY_S)?.unwrap_or(0);
        let (settings, name) = (self.service.settings(), bucket.as_str());
        if every_s == 0 {
            settings
                .remove::<Expectation>(name, context.dry.is_some())
                .await?;
        } else {
            self.service.objects().check_bucket(&bucket).await?;
            let time_ms = self.service.write_time_ms().await;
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
            self.service.backups().resume(&bucket, context).await?;
        }
        Ok(json!({"bucket": name}))
    }

    /// Parses a definition, if it is that of a target.
    pub(crate) fn target_in(&self, slot: &Slot, definition: &Definition) -> Option<Target> {
        Target::read(slot, definition)
    }

    fn find(&self, args: &Args<'_>) -> Result<Target, Failure> {
        let name = args.text_required("name")?;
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

fn parse_url(args: &Args<'_>) -> Result<(String, Format), Failure> {
    let invalid = |why: String| Failure::params(format!("the URL is invalid: {why}"));
    let url = args.text_required("url")?;
    if url.len() > URL_BYTES_MAX {
        return Err(invalid(format!(
            "it has more than {URL_BYTES_MAX} bytes; copy only the URL"
        )));
    }
    // ntfy's app shows a topic without the scheme.
    let is_bare = !url.contains("://") && url.contains('.') && url.contains('/');
    let url = [if is_bare { "https://" } else { "" }, url.trim()].concat();
    let service = match args.text_of("service")? {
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
