//! The page's HTML document: the template with the board's state filled in as text.
//!
//! All text from the network is escaped here, so that it never becomes markup.

use std::borrow::Cow;
use std::fmt::Write;
use std::sync::LazyLock;

use crate::Environment;
use crate::health;
use crate::method::state::{is_waiting_to_join, standing};
use roundel_base::access::Access;
use roundel_base::call::{MemberView, Overview, VotersView};
use roundel_base::endpoint::Name;
use roundel_base::id::Id;
use roundel_base::member::RingMode;
use roundel_base::problem::StartupProblem;

/// The HTML template. Placeholders of the form `{{name}}` are replaced.
pub(super) static TEMPLATE: LazyLock<String> = LazyLock::new(|| super::embedded::DOCUMENT.text());

/// Renders the document. Without an overview it reports that the board is starting.
pub(super) fn of(env: &Environment, session: &str, overview: Option<&Overview>) -> String {
    let access = env.entrance.keys.borrow().access;
    render(|page, name| match name {
        "locked" => {}
        "session" => page.push_str(&escaped(session)),
        // Rendered here, so that the layout does not shift when the script adds to the banner.
        "banner" => page.push_str(banner(access)),
        "problems" => write_startup_problems(page, &env.system_problems()),
        name => fill(page, name, env, overview),
    })
}

/// Renders the login page of a private ring. It shows only what the board's UPnP description does.
pub(super) fn locked(env: &Environment, session: &str) -> String {
    render(|page, name| match name {
        "locked" => page.push_str(" data-locked"),
        "session" => page.push_str(&escaped(session)),
        "name" | "version" | "cluster" => fill(page, name, env, None),
        _ => {}
    })
}

/// Renders an error's reason as a document. A client outside the LAN could get no style sheet.
pub(super) fn sentence(reason: &str) -> String {
    let mut letters = reason.chars();
    let first = letters.next().into_iter().flat_map(char::to_uppercase);
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n\
         <title>This link does not work</title>\n\
         <main><h1>This link does not work</h1>\n<p>{}.</p></main>\n",
        escaped(&String::from_iter(first.chain(letters)))
    )
}

/// Copies the template, and calls `write` to replace each placeholder.
fn render(write: impl Fn(&mut String, &str)) -> String {
    let mut page = String::with_capacity(TEMPLATE.len() + 8 * 1_024);
    let mut rest = TEMPLATE.as_str();
    while let Some((before, after)) = rest.split_once("{{") {
        let (name, after) = after
            .split_once("}}")
            .expect("every placeholder of the template is closed");
        page.push_str(before);
        write(&mut page, name);
        rest = after;
    }
    page.push_str(rest);
    page
}

fn fill(page: &mut String, name: &str, env: &Environment, overview: Option<&Overview>) {
    let text = |page: &mut String, text: &str| page.push_str(&escaped(text));
    match (name, overview) {
        ("name", _) => text(page, env.name.as_str()),
        ("version", _) => text(page, &env.version),
        ("cluster", _) => text(page, env.cluster_name.as_str()),
        ("log", _) => page.push_str(if env.log.is_on() { "on" } else { "off" }),
        ("ring", Some(overview)) if is_waiting_to_join(env, overview) => {
            page.push_str("Waiting for approval by the owner of the ring on this LAN");
        }
        ("ring", Some(overview)) => text(page, &ring(overview)),
        ("unplug", Some(overview)) => text(page, &unplug(overview)),
        ("store", Some(overview)) => text(page, &overview.health.store),
        ("unused", Some(overview)) if !overview.strong.voters.is_empty() => {}
        ("unused", _) => page.push_str(" hidden"),
        ("voters", Some(overview)) => text(page, &voters(&overview.strong, &overview.members)),
        ("wrong", Some(overview)) => write_current_problems(page, &health::problems(overview)),
        ("boards", Some(overview)) => {
            let members = overview.members.iter();
            members.for_each(|member| write_row(page, overview, member));
        }
        ("ring" | "unplug" | "store" | "wrong", None) => page.push_str("the board is starting"),
        ("boards" | "voters", None) => {}
        (other, _) => unreachable!("the template names {other}, which nobody fills"),
    }
}

/// Returns the warning for a ring that trusts unauthenticated clients. `assets/key.js` has the same
/// text.
fn banner(access: Access) -> &'static str {
    match access {
        Access::Keyed | Access::Closed => "",
        Access::Provisional => {
            "<div data-tone=\"warn\"><p>This ring has no owner yet, so everyone on this network \
             can read and write its keys.</p></div>"
        }
        Access::Open => {
            "<div data-tone=\"bad\"><p>This ring is open: anyone who can reach it can change \
             everything in it.</p></div>"
        }
    }
}

/// Writes the problems found at startup. `assets/health.js` renders them the same way.
fn write_startup_problems(page: &mut String, problems: &[StartupProblem]) {
    for problem in problems {
        let text = problem.to_string();
        write!(
            page,
            "<div data-tone=\"bad\"><p>{}</p></div>",
            escaped(&text)
        )
        .expect(WRITES);
    }
}

fn ring(overview: &Overview) -> String {
    let offline = overview.members.iter().filter(|it| !it.alive).count();
    let boards = match overview.members.len() {
        0 => return "none yet".to_owned(),
        1 => return "1 board; if another should have joined, run `roundel doctor`".to_owned(),
        n => format!("{n} boards"),
    };
    let near = match overview.cluster.as_ref().map(|cluster| cluster.mode) {
        Some(RingMode::Partial) => " (this one and its neighbours)",
        _ => "",
    };
    match offline {
        0 => format!("{boards}{near}, all present"),
        n => format!("{boards}{near}, {n} offline"),
    }
}

/// Describes the voters of the strong keys. `assets/health.js` has the same text.
fn voters(strong: &VotersView, members: &[MemberView]) -> String {
    let name = |id: &Id| {
        let member = members.iter().find(|member| member.id == *id);
        let name = member.and_then(|member| member.name.as_ref());
        name.map_or_else(|| id.short(), |name| name.to_string())
    };
    let names: Vec<String> = strong.voters.iter().map(name).collect();
    let few = match strong.can_decide {
        true => "",
        false => " (no quorum: too few are online)",
    };
    format!("voters: {}{few}", names.join(", "))
}

fn unplug(overview: &Overview) -> String {
    match &overview.health.risk {
        None => health::unplug_caveat(overview)
            .map_or("yes".to_owned(), |caveat| format!("yes, but {caveat}")),
        risk => format!("no: {}", health::unplug_reason(risk.as_ref())),
    }
}

fn write_current_problems(page: &mut String, problems: &[String]) {
    if problems.is_empty() {
        page.push_str("none");
    }
    for problem in problems {
        write!(page, "<p>{}</p>", escaped(problem)).expect(WRITES);
    }
}

/// Writes a row of the table of boards. Its cells follow the order of the header, as far as this
/// board knows their values.
fn write_row(page: &mut String, overview: &Overview, member: &MemberView) {
    let name = member.name.as_ref().map(Name::as_str);
    let short = member.id.short();
    let this = if member.id == overview.id {
        " (this board)"
    } else {
        ""
    };
    let address = member
        .endpoint
        .map_or_else(|| "unknown".to_owned(), |it| it.to_string());
    let state = match (member.alive, member.suspect) {
        (false, _) => "offline",
        (true, true) => "suspected",
        (true, false) => match standing(member.standing) {
            "member" => member.state().as_str(),
            other => other,
        },
    };
    writeln!(
        page,
        "<tr role=\"row\"><th role=\"rowheader\" scope=\"row\">{}{this}</th>\
         <td role=\"cell\" data-head=\"State\">{state}</td>\
         <td role=\"cell\" data-head=\"Address\">{address}</td>\
         <td role=\"cell\" data-head=\"Id\" class=\"mono\">{short}</td>\
         <td role=\"cell\" data-head=\"Version\">{}</td></tr>",
        escaped(name.unwrap_or(&short)),
        escaped(member.version.as_deref().unwrap_or("–")),
    )
    .expect(WRITES);
}

const WRITES: &str = "writing to a String cannot fail";

/// Escapes the characters that are special in HTML.
fn escaped(text: &str) -> Cow<'_, str> {
    if !text.contains(['&', '<', '>', '"', '\'']) {
        return text.into();
    }
    let mut safe = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        match c {
            '&' => safe.push_str("&amp;"),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            '"' => safe.push_str("&quot;"),
            '\'' => safe.push_str("&#39;"),
            other => safe.push(other),
        }
    }
    safe.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_characters_are_escaped() {
        let hostile = "<img src=x onerror=\"a('b')\">&";
        let safe = "&lt;img src=x onerror=&quot;a(&#39;b&#39;)&quot;&gt;&amp;";
        assert_eq!(escaped(hostile), safe);
        assert_eq!(escaped("calm-heron"), "calm-heron");
    }

    #[test]
    fn voters_without_a_name_are_listed_by_id() {
        let board = |byte| Id::from_bytes([byte; Id::BYTES]);
        let (first, second) = (board(1).short(), board(2).short());
        let mut strong = VotersView {
            voters: vec![board(1), board(2)],
            ..VotersView::default()
        };
        let few = format!("voters: {first}, {second} (no quorum: too few are online)");
        assert_eq!(voters(&strong, &[]), few);
        strong.can_decide = true;
        strong.voters.pop();
        assert_eq!(voters(&strong, &[]), format!("voters: {first}"));
    }

    #[test]
    fn every_problem_is_a_paragraph_of_text() {
        let mut page = String::new();
        let problems = ["<b> runs without", "This board is not in a ring yet"].map(String::from);
        write_current_problems(&mut page, &problems);
        assert!(page.starts_with("<p>&lt;b&gt; runs without"), "{page}");
        assert!(
            page.contains("</p><p>This board is not in a ring yet"),
            "{page}"
        );
        page.clear();
        write_current_problems(&mut page, &[]);
        assert_eq!(page, "none");
        page.clear();
        let problem = StartupProblem::of_file("<a>", Some(2), "b", "c");
        write_startup_problems(&mut page, &[problem]);
        let write_row = "<div data-tone=\"bad\"><p>&lt;a&gt;, line 2: b; c</p></div>";
        assert_eq!(page, write_row);
    }
}
