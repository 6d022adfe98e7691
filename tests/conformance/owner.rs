//! Owner login on the web page, tested without sockets: which clients are admitted, over which
//! transport, and with which cookie. `tests/daemon` uses real connections, and `tests/browser` real
//! browsers.

use roundel::base::access::Scope;
use roundel::runtime::owner::Keeper;
use roundel::service::exchange::{Answer, Fields, Request, Transport};
use roundel::service::owner::OwnerStore;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::fake::{Setup, UnservedBoard, unserved};

const AT: &str = "192.0.2.1:38400";
const REMOTE: &str = "192.0.2.7:50000";
const LOOPBACK: &str = "127.0.0.1:50000";
const PASSWORD: &str = "correct horse";

/// A fake board that stores its owner file in a temporary directory.
struct OwnedBoard {
    board: UnservedBoard,
    _directory: TempDir,
}

/// The source address of a request, and whether it uses TLS.
#[derive(Clone, Copy)]
struct Client {
    from: &'static str,
    secure: bool,
}

const TLS: Client = Client {
    from: REMOTE,
    secure: true,
};
const PLAIN: Client = Client {
    from: REMOTE,
    secure: false,
};
const LOCAL: Client = Client {
    from: LOOPBACK,
    secure: false,
};

impl OwnedBoard {
    fn new() -> Self {
        OwnedBoard::with_loopback_scope(Scope::Admin)
    }

    /// A board that grants loopback clients this scope without credentials.
    fn with_loopback_scope(loopback: Scope) -> Self {
        OwnedBoard::with(loopback, None)
    }

    /// A board whose SD card has an `owner-code.txt` with this text.
    fn with_code_file(text: &str) -> Self {
        OwnedBoard::with(Scope::Admin, Some(text))
    }

    fn with(loopback: Scope, card: Option<&str>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let file = card.map(|text| {
            let file = directory.path().join("owner-code.txt");
            std::fs::write(&file, text).unwrap();
            file
        });
        let keeper = Keeper::new(directory.path(), file.as_deref()).unwrap();
        let setup = Setup {
            env: Box::new(move |facts| {
                facts.owner = keeper;
                facts.entrance.loopback = loopback;
            }),
            ..Setup::default()
        };
        OwnedBoard {
            board: unserved(setup, AT.parse().unwrap()),
            _directory: directory,
        }
    }

    fn owner_store(&self) -> &dyn OwnerStore {
        &*self.board.service.env().owner
    }

    async fn send(
        &self,
        client: Client,
        method: &str,
        path: &str,
        body: &str,
        extra_fields: &[Field<'_>],
    ) -> Answer {
        let scheme = if client.secure { "https" } else { "http" };
        let origin = format!("{scheme}://{AT}");
        let mut fields = vec![("Host", AT), ("Origin", &origin)];
        if method == "POST" {
            fields.push(("Content-Type", "application/json"));
        }
        for (name, value) in extra_fields {
            fields.retain(|(known, _)| *known != *name);
            fields.push((*name, *value));
        }
        let fields = fields.iter().map(|(name, value)| (*name, value.as_bytes()));
        let request = Request {
            method: method.into(),
            target: path.into(),
            minor: 1,
            fields: Fields::collect(fields),
            body: body.to_owned().into(),
            from: client.from.parse().unwrap(),
            local: AT.parse().unwrap(),
            secure: client.secure,
            is_privileged: client.from == LOOPBACK,
            transport: Transport::Tcp,
        };
        self.board.service.handle(&request).await
    }

    async fn post(&self, client: Client, name: &str, body: Value, cookie: &str) -> Answer {
        let path = format!("/presentation/{name}");
        let cookie = [("Cookie", cookie)];
        self.send(client, "POST", &path, &body.to_string(), &cookie)
            .await
    }

    async fn session(&self, client: Client, cookie: &str) -> Value {
        let path = "/presentation/session";
        let answer = self
            .send(client, "GET", path, "", &[("Cookie", cookie)])
            .await;
        json(&answer)
    }

    /// Claims the board over TLS and returns the session cookie.
    async fn claim(&self) -> String {
        let code = self.owner_store().code().unwrap();
        let body = json!({"code": code.to_lowercase(), "password": PASSWORD});
        let answer = self.post(TLS, "claim", body, "").await;
        assert_eq!(answer.status, 200, "{answer:?}");
        cookie(&answer)
    }
}

type Field<'a> = (&'a str, &'a str);

fn json(answer: &Answer) -> Value {
    serde_json::from_slice(&answer.body).unwrap()
}

fn set_cookie(answer: &Answer) -> &str {
    let mut headers = answer.headers.iter();
    let found = headers.find(|(name, _)| *name == "Set-Cookie");
    &found.expect("a cookie is set").1
}

/// The part of `Set-Cookie` that a browser sends back.
fn cookie(answer: &Answer) -> String {
    set_cookie(answer).split(';').next().unwrap().to_owned()
}

fn assert_refused(answer: &Answer, status: u16, hint: &str) {
    let body = json(answer);
    assert_eq!(answer.status, status, "{body}");
    let reason = body["error"]["data"]["reason"].as_str().unwrap();
    assert!(reason.contains(hint), "{hint:?} is not in {reason:?}");
    assert!(!answer.headers.iter().any(|(name, _)| *name == "Set-Cookie"));
}

#[tokio::test]
async fn board_is_claimed_with_the_code_of_its_console() {
    let board = OwnedBoard::new();
    let before = board.session(TLS, "").await;
    assert_eq!(
        (&before["claimed"], &before["owner"]),
        (&false.into(), &false.into())
    );
    let body = json!({"password": PASSWORD});
    assert_refused(
        &board.post(TLS, "login", body, "").await,
        409,
        "roundel key owner-code",
    );
    let body = json!({"code": "0000-0000", "password": PASSWORD});
    assert_refused(
        &board.post(TLS, "claim", body, "").await,
        401,
        "the code is wrong",
    );
    let code = board.owner_store().code().unwrap();
    let body = json!({"code": code, "password": "short"});
    assert_refused(
        &board.post(TLS, "claim", body, "").await,
        400,
        "8 to 128 bytes",
    );

    let cookie = board.claim().await;
    let after = board.session(TLS, &cookie).await;
    assert_eq!(
        (&after["claimed"], &after["owner"]),
        (&true.into(), &true.into())
    );
    assert_eq!(board.session(TLS, "").await["owner"], false);
}

#[tokio::test]
async fn first_claimant_owns_an_imaged_board_until_the_card_code_is_used() {
    let board = OwnedBoard::with_code_file("\u{feff}0123-4567\r\n\r\nWith this code …");
    assert_eq!(board.session(TLS, "").await["claimed_by"], "first");
    let first = json!({"password": PASSWORD});
    let in_the_clear = board.post(PLAIN, "claim", first.clone(), "").await;
    assert_refused(&in_the_clear, 403, "only over TLS");
    let first_claimant = board.post(TLS, "claim", first.clone(), "").await;
    assert_eq!(first_claimant.status, 200, "{first_claimant:?}");
    let first_claimant = cookie(&first_claimant);
    let second = board.post(TLS, "claim", first, "").await;
    assert_refused(&second, 401, "owner-code.txt");
    assert_eq!(board.session(TLS, "").await["claimed_by"], "card");
    for password in ["battery staple", "staple battery"] {
        let body = json!({"code": "o123 4567", "password": password});
        let owner = board.post(TLS, "claim", body, "").await;
        assert_eq!(owner.status, 200, "{owner:?}");
    }
    assert_eq!(board.session(TLS, &first_claimant).await["owner"], false);
    // A file without a code is treated like a missing file.
    let board = OwnedBoard::with_code_file("roundel");
    assert_eq!(board.session(TLS, "").await["claimed_by"], "console");
    let body = json!({"password": PASSWORD});
    let refused = board.post(TLS, "claim", body, "").await;
    assert_refused(&refused, 401, "the code is wrong");
}

#[tokio::test]
async fn the_cookie_is_out_of_reach_of_scripts_other_sites_and_plain_http() {
    let board = OwnedBoard::new();
    let session = board.claim().await;
    let log_in = |client| board.post(client, "login", json!({"password": PASSWORD}), "");
    let within_tls = log_in(TLS).await;
    let flags: Vec<_> = set_cookie(&within_tls).split("; ").skip(1).collect();
    assert_eq!(flags, ["Path=/", "HttpOnly", "SameSite=Strict", "Secure"]);
    let here = log_in(LOCAL).await;
    assert!(
        !set_cookie(&here).contains("Secure"),
        "browsers would drop it"
    );
    for answer in [&within_tls, &here] {
        let value = cookie(answer);
        let (name, token) = value.split_once('=').unwrap();
        let id = board.board.service.env().id.short();
        assert_eq!(
            name,
            format!("roundel-{id}"),
            "boards of one host have one each"
        );
        assert_eq!(token.len(), 43, "256 bits");
    }
    assert_ne!(cookie(&within_tls), cookie(&here));
    assert_eq!(
        board.session(PLAIN, &session).await["owner"],
        false,
        "it was overheard"
    );
    assert_eq!(board.session(TLS, &session).await["owner"], true);
    let mixed = format!("other=1; {session}; more=2");
    assert_eq!(board.session(TLS, &mixed).await["owner"], true);
    let last = if session.ends_with('A') { 'E' } else { 'A' };
    let forged = format!("{}{last}", &session[..session.len() - 1]);
    assert_eq!(board.session(TLS, &forged).await["owner"], false);
}

#[tokio::test]
async fn secrets_over_plain_http_are_refused_with_the_https_url() {
    let board = OwnedBoard::new();
    board.claim().await;
    let bodies = [
        ("claim", json!({"code": "0000-0000", "password": PASSWORD})),
        ("login", json!({"password": PASSWORD})),
        (
            "password",
            json!({"password": PASSWORD, "new_password": "other horse"}),
        ),
        ("logout", json!({})),
        ("owner-code", json!({})),
    ];
    for (name, body) in bodies {
        let refused = board.post(PLAIN, name, body, "").await;
        assert_refused(&refused, 403, "https://192.0.2.1:38400/presentation");
    }
    let view = board.session(PLAIN, "").await;
    assert_eq!(view["private"], false);
    assert_eq!(view["https"], "https://192.0.2.1:38400/presentation");
}

#[tokio::test]
async fn wrong_passwords_are_counted_before_they_are_hashed() {
    let board = OwnedBoard::new();
    let session = board.claim().await;
    let wrong = json!({"password": "battery staple"});
    let refused = board.post(TLS, "login", wrong.clone(), "").await;
    assert_refused(&refused, 401, "the password is wrong");
    // Each guess is polled once, so no hash is awaited and the limit has no time to refill.
    let guesser = Client {
        from: "192.0.2.8:50000",
        ..TLS
    };
    for _ in 0..5 {
        tokio::select! {
            biased;
            _ = board.post(guesser, "login", wrong.clone(), "") => {}
            () = async {} => {}
        }
    }
    let right = json!({"password": PASSWORD});
    let refused = board.post(guesser, "login", right.clone(), "").await;
    assert_refused(&refused, 429, "too many attempts; try again in");
    let here = board.post(LOCAL, "login", right, "").await;
    assert_eq!(here.status, 200, "the board itself is another source");
    assert_eq!(board.session(TLS, &session).await["owner"], true);
}

#[tokio::test]
async fn a_new_password_ends_the_other_sessions() {
    let board = OwnedBoard::new();
    let first = board.claim().await;
    let body = json!({"password": PASSWORD});
    let second = cookie(&board.post(TLS, "login", body, "").await);
    let change = json!({"password": PASSWORD, "new_password": "battery staple"});
    let outside = board.post(TLS, "password", change.clone(), "").await;
    assert_refused(&outside, 401, "log in first");
    let wrong = json!({"password": "wrong horse", "new_password": "battery staple"});
    let refused = board.post(TLS, "password", wrong, &second).await;
    assert_refused(&refused, 401, "the password is wrong");
    let third = cookie(&board.post(TLS, "password", change, &second).await);
    for old in [&first, &second] {
        assert_eq!(board.session(TLS, old).await["owner"], false);
    }
    assert_eq!(board.session(TLS, &third).await["owner"], true);
    let old = board
        .post(TLS, "login", json!({"password": PASSWORD}), "")
        .await;
    assert_refused(&old, 401, "the password is wrong");
}

#[tokio::test]
async fn logout_ends_the_session_and_clears_the_cookie() {
    let board = OwnedBoard::new();
    let session = board.claim().await;
    let answer = board.post(TLS, "logout", json!({}), &session).await;
    assert_eq!(
        (answer.status, json(&answer)["owner"].clone()),
        (200, json!(false))
    );
    assert!(set_cookie(&answer).contains("=; Max-Age=0; Path=/"));
    assert_eq!(board.session(TLS, &session).await["owner"], false);
}

#[tokio::test]
async fn owner_code_is_shown_only_on_loopback_and_resets_the_password() {
    let board = OwnedBoard::new();
    let session = board.claim().await;
    let refused = board.post(TLS, "owner-code", json!({}), &session).await;
    assert_refused(&refused, 403, "shown only on the board itself");
    let reply = json(&board.post(LOCAL, "owner-code", json!({}), "").await);
    let body = json!({"code": reply["code"], "password": "battery staple"});
    let claimed = board.post(TLS, "claim", body, "").await;
    assert_eq!(claimed.status, 200);
    assert_eq!(board.session(TLS, &session).await["owner"], false);
}

#[tokio::test]
async fn clients_behind_a_local_proxy_get_no_code() {
    for granted in [Scope::Read, Scope::Write] {
        let board = OwnedBoard::with_loopback_scope(granted);
        let refused = board.post(LOCAL, "owner-code", json!({}), "").await;
        assert_refused(&refused, 403, "owner-code --key");
    }
}

#[tokio::test]
async fn other_sites_and_other_forms_cannot_log_in() {
    let board = OwnedBoard::new();
    board.claim().await;
    let path = "/presentation/login";
    let body = json!({"password": PASSWORD}).to_string();
    let site = [("Origin", "https://evil.example")];
    let refused = board.send(TLS, "POST", path, &body, &site).await;
    assert_refused(&refused, 403, "pages of other sites");
    // The same host without TLS is a different origin too.
    let plain = [("Origin", "http://192.0.2.1:38400")];
    let refused = board.send(TLS, "POST", path, &body, &plain).await;
    assert_refused(&refused, 403, "pages of other sites");
    let form = [("Content-Type", "application/x-www-form-urlencoded")];
    let refused = board.send(TLS, "POST", path, &body, &form).await;
    assert_refused(&refused, 415, "send Content-Type: application/json");
    let refused = board.send(TLS, "POST", path, r#"{"word": "x"}"#, &[]).await;
    assert_refused(&refused, 400, r#"send {"password": …} as JSON"#);
    let refused = board.send(TLS, "GET", path, "", &[]).await;
    assert_refused(&refused, 405, "use one of POST");
}

#[tokio::test]
async fn owner_survives_a_restart_and_the_file_is_private() {
    use std::os::unix::fs::PermissionsExt;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("owner");
    let with = || {
        let keeper = Keeper::new(directory.path(), None).unwrap();
        let setup = Setup {
            env: Box::new(move |facts| facts.owner = keeper),
            ..Setup::default()
        };
        OwnedBoard {
            board: unserved(setup, AT.parse().unwrap()),
            _directory: tempfile::tempdir().unwrap(),
        }
    };
    let session = with().claim().await;
    let mode = std::fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let again = with();
    assert_eq!(
        again.session(TLS, &session).await["owner"],
        false,
        "sessions end"
    );
    let answer = again
        .post(TLS, "login", json!({"password": PASSWORD}), "")
        .await;
    assert_eq!(answer.status, 200);
    // A damaged file admits nobody. Claiming with the console's code repairs it.
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(text.starts_with("roundel-owner-1 1 $argon2id$") && !text.contains(PASSWORD));
    std::fs::write(&path, &text[..40]).unwrap();
    let damaged = with();
    let refused = damaged
        .post(TLS, "login", json!({"password": PASSWORD}), "")
        .await;
    assert_refused(&refused, 409, "no owner's password yet");
    damaged.claim().await;
}

#[tokio::test]
async fn a_password_that_cannot_be_stored_is_not_set() {
    let directory = tempfile::tempdir().unwrap();
    let gone = directory.path().join("gone");
    let keeper = Keeper::new(&gone, None).unwrap();
    let setup = Setup {
        env: Box::new(move |facts| facts.owner = keeper),
        ..Setup::default()
    };
    let board = OwnedBoard {
        board: unserved(setup, AT.parse().unwrap()),
        _directory: directory,
    };
    let body = json!({"code": board.owner_store().code().unwrap(), "password": PASSWORD});
    let refused = board.post(TLS, "claim", body, "").await;
    assert_refused(&refused, 503, "could not be saved");
    assert!(!board.owner_store().is_claimed());
}
