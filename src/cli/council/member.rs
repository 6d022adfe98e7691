//! `roundel council found`, `join`, `admit`, `dismiss`, `agree`, `resume` and `leave`.

use serde::Deserialize;
use serde_json::{Value, json};

use super::{call, connect, status};
use crate::client::args::ClientArgs;
use crate::client::rpc::Parsed;
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note};
use crate::site::report;
use roundel_base::id::Id;
use roundel_council::membership::{Founded, Moved};

const MOVE_COUNCIL: &str = "move_council";

/// Arguments of `roundel council found`.
#[derive(Debug, clap::Args)]
pub(super) struct FoundArgs {
    /// This site's name in the council [default: its cluster name, or home].
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel council join`.
#[derive(Debug, clap::Args)]
pub(super) struct JoinArgs {
    /// A paired site that is a member.
    site: String,
    /// The council's id, from the owner of that site: 64 hex digits.
    id: Id,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel council admit`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
If --as names an existing member, the motion replaces that member's boards: SITE then signs for \
that member and holds its keys. This is meant for a ring that was lost or stolen.")]
pub(super) struct AdmitArgs {
    /// A paired site that has run `roundel council join`.
    site: String,
    /// Its name in the council [default: SITE].
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel council dismiss`.
#[derive(Debug, clap::Args)]
pub(super) struct DismissArgs {
    /// The member's name in the council.
    name: String,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel council agree`.
#[derive(Debug, clap::Args)]
pub(super) struct AgreeArgs {
    /// The motion's number, as `roundel council` shows it.
    motion: u64,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel council leave`.
#[derive(Debug, clap::Args)]
pub(super) struct LeaveArgs {
    /// Leave without a decision. The others count this site as offline until they dismiss it.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Founds a council. Only its id goes to standard output, for scripts.
pub(super) async fn found(args: &FoundArgs, out: &mut Out) -> Result<(), Failure> {
    let params = args.name.as_ref().map_or(json!({}), |it| json!({"as": it}));
    let board = &mut connect(&args.client).await?;
    let result: Parsed<Founded> = call(board, "found_council", &params).await?;
    let Founded { id, name } = result.typed;
    report(&result.json, &id, &args.client, out)?;
    let next = format!(
        "founded a council in which this site is {name}. Give this id to the owners of paired \
         sites, who run `roundel council join SITE ID`"
    );
    advise(&next, &args.client);
    Ok(())
}

/// Asks to join a council.
pub(super) async fn join(args: &JoinArgs, out: &mut Out) -> Result<(), Failure> {
    let params = json!({"site": args.site, "id": args.id});
    let result = call(&mut connect(&args.client).await?, "join_council", &params).await?;
    let text = format!("asked to join the council of {}", args.site);
    report(&result, &text, &args.client, out)?;
    let next = format!(
        "the owner of {} now runs `roundel council admit SITE`; `roundel council` shows when this \
         site is a member",
        args.site
    );
    advise(&next, &args.client);
    Ok(())
}

/// Opens a motion to admit a site, or to replace a member's boards with those of the site.
pub(super) async fn admit(args: &AdmitArgs, out: &mut Out) -> Result<(), Failure> {
    let board = &mut connect(&args.client).await?;
    let council = status::fetch(board).await?;
    let (site, name) = (&args.site, args.name.as_ref().unwrap_or(&args.site));
    let mut params = json!({"admit": site});
    if args.name.is_some() {
        params["as"] = json!(name);
    }
    let mut result: Value = call(board, MOVE_COUNCIL, &params).await?;
    let replaces = status::is_member(&council, name);
    if let Some(members) = result.as_object_mut() {
        members.insert("replaces".to_owned(), replaces.into());
    }
    let subject = status::admission(&council, name);
    report_motion(&result, &subject, &args.client, out)?;
    if replaces {
        let warning = format!(
            "with this motion, the boards of the site {site} sign for {name} and hold its keys, \
             and its other boards no longer do. To add a new member instead, choose an unused name \
             with --as"
        );
        advise(&warning, &args.client);
    }
    Ok(())
}

/// Opens a motion to remove a member.
pub(super) async fn dismiss(args: &DismissArgs, out: &mut Out) -> Result<(), Failure> {
    let params = json!({"dismiss": args.name});
    let result = call(&mut connect(&args.client).await?, MOVE_COUNCIL, &params).await?;
    let subject = format!("dismiss {}", args.name);
    report_motion(&result, &subject, &args.client, out)
}

/// Agrees to a motion.
pub(super) async fn agree(args: &AgreeArgs, out: &mut Out) -> Result<(), Failure> {
    let board = &mut connect(&args.client).await?;
    let subject = status::subject(&status::fetch(board).await?, args.motion);
    let result = call(board, MOVE_COUNCIL, &json!({"agree": args.motion})).await?;
    let subject = subject.as_deref().unwrap_or("change the members");
    report_motion(&result, subject, &args.client, out)
}

/// Lets the site vote again.
pub(super) async fn resume(client: &ClientArgs, out: &mut Out) -> Result<(), Failure> {
    let params = json!({"resume": true});
    let result = call(&mut connect(client).await?, MOVE_COUNCIL, &params).await?;
    report(&result, "resumed; this site votes again", client, out)
}

/// Leaves the council.
pub(super) async fn leave(args: &LeaveArgs, out: &mut Out) -> Result<(), Failure> {
    let params = json!({"force": args.force});
    let result = call(&mut connect(&args.client).await?, "leave_council", &params).await?;
    report(&result, "left the council", &args.client, out)?;
    if args.force {
        let next = "any other members count this site as offline until they run `roundel council \
                    dismiss NAME`";
        advise(next, &args.client);
    }
    Ok(())
}

/// Prints whether a motion has passed. `subject` is a phrase to follow "to".
fn report_motion(
    result: &Value,
    subject: &str,
    client: &ClientArgs,
    out: &mut Out,
) -> Result<(), Failure> {
    let Ok(Moved::Counted {
        motion,
        passed,
        agreed,
        needed,
    }) = Moved::deserialize(result)
    else {
        return report(result, &result.to_string(), client, out);
    };
    if passed {
        let text = format!("motion {motion} to {subject} has passed");
        return report(result, &text, client, out);
    }
    let text = format!("motion {motion} to {subject} is open: {agreed} agreed, {needed} needed");
    report(result, &text, client, out)?;
    let next = format!("other members agree with `roundel council agree {motion}`");
    advise(&next, client);
    Ok(())
}

/// Prints a note, unless the output is for a program.
fn advise(text: &str, client: &ClientArgs) {
    if !client.json {
        note(&escaped(text));
    }
}
