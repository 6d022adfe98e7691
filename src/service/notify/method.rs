//! Implements the methods of `method/notify`.

use std::time::Duration;

use serde_json::{Value, json};

use roundel_base::call::{CallError, HealthProblem, Overview};
use roundel_base::program::{Definition, Kind, Slot};
use roundel_base::sync::lock;
use roundel_script::BoxFuture;
use roundel_security::hex;
use roundel_wire::device::url::Url;
use roundel_wire::jsonrpc::Code;

use super::Notifier;
use super::definition::{EXPECTATION, Expectation, TARGET, Target, slot};
use super::format::{Event, Format};
use crate::context::CallContext;
use crate::method::{Args, NotifyMethod, Outcome};
use crate::program::device::canonical_fingerprint;
use crate::program::{definition_name, to_json};
use crate::words::health;
use crate::{Backend, Failure, race};

const TARGETS_MAX: usize = 8;
const URL_BYTES_MAX: usize = 2_048;
const AFTER_S_DEFAULT: u64 = 120;
const DAY_S: u64 = 86_400;
/// Ends before the clients' own timeouts.
const TEST_TIME_MAX: Duration = Duration::from_secs(12);
/// Every board is asked for its room, so the result is reused, and a dead board is not awaited.
const ROOM_AGE_MAX: Duration = Duration::from_secs(10);
const ROOM_TIME_MAX: Duration = Duration::from_millis(500);

impl<'a, B: Backend> Notifier<'a, B> {
    pub(crate) fn run_method(
        self,
        op: NotifyMethod,
        args: &'a Args<'a>,
        context: &'a CallContext,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            to_json(&match op {
                NotifyMethod::Add => self.add(args, context).await?,
                NotifyMethod::List => self.list(),
                NotifyMethod::Test => self.test(&self.find(args)?, context).await?,
                NotifyMethod::Remove => {
                    let name = self.find(args)?.name;
                    self.store(slot(TARGET, &name), None, context).await?;
                    json!({"name": name})
                }
                NotifyMethod::ExpectWrites => self.expect_writes(args, context).await?,
                NotifyMethod::Health => {
                    let overview = self.health().await?;
                    json!({"verdict": health::verdict(&overview),
                        "problems": health::problems(&overview),
                        "room_mib": health::room_mib(&overview)})
                }
            })
        })
    }

    pub(super) async fn health(&self) -> Result<Box<Overview>, CallError> {
        let (now, (mut room, asked)) = (self.host.now().time, *lock(&self.state.room));
        if asked.is_none_or(|it| now.since(it) >= ROOM_AGE_MAX) {
            let (objects, timeout) = (self.host.objects(), self.host.sleep(ROOM_TIME_MAX));
            if let Some(Ok(usage)) = race(objects.usage(), timeout).await {
                room = usage.is_raised.then_some(usage.room_bytes);
            }
            *lock(&self.state.room) = (room, Some(now));
        }
        let mut overview = self.host.overview().await?;
        let texts = self.host.env().problem_texts().into_iter();
        overview
            .health
            .troubles
            .extend(texts.map(HealthProblem::Site));
        overview
            .counters
            .extend(room.map(|it| (health::ROOM_COUNTER, it)));
        Ok(overview)
    }

    async fn add(&self, args: &Args<'_>, context: &CallContext) -> Result<Value, Failure> {
        self.host.check_confirmed()?;
        let (url, service) = parse_url(args)?;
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
        let certificate = args
            .text_of("certificate")?
            .map(|it| canonical_fingerprint(&it));
        let target = Target {
            name,
            id: hex::encode(&self.host.random_secret()[..8]),
            url,
            service,
            after_s: args
                .number("after_s", 1, 7 * DAY_S)?
                .unwrap_or(AFTER_S_DEFAULT),
            certificate: certificate.transpose()?,
        };
        self.store(slot(TARGET, &target.name), Some(json!(target)), context)
            .await?;
        Ok(json!({"name": target.name, "service": service}))
    }

    fn list(&self) -> Value {
        let (definitions, ledger) = (self.definitions(), self.ledger());
        let targets = definitions.targets.iter().map(|it| {
            let outbox = ledger.outboxes.get(&it.id).cloned().unwrap_or_default();
            json!({"name": it.name, "service": it.service, "after_s": it.after_s,
                "host": Url::parse(&it.url).ok().map(|it| it.authority()),
                "delivered_ms": outbox.delivered_ms, "error": outbox.error})
        });
        let buckets = definitions.expectations.iter().map(|it| {
            json!({"bucket": it.bucket, "every_s": it.every_s,
                "stale": ledger.stale.contains_key(&it.bucket)})
        });
        json!({"targets": Value::from_iter(targets), "buckets": Value::from_iter(buckets)})
    }

    async fn test(&self, target: &Target, context: &CallContext) -> Result<Value, Failure> {
        let board = &self.host.env().name;
        let text = format!("This is a test from {board}. Problems of your ring will appear here.");
        if context.dry.is_none() {
            let sent = self.send(target, Event::Test, &text, TEST_TIME_MAX);
            let sent = self.host.without_permit(sent).await;
            let error = sent.err().map(|it| it.reason);
            self.ledger()
                .note_test(&target.id, self.host.now().wall.0, error.clone());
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
        if every_s > 0 {
            self.host.objects().check_bucket(&bucket).await?;
        }
        let (bucket, time_ms) = (bucket.to_string(), self.host.write_time_ms().await);
        let (slot, result) = (slot(EXPECTATION, &bucket), json!({"bucket": bucket}));
        let members = (every_s > 0).then(|| {
            json!(Expectation {
                bucket,
                every_s,
                time_ms
            })
        });
        self.store(slot, members, context).await?;
        Ok(result)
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

    async fn store(
        &self,
        slot: Slot,
        members: Option<Value>,
        context: &CallContext,
    ) -> Result<(), Failure> {
        self.host.check_confirmed()?;
        let (kind, author) = (Kind::Hook, self.host.author(context)?);
        let definition = members.map(|it| Definition {
            kind,
            author,
            text: it.to_string(),
            duty: None,
        });
        self.host.define(vec![(slot, definition)], context).await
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
    service.request(&url, Event::Test, "").map_err(invalid)?;
    Ok((url, service))
}
