//! `roundel history keys:…`: chooses the prefixes whose keys keep their past, reads it, and purges
//! it.

use std::io::Write;
use std::time::Duration;

use serde_json::{Value, json};

use super::earlier::{call, resolve};
use crate::client::rpc::Client;
use crate::failure::{Failure, Kind};
use crate::list::format_value;
use crate::output::out::{Out, counted, escaped, note, one_line};
use crate::remove::ask;
use crate::span::{self, format_keep, parse_keep};
use crate::system;
use roundel_base::reading::{BUFFER_S_MAX, KEEP_S};
use roundel_base::time::WallTime;
use roundel_proto::schedule::zone::moment;
use roundel_service::reading::query::KeyPast;
use roundel_service::reading::{KeyHistories, KeyHistory, PurgedReadings};

/// The values that a terminal shows if no option selects any.
const VALUES_SHOWN: u64 = 20;

/// The options of `roundel history` that read the past of a key.
#[derive(Debug, Default, PartialEq, clap::Args)]
#[group(conflicts_with_all = ["keep", "buffer", "purge"])]
pub(crate) struct Query {
    /// Keys: show the values after this time, in the ring's time zone: 2h, "yesterday 18:00",
    /// 2026-12-22. A day without a time means its end.
    #[arg(long, value_name = "TIME")]
    after: Option<String>,
    /// Keys: show the values up to this time.
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Keys: show only the newest N values or steps.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    last: Option<u32>,
    /// Keys: show the minimum, mean and maximum of each step of this length, such as 5m or 1h.
    #[arg(long, value_name = "TIME", value_parser = span::parse)]
    step: Option<Duration>,
    /// Keys: use this member of JSON objects, such as temperature or sensor.temperature.
    #[arg(long, value_name = "NAME")]
    field: Option<String>,
    /// Keys: print CSV for a spreadsheet.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
}

/// The options of `roundel history` that only keys have.
#[derive(Debug, Default, PartialEq, clap::Args)]
pub(crate) struct KeyArgs {
    /// Keys: let a board hold new values in memory for this long, which spares its SD card. A power
    /// cut loses them. With 0, every put is durable.
    #[arg(long, value_name = "TIME", value_parser = parse_keep, conflicts_with = "purge")]
    buffer: Option<u64>,
    /// Keys: purge one key, and not all that begin with its name.
    #[arg(long, requires = "purge")]
    exact: bool,
    #[command(flatten)]
    query: Query,
}

/// A request about the keys with a prefix, or about one key.
pub(crate) struct Request<'a> {
    pub(crate) name: &'a str,
    pub(crate) args: &'a KeyArgs,
    pub(crate) keep_s: Option<u64>,
    pub(crate) purge: bool,
    pub(crate) yes: bool,
    pub(crate) json: bool,
}

impl Request<'_> {
    pub(crate) async fn run(&self, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
        let (name, is_change) = (self.name, self.keep_s.or(self.args.buffer).is_some());
        let is_prefix = name.is_empty() || name.ends_with('/');
        if self.purge {
            return self.purge(client, out).await;
        } else if !is_change && (!is_prefix || self.args.query != Query::default()) {
            return self.read(client, out).await;
        }
        let mut all: KeyHistories = call(client, "list_key_histories", json!({})).await?;
        if is_change {
            all = call(client, "set_key_history", self.change(&all.prefixes)?).await?;
        }
        let rules = &mut all.prefixes;
        rules.retain(|it| overlaps(it, name));
        if self.json {
            return Ok(writeln!(out, "{}", json!(all))?);
        } else if rules.is_empty() {
            writeln!(out, "keys:{} keeps no further values", escaped(name))?;
        }
        if self.keep_s == Some(0) {
            note("the past values remain; --purge destroys them");
        }
        show(rules, out)
    }

    /// Returns the parameters of the change, after asking if it drops values.
    fn change(&self, rules: &[KeyHistory]) -> Result<Value, Failure> {
        let covering = || rules.iter().filter(|it| self.name.starts_with(&it.prefix));
        let former = covering().max_by_key(|it| it.prefix.len());
        let Some(keep_s) = self.keep_s.or(former.map(|it| it.keep_s)) else {
            let what = "these keys have no history, which a buffer needs";
            return Err(Failure::usage(what, "add --keep, such as --keep 30d"));
        };
        if (1..*KEEP_S.start()).contains(&keep_s) {
            let next = "give --keep 1h or more; months are written as 6mo";
            return Err(Failure::usage("the shortest history is an hour", next));
        } else if self.args.buffer > Some(BUFFER_S_MAX) {
            let what = format!("the longest buffer is {}", format_keep(BUFFER_S_MAX));
            return Err(Failure::usage(what, "give that or less with --buffer"));
        }
        // Without a rule of their own, the keys fall under that of a shorter prefix.
        let wider = covering().filter(|it| it.prefix != self.name);
        let wider_s = wider.max_by_key(|it| it.prefix.len()).map(|it| it.keep_s);
        let new_s = if keep_s == 0 { wider_s } else { Some(keep_s) };
        if !self.yes && former.zip(new_s).is_some_and(|(it, new)| new < it.keep_s) {
            ask("Keep values for a shorter time? Those that are older are dropped for good.")?;
        }
        Ok(json!({"prefix": self.name, "keep_s": keep_s, "buffer_s": self.args.buffer}))
    }

    async fn purge(&self, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
        if !self.yes {
            let keys = match (escaped(self.name), self.args.exact) {
                (name, true) => format!("the key '{name}'"),
                (name, false) if name.is_empty() => "all keys".to_owned(),
                (name, false) => format!("all keys that begin with '{name}'"),
            };
            ask(&format!(
                "Drop the past values of {keys}? This cannot be undone."
            ))?;
        }
        let params = json!({"prefix": self.name, "exact": self.args.exact});
        let mut purged = 0;
        loop {
            let step: PurgedReadings = call(client, "purge_key_history", params.clone()).await?;
            purged += step.purged;
            if !step.more || step.purged == 0 {
                break;
            }
        }
        match self.json {
            true => writeln!(out, "{}", json!({"purged": purged}))?,
            false => writeln!(out, "dropped {}", counted(purged, "past value"))?,
        }
        Ok(())
    }

    /// Prints the past of a key, oldest first. The board sends the newest page first.
    async fn read(&self, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
        let query = &self.args.query;
        if self.name.is_empty() {
            return Err(Failure::usage("no key is named", "write it as keys:KEY"));
        }
        let is_cut = out.is_terminal && !self.json && *query == Query::default();
        let mut last = query.last.map(u64::from).or(is_cut.then_some(VALUES_SHOWN));
        let from_ms = time(client, "after", query.after.as_deref()).await?;
        let until = query.until.as_ref().map(|it| format!("until {it}"));
        let until_ms = time(client, "until", until.as_deref()).await?;
        if from_ms.zip(until_ms).is_some_and(|(from, to)| from > to) {
            let what = "the range ends before it begins";
            return Err(Failure::usage(what, "give the earlier time with --after"));
        }
        let mut params = json!({"key": self.name, "from_ms": from_ms, "field": query.field,
            "to_ms": until_ms.map(|it| it + 1),
            "step_ms": query.step.map(|it| it.as_secs() * 1_000)});
        let (mut pages, mut skipped, mut degraded) = (Vec::new(), 0, false);
        let header = loop {
            params["last"] = json!(last);
            let page: KeyPast = call(client, "get_key_history", params.clone()).await?;
            let count =
                page.readings.iter().flatten().count() + page.steps.iter().flatten().count();
            last = last.map(|it| it.saturating_sub(count as u64));
            (skipped, degraded) = (skipped + page.skipped, degraded || page.degraded);
            let (header, rows) = self.format(&page);
            pages.push(rows);
            // A cursor that does not advance would request the same page forever.
            let next = json!(page.next);
            if next.is_null() || next == params["before"] || last == Some(0) {
                break header;
            }
            params["before"] = next;
        };
        let is_empty = pages.iter().all(String::is_empty);
        if query.csv || !is_empty {
            out.write_all(header.as_bytes())?;
        }
        (pages.iter().rev()).try_for_each(|rows| out.write_all(rows.as_bytes()))?;
        out.flush()?;
        if is_cut && last == Some(0) {
            note("these are the newest values; see more with --last or --after");
        } else if is_empty && skipped == 0 {
            note("no values were found; give a whole key, or a wider range");
        }
        if skipped > 0 {
            note("values without a number, or without the field, were left out; see --field");
        }
        match degraded {
            true => Err(Failure::new(
                Kind::Unavailable,
                "too many boards are offline, so values may be missing",
                "find them with `roundel nodes`, and try again when they are back",
            )),
            false => Ok(()),
        }
    }

    /// Returns the header line and the rows of a page.
    fn format(&self, page: &KeyPast) -> (String, String) {
        let (readings, steps) = (page.readings.iter().flatten(), page.steps.iter().flatten());
        if self.args.query.csv {
            let mut header = String::from_utf8_lossy(&page.to_csv()).into_owned();
            let rows = header.split_off(header.find('\n').map_or(0, |at| at + 1));
            return (header, rows);
        } else if self.json {
            let readings = readings.map(|it| serde_json::to_string(it).expect("a value is JSON"));
            let rows = readings.chain(steps.map(|it| json!(it).to_string()));
            return (String::new(), rows.map(|it| one_line(&it) + "\n").collect());
        }
        let columns = |[count, min, mean, max]: [String; 4]| {
            format!("{count:>7}  {min:>10}  {mean:>10}  {max:>10}")
        };
        let readings = readings.map(|it| {
            let value = format_value(it.value.as_deref(), it.value_base64.as_deref());
            (it.time_ms, value)
        });
        let steps = steps.map(|it| {
            // Six significant digits.
            let mean = format!("{:.5e}", it.mean).parse().unwrap_or(it.mean);
            let numbers = [it.count as f64, it.min, mean, it.max];
            (it.time_ms, columns(numbers.map(|it| it.to_string())))
        });
        let titles = match page.steps {
            Some(_) => columns(["COUNT", "MIN", "MEAN", "MAX"].map(String::from)),
            None => "VALUE".to_owned(),
        };
        let rows = readings.chain(steps);
        let rows = rows.map(|(time_ms, text)| format!("{}  {text}\n", WallTime(time_ms)));
        (format!("{:19}  {titles}\n", "TIME (UTC)"), rows.collect())
    }
}

/// Returns the prefixes that have a history, or none if the board does not tell this client.
pub(crate) async fn prefixes(client: &mut Client) -> Vec<KeyHistory> {
    let all = client.fetch::<KeyHistories>("list_key_histories").await;
    all.unwrap_or_default().prefixes
}

/// Returns whether some keys with a prefix have a history.
pub(crate) async fn has_history(client: &mut Client, prefix: &str) -> bool {
    prefixes(client).await.iter().any(|it| overlaps(it, prefix))
}

fn overlaps(rule: &KeyHistory, prefix: &str) -> bool {
    rule.prefix.starts_with(prefix) || prefix.starts_with(&rule.prefix)
}

/// Prints one line for each prefix.
pub(crate) fn show(rules: &[KeyHistory], out: &mut Out) -> Result<(), Failure> {
    for rule in rules {
        let (prefix, keep) = (escaped(&rule.prefix), format_keep(rule.keep_s));
        let buffer = match rule.buffer_s {
            0 => String::new(),
            buffer_s => format!(", buffered for up to {}", format_keep(buffer_s)),
        };
        writeln!(out, "keys:{prefix} keeps every value for {keep}{buffer}")?;
    }
    Ok(())
}

/// Reads a time as the user typed it. The board does that only for a client that may write files.
/// Any other does not learn the ring's time zone, and gets UTC.
async fn time(
    client: &mut Client,
    label: &str,
    text: Option<&str>,
) -> Result<Option<u64>, Failure> {
    let Some(text) = text else {
        return Ok(None);
    };
    match resolve(client, label, text).await {
        Err(failure) if failure.kind() == Kind::Unauthorised => {
            let time_ms = moment::parse(text, "UTC", system::now().as_millis() as u64);
            let time_ms =
                time_ms.map_err(|error| Failure::usage(format!("--{label}: {error}"), ""))?;
            note(&format!("{label} {} UTC", WallTime(time_ms)));
            Ok(Some(time_ms))
        }
        resolved => resolved.map(Some),
    }
}
