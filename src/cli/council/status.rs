//! `roundel council status`: the members, the open motions and the problems.

use std::io::{self, Write};

use serde::Deserialize;
use serde_json::{Value, json};

use super::{call, connect};
use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::failure::Failure;
use crate::output::out::{Out, Paint, counted, escaped, note};
use crate::site::ago;

const GET_COUNCIL: &str = "get_council";

/// The result of `get_council`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Council {
    id: Option<String>,
    /// The name of this site, while it is a member.
    name: Option<String>,
    /// The board of this ring that runs the council.
    board: Option<String>,
    height: Option<u64>,
    needed: Option<u64>,
    sites: Vec<Member>,
    motions: Vec<Motion>,
    /// Paired sites that have asked to join.
    applicants: Vec<String>,
    problem: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Member {
    name: String,
    boards: u64,
    linked: bool,
    heard_ago_s: Option<u64>,
    entries: u64,
    /// The evidence that the site has signed conflicting messages.
    lied: Option<Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Motion {
    number: u64,
    by: String,
    admit: Option<String>,
    /// The boards that would sign for the admitted site.
    board_ids: Vec<String>,
    dismiss: Option<String>,
    agreed: Vec<String>,
}

impl Council {
    pub(super) async fn fetch(board: &mut Client) -> Result<Self, Failure> {
        call(board, GET_COUNCIL, &json!({})).await
    }

    pub(super) fn is_member(&self, name: &str) -> bool {
        self.sites.iter().any(|site| site.name == name)
    }

    /// Describes the effect of admitting a site under this name, as a phrase to follow "to".
    pub(super) fn admission(&self, name: &str) -> String {
        match self.is_member(name) {
            true => format!("replace the boards of the existing member {name}"),
            false => format!("admit {name}"),
        }
    }

    /// Describes the effect of an open motion, as a phrase to follow "to".
    pub(super) fn subject(&self, number: u64) -> Option<String> {
        let motion = self.motions.iter().find(|it| it.number == number)?;
        let dismissal = || Some(format!("dismiss {}", motion.dismiss.as_ref()?));
        let admission = motion.admit.as_ref().map(|name| self.admission(name));
        admission.or_else(dismissal)
    }

    fn show_summary(&self, out: &mut Out) -> io::Result<()> {
        let mut parts = vec![match &self.name {
            Some(name) => format!("this site is {name}"),
            None => "this site is not a member".to_owned(),
        }];
        parts.extend(self.height.map(|height| format!("height {height}")));
        let sites = counted(self.sites.len() as u64, "site");
        let quorum = |needed| format!("a change needs {needed} of {sites}");
        parts.extend(self.needed.map(quorum));
        parts.extend(self.board.as_ref().map(|it| format!("run by board {it}")));
        writeln!(out, "{}", escaped(&parts.join("; ")))
    }

    fn show_members(&self, out: &mut Out) -> io::Result<()> {
        let widths = self.sites.iter().map(|site| site.name.len());
        let width = widths.max().unwrap_or_default();
        for site in &self.sites {
            let name = out
                .paint
                .strong(&format!("{:<width$}", escaped(&site.name)));
            let contact = match self.name.as_ref() == Some(&site.name) {
                true => "this site".to_owned(),
                false => site.contact(out.paint),
            };
            let (boards, keys) = (counted(site.boards, "board"), counted(site.entries, "key"));
            write!(out, "  {name}  {contact}; {boards}, {keys}")?;
            if site.lied.is_some() {
                write!(out, "; {}", out.paint.bad("signed conflicting messages"))?;
            }
            writeln!(out)?;
        }
        Ok(())
    }

    fn show_requests(&self, out: &mut Out) -> io::Result<()> {
        for motion in &self.motions {
            let (number, by, agreed) = (motion.number, &motion.by, motion.agreed.join(", "));
            let subject = self.subject(number).unwrap_or_default();
            let line = format!("motion {number} by {by}, to {subject}; agreed: {agreed}");
            writeln!(out, "{}", escaped(&line))?;
            for id in &motion.board_ids {
                writeln!(out, "  board {}", escaped(id))?;
            }
            if self.name.iter().any(|own| !motion.agreed.contains(own)) {
                writeln!(out, "  to agree: roundel council agree {number}")?;
            }
        }
        for site in self.applicants.iter().map(|name| escaped(name)) {
            writeln!(out, "{site} asks to join")?;
            writeln!(out, "  to open a motion: roundel council admit {site}")?;
        }
        Ok(())
    }
}

impl Member {
    /// Describes the contact with this site. Having no link is normal, as members pass messages on.
    fn contact(&self, paint: Paint) -> String {
        match (self.linked, self.heard_ago_s) {
            (true, _) => paint.good("linked"),
            (false, Some(seconds)) => format!("no direct link, last message {}", ago(seconds)),
            (false, None) => paint.warn("no direct link, no message yet"),
        }
    }
}

/// Prints the state of the council.
pub(super) async fn run(client: &ClientArgs, out: &mut Out) -> Result<(), Failure> {
    let board = &mut connect(client).await?;
    if client.json {
        let result: Value = call(board, GET_COUNCIL, &json!({})).await?;
        return Ok(writeln!(out, "{result}")?);
    }
    let council = Council::fetch(board).await?;
    match &council.id {
        Some(id) => {
            writeln!(out, "council {}", escaped(id))?;
            council.show_summary(out)?;
            council.show_members(out)?;
            council.show_requests(out)?;
        }
        None => note("this ring has no council; see `roundel council --help` to found or join one"),
    }
    if let Some(problem) = &council.problem {
        writeln!(out, "problem: {}", out.paint.bad(&escaped(problem)))?;
    }
    Ok(())
}
