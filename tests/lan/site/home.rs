//! One home: a keyed ring, a laptop with S3 clients, and a router.

use std::fs;
use std::net::SocketAddrV4;
use std::path::PathBuf;
use std::time::Duration;

use roundel_test_support::client::{self, Client};
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::router::{Internet, Router};
use roundel_test_support::lab::{Board, Lab, ring};
use roundel_test_support::process::{Process, bound_command};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::keys::give_key;

/// The default port for sites.
pub const SITE_PORT: u16 = 38_480;
/// Deadline for every step. The design allows a link three minutes to return.
pub const TIMEOUT: Duration = Duration::from_secs(180);
/// A size limit that no copy of these tests reaches.
pub const COPY_BYTES_MAX: u64 = 1 << 30;
/// `get_sites` asks every board, so it is polled slowly.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Waits until `check` returns a value.
pub fn until<T>(what: &str, check: impl FnMut() -> Result<T, String>) -> T {
    let found = wait::poll(TIMEOUT, POLL_INTERVAL, check);
    found.unwrap_or_else(|missing| panic!("{what}: not within {TIMEOUT:?}: {missing}"))
}

/// Calls a method at `to` from `host`, and returns the result or the error object.
pub fn call_from(
    host: &Board,
    to: &Node,
    dest: &str,
    method: &str,
    params: Value,
) -> Result<Value, Value> {
    let mut request = client::request(method, params);
    request["dest"] = dest.into();
    let client = Client::new(to.endpoint(), TIMEOUT);
    let post = move || client.post(request.to_string().as_bytes()).json();
    let mut response = host.agent().run(post);
    match response.get("error") {
        Some(error) => Err(error.clone()),
        None => Ok(response["result"].take()),
    }
}

/// Asserts that a call failed with `code`, and with a reason that contains `text`.
#[track_caller]
pub fn assert_error(outcome: Result<Value, Value>, code: i64, text: &str) {
    let error = outcome.expect_err("the call is refused");
    let reason = error["data"]["reason"].as_str().unwrap_or_default();
    assert!(error["code"] == code && reason.contains(text), "{error}");
}

/// The hosts of a lab are its boards, then the laptop, then the router.
pub struct Home<'a> {
    /// The name of this ring at other sites.
    pub name: &'static str,
    /// The boards. Calls and port forwards go to the first.
    pub nodes: Vec<Node<'a>>,
    /// The router to the internet.
    pub router: Router<'a>,
    /// A host without a board.
    pub laptop: &'a Board,
    lab: &'a Lab,
}

impl<'a> Home<'a> {
    /// Builds the LAN of a home with this many boards.
    pub fn lab(test: &str, boards: usize) -> Lab {
        Lab::new(ROUNDEL, test, boards + 2)
    }

    /// Connects a LAN from [`Home::lab`] and starts its ring. `number` is the last byte of the
    /// public address, and selects the cluster key.
    pub fn start(internet: &Internet, lab: &'a Lab, name: &'static str, number: u8) -> Self {
        let router = internet.connect(lab, number);
        let boards = router.index() - 1;
        (0..boards).for_each(|board| give_key(lab, board, number));
        Home {
            name,
            nodes: ring::form(lab, 0..boards),
            router,
            laptop: lab.board(boards),
            lab,
        }
    }

    /// Destroys the boards with all their data, and starts a ring with new ids and a new key.
    pub fn replace_ring(&mut self, key: u8) {
        let boards = self.nodes.len();
        self.nodes.clear();
        for board in 0..boards {
            fs::remove_dir_all(self.lab.directory().join(format!("data{}", board + 1))).unwrap();
            give_key(self.lab, board, key);
        }
        self.nodes = ring::form(self.lab, 0..boards);
    }

    /// Calls a method as the owner, at the first board.
    pub fn try_call(&self, method: &str, params: Value) -> Result<Value, Value> {
        call_from(self.nodes[0].board(), &self.nodes[0], ".", method, params)
    }

    /// Like [`Home::try_call`], for a call that must succeed.
    #[track_caller]
    pub fn call(&self, method: &str, params: Value) -> Value {
        match self.try_call(method, params) {
            Ok(result) => result,
            Err(error) => panic!("{method} at {}: {error}", self.name),
        }
    }

    /// Forwards the site port to the first board.
    pub fn forward_site_port(&self) {
        let board = self.nodes[0].board().address();
        self.router.forward(SocketAddrV4::new(board, SITE_PORT));
    }

    /// Returns an invitation to this home's public address.
    pub fn invite(&self, name: &str) -> Value {
        let reach = self.router.address().to_string();
        let params = json!({"name": name, "reach": reach, "as": self.name});
        self.call("invite_site", params)["invitation"].take()
    }

    /// Invites `guest` to this home's public address, and waits for the link.
    pub fn pair(&self, guest: &Home) {
        guest.accept(self, &self.invite(guest.name));
    }

    /// Uses an invitation of `host`, and waits for the link.
    pub fn accept(&self, host: &Home, invitation: &Value) {
        let params = json!({"invitation": invitation, "name": host.name});
        let added = self.call("add_site", params);
        assert_eq!(added["boards"], host.nodes.len(), "{added}");
        self.wait_for_link(host);
    }

    /// Waits until both sides report their link.
    pub fn wait_for_link(&self, host: &Home) {
        self.wait_for_site(host.name, |site| site["linked"] == true);
        host.wait_for_site(self.name, |site| site["linked"] == true);
    }

    /// Waits until this ring's entry for a site satisfies `condition`, and returns the entry.
    pub fn wait_for_site(&self, name: &str, condition: impl Fn(&Value) -> bool) -> Value {
        until(&format!("the site {name} at {}", self.name), || {
            let listed = self.try_call("get_sites", json!({}));
            let listed = listed.map_err(|error| error.to_string())?;
            let mut sites = listed["sites"].as_array().into_iter().flatten();
            let site = sites.find(|site| site["name"] == name && condition(site));
            site.cloned().ok_or_else(|| listed.to_string())
        })
    }

    /// Waits until a copy or a restore of `share` satisfies `condition`, and returns it.
    pub fn wait_for_copy(
        &self,
        site: &str,
        share: &str,
        condition: impl Fn(&Value) -> bool,
    ) -> Value {
        let find = |site: &Value| {
            let mut copies = site["copies"].as_array().into_iter().flatten();
            let copy = copies.find(|copy| copy["share"] == share && condition(copy));
            copy.cloned()
        };
        find(&self.wait_for_site(site, |site| find(site).is_some())).unwrap()
    }

    /// Waits until `status` at the first board reports a problem that contains all of `texts`.
    pub fn wait_for_problem(&self, texts: &[&str]) {
        until(
            &format!("a problem with {texts:?} at {}", self.name),
            || {
                let problems = self.call("get_node_stats", json!({}))["problems"].take();
                let mut lines = problems.as_array().unwrap().iter().flat_map(Value::as_str);
                let is_found = lines.any(|line| texts.iter().all(|text| line.contains(text)));
                is_found.then_some(()).ok_or_else(|| problems.to_string())
            },
        );
    }

    /// Sets the rate of the link to `other` on both sides.
    pub fn set_rate(&self, other: &Home, rate_kib: u64) {
        for (at, site) in [(self, other.name), (other, self.name)] {
            at.call("set_site", json!({"name": site, "rate_kib": rate_kib}));
        }
    }

    /// Has `source` offer a share, and starts a copy of it here. Returns the copy's bucket.
    pub fn keep(&self, source: &Home, share: &str) -> String {
        source.call("set_site", json!({"name": self.name, "share": share}));
        self.wait_for_site(source.name, |site| {
            site["offered"].as_array().unwrap().contains(&json!(share))
        });
        let params = json!({"site": source.name, "share": share, "max_bytes": COPY_BYTES_MAX});
        let copy = self.call("set_copy", params);
        copy["bucket"].as_str().unwrap().to_owned()
    }

    /// Returns the key, size and ETag of each file in a bucket. A missing bucket has no files.
    pub fn files(&self, bucket: &str) -> Vec<File> {
        let listed = match self.try_call("list_objects", json!({"bucket": bucket})) {
            Err(error) if error["code"] == ring::NOT_FOUND => return Vec::new(),
            listed => listed.unwrap(),
        };
        assert!(listed["next"].is_null(), "{bucket} has more than one page");
        let file = |object: &Value| File {
            key: object["key"].as_str().unwrap().to_owned(),
            size: object["size"].as_u64().unwrap(),
            etag: object["etag"].as_str().unwrap().to_owned(),
        };
        let objects = listed["objects"].as_array().unwrap();
        objects.iter().map(file).collect()
    }

    /// Waits until the copy of a bucket is reported complete and has the files of the source.
    pub fn wait_for_equal_copy(&self, source: &Home, bucket: &str) {
        let expected = source.files(bucket);
        assert!(!expected.is_empty(), "{bucket} is empty");
        let bytes: u64 = expected.iter().map(|file| file.size).sum();
        self.wait_for_copy(source.name, bucket, |copy| {
            let is_complete = copy["whole_at"].is_u64() && copy["running"] == false;
            is_complete && copy["objects"] == expected.len() && copy["bytes"] == bytes
        });
        assert_eq!(self.files(&format!("{}.{bucket}", source.name)), expected);
    }

    /// Runs a shell script on the laptop, and returns its standard output. `$S3` is the URL of the
    /// first board, and `ring:` is the same for rclone.
    pub fn shell(&self, commands: &str) -> String {
        self.shell_with_key(&self.call("make_s3_key", json!(["write"])), commands)
    }

    /// Like [`Home::shell`], with a result of `make_s3_key` instead of a new key.
    pub fn shell_with_key(&self, key: &Value, commands: &str) -> String {
        let directory = self.lab.directory().join("laptop");
        fs::create_dir_all(&directory).unwrap();
        let url = format!("http://{}", self.nodes[0].endpoint());
        let mut command = bound_command("sh");
        command
            .args(["-euxc", commands])
            .current_dir(&directory)
            .env_clear()
            .env("HOME", &directory)
            .env("AWS_ACCESS_KEY_ID", key["access_key"].as_str().unwrap())
            .env("AWS_SECRET_ACCESS_KEY", key["secret_key"].as_str().unwrap())
            .envs([("S3", &url), ("RCLONE_CONFIG_RING_ENDPOINT", &url)])
            .envs([
                ("PATH", "/usr/bin:/bin"),
                ("AWS_EC2_METADATA_DISABLED", "true"),
                ("RCLONE_CONFIG_RING_TYPE", "s3"),
                ("RCLONE_CONFIG_RING_PROVIDER", "Other"),
                ("RCLONE_CONFIG_RING_ENV_AUTH", "true"),
                ("RCLONE_RETRIES", "1"),
                ("RCLONE_LOW_LEVEL_RETRIES", "1"),
                ("RESTIC_PASSWORD", "secret"),
            ]);
        let mut script = self
            .laptop
            .agent()
            .run(move || Process::spawn(&mut command));
        let status = script.wait_exit(TIMEOUT);
        let output = script.stdout();
        assert!(status.success(), "{status}:\n{output}{}", script.log());
        output
    }

    /// Returns the path of a file in the directory of [`Home::shell`].
    pub fn laptop_path(&self, name: &str) -> PathBuf {
        self.lab.directory().join("laptop").join(name)
    }
}

/// A file in a bucket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct File {
    pub key: String,
    pub size: u64,
    pub etag: String,
}
