//! Boards behind a router, a laptop with the settings that they handed out, and a relative's ring.

use std::fs;
use std::net::{SocketAddrV4, TcpListener};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal::SIGKILL;
use roundel_test_support::inbox::Inbox;
use roundel_test_support::lab::router::Internet;
use roundel_test_support::lab::{Lab, node};
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::poll;

use crate::ROUNDEL;
use crate::house::{House, TIME_MAX, shell};

const SETTINGS: &str = r#"
export RESTIC_PASSWORD=secret RESTIC_REPOSITORY=s3:$AWS_ENDPOINT_URL/backup
export RCLONE_S3_PROVIDER=Other RCLONE_S3_ENV_AUTH=true RCLONE_S3_ENDPOINT=$AWS_ENDPOINT_URL
export RCLONE_CONFIG=/dev/null RCLONE_RETRIES=1 ROUNDEL_NODE=${AWS_ENDPOINT_URL#https://}
page() { path=$1; shift; curl -fsS --cacert ring.pem -b jar "https://$ROUNDEL_NODE/$path" "$@"; }
list() {
    curl -fsS -m 2 --connect-timeout 0.5 --basic -u $AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY \
        -X PROPFIND -H 'Depth: 1' $AWS_ENDPOINT_URL/dav/backup/ | grep -q config
}
"#;

/// The rows of the table in `docs/operating/when-a-board-fails.md`. `$ROUND` is a new file in the
/// folder `papers`.
const PROGRAMS: [&str; 6] = [
    "restic backup papers",
    "restic forget --keep-last 1 --prune
     rm -rf restored && restic restore latest --target restored && diff -r papers restored/papers",
    "rclone sync --s3-upload-cutoff 0 papers :s3:photos
     rclone check --download papers :s3:photos",
    r#"printf '%s\n' "put papers/$ROUND new" 'lock new' 'unlock new' "move new $ROUND.jpg" ls |
         cadaver http://$ROUNDEL_NODE/dav/films/ | tee cadaver.log
       [ $(grep -c succeeded cadaver.log) = 5 ]"#,
    r#"page rpc --json '{"jsonrpc":"2.0","id":1,"method":"list_objects","params":["photos"]}' |
         tee /dev/stderr | grep -F $ROUND"#,
    "roundel rm ring:photos/$ROUND; roundel undo ring:photos/$ROUND --yes
     roundel mv ring:photos/$ROUND ring:photos/moved
     roundel mv ring:photos/moved ring:photos/$ROUND
     roundel cp ring:photos/$ROUND - | cmp - papers/$ROUND",
];

/// The media server may show a folder as it was 30 seconds ago.
const TELEVISION: &str = "client media.py walk $(client media.py search | jq -r .location) >walked
    grep -F $ROUND walked";

pub struct Home<'a> {
    pub house: House<'a>,
    pub inbox: Inbox,
    pub aunt: House<'a>,
    /// The start of every script on the laptop.
    pub settings: String,
    rounds: u32,
}

#[track_caller]
pub fn eventually<T>(check: impl FnMut() -> Result<T, String>) -> T {
    poll(TIME_MAX / 2, Duration::from_millis(500), check).unwrap()
}

pub fn wait_until_safe(house: &House) {
    for at in house.boards() {
        eventually(|| {
            let status = house.status(at);
            (status["safe_to_unplug"] == true)
                .then_some(())
                .ok_or(status.to_string())
        });
    }
}

/// Returns the only running board that has the ring's address.
pub fn holder(house: &House) -> usize {
    let holds = |at: &usize| {
        house
            .lab
            .board(*at)
            .output("ip", &["-4", "addr"])
            .contains(":ring")
    };
    eventually(|| match Vec::from_iter(house.boards().filter(holds))[..] {
        [at] => Ok(at),
        ref all => Err(format!("the boards {all:?} have the ring's address")),
    })
}

/// Runs a test in a home whose programs have all worked once.
pub fn in_home(boards: usize, test: impl FnOnce(&mut Home) + Send) {
    isolated(|| {
        let (internet, program) = (Internet::new(ROUNDEL, "failover"), node::binary(ROUNDEL));
        let labs = [boards + 2, 2].map(|hosts| Lab::new(ROUNDEL, "failover", hosts));
        let (_, far) = (internet.connect(&labs[0], 1), internet.connect(&labs[1], 2));
        far.forward(SocketAddrV4::new(labs[1].board(0).address(), 38_480));
        let public = far.address();
        let listen = move || TcpListener::bind((public, 0)).unwrap();
        let mut home = Home {
            house: House::of_cards(&labs[0], boards, program.as_ref()),
            aunt: House::new(&labs[1], 1, program.as_ref(), "02"),
            inbox: Inbox::serve(labs[1].board(1).agent().run(listen)),
            settings: String::new(),
            rounds: 0,
        };
        home.set_up_laptop();
        let invite = format!("site invite home --reach {public}:38480 --as aunt 2>/dev/null");
        home.house
            .command(&format!("site add {}", home.aunt.command(&invite)));
        home.house.command("site share aunt photos");
        eventually(|| home.aunt.try_command(0, "site keep home photos --max 100M"));
        home.run_programs();
        test(&mut home);
    });
}

impl Home<'_> {
    fn set_up_laptop(&mut self) {
        wait_until_safe(&self.house);
        eventually(|| {
            self.house
                .try_command(0, "nodes --failover | tee /dev/stderr | grep SHA-256")
        });
        let (root, program) = (
            env!("CARGO_MANIFEST_DIR"),
            self.house.machines[0].program.display(),
        );
        self.settings = format!(
            "{}{SETTINGS}roundel() {{ '{program}' \"$@\" --key cluster.key; }}
             client() (cd '{root}' && target/venv/bin/python tests/control_point/$@)\n",
            self.house.command("key s3 2>/dev/null")
        );
        assert!(self.settings.contains(".252:38400"), "{}", self.settings);
        let code = self
            .house
            .try_command(holder(&self.house), "key owner-code 2>/dev/null")
            .unwrap();
        let claim = serde_json::json!({"code": code.trim(), "password": "a long password"});
        fs::write(self.house.lab.directory().join("claim"), claim.to_string()).unwrap();
        self.laptop(
            r#"mkdir papers && restic init
            roundel call set_bucket '{"bucket": "films", "public": true}'
            roundel call set_bucket '["photos"]' && roundel history ring:photos --keep 30d
            echo machine ${ROUNDEL_NODE%:*} login $AWS_ACCESS_KEY_ID \
                password $AWS_SECRET_ACCESS_KEY >.netrc
            openssl s_client -connect $ROUNDEL_NODE </dev/null | openssl x509 >ring.pem
            page presentation/claim -c jar --json @claim"#,
        )
        .unwrap();
        self.house
            .command(&format!("notify add {} --after 4s", self.inbox.url));
    }

    pub fn laptop(&self, script: &str) -> Result<String, String> {
        let script = format!("{}ROUND=round{}\n{script}", self.settings, self.rounds);
        let result = shell(self.house.laptop(), self.house.lab.directory(), &script);
        result.map_err(|it| it.replace(&self.settings, ""))
    }

    /// Logs the owner in, which is needed once all boards have restarted.
    pub fn log_in(&self) {
        self.laptop(r#"page presentation/login -c jar --json '{"password": "a long password"}'"#)
            .unwrap();
    }

    /// Runs each program. Those of [`PROGRAMS`] get no second try.
    pub fn run_programs(&mut self) {
        self.rounds += 1;
        self.laptop("head -c 100000 /dev/urandom | base64 >papers/$ROUND")
            .unwrap();
        for script in PROGRAMS {
            self.laptop(script).unwrap();
        }
        eventually(|| self.laptop(TELEVISION));
        let papers = self.house.lab.directory().join("papers");
        let (papers, name) = (papers.display(), format!("round{}", self.rounds));
        let compare = format!("cp ring:home.photos/{name} - | cmp - '{papers}/{name}'");
        eventually(|| {
            self.aunt.try_command(0, "site keep home photos --now")?;
            let second = Duration::from_secs(1);
            let copied = poll(second * 5, second, || self.aunt.try_command(0, &compare));
            copied.map_err(|it| it + &self.aunt.command("site"))
        });
    }

    /// Asserts that the ring's address lists and stores files at most `goal_s` after `start`.
    #[track_caller]
    pub fn assert_serves(&self, fault: &str, start: Instant, goal_s: u64) {
        let store = "curl -fsS -m 2 --basic -n -T claim $AWS_ENDPOINT_URL/dav/films/probe";
        eventually(|| self.laptop(&format!("list && {store}")));
        let (time, boards) = (start.elapsed(), self.house.machines.len());
        println!("ring of {boards}, {fault}: serves after {time:.1?}");
        assert!(time.as_secs() < goal_s, "{fault}: {time:?}");
    }

    /// Cuts a board's power. It closes no connection.
    pub fn kill(&mut self, at: usize) {
        self.house.lab.set_cable(at, false);
        self.house.power_off(at, SIGKILL);
    }

    pub fn start(&mut self, at: usize) {
        self.house.lab.set_cable(at, true);
        self.house.power_on(at);
    }

    /// Waits for the reunion, and verifies the backup.
    pub fn assert_reunited(&self) {
        wait_until_safe(&self.house);
        holder(&self.house);
        eventually(|| self.laptop("list"));
        self.laptop("restic check --read-data && rclone check --download papers :s3:photos")
            .unwrap();
        let boards = self.house.machines.len();
        let count = format!("nodes | tee /dev/stderr | grep -c :38400 | grep -x {boards}");
        eventually(|| self.house.try_command(0, &count));
    }
}
