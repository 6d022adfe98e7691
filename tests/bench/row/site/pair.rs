//! Two paired rings at the ends of a line, driven by JSON-RPC and S3.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use roundel::security::key::ClusterKey;
use roundel_test_support::client::Client;
use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, StartOptions};
use roundel_test_support::wait;
use serde_json::{Value, json};

use super::line::{self, Line, Profile};
use crate::ROUNDEL;
use crate::fault::Fault;
use crate::file::{BUCKET, Credentials, POLL, S3Client, make_key};
use crate::lan::catch_panic;
use crate::ours::{random, write_private};
use crate::process::{START_TIME_MAX, Usage, usage};
use crate::row::Context;

/// The site that shares [`BUCKET`].
pub const HOME: &str = "home";
/// The site that keeps the copy, in a bucket of the same name.
const AUNT: &str = "aunt";
/// A copy has failed if it makes no progress for this long. A dead link is back sooner.
const STALL_TIME_MAX: Duration = Duration::from_secs(180);
/// A stalled link carries less in that time.
const STALL_BYTES_MAX: u64 = 100_000;
/// Timeout for a copy that keeps the line busy. It suffices for the largest sizes.
const COPY_TIME_MAX: Duration = Duration::from_secs(6 * 3_600);
/// The limit of the copy, which no row reaches.
const COPY_BYTES_MAX: u64 = 1 << 40;

/// A ring of one board, with a cluster key and an S3 key.
pub struct Site<'a> {
    pub node: Node<'a>,
    pub credentials: Credentials,
}

impl<'a> Site<'a> {
    /// Starts the ring `name` on a host of the lab.
    pub fn start(lab: &'a Lab, host: usize, name: &str) -> Result<Self, Fault> {
        let options = StartOptions {
            cluster: name,
            ..StartOptions::on(host)
        };
        let data = lab.directory().join(&options.data);
        fs::create_dir_all(&data)?;
        let key = ClusterKey::new(0, random()?);
        write_private(&data.join("cluster.key"), &key.to_text())?;
        let mut node = Node::spawn(lab, host, options);
        node.wait_ready();
        // Secret methods work only on the board itself.
        let local = SocketAddr::from((Ipv4Addr::LOCALHOST, node.endpoint().port()));
        node.set_endpoint(local);
        let credentials = node.board().agent().run(move || make_key(local))?;
        Ok(Site { node, credentials })
    }

    /// Calls a method of this site's board.
    pub fn call(&self, method: &str, params: Value) -> Result<Value, Fault> {
        let answer = self.node.call(method, params);
        answer.map_err(|error| Fault::new(format!("{method}: {}", error.message)))
    }

    /// Posts a JSON-RPC request to this site's board, and returns the response.
    pub fn post(&self, request: &Value) -> Result<Value, Fault> {
        let client = Client::new(self.node.endpoint(), START_TIME_MAX);
        let body = request.to_string();
        let send = move || client.send_json("POST", "/rpc", body.as_bytes());
        let response = self.node.board().agent().run(send)?;
        Ok(serde_json::from_str(&response.body)?)
    }

    /// Connects an S3 client from within the site's LAN.
    pub fn client(&self) -> Result<S3Client, Fault> {
        let (address, credentials) = (self.node.endpoint(), self.credentials.clone());
        let connect = move || S3Client::connect(address, &credentials);
        self.node.board().agent().run(connect)
    }

    /// The address of the board's API for clients at either end of the line.
    pub fn address(&self) -> SocketAddr {
        (
            line::address(self.node.index()),
            self.node.endpoint().port(),
        )
            .into()
    }

    /// Returns the board's resource usage so far.
    pub fn usage(&self) -> Result<Usage, Fault> {
        usage(self.node.pid().as_raw().cast_unsigned())
    }

    /// Returns what `get_sites` reports about the other site.
    fn other(&self) -> Result<Value, Fault> {
        Ok(self.call("get_sites", json!({}))?["sites"][0].take())
    }
}

/// Two linked sites. `home` shares an empty bucket, and `aunt` has no copy of it yet.
pub struct Pair<'a> {
    pub home: Site<'a>,
    pub aunt: Site<'a>,
    pub line: Line<'a>,
}

impl Pair<'_> {
    /// Runs `job` on a new pair, and removes the pair afterwards.
    pub fn with<T>(
        context: &Context,
        profile: Profile,
        job: impl FnOnce(&mut Pair) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        catch_panic(|| {
            let mut lab = Lab::unplugged(ROUNDEL, "site", 2);
            lab.program = context.binary.clone().into();
            let congestion_control = context.sites.congestion_control.as_deref();
            let mut pair = Pair {
                line: Line::connect(&lab, profile, congestion_control)?,
                home: Site::start(&lab, 0, HOME)?,
                aunt: Site::start(&lab, 1, AUNT)?,
            };
            pair.link()?;
            job(&mut pair)
        })
    }

    fn link(&self) -> Result<(), Fault> {
        let (home, aunt) = (&self.home, &self.aunt);
        wait::poll(START_TIME_MAX, POLL, || home.client()?.create_bucket())?;
        let invite = json!({"name": AUNT, "reach": home.address().ip().to_string()});
        let invitation = home.call("invite_site", invite)?["invitation"].take();
        let add = json!({"invitation": invitation, "name": HOME});
        // The inviting board opens its port only after it has answered.
        wait::poll(START_TIME_MAX, POLL, || aunt.call("add_site", add.clone()))?;
        let rights = json!({"name": AUNT, "allow": "read", "share": BUCKET});
        home.call("set_site", rights)?;
        wait::poll(START_TIME_MAX, POLL, || match aunt.other()? {
            site if site["linked"] == true && site["offered"] == json!([BUCKET]) => Ok(()),
            site => Err(Fault::new(format!("the bucket is not offered: {site}"))),
        })
    }

    /// Sets the rate of copies at both sites.
    pub fn set_rate(&self, rate_kib: u64) -> Result<(), Fault> {
        for (site, other) in [(&self.home, AUNT), (&self.aunt, HOME)] {
            site.call("set_site", json!({"name": other, "rate_kib": rate_kib}))?;
        }
        self.line.bytes_when_silent().map(drop)
    }

    /// Starts the first pass of the copy.
    pub fn start_copy(&self) -> Result<(), Fault> {
        let copy = json!({
            "site": HOME, "share": BUCKET, "bucket": BUCKET, "max_bytes": COPY_BYTES_MAX,
        });
        self.aunt.call("set_copy", copy).map(drop)
    }

    /// Returns the state of the copy, as `get_sites` reports it at the keeper.
    pub fn copy(&self) -> Result<Value, Fault> {
        Ok(self.aunt.other()?["copies"][0].take())
    }

    /// Waits until the copy is complete and has this many objects.
    pub fn wait_for_copy(&self, objects: u64) -> Result<(), Fault> {
        self.wait_for_pass(objects, &Value::Null)
    }

    /// Runs another pass over a complete copy, and waits until it has ended.
    pub fn repeat_pass(&self, objects: u64) -> Result<(), Fault> {
        let before = self.copy()?["whole_at"].take();
        let now = json!({"site": HOME, "share": BUCKET, "now": true});
        self.aunt.call("set_copy", now)?;
        self.wait_for_pass(objects, &before)
    }

    fn wait_for_pass(&self, objects: u64, whole_before: &Value) -> Result<(), Fault> {
        self.wait_while_copying(|| {
            let copy = self.copy()?;
            let is_whole = !copy["whole_at"].is_null() && copy["whole_at"] != *whole_before;
            Ok(is_whole && copy["running"] == false && copy["objects"] == objects)
        })
    }

    /// Waits until `is_done`, for as long as the copy makes progress.
    pub fn wait_while_copying(
        &self,
        is_done: impl Fn() -> Result<bool, Fault>,
    ) -> Result<(), Fault> {
        let check = || match is_done() {
            Ok(false) => Err(()),
            outcome => Ok(outcome.map(drop)),
        };
        let start = Instant::now();
        while start.elapsed() < COPY_TIME_MAX {
            let progress_min = self.line.bytes()? + STALL_BYTES_MAX;
            match wait::poll(STALL_TIME_MAX, POLL, check) {
                Ok(outcome) => return outcome,
                Err(()) if self.line.bytes()? < progress_min => break,
                Err(()) => {}
            }
        }
        let site = self.aunt.other()?;
        Err(Fault::new(format!("the copy does not finish: {site}")))
    }

    /// Returns the bytes that both boards have written to storage.
    pub fn written_bytes(&self) -> Result<f64, Fault> {
        Ok(self.home.usage()?.written_bytes + self.aunt.usage()?.written_bytes)
    }
}
