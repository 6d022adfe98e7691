//! Describes the changes in the ring between two polls.

use std::collections::BTreeMap;

use super::poll::Poll;
use super::view::{Span, Tone};
use crate::client::roster::{address, describe_voters, label};
use crate::output::out::escaped;
use roundel_service::method::state::Member;

/// Returns the changes worth showing, with boards first in the order of their ids.
pub fn between(before: &Poll, after: &Poll) -> Vec<Span> {
    let mut changes = Vec::new();
    ring_changes(before, after, &mut changes);
    roster_changes(before, after, &mut changes);
    changes.extend(voters(after).filter(|now| voters(before).as_ref() != Some(now)));
    // After a failover the problems are another board's, so comparing them makes no sense.
    if before.node.hash == after.node.hash {
        health_changes(before, after, &mut changes);
    }
    changes
}

/// Describes the voters, once a strong key has been used.
pub fn voters(poll: &Poll) -> Option<Span> {
    let strong = poll.cluster.strong.as_ref()?;
    let tone = match strong.deciding {
        true => Tone::Good,
        false => Tone::Bad,
    };
    let text = escaped(&describe_voters(strong, &poll.cluster));
    Some(Span::new(tone, format!("strong keys: {text}")))
}

fn ring_changes(before: &Poll, after: &Poll, changes: &mut Vec<Span>) {
    let (prev, now) = (&before.cluster.id, &after.cluster.id);
    if let (Some(_), Some(_), true) = (prev, now, prev != now) {
        let text = "the ring id changed: two rings have merged";
        changes.push(Span::new(Tone::Warn, text));
    }
    let same = before.node.hash == after.node.hash;
    if same && before.node.state != after.node.state {
        let text = format!("the queried board is now {}", escaped(&after.node.state));
        changes.push(Span::new(Tone::Plain, text));
    }
}

fn roster_changes(before: &Poll, after: &Poll, changes: &mut Vec<Span>) {
    let mut old: BTreeMap<&str, &Member> = BTreeMap::new();
    old.extend(before.cluster.nodes.iter().map(|it| (&*it.node.hash, it)));
    for member in &after.cluster.nodes {
        let node = &member.node;
        let name = escaped(&label(node));
        match old.remove(node.hash.as_str()) {
            None => changes.push(Span::new(Tone::Good, format!("{name} joined"))),
            Some(prev) => board_changes(&name, prev, member, changes),
        }
        let uptime = |poll: &Poll| poll.boards.get(&node.hash).map(|stats| stats.uptime_ms);
        if let (Some(prev), Some(now)) = (uptime(before), uptime(after))
            && now < prev
        {
            changes.push(Span::new(Tone::Warn, format!("{name} restarted")));
        }
    }
    for it in old.values() {
        let text = format!("{} is no longer in the ring", escaped(&label(&it.node)));
        changes.push(Span::new(Tone::Warn, text));
    }
}

fn board_changes(name: &str, prev: &Member, now: &Member, changes: &mut Vec<Span>) {
    let mut push = |tone, text: String| changes.push(Span::new(tone, text));
    match (prev.alive, now.alive) {
        (true, false) => push(Tone::Bad, format!("{name} is offline")),
        (false, true) => push(Tone::Good, format!("{name} is back")),
        _ => {}
    }
    match (prev.suspect, now.suspect) {
        (false, true) if now.alive => push(Tone::Warn, format!("{name} is suspected")),
        (true, false) if now.alive && prev.alive => {
            push(Tone::Good, format!("{name} is no longer suspected"));
        }
        _ => {}
    }
    if prev.standing != now.standing && !now.standing.is_empty() {
        let text = match now.standing.as_str() {
            "member" => format!("{name} is a member"),
            other => format!("{name} is {}", escaped(other)),
        };
        push(Tone::Plain, text);
    }
    let (prev, now) = (&prev.node, &now.node);
    if prev.version != now.version
        && let Some(version) = &now.version
    {
        push(
            Tone::Plain,
            format!("{name} runs version {}", escaped(version)),
        );
    }
    if address(prev) != address(now)
        && let Some(address) = address(now)
    {
        push(Tone::Plain, format!("{name} is at {}", escaped(&address)));
    }
}

fn health_changes(before: &Poll, after: &Poll, changes: &mut Vec<Span>) {
    let (prev, now) = (&before.stats, &after.stats);
    let added = |from: &[String], to: &[String]| -> Vec<String> {
        let known: Vec<String> = from.iter().map(|text| without_digits(text)).collect();
        let new = to
            .iter()
            .filter(|text| !known.contains(&without_digits(text)));
        new.map(|text| escaped(text)).collect()
    };
    for text in added(&prev.problems, &now.problems) {
        changes.push(Span::new(Tone::Bad, format!("problem: {text}")));
    }
    for text in added(&now.problems, &prev.problems) {
        changes.push(Span::new(Tone::Good, format!("resolved: {text}")));
    }
    if prev.store != now.store {
        let text = format!("the store is now {}", escaped(&now.store));
        changes.push(Span::new(Tone::Warn, text));
    }
    match (prev.safe_to_unplug, now.safe_to_unplug) {
        (false, true) => changes.push(Span::new(Tone::Good, "the board is safe to unplug")),
        (true, false) => {
            let text = match now.unplug_reason.as_str() {
                "" => "the board is not safe to unplug".to_owned(),
                reason => format!("the board is not safe to unplug: {}", escaped(reason)),
            };
            changes.push(Span::new(Tone::Warn, text));
        }
        _ => {}
    }
}

/// Returns a problem without its digits, so that changing times and counts do not make it a new
/// one.
fn without_digits(problem: &str) -> String {
    problem.chars().filter(|c| !c.is_ascii_digit()).collect()
}
