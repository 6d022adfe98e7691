//! `roundel council status`: the members, the open motions and the problems.

use std::io::{self, Write};

use serde_json::{Value, json};

use super::{call, connect};
use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::failure::Failure;
use crate::output::out::{Out, Paint, counted, escaped, note};
use crate::site::ago;
use roundel_council::report::{CouncilState, CouncilView, MemberView};

const GET_COUNCIL: &str = "get_council";

/// Returns the council. It is empty if the ring is in none.
pub(super) async fn fetch(board: &mut Client) -> Result<CouncilState, Failure> {
    let view: CouncilView = call(board, GET_COUNCIL, &json!({})).await?;
    Ok(view.state.unwrap_or_default())
}

pub(super) fn is_member(council: &CouncilState, name: &str) -> bool {
    council.sites.iter().any(|site| site.name == name)
}

/// Describes the effect of admitting a site under this name, as a phrase to follow "to".
pub(super) fn admission(council: &CouncilState, name: &str) -> String {
    match is_member(council, name) {
        true => format!("replace the boards of the existing member {name}"),
        false => format!("admit {name}"),
    }
}

/// Describes the effect of an open motion, as a phrase to follow "to".
pub(super) fn subject(council: &CouncilState, number: u64) -> Option<String> {
    let motion = council.motions.iter().find(|it| it.number == number)?;
    let dismissal = || Some(format!("dismiss {}", motion.dismiss.as_ref()?));
    let admission = motion.admit.as_ref().map(|name| admission(council, name));
    admission.or_else(dismissal)
}

fn show_summary(council: &CouncilState, out: &mut Out) -> io::Result<()> {
    let mut parts = vec![match &council.name {
        Some(name) => format!("this site is {name}"),
        None => "this site is not a member".to_owned(),
    }];
    parts.extend(council.height.map(|height| format!("height {height}")));
    let sites = counted(council.sites.len(), "site");
    let quorum = |needed| format!("a change needs {needed} of {sites}");
    parts.extend(council.needed.map(quorum));
    parts.push(format!("run by board {}", council.board));
    writeln!(out, "{}", escaped(&parts.join("; ")))
}

fn show_members(council: &CouncilState, out: &mut Out) -> io::Result<()> {
    let widths = council.sites.iter().map(|site| site.name.len());
    let width = widths.max().unwrap_or_default();
    for site in &council.sites {
        let name = out
            .paint
            .strong(&format!("{:<width$}", escaped(&site.name)));
        let contact = match council.name.as_ref() == Some(&site.name) {
            true => "this site".to_owned(),
            false => contact(site, out.paint),
        };
        let boards = counted(site.boards.unwrap_or(0), "board");
        let keys = counted(site.entries, "key");
        write!(out, "  {name}  {contact}; {boards}, {keys}")?;
        if site.lied.is_some() {
            write!(out, "; {}", out.paint.bad("signed conflicting messages"))?;
        }
        writeln!(out)?;
    }
    Ok(())
}

fn show_requests(council: &CouncilState, out: &mut Out) -> io::Result<()> {
    for motion in &council.motions {
        let (number, by, agreed) = (motion.number, &motion.by, motion.agreed.join(", "));
        let subject = subject(council, number).unwrap_or_default();
        let line = format!("motion {number} by {by}, to {subject}; agreed: {agreed}");
        writeln!(out, "{}", escaped(&line))?;
        for id in &motion.board_ids {
            writeln!(out, "  board {}", escaped(id))?;
        }
        if council.name.iter().any(|own| !motion.agreed.contains(own)) {
            writeln!(out, "  to agree: roundel council agree {number}")?;
        }
    }
    for site in council.applicants.iter().map(|name| escaped(name)) {
        writeln!(out, "{site} asks to join")?;
        writeln!(out, "  to open a motion: roundel council admit {site}")?;
    }
    Ok(())
}

/// Describes the contact with this site. Having no link is normal, as members pass messages on.
fn contact(member: &MemberView, paint: Paint) -> String {
    match (member.linked, member.heard_ago_s) {
        (true, _) => paint.good("linked"),
        (false, Some(seconds)) => format!("no direct link, last message {}", ago(seconds)),
        (false, None) => paint.warn("no direct link, no message yet"),
    }
}

/// Prints the state of the council.
pub(super) async fn run(client: &ClientArgs, out: &mut Out) -> Result<(), Failure> {
    let board = &mut connect(client).await?;
    if client.json {
        let result: Value = call(board, GET_COUNCIL, &json!({})).await?;
        return Ok(writeln!(out, "{result}")?);
    }
    let CouncilView { id, state } = call(board, GET_COUNCIL, &json!({})).await?;
    let council = state.unwrap_or_default();
    match &id {
        Some(id) => {
            writeln!(out, "council {}", escaped(id))?;
            show_summary(&council, out)?;
            show_members(&council, out)?;
            show_requests(&council, out)?;
        }
        None => note("this ring has no council; see `roundel council --help` to found or join one"),
    }
    if let Some(problem) = &council.problem {
        writeln!(out, "problem: {}", out.paint.bad(&escaped(problem)))?;
    }
    Ok(())
}
