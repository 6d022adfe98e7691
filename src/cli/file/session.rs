//! A connection for files, which fails over to the other boards of the ring.
//!
//! A signature with the cluster key covers a whole body, so it cannot authenticate a stream. With
//! `--key` the session derives a token instead. It sends the token only over TLS, pinned to the ids
//! in a signed reply.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_LENGTH, ETAG, HeaderValue};
use hyper::{Method, Request, Response};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::time::{sleep, timeout};

use crate::client::args::ClientArgs;
use crate::client::credential::Credential;
use crate::client::rpc::{Answer, Client, HAS_OWNER, RequestBody, RpcError};
use crate::client::{roster, target};
use crate::failure::{Failure, Kind};
use crate::output::out::{escaped, note};
use crate::output::progress::clear_line;
use roundel_base::access::Scope;
use roundel_base::mtime;
use roundel_base::object::ObjectName;
use roundel_base::time::WallTime;
use roundel_runtime::client::Tls;
use roundel_runtime::tls::Pin;
use roundel_security::token::Token;
use roundel_service::file::method::{FileEntry, Gaps};
use roundel_wire::conditional::parse_date;
use roundel_wire::form;

/// An earlier state or version, as the parameters of methods and of `/files`.
pub(super) type Earlier = Vec<(&'static str, Value)>;

/// A transfer fails after this time without progress. A busy board queues it for up to 30 s.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(40);
/// The delay before a board is tried a second time.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Attempts of one operation, beyond one for each board.
const RETRIES_MAX: usize = 2;
/// The largest number of boards that are tried.
const BOARDS_MAX: usize = 8;
/// Bytes of a response that is not a file.
const SHORT_BYTES_MAX: usize = 64 * 1_024;

/// A connection to one board at a time.
#[derive(Debug)]
pub(super) struct Session {
    ring: Arc<Ring>,
    /// The index of the board that `client` connects to.
    board: usize,
    client: Client,
}

/// The state shared by all sessions of one command.
#[derive(Debug)]
struct Ring {
    /// The board that the arguments selected, then the other online boards.
    boards: Vec<(SocketAddr, Tls)>,
    credential: Credential,
    /// The ring had no owner when the command began.
    had_no_owner: bool,
    /// The index of the board to use, so that only one session has to wait for a failed board.
    current: AtomicUsize,
    /// Set if a listing came from one board alone: the time up to which it has every write.
    synced_ms: OnceLock<u64>,
    /// Set if the command only reads, so that such a listing is better than none.
    may_degrade: OnceLock<()>,
    /// Set if the command reads an earlier state or version.
    earlier: OnceLock<Earlier>,
}

/// The failed attempts of one operation.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    count: usize,
    /// The most informative failure so far.
    failure: Option<Failure>,
}

/// The length and entity tag of a stored file.
#[derive(Clone, Debug, Default)]
pub(super) struct Stat {
    pub(super) size: u64,
    /// Without quotes.
    pub(super) etag: String,
    /// The sizes of a multipart upload's parts, as `SIZE*COUNT,…`.
    pub(super) parts: Option<String>,
    /// The file's own date, or else that of its upload, in nanoseconds since 1970.
    pub(super) modified: Option<i128>,
}

impl Stat {
    /// Reads the header of a response. The size is that of the response's body.
    pub(super) fn of(response: &Response<Incoming>) -> Option<Stat> {
        let text = |name: &str| response.headers().get(name)?.to_str().ok();
        let uploaded = || Some(i128::from(parse_date(text("last-modified")?)?) * 1_000_000_000);
        Some(Stat {
            size: text(CONTENT_LENGTH.as_str())?.parse().ok()?,
            etag: text(ETAG.as_str())?.trim_matches('"').to_owned(),
            parts: text("x-roundel-parts").map(str::to_owned),
            modified: text(mtime::FIELD).and_then(mtime::parse).or_else(uploaded),
        })
    }

    pub(super) fn is_multipart(&self) -> bool {
        self.etag.contains('-')
    }
}

impl From<&FileEntry> for Stat {
    fn from(entry: &FileEntry) -> Self {
        Stat {
            size: entry.size,
            etag: entry.etag.trim_matches('"').to_owned(),
            ..Stat::default()
        }
    }
}

impl Session {
    /// Connects to the board that the arguments select, and learns the other boards.
    pub(super) async fn connect(args: &ClientArgs) -> Result<Self, Failure> {
        let mut client = target::connect(args).await?;
        let own = client.node_state().await?.node;
        let cluster = client.cluster().await?;
        let (credential, is_derived) = match client.credential() {
            Credential::Key(key) => {
                // No expiry: a board may have no clock, and only members of the ring see the token.
                let token = Token::new(&key, *b"cp files", Scope::Write, None).to_text();
                let header = HeaderValue::try_from(format!("Bearer {token}"));
                let mut header = header.expect("a token is printable");
                header.set_sensitive(true);
                (Credential::Token(header), true)
            }
            other => (other, false),
        };
        let pinned = |id: &str| id.parse().map_or(Tls::Unpinned, |id| Tls::Pinned(Pin(id)));
        let own_tls = match is_derived {
            true => pinned(&own.hash),
            false => client.tls(),
        };
        let mut boards = vec![(client.address(), own_tls)];
        // `--tls` accepts only one board.
        let others = cluster.nodes.iter().filter(|_| args.tls == Tls::Off);
        let others = others.filter(|it| it.alive && it.node.hash != own.hash);
        boards.extend(others.take(BOARDS_MAX - 1).filter_map(|it| {
            let tls = match credential {
                Credential::None => Tls::Off,
                _ => pinned(&it.node.hash),
            };
            Some((roster::endpoint(&it.node)?, tls))
        }));
        Ok(Session::on(Arc::new(Ring {
            boards,
            credential,
            had_no_owner: cluster.access == "provisional",
            current: AtomicUsize::new(0),
            synced_ms: OnceLock::new(),
            may_degrade: OnceLock::new(),
            earlier: OnceLock::new(),
        })))
    }

    /// Returns a session that uses only this board, without credentials.
    pub(super) fn with_board(address: SocketAddr) -> Self {
        Session::on(Arc::new(Ring {
            boards: vec![(address, Tls::Off)],
            credential: Credential::None,
            had_no_owner: false,
            current: AtomicUsize::new(0),
            synced_ms: OnceLock::new(),
            may_degrade: OnceLock::new(),
            earlier: OnceLock::new(),
        }))
    }

    fn on(ring: Arc<Ring>) -> Self {
        let board = ring.current.load(Ordering::Relaxed);
        let (address, tls) = ring.boards[board];
        let client = Client::new(address).with_tls(tls);
        let client = client.with_credential(ring.credential.clone());
        Session {
            ring,
            board,
            client,
        }
    }

    /// Says so if the command has given the ring an owner, by creating its first bucket.
    pub(super) async fn report_new_owner(&mut self) {
        if self.ring.had_no_owner
            && let Ok(cluster) = self.client.cluster().await
            && cluster.access != "provisional"
        {
            clear_line();
            note(HAS_OWNER);
        }
    }

    /// Returns a session with its own connection.
    pub(super) fn another(&self) -> Self {
        Session::on(self.ring.clone())
    }

    /// Calls a method that is safe to repeat.
    pub(super) async fn call(
        &mut self,
        method: &str,
        params: &Value,
    ) -> Result<Box<RawValue>, Failure> {
        let mut attempts = Attempts::default();
        loop {
            match self.client().call(method, params).await {
                Ok(result) => return Ok(result),
                Err(error) => self.prepare_retry(&mut attempts, failure_of(error)).await?,
            }
        }
    }

    /// Accepts listings from the only board that is left. The command must then end with
    /// [`Session::check_complete`].
    pub(super) fn allow_degraded(&self) {
        self.ring.may_degrade.get_or_init(|| ());
    }

    /// Makes all listings, downloads and copies read an earlier state or version.
    pub(super) fn read_earlier(&self, earlier: Earlier) {
        self.ring.earlier.get_or_init(|| earlier);
    }

    /// Adds that state or version to the parameters of a method that reads.
    pub(super) fn add_earlier(&self, params: &mut Value) {
        for (name, value) in self.ring.earlier.get().into_iter().flatten() {
            params[*name] = value.clone();
        }
    }

    /// Returns a request that reads a file in that state or version.
    pub(super) fn reading(&self, method: Method, name: &ObjectName) -> Request<RequestBody> {
        let pairs = self
            .ring
            .earlier
            .get()
            .into_iter()
            .flatten()
            .map(|(name, value)| {
                format!(
                    "{name}={}",
                    value.as_str().map_or(value.to_string(), form::encode)
                )
            });
        request_with(method, name, &Vec::from_iter(pairs).join("&"))
    }

    /// Calls `list_objects`.
    pub(super) async fn list(&mut self, mut params: Value) -> Result<Box<RawValue>, Failure> {
        const METHOD: &str = "list_objects";
        let gaps = |page: &RawValue| serde_json::from_str::<Gaps>(page.get()).unwrap_or_default();
        self.add_earlier(&mut params);
        let mut failure = None;
        if self.ring.synced_ms.get().is_none() {
            match self.call(METHOD, &params).await {
                Err(it)
                    if it.kind() == Kind::Unavailable && self.ring.may_degrade.get().is_some() =>
                {
                    failure = Some(it)
                }
                Ok(page) if self.ring.may_degrade.get().is_some() && gaps(&page).incomplete => {}
                result => return result,
            }
        }
        params["degraded"] = true.into();
        let result = match self.client().call(METHOD, &params).await {
            Ok(result) => result,
            Err(error) => return Err(failure.unwrap_or_else(|| failure_of(error))),
        };
        self.note_synced(gaps(&result).synced_ms);
        Ok(result)
    }

    /// Records the member `synced_ms` of a listing.
    pub(super) fn note_synced(&self, synced_ms: Option<u64>) {
        if let Some(synced_ms) = synced_ms {
            self.ring.synced_ms.get_or_init(|| synced_ms);
        }
    }

    /// Fails with "unavailable" if a listing may have omitted files.
    pub(super) fn check_complete(&self) -> Result<(), Failure> {
        let Some(synced_ms) = self.ring.synced_ms.get() else {
            return Ok(());
        };
        let what = format!(
            "only one board answered. Files that other boards have received since {} UTC are not \
             included, and if its disk is failing, files of any age may be missing",
            WallTime(*synced_ms)
        );
        let next = "`roundel status` says how to carry on without them";
        Err(Failure::new(Kind::Unavailable, what, next))
    }

    /// Returns the size and entity tag of a file, or `None` if the board does not give them. The
    /// transfer that follows then reports the reason, which a response to HEAD lacks.
    pub(super) async fn stat(&mut self, name: &ObjectName) -> Result<Option<Stat>, Failure> {
        self.stat_of(name, true).await
    }

    /// Like [`Session::stat`], for a file that is about to be written, unless `is_source`.
    pub(super) async fn stat_of(
        &mut self,
        name: &ObjectName,
        is_source: bool,
    ) -> Result<Option<Stat>, Failure> {
        let mut attempts = Attempts::default();
        loop {
            let head = match is_source {
                true => self.reading(Method::HEAD, name),
                false => request(Method::HEAD, name),
            };
            let sent = timeout(STALL_TIMEOUT, self.client().send(head));
            let failure = match sent.await {
                Ok(Ok(response)) if response.status() == 200 => return Ok(Stat::of(&response)),
                Ok(Ok(_)) => return Ok(None),
                Ok(Err(error)) => failure_of(error),
                Err(_) => self.stalled(),
            };
            self.prepare_retry(&mut attempts, failure).await?;
        }
    }

    /// Sends a request once. A response that is not a success becomes a failure.
    pub(super) async fn send(
        &mut self,
        request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, Failure> {
        #[derive(Deserialize)]
        struct Envelope {
            error: Answer,
        }
        let response = self.client().send(request).await.map_err(failure_of)?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let body = read_short(response).await;
        let failure = match serde_json::from_slice::<Envelope>(&body) {
            Ok(envelope) => failure_of(RpcError::Answer(envelope.error)),
            Err(_) => Failure::new(
                Kind::Failed,
                format!("{} answered with HTTP {status}", self.client.address()),
                "find the boards with `roundel search`, and choose one with --node HOST:PORT",
            ),
        };
        Err(match status.as_u16() {
            408 | 429 | 503 => failure.with_kind(Kind::Unavailable),
            // No board would accept this file, and the next one will probably be refused too.
            403 | 405 | 507 => failure.with_kind(Kind::Failed).transient(),
            _ => failure,
        })
    }

    /// Moves to the next board after a failed attempt.
    ///
    /// # Errors
    /// The failure to report, if another attempt cannot help or enough were made.
    pub(super) async fn prepare_retry(
        &mut self,
        attempts: &mut Attempts,
        failure: Failure,
    ) -> Result<(), Failure> {
        // Another board may refuse a client that the selected board trusts for its address.
        let is_distrusted = failure.kind() == Kind::Unauthorised && self.board != 0;
        if failure.kind() != Kind::Unavailable && !is_distrusted {
            return Err(failure);
        }
        let boards = &self.ring.boards;
        let next = (self.board + 1) % boards.len();
        let order = Ordering::Relaxed;
        let current = &self.ring.current;
        let has_moved = current.compare_exchange(self.board, next, order, order);
        if has_moved.is_ok() && next != self.board && attempts.count == 0 {
            clear_line();
            note(&format!("{}; trying {}", failure.what(), boards[next].0));
        }
        attempts.count += 1;
        let failure = match attempts.failure.take() {
            Some(earlier) if earlier.kind() == Kind::Unavailable => earlier,
            _ => failure,
        };
        if attempts.count >= boards.len() + RETRIES_MAX {
            return Err(failure);
        }
        attempts.failure = Some(failure);
        if attempts.count >= boards.len() {
            sleep(RETRY_DELAY).await;
        }
        *self = self.another();
        Ok(())
    }

    /// Returns the failure of a transfer that made no progress for [`STALL_TIMEOUT`].
    pub(super) fn stalled(&self) -> Failure {
        failure_of(RpcError::Silent {
            address: self.client.address(),
            seconds: STALL_TIMEOUT.as_secs(),
        })
    }

    /// Returns the failure of a transfer whose response was cut off.
    pub(super) fn cut_off(&self, error: hyper::Error) -> Failure {
        failure_of(RpcError::Broken {
            address: self.client.address(),
            source: error.into(),
        })
    }

    pub(super) fn client(&mut self) -> &mut Client {
        if self.board != self.ring.current.load(Ordering::Relaxed) {
            *self = self.another();
        }
        &mut self.client
    }
}

/// Returns a request for a file, without a body.
pub(super) fn request(method: Method, name: &ObjectName) -> Request<RequestBody> {
    request_with(method, name, "")
}

fn request_with(method: Method, name: &ObjectName, query: &str) -> Request<RequestBody> {
    let mark = if query.is_empty() { "" } else { "?" };
    let path = format!(
        "/files/{}/{}{mark}{query}",
        name.bucket(),
        form::encode(name.key())
    );
    let request = Request::builder().method(method).uri(path);
    let request = request.body(RequestBody::Whole(Bytes::new()));
    request.expect("an encoded name is a valid target")
}

/// Reads a short body, which frees the connection for the next request. Empty if that fails.
pub(super) async fn read_short(response: Response<Incoming>) -> Bytes {
    let body = Limited::new(response.into_body(), SHORT_BYTES_MAX).collect();
    let body = timeout(STALL_TIMEOUT, body).await.ok().and_then(Result::ok);
    body.map(|body| body.to_bytes()).unwrap_or_default()
}

/// Converts an error of a call on files. The usual next steps are those for keys.
pub(crate) fn failure_of(error: RpcError) -> Failure {
    let reason = match &error {
        RpcError::Answer(answer) => answer.data["reason"].as_str().map(escaped),
        RpcError::Silent { .. } | RpcError::Broken { .. } => {
            let next = "check the boards with `roundel status`, then run the command again";
            return Failure::from(error).with_next(next);
        }
        _ => return error.into(),
    };
    let failure = Failure::from(error);
    match reason.as_ref().and_then(|reason| reason.rsplit_once("; ")) {
        Some((what, next)) if failure.kind() != Kind::Unauthorised => {
            failure.with_what(what).with_next(next)
        }
        _ if failure.kind() == Kind::Unavailable => {
            failure.with_next("run `roundel status` to see the problem and how to fix it")
        }
        _ => failure,
    }
}
