//! `roundel key show`, `rotate`, `revoke`, `accept` and `confirm`: query and change the cluster key
//! through a board.

use std::io::Write;
use std::time::Duration;

use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::exclusion;
use crate::client::args::ClientArgs;
use crate::client::roster::{self, label, short};
use crate::client::rpc;
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::nodes;
use crate::output::out::{Out, escaped, format_ms, note};
use crate::remove::ask_on_terminal;
use roundel_base::health::cost_of_accepting;
use roundel_base::text::counted;
use roundel_runtime::tls::Pin;
use roundel_service::method::key::{CodeState, KeyState};
use roundel_service::method::state::Node;

const KEY_STATE: &str = "get_key_state";
const CONFIRM: &str = "confirm_cluster";
const JOIN_REQUEST_REMEDY: &str =
    "`roundel key show` lists the boards waiting to join; for any other board, give its full id";
/// The reply timeout. It is long enough for a key rotation, which waits for all online boards.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);

/// Arguments of the verbs that name no board.
#[derive(Debug, clap::Args)]
pub struct PlainArgs {
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel key rotate`.
#[derive(Debug, clap::Args)]
pub(super) struct RotateArgs {
    /// End the old key and its tokens at once, as after a leak. Otherwise they can read and write
    /// for one more day.
    #[arg(long)]
    now: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of the verbs that name a board.
#[derive(Debug, clap::Args)]
pub struct BoardArgs {
    /// The board's name, id or id prefix, as shown by `roundel nodes` or `roundel key show`. For a
    /// board that neither lists, give the full id (64 hex digits).
    #[arg(value_name = "ID|NAME")]
    called: String,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel key accept`.
#[derive(Debug, clap::Args)]
pub struct AcceptArgs {
    /// Each board's name, id or id prefix, as shown by `roundel key show`. For a board that it does
    /// not list, give the full id (64 hex digits).
    #[arg(value_name = "ID|NAME", required = true)]
    called: Vec<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Describes the remaining time and attempts of a join code.
pub(crate) fn describe_code(code: &CodeState) -> String {
    match code.attempts {
        0 => "cancelled after too many wrong attempts; run `roundel key code` for a new one"
            .to_owned(),
        left => {
            let time = format_ms(code.left_s * 1_000);
            format!("valid for {time}, attempts left: {left}")
        }
    }
}

/// A key subcommand that calls a board.
pub(super) enum KeyRequest<'a> {
    Show(&'a PlainArgs),
    Rotate(&'a RotateArgs),
    Confirm(&'a PlainArgs),
    Accept(&'a AcceptArgs),
    Revoke(&'a BoardArgs),
}

impl KeyRequest<'_> {
    fn client_and_method(&self) -> (&ClientArgs, &'static str) {
        match self {
            KeyRequest::Show(args) => (&args.client, KEY_STATE),
            KeyRequest::Rotate(args) => (&args.client, "rotate_key"),
            KeyRequest::Confirm(args) => (&args.client, CONFIRM),
            KeyRequest::Accept(args) => (&args.client, "accept_node"),
            KeyRequest::Revoke(args) => (&args.client, "revoke_node"),
        }
    }

    /// Returns the notes that follow the result.
    async fn advice(&self, board: &mut rpc::Client) -> Vec<String> {
        let mut advice = Vec::new();
        if let KeyRequest::Accept(_) = self {
            advice.push("accepted; `roundel nodes` lists a board once it has joined".into());
        } else if let KeyRequest::Revoke(_) = self {
            let text = "if the revoked board is still on your network, switch it off. After a \
                        theft, set a new password, pair each site again, and replace the other \
                        secrets that `roundel key exposed` lists";
            advice.push(text.into());
        } else if let KeyRequest::Rotate(RotateArgs { now: false, .. }) = self {
            let text = "the old key and its tokens can read and write for a day; after a leak, end \
                        that with `roundel key rotate --now`";
            advice.push(text.into());
        }
        if let KeyRequest::Revoke(_) | KeyRequest::Rotate(_) = self {
            let text = "download the new key under Access on the web page, or run `roundel key \
                        export FILE` on a board. If you use `roundel login`, run it again";
            advice.push(text.into());
        }
        if let KeyRequest::Revoke(_) | KeyRequest::Rotate(RotateArgs { now: true, .. }) = self {
            advice.push(crate::certificate::AUTHORITY_REPLACED.into());
        }
        if let KeyRequest::Accept(_) = self
            && let Ok(keys) = board.fetch::<KeyState>(KEY_STATE).await
            && keys.asking.iter().all(|it| it.stops.is_none())
            && let Ok(cluster) = board.cluster().await
        {
            advice.extend(cluster.nodes.iter().filter(|it| !it.alive).map(|it| {
                format!(
                    "{} is offline. If the new board replaces it, run `roundel nodes --forget {}`",
                    escaped(&label(&it.node)),
                    short(&it.node.hash)
                )
            }));
        }
        advice
    }

    /// Builds the parameters of one call for each named board.
    async fn params(&self, board: &mut rpc::Client) -> Result<Vec<Value>, Failure> {
        let ids = match self {
            KeyRequest::Rotate(args) if args.now => return Ok(vec![json!({"now": true})]),
            KeyRequest::Show(_) | KeyRequest::Rotate(_) | KeyRequest::Confirm(_) => Vec::new(),
            KeyRequest::Accept(args) => {
                let state: KeyState = board.fetch(KEY_STATE).await?;
                let all = state.asking.iter().chain(&state.refused);
                let asking = all
                    .clone()
                    .map(|it| (it.id.as_str(), Some(it.name.as_str())));
                let find = |it: &String| nodes::find_board(asking.clone(), it, JOIN_REQUEST_REMEDY);
                let ids: Vec<String> = args.called.iter().map(find).collect::<Result<_, _>>()?;
                let mut named = all.filter(|it| ids.contains(&it.id));
                if let Some(stops) = named.find_map(|it| it.stops.as_ref()) {
                    note(&escaped(&cost_of_accepting(stops)));
                    ask_on_terminal("Keep this ring, and accept the other?")?;
                }
                ids
            }
            KeyRequest::Revoke(args) => {
                vec![exclusion::find_board(board, &args.called).await?]
            }
        };
        Ok(ids.iter().map(|id| json!({"node": id})).collect())
    }
}

const AFTER_NEW_KEY: &str = "do not rely on this attempt. Run `roundel login`, and repeat it \
                             unless `roundel key show` shows that the change has been made";

/// Runs the subcommand and prints the board's key state afterwards.
///
/// # Errors
/// Fails if no board is found or the call fails.
pub(super) async fn run(request: KeyRequest<'_>, out: &mut Out) -> Result<(), Failure> {
    let result = call_and_show(&request, out).await;
    result.map_err(|failure| match request {
        KeyRequest::Rotate(_) | KeyRequest::Revoke(_) if failure.kind() == Kind::Unauthorised => {
            failure.with_next(AFTER_NEW_KEY)
        }
        _ => failure,
    })
}

async fn call_and_show(request: &KeyRequest<'_>, out: &mut Out) -> Result<(), Failure> {
    let (client, method) = request.client_and_method();
    let mut board = target::connect(client)
        .await?
        .with_answer_time_max(REPLY_TIMEOUT);
    let mut calls = request.params(&mut board).await?;
    let mut params = calls.pop().unwrap_or_else(|| json!({}));
    for params in &calls {
        board.call(method, params).await?;
    }
    let (mut previous_state, mut members) = (None, Vec::new());
    if method == CONFIRM {
        warn_if_waiting(&mut board).await?;
        members = member_names(&mut board).await;
        let before = board.call(KEY_STATE, &json!({})).await?;
        previous_state = serde_json::from_str::<KeyState>(before.get()).ok();
        // Send the fingerprint, so that a board that joins meanwhile is not confirmed without the
        // owner having counted it.
        if let Some(digits) = previous_state
            .as_ref()
            .and_then(|state| state.fingerprint.as_deref())
        {
            params = json!({"fingerprint": digits});
        }
    }
    // Asked first, because a revocation replaces the key that this client may be using.
    let mut advice = request.advice(&mut board).await;
    let result = board.call(method, &params).await?;
    let state = serde_json::from_str::<KeyState>(result.get());
    if state.as_ref().is_ok_and(|it| it.members < members.len()) {
        advice.extend(describe_left_out(&mut board, members).await);
    }
    if let Some(before) = previous_state.filter(|it| it.access != "keyed" && !client.json) {
        let digits = (before.fingerprint.as_deref())
            .map_or_else(String::new, |it| format!("fingerprint {}, ", escaped(it)));
        let count = state.as_ref().map_or(before.members, |it| it.members);
        writeln!(out, "confirmed: {digits}{}", counted(count, "board"))?;
    }
    match state {
        Ok(mut state) if !client.json => {
            // A board goes on asking for a moment after it was accepted.
            calls.push(params);
            let expects_boards = !state.asking.is_empty();
            let is_answered = |id: &str| calls.iter().any(|call| call["node"] == id);
            state.asking.retain(|asking| !is_answered(&asking.id));
            show(&state, expects_boards, out)?;
        }
        _ => writeln!(out, "{}", result.get())?,
    }
    if method == KEY_STATE && !client.json {
        for former in exclusion::former_boards(&mut board).await {
            writeln!(out, "former board: {}", exclusion::describe(&former))?;
        }
    }
    for advice in advice {
        out.flush()?;
        note(&advice);
    }
    Ok(())
}

/// Returns the name and the short id of each member.
async fn member_names(board: &mut rpc::Client) -> Vec<String> {
    let members = board.cluster().await.unwrap_or_default().nodes;
    let name = |it: &Node| escaped(&format!("{} ({})", label(it), short(&it.hash)));
    members.iter().map(|it| name(&it.node)).collect()
}

/// Names the `members` from before a confirmation that it has not covered.
async fn describe_left_out(board: &mut rpc::Client, mut members: Vec<String>) -> Option<String> {
    let covered = member_names(board).await;
    members.retain(|it| !covered.contains(it));
    (!covered.is_empty() && !members.is_empty()).then(|| {
        format!(
            "offline, and so not confirmed: {}. Such a board waits for `roundel key accept` when \
             it returns, and keeps its data. Until then, files that only it has are missing: if it \
             is yours, switch it on before you run a program that syncs with the ring",
            members.join(", ")
        )
    })
}

/// Warns before a board that waits for a ring is confirmed, and asks if there is a terminal.
async fn warn_if_waiting(board: &mut rpc::Client) -> Result<(), Failure> {
    if !board.node_state().await?.waiting_to_join {
        return Ok(());
    }
    note(
        "this board is waiting to join another ring, and stops waiting once it is confirmed; if \
         that ring is yours, run `roundel key accept` there instead",
    );
    ask_on_terminal("Make it a separate ring?")
}

/// Prints the result of a key method, as JSON or as text.
pub(super) fn show_result(result: &RawValue, json: bool, out: &mut Out) -> std::io::Result<()> {
    match serde_json::from_str::<KeyState>(result.get()) {
        Ok(state) if !json => show(&state, false, out),
        _ => writeln!(out, "{}", result.get()),
    }
}

/// Lists the definitions made under an earlier cluster key, which any holder of that key could have
/// written.
fn show_defined_before(names: &[String], out: &mut Out) -> std::io::Result<()> {
    let mut by_command = std::collections::BTreeMap::<&str, Vec<String>>::new();
    for name in names {
        let command = match name.split_once('/').map(|it| it.0) {
            None => "script show NAME",
            Some("s3") => "key s3 --list",
            Some("token") => "key token --list",
            Some("hook") => "key hook --list",
            Some("link") => "key link --list",
            Some("notify" | "expect") => "notify list",
            Some("public") => "ls",
            Some("site" | "copy") => "site",
            Some(_) => continue,
        };
        by_command.entry(command).or_default().push(escaped(name));
    }
    for (command, names) in by_command {
        writeln!(
            out,
            "defined under an earlier cluster key: {}. Check that these are yours with `roundel \
             {command}`",
            names.join(", ")
        )?;
    }
    Ok(())
}

fn show(state: &KeyState, expects_boards: bool, out: &mut Out) -> std::io::Result<()> {
    let boards = counted(state.members, "board");
    writeln!(
        out,
        "{}: cluster key {}, epoch {}, {boards}",
        escaped(&state.access),
        escaped(&state.kid),
        state.epoch
    )?;
    if state.access == "provisional" {
        writeln!(
            out,
            "The ring has no owner, so anyone on the LAN can read and write its keys. Its first \
             password, bucket or secret gives it one. To do that now, check that every board shows \
             the same fingerprint and number of boards, then run `roundel key confirm`. If \
             `status` says that this board is waiting, accept it instead."
        )?;
    }
    // After a revocation, the only other key at hand may be the one that was ended.
    if state.access == "keyed" && state.members <= 1 && state.revoked.is_empty() && !expects_boards
    {
        writeln!(
            out,
            "This board is alone, which is normal in a new ring. If it belongs to another ring \
             whose cluster key has changed, run `roundel key export FILE` there and `roundel key \
             import FILE` here, then restart this board."
        )?;
    }
    show_details(state, out)
}

fn show_details(state: &KeyState, out: &mut Out) -> std::io::Result<()> {
    let boards = counted(state.members, "board");
    if state.private {
        writeln!(out, "{}", super::private::PRIVATE)?;
    }
    match (&state.fingerprint, &state.fingerprint_note) {
        (Some(digits), _) => writeln!(out, "fingerprint: {}, {boards}", escaped(digits))?,
        (None, Some(note)) => writeln!(out, "fingerprint: {}", escaped(note))?,
        (None, None) => {}
    }
    if state.window_s > 0 {
        writeln!(out, "pairing: new boards join by themselves")?;
    }
    if let Some(previous) = &state.previous {
        let kid = escaped(&previous.kid);
        writeln!(
            out,
            "previous cluster key: {kid}, epoch {}, still accepted",
            previous.epoch
        )?;
    }
    let waiting = state.asking.iter().map(|it| ("waiting to join", it));
    for (word, asking) in waiting.chain(state.refused.iter().map(|it| ("refused", it))) {
        let (id, name) = (escaped(&asking.id), escaped(&asking.name));
        let at = roster::address(&Node {
            addr: Some(asking.addr.clone()),
            port: Some(asking.port),
            ..Node::default()
        });
        let at = escaped(at.as_deref().unwrap_or_default());
        writeln!(
            out,
            "{word}: {name} at {at}; to admit it: roundel key accept {id}"
        )?;
        if let Some(stops) = &asking.stops {
            writeln!(out, "  {}", escaped(&cost_of_accepting(stops)))?;
        }
    }
    if let Some(code) = &state.code {
        writeln!(out, "join code: {}", describe_code(code))?;
    }
    for id in &state.revoked {
        writeln!(out, "revoked: {}", escaped(id))?;
    }
    show_defined_before(&state.defined_before, out)?;
    if let Ok(pin) = state.tls_pin.parse::<Pin>() {
        let curl = pin.to_curl();
        writeln!(out, "over TLS: --tls {}, curl --pinnedpubkey {curl}", pin.0)?;
    }
    Ok(())
}
