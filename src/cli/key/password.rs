//! Creates a token with the owner's password, in a session like that of the web page.

use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::Request;
use hyper::header::{CONTENT_TYPE, COOKIE, SET_COOKIE};
use serde_json::{Value, json};

use crate::client::rpc::{Client, RequestBody};
use crate::failure::{Failure, Kind};
use crate::output::out::{escaped, note};
use crate::system::secret::read_secret;
use roundel_base::id::Id;
use roundel_runtime::client::Tls;
use roundel_runtime::tls::Pin;
use roundel_service::program::credential::IssuedToken;

const RESPONSE_BYTES_MAX: usize = 64 * 1_024;
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(30);

/// Asks for the password, and returns the board's id and the result of `create_token`. Returns
/// `None` if the ring has no password, or none is typed.
pub(super) async fn create_token(
    client: &Client,
    params: &Value,
) -> Result<Option<(Id, Option<IssuedToken>)>, Failure> {
    let mut session = Session {
        client: client.another(),
        cookie: String::new(),
    };
    let state = session.request("/presentation/session", None).await?;
    let id = state["fingerprint"]
        .as_str()
        .and_then(|it| it.parse::<Id>().ok());
    let Some(id) = id.filter(|_| state["claimed"] == true) else {
        return Ok(None);
    };
    if client.tls() == Tls::Off {
        note(&format!(
            "the password goes to the board {} at {}; check that your web page lists it under \
             Boards",
            id.short(),
            client.address()
        ));
        session.client = client.another().with_tls(Tls::Pinned(Pin(id)));
    }
    let Some(password) = read_secret("The owner's password: ")? else {
        return Ok(None);
    };
    session
        .request("/presentation/login", Some(json!({"password": password})))
        .await?;
    let call = json!({"jsonrpc": "2.0", "id": 1, "method": "create_token", "params": params});
    let created = session.request("/rpc", Some(call)).await;
    // A session that is not ended expires.
    let _ = session
        .request("/presentation/logout", Some(json!({})))
        .await;
    let token = serde_json::from_value(created?["result"].take());
    Ok(Some((id, token.ok())))
}

struct Session {
    client: Client,
    cookie: String,
}

impl Session {
    /// Posts `body`, or without one sends a GET.
    async fn request(&mut self, path: &str, body: Option<Value>) -> Result<Value, Failure> {
        let invalid = || Failure::failed("the board sent no valid response to the login");
        let request = Request::builder()
            .method(if body.is_some() { "POST" } else { "GET" })
            .uri(path)
            .header(CONTENT_TYPE, "application/json")
            .header(COOKIE, &self.cookie)
            .body(RequestBody::Whole(
                body.map(|it| it.to_string()).unwrap_or_default().into(),
            ));
        let exchange = async {
            let response = self.client.send(request.map_err(|_| invalid())?).await?;
            let cookie = response.headers().get(SET_COOKIE);
            if let Some(pair) = cookie.and_then(|it| it.to_str().ok()?.split(';').next()) {
                pair.clone_into(&mut self.cookie);
            }
            let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX)
                .collect()
                .await;
            body.ok()
                .and_then(|it| serde_json::from_slice(&it.to_bytes()).ok())
                .ok_or_else(invalid)
        };
        let reply: Value = tokio::time::timeout(RESPONSE_TIME_MAX, exchange)
            .await
            .map_err(|_| invalid())??;
        match reply["error"]["data"]["reason"]
            .as_str()
            .or(reply["error"]["message"].as_str())
        {
            Some(reason) => Err(Failure::new(Kind::Unauthorised, escaped(reason), "")),
            None => Ok(reply),
        }
    }
}
