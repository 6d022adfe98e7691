//! `roundel site list`: each site's link and settings, and the copies in both directions.

use std::io::{self, Write};

use serde_json::json;

use super::state::{self, contents, details, findings, progress};
use super::{EVERYTHING, GET_SITES, failure_of, sites};
use crate::client::rpc::Client;
use crate::failure::Failure;
use crate::output::out::{Out, Paint, counted, escaped, format_bytes, format_ms, note};
use crate::system;
use roundel_site::result::{CopyRow, PartRow, SiteDetails, SiteRow};

/// Prints the sites.
pub(super) async fn run(board: &mut Client, json: bool, out: &mut Out) -> Result<(), Failure> {
    if json {
        let result = board.call(GET_SITES, &json!({})).await;
        return Ok(writeln!(out, "{}", result.map_err(failure_of)?.get())?);
    }
    let list = sites(board).await?;
    for (index, site) in list.sites.iter().enumerate() {
        if index > 0 && !list.restricted {
            writeln!(out)?;
        }
        let name = out.paint.strong(&escaped(&site.name));
        let link = link(site, out.paint);
        writeln!(out, "{name}: {link}")?;
        if !list.restricted {
            show_settings(details(site), list.port, out)?;
            show_outgoing(site, out)?;
            show_incoming(site, out)?;
        }
    }
    let files = list.files_only_at_home.iter().flatten();
    let files = files.map(|(bucket, count)| format!("{} in {bucket}", counted(*count, "file")));
    let at_home = Vec::from_iter(list.only_at_home.into_iter().flatten().chain(files));
    if !at_home.is_empty() {
        let buckets = out.paint.warn(&escaped(&at_home.join(", ")));
        writeln!(out, "\nonly at home: {buckets}")?;
    }
    out.flush()?;
    if list.sites.is_empty() {
        note("this ring has no sites; see `roundel site --help` to pair it with another ring");
    } else if list.restricted {
        note("to see the copies, add --key FILE or --token TOKEN, or run this on a board");
    }
    Ok(())
}

fn link(site: &SiteRow, paint: Paint) -> String {
    if !site.paired {
        return paint.warn("invited; the invitation has not been used yet");
    }
    match (site.linked, &details(site).board, site.last_seen_ago_s) {
        (true, Some(board), _) => format!("{} (board {})", paint.good("linked"), escaped(board)),
        (true, None, _) => paint.good("linked"),
        (false, _, Some(seconds)) => paint.bad(&format!("no link, last seen {}", ago(seconds))),
        (false, _, None) => paint.bad("no link"),
    }
}

fn show_settings(site: &SiteDetails, port: u16, out: &mut Out) -> io::Result<()> {
    let way = match &site.through {
        Some(server) => format!("meets through {server}"),
        None if site.invited => format!("connects to port {port}"),
        None => format!("reached at {}", site.reach.join(" or ")),
    };
    let mut parts = vec![
        way,
        format!("calls allowed: {}", site.allow),
        match site.has_rate {
            false => "default rate".to_owned(),
            true => format!("up to {} KiB/s", site.rate_kib),
        },
    ];
    parts.extend(site.local.then(|| "on this LAN now".to_owned()));
    parts.extend(site.serve.then(|| "served by this ring".to_owned()));
    if !site.carry.is_empty() {
        parts.push(format!("ZRE groups: {}", site.carry.join(", ")));
    }
    let settings = out.paint.faint(&escaped(&parts.join("; ")));
    writeln!(out, "  {settings}")?;
    if let Some(problem) = &site.problem {
        let problem = out.paint.bad(&escaped(problem));
        writeln!(out, "  problem: {problem}")?;
    } else if let Some(problem) = site.router_problem.as_ref().filter(|_| site.local) {
        writeln!(
            out,
            "  before it moves: {}",
            out.paint.warn(&escaped(problem))
        )?;
    }
    Ok(())
}

/// Prints this ring's shares, and the site's copies of them.
fn show_outgoing(site: &SiteRow, out: &mut Out) -> io::Result<()> {
    let (name, details) = (&site.name, details(site));
    let ring = &details.ring;
    let unknown = match site.linked {
        true if ring.shares_ring && !details.remote_copies.is_empty() => {
            "it keeps only single copies"
        }
        true => "it keeps no copy yet",
        false => "its copy is unknown without a link",
    };
    if let Some(copy) = &ring.remote_ring_copy {
        show_copy(&format!("everything from here, kept at {name}"), copy, out)?;
        show_encryption(site, out)?;
        let mut parts = details.remote_copies.clone();
        parts.retain(|it| it.objects > 0 || !ring.left_out.contains(&it.share));
        show_parts(copy, &parts, out)?;
    } else if ring.shares_ring {
        writeln!(
            out,
            "  everything from here, shared with {}: {unknown}",
            escaped(name)
        )?;
        show_encryption(site, out)?;
    }
    if !ring.left_out.is_empty() {
        detail(&format!("left out: {}", ring.left_out.join(", ")), out)?;
    }
    let mut held = details.remote_copies.iter().filter(|it| it.held);
    if held.any(|it| ring.left_out.contains(&it.share)) {
        detail(
            "what you have left out is held there until the keeper accepts its removal",
            out,
        )?;
    }
    for copy in details
        .remote_copies
        .iter()
        .filter(|it| it.part != Some(true))
    {
        let title = format!("{} from here, kept at {name}", copy.share);
        show_copy(&title, copy, out)?;
        if !ring.shares_ring && !details.shares.contains(&copy.share) {
            detail("not shared now, so it is not updated", out)?;
        }
    }
    for share in without_copy(&details.shares, &details.remote_copies) {
        let line = escaped(&format!("{share} from here, shared with {name}: {unknown}"));
        writeln!(out, "  {line}")?;
    }
    Ok(())
}

fn show_encryption(site: &SiteRow, out: &mut Out) -> io::Result<()> {
    let ring = &details(site).ring;
    let Some(encryption) = &ring.encryption else {
        return Ok(());
    };
    detail(&state::describe_encryption(encryption, &site.name), out)?;
    let openers = state::openers(encryption, &site.name).filter(|_| ring.shares_ring);
    openers.iter().try_for_each(|it| detail(it, out))
}

/// Prints the copies that this ring keeps or restores, and the site's other offers.
fn show_incoming(site: &SiteRow, out: &mut Out) -> io::Result<()> {
    let (name, details) = (&site.name, details(site));
    let ring = &details.ring;
    if let Some(restore) = &ring.ring_restore {
        let found = findings(restore);
        let what = match found.only_keys {
            true => "keys and scripts",
            false => "everything",
        };
        show_copy(&format!("restore of {what} from {name}"), restore, out)?;
        show_parts(restore, &details.copies, out)?;
        if let Some(folder) = &found.report {
            detail(&format!("report: ring:{folder}"), out)?;
        }
        found.note.iter().try_for_each(|it| detail(it, out))?;
    }
    if let Some(copy) = &ring.ring_copy {
        show_copy(&format!("everything from {name}, kept here"), copy, out)?;
        show_limit(copy, out)?;
        show_parts(copy, &details.copies, out)?;
    } else if ring.offers_ring {
        writeln!(
            out,
            "  everything from {}: offered, but not kept here",
            escaped(name)
        )?;
        let command = state::command(site, "keep", EVERYTHING, "--max SIZE");
        detail(&format!("to keep a copy: {command}"), out)?;
    }
    for copy in details.copies.iter().filter(|it| it.part != Some(true)) {
        let share = &copy.share;
        let action = if copy.restore {
            "restore to"
        } else {
            "kept in"
        };
        let target = match copy.bucket.clone().flatten() {
            Some(bucket) => format!("ring:{bucket}"),
            None => "this ring's keys".to_owned(),
        };
        let title = format!("{share} from {name}, {action} {target}");
        show_copy(&title, copy, out)?;
        show_limit(copy, out)?;
    }
    let offered = if ring.offers_ring {
        &[][..]
    } else {
        &details.offered
    };
    for share in without_copy(offered, &details.copies) {
        let line = escaped(&format!("{share} from {name}: offered, but not kept here"));
        writeln!(out, "  {line}")?;
        let command = state::command(site, "keep", share, "--max SIZE");
        detail(&format!("to keep a copy: {command}"), out)?;
    }
    Ok(())
}

fn show_limit(copy: &CopyRow, out: &mut Out) -> io::Result<()> {
    let (false, Some(Some(max)), Some(Some(days))) = (copy.restore, copy.max_bytes, copy.keep_days)
    else {
        return Ok(());
    };
    let (max, old) = (format_bytes(max), format_bytes(copy.old_bytes));
    let days = counted(days, "day");
    detail(
        &format!("limit {max}; {old} of old files, kept for {days}"),
        out,
    )
}

/// Prints one line for each part of a whole ring. A board with 0.2.0 lists them among the `copies`.
fn show_parts(whole: &CopyRow, copies: &[CopyRow], out: &mut Out) -> io::Result<()> {
    let paint = out.paint;
    let mut show = |title: &str, share: &str, bucket: Option<String>, state: String| {
        let place = bucket
            .filter(|it| it != share)
            .map(|it| format!(" in ring:{it}"));
        let title = escaped(&format!("{title}{}", place.unwrap_or_default()));
        writeln!(out, "    {title}: {state}")
    };
    let parts = state::parts(whole);
    for it in copies.iter().filter(|_| parts.is_empty()) {
        if it.part == Some(true) && it.restore == whole.restore {
            let (title, bucket) = (it.share.trim_end_matches(':'), it.bucket.clone().flatten());
            show(title, &it.share, bucket, describe(it, paint))?;
        }
    }
    for it in parts {
        let state = describe_part(it, whole, paint);
        show(&it.title, &it.share, it.bucket.clone(), state)?;
    }
    Ok(())
}

/// Returns what there is of one part, and as of when.
fn describe_part(part: &PartRow, whole: &CopyRow, paint: Paint) -> String {
    let totals = CopyRow {
        share: part.share.clone(),
        objects: part.objects,
        bytes: part.bytes,
        lacking: part.lacking,
        lacking_bytes: part.lacking_bytes,
        ..CopyRow::default()
    };
    let amount = progress(&totals).filter(|_| !whole.done);
    let mut facts = vec![amount.unwrap_or_else(|| contents(&totals))];
    if whole.restore {
        let is_incomplete = findings(whole).missing_parts.contains(&part.title);
        facts.extend(is_incomplete.then(|| paint.bad("the copy was incomplete")));
        let is_lacking = whole.done && part.lacking > 0;
        facts.extend(is_lacking.then(|| paint.bad(&format!("{} missing", part.lacking))));
        return facts.join(", ");
    }
    facts.push(match part.whole_at.map(age_of) {
        None => paint.warn("not complete yet"),
        Some(age) if part.lacking > 0 => format!("last complete {age}"),
        Some(age) => format!("as of {age}"),
    });
    facts.extend(part.held.then(|| paint.bad("held")));
    facts.extend(part.readable.then(|| paint.warn("not encrypted")));
    facts.join(", ")
}

fn without_copy<'a>(shares: &'a [String], copies: &[CopyRow]) -> Vec<&'a String> {
    let is_kept = |share: &String| copies.iter().any(|it| !it.restore && it.share == *share);
    shares.iter().filter(|share| !is_kept(share)).collect()
}

/// Returns the state of a copy, and its size or progress.
fn describe(copy: &CopyRow, paint: Paint) -> String {
    let state = match copy {
        _ if findings(copy).stopped => return paint.warn("stopped"),
        _ if copy.earlier_ring => paint.warn("of the earlier ring"),
        _ if copy.missing > Some(0) => paint.bad("ended with files missing"),
        _ if state::is_partial(copy) => paint.bad("restored in part"),
        CopyRow { done: true, .. } => paint.good("done"),
        CopyRow { held: true, .. } => paint.bad("held"),
        CopyRow { running: true, .. } => "copying".to_owned(),
        _ if copy.problem.is_some() => paint.bad("needs attention"),
        _ if state::is_behind(copy) => paint.warn("waiting"),
        _ => paint.good("complete"),
    };
    let amount = progress(copy).unwrap_or_else(|| contents(copy));
    // The totals of a finished restore do not survive a restart.
    match copy.done && copy.objects == 0 {
        true => state,
        false => format!("{state}, {amount}"),
    }
}

fn show_copy(title: &str, copy: &CopyRow, out: &mut Out) -> io::Result<()> {
    let paint = out.paint;
    writeln!(out, "  {}: {}", escaped(title), describe(copy, paint))?;
    state::pace(copy)
        .iter()
        .try_for_each(|it| detail(it, out))?;
    if !copy.restore {
        let age = copy.whole_at.map(age_of);
        let waiting = copy.ring.as_ref().map_or(&[][..], |it| &it.waiting_parts);
        let age = age.unwrap_or_else(|| match waiting {
            [] => "none yet".to_owned(),
            parts => format!("none yet of {}", state::some_of(parts)),
        });
        detail(&format!("last complete copy: {age}"), out)?;
    }
    if let Some(problem) = &copy.problem {
        writeln!(out, "    problem: {}", paint.bad(&escaped(problem)))?;
    }
    Ok(())
}

fn detail(text: &str, out: &mut Out) -> io::Result<()> {
    writeln!(out, "    {}", escaped(text))
}

/// Formats the age of a time in milliseconds since 1970.
fn age_of(time_ms: u64) -> String {
    ago(system::now().as_secs().saturating_sub(time_ms / 1_000))
}

/// Formats the age of an event: "2 h 0 min ago".
pub(crate) fn ago(seconds: u64) -> String {
    match seconds {
        0 => "just now".to_owned(),
        _ => format!("{} ago", format_ms(seconds.saturating_mul(1_000))),
    }
}
