//! Finds out, without sending a token, the id of a board that may receive it.

use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::Request;
use serde_json::Value;

use super::args::ClientArgs;
use super::rpc::{CHALLENGE, RequestBody};
use super::target;
use crate::failure::{Failure, Kind};
use roundel_runtime::client::Tls;
use roundel_runtime::tls::Pin;
use roundel_security::token::Token;

const RESPONSE_BYTES_MAX: usize = 4_096;
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(10);

/// Returns the arguments with a pinned board, if they have a token for another machine and no pin.
/// The board has proved that it has the cluster key which made the token.
pub(crate) async fn pinned(args: &ClientArgs) -> Result<ClientArgs, Failure> {
    let mut pinned = args.clone();
    let token = pinned.token.take().filter(|it| !it.is_empty());
    let Some(token) = token.filter(|_| args.tls == Tls::Off && args.key_file.is_none()) else {
        return Ok(args.clone());
    };
    let mut client = target::connect_anew(&pinned).await?;
    let address = client.address();
    if address.ip().to_canonical().is_loopback() {
        return Ok(args.clone());
    }
    let next = "copy the complete token, or create a new one under Access on the web page";
    let claim = Token::without_secret(&token);
    let claim = claim.ok_or_else(|| Failure::usage("this is not a token", next))?;
    let request = Request::get(format!("{CHALLENGE}?token={claim}"));
    let request = request.body(RequestBody::Whole(Default::default()));
    let exchange = async {
        let response = client.send(request.expect("a token is Base64")).await?;
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
        let body = body.collect().await.unwrap_or_default().to_bytes();
        Ok::<Value, Failure>(serde_json::from_slice(&body).unwrap_or_default())
    };
    let reply = tokio::time::timeout(RESPONSE_TIME_MAX, exchange).await;
    let reply = reply.map_err(|_| {
        let next = "check that the board is on, or choose another one with --node HOST:PORT";
        Failure::new(
            Kind::Unavailable,
            format!("{address} does not answer"),
            next,
        )
    })??;
    let id = reply["to"].as_str().and_then(|it| it.parse().ok());
    let proof = reply["token_proof"].as_str().unwrap_or_default();
    let Some(id) = id.filter(|id| Token::is_proved(&token, id, proof)) else {
        return Err(Failure::new(
            Kind::Unauthorised,
            format!("the board at {address} does not know this token, so it was not sent"),
            "create a new token under Access on the web page, and run the command that it shows",
        ));
    };
    (pinned.node, pinned.tls) = (Some(address.to_string()), Tls::Pinned(Pin(id)));
    pinned.token = Some(token);
    Ok(pinned)
}
