//! `roundel key owner-code`: prints the code with which the owner claims the web page or resets a
//! forgotten password. A board only reveals it to clients on its own machine.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use serde::Deserialize;
use serde_json::json;

use crate::client::credential::{self, Session};
use crate::client::rpc::{Answer, CHALLENGE};
use crate::failure::{Failure, Kind};
use crate::output::out::Out;
use roundel_config::valid::PORT_DEFAULT;
use roundel_runtime::client::Connection;
use roundel_security::key::ClusterKey;
use roundel_service::web::PRESENTATION_PATH;

/// Timeout for the reply of a board on this machine.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Arguments of `roundel key owner-code`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Open the board's web page over HTTPS or on this machine, and enter the code together with a new \
password. On a board without an owner, the code is valid until it is used. On a board with an \
owner, this command creates a new code that is valid for ten minutes and resets a forgotten \
password.")]
pub struct Args {
    /// The port of the board on this machine.
    #[arg(long, value_name = "PORT", default_value_t = PORT_DEFAULT)]
    port: u16,
    /// Authenticate with the cluster key in this file. Root and the board's own user need none,
    /// unless the `loopback` setting restricts them.
    #[arg(long = "key", value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Print the result as JSON: code.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Deserialize)]
struct CodeReply {
    code: Option<String>,
    error: Option<Answer>,
}

/// Requests the code from the board on this machine and prints it.
///
/// # Errors
/// Fails if the board does not respond or refuses.
pub async fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let board = ([127, 0, 0, 1], args.port).into();
    let path = format!("{PRESENTATION_PATH}/owner-code");
    let key = args.key_file.as_deref().map(credential::key).transpose()?;
    let next = "start a board on this machine with `roundel run`, or pass its port with --port";
    let reply = request_code(board, &path, key)
        .await
        .map_err(|error| Failure::new(Kind::Unavailable, error.to_string(), next))?;
    match serde_json::from_slice::<CodeReply>(&reply) {
        Ok(CodeReply {
            code: Some(code), ..
        }) => Ok(out.report(args.json, json!({"code": code}), &code)?),
        Ok(CodeReply {
            error: Some(error), ..
        }) => Err(Failure::new(
            Kind::Failed,
            error.to_string(),
            "run the command with `sudo`, or pass the ring's current cluster key with --key FILE",
        )),
        _ => Err(Failure::new(
            Kind::Failed,
            format!("the server at {board} did not return an owner code"),
            "check whether another program is using that port, or update the board",
        )),
    }
}

/// Requests the code. The request is signed if a cluster key is given.
async fn request_code(
    board: SocketAddr,
    path: &str,
    key: Option<ClusterKey>,
) -> Result<Bytes, Box<dyn std::error::Error + Send + Sync>> {
    const BODY: &[u8] = b"{}";
    let mut connection = Connection::new(board);
    let mut fields = vec![("Content-Type", "application/json".to_owned())];
    if let Some(key) = key {
        let (_, challenge) = connection.get(CHALLENGE, REPLY_TIMEOUT).await?;
        let mut session = Session::begin(&key, &challenge)?;
        let (authorization, _) = session.sign(path, &board.to_string(), BODY);
        fields.push(("Authorization", authorization));
    }
    let fields: Vec<_> = fields
        .iter()
        .map(|(name, value)| (*name, value.as_str()))
        .collect();
    let body = Bytes::from_static(BODY);
    let response = connection.ask(Method::POST, path, &fields, body, REPLY_TIMEOUT);
    Ok(response.await?.1)
}
