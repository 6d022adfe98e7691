//! `roundel login` and `roundel logout`.

use std::io::{IsTerminal, Write, stdin};
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::client::args::ClientArgs;
use crate::client::login::{Board, Login};
use crate::client::rpc::Client;
use crate::client::sudo::Sudoer;
use crate::client::{proof, target};
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, note};
use roundel_base::id::Id;
use roundel_service::program::credential::IssuedToken;

/// Arguments of `roundel login`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Stores a token and the ring's boards in ~/.config/roundel/login.json. Later commands need no \
options, and use any board that is online. A token is created for this computer, with the \
owner's password or with --key; neither is stored. The web page shows the command for each new \
token.

On a board, only root and the board's own user need no login. `sudo roundel login` needs no \
password there, and stores the login for the account that calls sudo.

Examples:
  roundel login
  sudo roundel login
  roundel login --key cluster.key
  roundel login --token TOKEN")]
pub(crate) struct Args {
    /// The permissions of the token that is created.
    #[arg(long, default_value = "admin", value_parser = ["read", "write", "admin"])]
    scope: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Verifies the credentials, and stores the login.
pub(crate) async fn log_in(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let sudoer = Sudoer::find()?;
    let mut client = target::connect_anew(&proof::pinned(&args.client).await?).await?;
    let name = token_name();
    let params = json!({"name": name, "scope": args.scope});
    let given = args.client.token.clone().filter(|it| !it.is_empty());
    let wanted = given.is_none().then_some(&params);
    let (id, created) = match create_token(&mut client, wanted, sudoer.is_some()).await {
        Err(refusal)
            if refusal.kind() == Kind::Unauthorised
                && !client.has_credential()
                && stdin().is_terminal() =>
        {
            super::password::create_token(&client, &params)
                .await?
                .ok_or(refusal)?
        }
        result => result?,
    };
    let created = created.map(|it| it.token);
    let login = Login {
        boards: vec![Board {
            id,
            address: client.address(),
        }],
        cluster: None,
        name: created.is_some().then_some(name),
        token: created.or(given),
    };
    let path = match store(&login, sudoer).await {
        Ok(path) => path,
        Err(failure) => {
            revoke(&login, &[&login]).await;
            return Err(failure);
        }
    };
    login.connect(&login.boards).await?;
    let result = json!({"file": path.to_string_lossy(), "name": login.name});
    let text = format!("logged in; stored in {}", path.display());
    Ok(out.report(args.client.json, result, &text)?)
}

/// Replaces the stored login, and revokes the token of the earlier one.
async fn store(login: &Login, sudoer: Option<Sudoer>) -> Result<PathBuf, Failure> {
    sudoer.map_or(Ok(()), Sudoer::switch)?;
    let earlier = Login::load(&ClientArgs::default()).ok().flatten();
    let path = login.save().map_err(|error| {
        let what = format!("cannot store the login: {error}");
        Failure::new(
            Kind::Failed,
            what,
            "set XDG_CONFIG_HOME to a folder that you may write",
        )
    })?;
    if let Some(earlier) = earlier.filter(|it| it.token != login.token) {
        revoke(&earlier, &[&earlier, login]).await;
    }
    Ok(path)
}

fn token_name() -> String {
    let host = nix::unistd::gethostname().unwrap_or_default();
    let host = host
        .to_string_lossy()
        .replace(|it: char| !it.is_ascii_alphanumeric(), "-");
    format!(
        "login-{host:.40}-{:04x}",
        getrandom::u32().unwrap_or(0) as u16
    )
}

/// Returns the board's id, and the result of `create_token` if a token is wanted and needed.
async fn create_token(
    client: &mut Client,
    params: Option<&Value>,
    is_sudo: bool,
) -> Result<(Id, Option<IssuedToken>), Failure> {
    const NEXT: &str = "on a board, run `sudo roundel login`. Elsewhere, add --key FILE, or give \
        the owner's password on a terminal. If the ring has no password yet, set one on its web \
        page. It also creates tokens, under Access";
    let own = client.node_state().await?;
    let id = own.node.hash.parse().ok();
    let id = id.ok_or_else(|| Failure::failed("the board sent an invalid id"))?;
    let Some(params) = params else {
        return Ok((id, None));
    };
    // An account on a board asks for the owner's rights this way, and a new ring grants it none.
    let is_first_secret = own.access == "provisional"
        && is_sudo
        && client.address().ip().to_canonical().is_loopback();
    let has_owner = own.access == "keyed" || own.access == "closed";
    if !has_owner && !is_first_secret {
        note(
            "this ring has no owner, so its keys need no token. If it refuses files, set a \
             password on its web page, and log in again",
        );
        return Ok((id, None));
    }
    let created = client
        .confidential()
        .await?
        .call_as("create_token", params)
        .await;
    match created.map_err(Failure::from) {
        Err(refusal) if refusal.kind() == Kind::Unauthorised => Err(refusal.with_next(NEXT)),
        created => Ok((id, created?)),
    }
}

/// Revokes the token that the login has created, and removes the file.
pub(crate) async fn log_out(json: bool, out: &mut Out) -> Result<(), Failure> {
    Sudoer::find()?.map_or(Ok(()), Sudoer::switch)?;
    if let Ok(Some(login)) = Login::load(&ClientArgs::default()) {
        revoke(&login, &[&login]).await;
    }
    let path = Login::path().filter(|it| it.exists());
    if let Some(path) = &path {
        let failed = |error| Failure::failed(format!("cannot remove {}: {error}", path.display()));
        std::fs::remove_file(path).map_err(failed)?;
    }
    Ok(match path {
        _ if json => writeln!(out, "{}", json!({"removed": path.is_some()})),
        Some(_) => writeln!(out, "logged out"),
        None => writeln!(out, "not logged in"),
    }?)
}

/// Revokes the token of a login, with the first of these logins that may.
async fn revoke(login: &Login, administrators: &[&Login]) {
    let Some(name) = &login.name else {
        return;
    };
    for it in administrators {
        if let Ok(mut client) = it.connect(&it.boards).await
            && client.call("revoke_token", &json!([name])).await.is_ok()
        {
            return;
        }
    }
    note(&format!(
        "cannot revoke the token {name}; do that under Access on the web page"
    ));
}
