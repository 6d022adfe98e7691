//! The settings that travel with an off-site copy, and come back with its restore.
//!
//! They hold no credential and no device, so whatever would run by itself comes back paused.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use roundel_base::object::BucketName;
use roundel_base::object::history::Settings;
use roundel_base::text::counted;
use roundel_wire::jsonrpc::{Code, Request};

use crate::context::CallContext;
use crate::program::exported_text;
use crate::{Failure, Service};

/// The lists of a program whose entries run only when they are called, and the others.
const CALLED: [&str; 2] = ["methods", "aliases"];
const AUTOMATIC: [&str; 3] = ["timers", "triggers", "routes"];

/// The settings of a ring.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PortableSettings {
    buckets: BTreeMap<String, BucketSettings>,
    default_history: Option<History>,
    /// The prefixes of the keys that anybody may read.
    published: Vec<String>,
    /// The parameters of `set_program`.
    program: Map<String, Value>,
}

#[derive(Debug, Serialize, Deserialize)]
struct BucketSettings {
    history: Option<History>,
    /// The parameter of `expect_writes`.
    every_s: Option<u64>,
    #[serde(default)]
    backup: PortableBackup,
}

/// The state of a backup that its files do not show.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PortableBackup {
    /// The ids of the S3 keys that it uses, without their secrets. A new ring lacks these keys, and
    /// so reports the backup as stopped.
    pub(crate) keys: BTreeSet<String>,
    pub(crate) is_retired: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct History {
    keep_s: u64,
    warn: bool,
}

impl History {
    /// Returns the settings if the owner has chosen them. A new ring has the others by itself.
    fn chosen(settings: Settings) -> Option<Self> {
        (!settings.is_default).then_some(History {
            keep_s: settings.keep_s,
            warn: settings.warns,
        })
    }
}

/// Exports and imports the settings of a service's ring.
pub struct Portable<'a>(pub &'a Service);

impl Portable<'_> {
    /// Returns the settings of the buckets that `is_included` accepts, and maybe the scripts.
    pub async fn export(
        &self,
        is_included: &(dyn Fn(&BucketName) -> bool + Sync),
        has_scripts: bool,
    ) -> Result<PortableSettings, Failure> {
        let (objects, mut buckets) = (self.0.objects(), BTreeMap::new());
        for (name, _) in objects.buckets().await? {
            if is_included(&name) {
                let history = objects
                    .nearest::<Settings>(&name)
                    .await?
                    .and_then(History::chosen);
                let settings = BucketSettings {
                    history,
                    every_s: self.0.notifier().expected_s(&name),
                    backup: self.0.backups().export(&name),
                };
                buckets.insert(name.to_string(), settings);
            }
        }
        let mut program = self.program_lists();
        program.retain(|list, _| has_scripts && list != "devices");
        let mut published = self.0.published_prefixes();
        published.retain(|_| has_scripts);
        Ok(PortableSettings {
            buckets,
            published,
            default_history: History::chosen(objects.default_history().await?),
            program,
        })
    }

    /// Applies settings to the restored buckets, each under its new name. A new ring also gets the
    /// empty buckets, and the scripts whose names are free. Returns a note for the owner.
    ///
    /// # Errors
    /// If the ring cannot store them now. A repetition does no harm.
    pub async fn import(
        &self,
        settings: &PortableSettings,
        restored: &BTreeMap<BucketName, BucketName>,
        is_new_ring: bool,
        context: &CallContext,
    ) -> Result<Option<String>, Failure> {
        let objects = self.0.objects();
        for (name, bucket) in &settings.buckets {
            let Ok(name) = BucketName::new(name) else {
                continue;
            };
            let target = match restored.get(&name) {
                Some(target) => target,
                None if is_new_ring
                    && objects
                        .create_bucket(&name, self.0.write_time_ms().await)
                        .await? =>
                {
                    &name
                }
                None => continue,
            };
            if let Some(History { keep_s, warn }) = bucket.history {
                let params = json!({"bucket": target.as_str(), "keep_s": keep_s, "warn": warn});
                self.apply("set_history", &params, context).await?.ok();
            }
            if let Some(every_s) = bucket.every_s.filter(|_| *target == name) {
                let params = json!({"bucket": target.as_str(), "every_s": every_s});
                self.apply("expect_writes", &params, context).await?.ok();
            }
            if is_new_ring && *target == name {
                self.0.backups().import(target, &bucket.backup).await?;
            }
        }
        restored
            .values()
            .for_each(|it| self.0.backups().read_again(it));
        if !is_new_ring {
            return Ok(None);
        }
        if let Some(History { keep_s, warn }) = settings.default_history
            && objects.default_history().await?.is_default
        {
            let params = json!({"default": true, "keep_s": keep_s, "warn": warn});
            self.apply("set_history", &params, context).await?.ok();
        }
        // The new ring may have private keys below these prefixes.
        let prefixes = Vec::from_iter(settings.published.iter().map(|it| format!("{it:?}")));
        let note = (!prefixes.is_empty()).then(|| {
            let list = prefixes.join(", ");
            format!("Keys are private until you publish them again under Keys: {list:.300}.")
        });
        let scripts = self.import_scripts(settings, context).await?;
        Ok((scripts.into_iter().chain(note)).reduce(|first, second| format!("{first} {second}")))
    }

    /// Adds the scripts whose names are free, and returns a note about them.
    ///
    /// # Errors
    /// As [`Portable::import`].
    pub async fn import_scripts(
        &self,
        PortableSettings { program, .. }: &PortableSettings,
        context: &CallContext,
    ) -> Result<Option<String>, Failure> {
        let entries = |program: &Map<String, Value>, list: &str| {
            let list = program
                .get(list)
                .and_then(Value::as_array)
                .into_iter()
                .flatten();
            Vec::from_iter(list.filter(|entry| entry.is_object()).cloned())
        };
        let (own, lists) = (self.program_lists(), || CALLED.into_iter().chain(AUTOMATIC));
        let taken = Vec::from_iter(lists().flat_map(|list| entries(&own, list)));
        let (mut params, mut paused) = (Map::new(), 0_u64);
        for list in lists() {
            let mut new = entries(program, list);
            new.retain(|entry| taken.iter().all(|it| it["name"] != entry["name"]));
            for entry in new.iter_mut().filter(|_| AUTOMATIC.contains(&list)) {
                (entry["paused"], paused) = (true.into(), paused + 1);
            }
            params.extend((!new.is_empty()).then(|| (list.to_owned(), new.into())));
        }
        let zone = program.get("zone").filter(|_| !own.contains_key("zone"));
        params.extend(zone.map(|zone| ("zone".to_owned(), zone.clone())));
        if params.is_empty() {
            return Ok(None);
        }
        Ok(match self.apply("set_program", &params.into(), context).await? {
            Err(refusal) => Some(format!("The scripts did not come back: {refusal:.300}.")),
            Ok(()) => (paused > 0).then(|| {
                format!(
                    "{} came back paused. Add your devices again, and resume what you need under \
                     Automations.",
                    counted(paused, "automation")
                )
            }),
        })
    }

    fn program_lists(&self) -> Map<String, Value> {
        let text = exported_text(&self.0.env().program.borrow().clone());
        serde_json::from_str(&text).unwrap_or_default()
    }

    /// Calls a method. A refusal that a repetition cannot change is the inner error.
    async fn apply(
        &self,
        method: &str,
        params: &Value,
        context: &CallContext,
    ) -> Result<Result<(), String>, Failure> {
        let params = params.to_string();
        let text = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"{method}","params":{params}}}"#);
        let request: Request<'_> = match crate::method::parse_message(text.as_bytes()) {
            Ok(roundel_wire::jsonrpc::Message::Single(Ok(request))) => request,
            _ => return Ok(Err("they are too large or too deeply nested".to_owned())),
        };
        match self.0.rpc().dispatch_boxed(request, context.clone()).await {
            Err(failure) if failure.code == Code::Unavailable.number() => Err(failure),
            outcome => Ok(outcome.map(drop).map_err(|it| it.reason().to_string())),
        }
    }
}
