//! A ring whose owner is logged in, and a shell with restic and curl.

use std::fs;
use std::path::{Path, PathBuf};

use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::{isolated, text};
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::process::{DEADLINE, start_board};

pub const PASSWORD: &str = "0a1b-2c3d-4e5f-6789-abcd-ef01";

/// `get NAME [PARAMETER=VALUE...]` prints a response, and fails with its status or if it is cut.
const FUNCTIONS: &str = r#"
    [ ! -e login ] || . ./login
    export RESTIC_REPOSITORY=s3:http://$ROUNDEL_NODE/$BACKUP
    restic() { command restic --no-cache -q "$@"; }
    web() { curl -sSk --noproxy '*' -m 900 -b ${JAR:-jar} -c ${JAR:-jar} --fail-with-body "$@"; }
    post() { web --json "$2" "https://$ROUNDEL_NODE/$1"; }
    open() {
        post "backups/open?backup=${BACKUP// /%20}" "{\"password\":\"${1-$RESTIC_PASSWORD}\"}"
    }
    get() {
        local name=$1 options=(); shift
        for it in "backup=$BACKUP" "$@"; do
            case $it in -*) options+=("$it") ;; *) options+=(--data-urlencode "$it") ;; esac
        done
        web -G "${options[@]}" "https://$ROUNDEL_NODE/backups/$name"
    }
    # Prints the parameter for the day that the page shows first.
    day() { get days | grep -o '"chosen":"[0-9a-f]*' | sed 's/.*"/day=/'; }
"#;

pub struct Home {
    pub boards: Vec<Daemon>,
    pub root: PathBuf,
    /// The bucket, or the bucket and folder, that the shell uses.
    pub backup: String,
}

/// Runs a test against a ring of this many boards. The shell uses the first.
pub fn with_home(boards: usize, test: impl FnOnce(&mut Home) + Send) {
    isolated(move || {
        let directory = tempfile::tempdir().unwrap();
        let key = directory.path().join("cluster.key");
        fs::write(&key, ClusterKey::new(3, [0x5a; 32]).to_text()).unwrap();
        let start = |number: usize| {
            let data = directory.path().join(format!("data-{number}"));
            start_board(&data, &["--key-file", key.to_str().unwrap()])
        };
        let mut home = Home {
            boards: Vec::from_iter((0..boards).map(start)),
            root: directory.path().to_owned(),
            backup: "laptop".to_owned(),
        };
        until("the ring has formed", 4 * DEADLINE, || {
            let state = home.boards[0].call("get_cluster_state", json!({}));
            let nodes = state.unwrap_or_default()["cluster"]["nodes"].take();
            let all = nodes.as_array().into_iter().flatten();
            let active = all.filter(|it| it["state"] == "active").count();
            (active == boards).then_some(()).ok_or(nodes.to_string())
        });
        home.sh(r#"
            code=$($R key owner-code --port ${ROUNDEL_NODE#*:} | grep -oE '\w{4}-\w{4}' | head -1)
            post presentation/claim "{\"code\":\"$code\",\"password\":\"of the owner\"}"
            $R key s3 >login"#);
        test(&mut home);
    });
}

impl Home {
    /// Runs a script that must succeed, and returns its standard output.
    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/daemon/restic");
        let mut shell = process::command("bash");
        shell.args([
            "-euo",
            "pipefail",
            "-c",
            &format!("{FUNCTIONS}\nset -x\n{script}"),
        ]);
        shell.envs([
            ("R", ROUNDEL),
            ("BACKUP", &self.backup),
            ("RESTIC_PASSWORD", PASSWORD),
        ]);
        shell.env("ROUNDEL_NODE", self.boards[0].address.to_string());
        shell.env("TREE", tests.join("tree.py"));
        shell.env("TESTS", tests);
        let output = shell.current_dir(&self.root).output().unwrap();
        assert!(output.status.success(), "{}", text(&output));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Returns the lines of JSON that a script prints.
    #[track_caller]
    pub fn lines(&self, script: &str) -> Vec<Value> {
        let printed = self.sh(script);
        let parse = |line| serde_json::from_str(line).unwrap_or_else(|_| panic!("{printed}"));
        Vec::from_iter(printed.lines().map(parse))
    }

    /// Asserts that a command fails, and that its output has this text.
    #[track_caller]
    pub fn refuses(&self, command: &str, reason: &str) {
        let printed = self.sh(&format!("if ({command}) 2>&1; then exit 1; fi"));
        assert!(printed.contains(reason), "{command}: {printed:.2000}");
    }
}
