//! Runs every command in the `sh` blocks of the README and the manual, unchanged, against three
//! real boards.
//!
//! The boards run in the test's own network namespace with only `lo`, on the ports that the README
//! names. Commands run from top to bottom, so each can read what earlier ones stored. A comment `#
//! → a … b` after a command lists fragments that its output must contain, in that order. A lamp and
//! a notification service are mocked at the addresses that the manual uses. Prose is not checked,
//! but the tables of methods, settings and messages are compared with the program. Needs root and
//! iproute2, and fails if either is missing.

macro_rules! page {
    ($name:literal) => {
        (
            concat!("docs/", $name, ".md"),
            include_str!(concat!("../../docs/", $name, ".md")),
        )
    };
}

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Output, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::sys::signal::Signal;
use roundel::config::{Config, ConfigError, File};
use roundel::service::method::{Method, Param, Takes};
use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::namespace::{self, isolated};
use roundel_test_support::process;
use roundel_test_support::wait::until_true;
use serde_json::Value;

/// The pages in the order in which their commands run. Later pages may read what earlier ones
/// stored.
const PAGES: [(&str, &str); 55] = [
    ("README.md", include_str!("../../README.md")),
    ("CHANGELOG.md", include_str!("../../CHANGELOG.md")),
    page!("readme"),
    page!("starting/concepts"),
    page!("starting/install"),
    page!("starting/set-up-a-pi"),
    page!("reference/guarantees"),
    page!("reference/command-line"),
    page!("reference/configuration"),
    page!("starting/getting-started"),
    page!("starting/daily-backup"),
    page!("starting/get-files-back"),
    page!("reference/backup-job"),
    page!("starting/use-the-web-page"),
    page!("starting/query-with-upnp"),
    page!("starting/sensors"),
    page!("reference/problems"),
    page!("starting/play-media"),
    page!("developing/json-rpc"),
    page!("reference/methods"),
    page!("developing/http"),
    page!("starting/store-files"),
    page!("starting/undo-mistakes"),
    page!("starting/network-drive"),
    page!("operating/connect-s3-programs"),
    page!("operating/recovery"),
    page!("operating/when-a-board-fails"),
    page!("operating/notifications"),
    page!("operating/off-site-copy"),
    page!("operating/copy-single-buckets"),
    page!("reference/council"),
    page!("operating/home-automation"),
    page!("developing/merged-values"),
    page!("developing/strong-keys"),
    page!("developing/etcd"),
    page!("developing/scripts"),
    page!("developing/devices"),
    page!("reference/message-log"),
    page!("reference/zeromq"),
    page!("reference/zre"),
    page!("reference/decube"),
    page!("operating/secure-a-ring"),
    page!("operating/add-and-remove-boards"),
    page!("reference/access"),
    page!("reference/retention"),
    page!("reference/off-site-format"),
    page!("reference/compatibility"),
    page!("operating/upgrading"),
    page!("developing/releasing"),
    page!("reference/security"),
    page!("reference/performance"),
    page!("operating/troubleshooting"),
    page!("operating/export-keys"),
    page!("developing/contributing"),
    page!("developing/decisions"),
];
const ROUNDEL: &str = roundel_test_support::program!();
/// Where `tests/install.sh` installs async-upnp-client.
const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/venv/bin");
const PORTS: [u16; 3] = [38_400, 38_401, 38_402];
/// Timeout for boards to join or leave, long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

fn page(name: &str) -> &'static str {
    let mut pages = PAGES.iter();
    pages.find(|page| page.0 == name).expect("it is a page").1
}

/// A command from a page, with the fragments expected in its output.
#[derive(Debug, PartialEq, Eq)]
struct Step {
    line: usize,
    command: String,
    parts: Vec<String>,
}

/// The commands of all `sh` blocks, in order, each after the page's function `rpc` if it has one.
fn steps(text: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let (mut inside, mut open, mut function) = (false, false, String::new());
    for (number, line) in text.lines().enumerate() {
        if line.starts_with("```") {
            inside = line == "```sh";
        } else if let Some(said) = line.strip_prefix("# → ").filter(|_| inside) {
            let step = steps.last_mut().expect("an answer follows a command");
            let parts = said.split(" … ").map(|part| part.trim_matches(' '));
            step.parts.extend(parts.map(str::to_owned));
        } else if inside && line.starts_with("rpc() {") {
            function = format!("{line}\n");
        } else if inside && (open || !line.is_empty() && !line.starts_with('#')) {
            let ends = |step: &Step| !step.command.contains("<<'END'") || line == "END";
            let is_text = open && !steps.last().is_none_or(ends);
            let continues = is_text || line.ends_with('\\') || line.ends_with("<<'END'");
            let continued = std::mem::replace(&mut open, continues);
            match steps.last_mut().filter(|_| continued) {
                Some(step) => step.command = format!("{}\n{line}", step.command),
                None => steps.push(Step {
                    line: number + 1,
                    command: format!("{function}{line}"),
                    parts: Vec::new(),
                }),
            }
        }
    }
    steps
}

/// Returns the first of `parts` that does not occur in `answer` after the parts before it.
fn missing<'p>(parts: &'p [String], answer: &str) -> Option<&'p str> {
    let mut rest = answer;
    for part in parts {
        match rest.find(part.as_str()) {
            Some(at) => rest = &rest[at + part.len()..],
            None => return Some(part),
        }
    }
    None
}

/// Three board processes, killed on drop.
struct Boards(Vec<Daemon>);

impl Boards {
    fn start(directory: &Path) -> Boards {
        let start = |port: &u16| {
            let launch = Launch::new(ROUNDEL, directory.join(port.to_string()));
            // The page about UPnP asks for this setting on the last board.
            let config = (*port == PORTS[2]).then(|| directory.join("upnp.toml"));
            config
                .iter()
                .for_each(|it| fs::write(it, "soap_writes = true\n").unwrap());
            let launch = launch.optional("--config", config);
            launch.interface("lo").port(*port).spawn(TIMEOUT)
        };
        Boards(PORTS.iter().map(start).collect())
    }

    /// Waits until every board sees all three.
    fn wait_for_ring(&self, directory: &Path) {
        until_true("a ring of three boards", TIMEOUT, || {
            let all = |port: &u16| members(directory, *port).len() == PORTS.len();
            PORTS.iter().all(all)
        });
    }
}

/// Returns the ports of the ring's members as seen by the board at `port`. Empty while boards join
/// or leave.
fn members(directory: &Path, port: u16) -> Vec<Value> {
    let command = format!("roundel call get_cluster_state --node 127.0.0.1:{port}");
    let output = shell(directory, &command);
    let state: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let cluster = &state["cluster"];
    let nodes = cluster["nodes"]
        .as_array()
        .filter(|_| cluster["settled"] == true);
    let ports = nodes.into_iter().flatten().map(|node| node["port"].clone());
    ports.collect()
}

/// Runs a command in a shell, as a reader would.
fn shell(directory: &Path, command: &str) -> Output {
    let programs = Path::new(ROUNDEL)
        .parent()
        .expect("a program lies somewhere");
    let path = std::env::var("PATH").unwrap_or_default();
    process::command("timeout")
        .args(["60", "sh", "-c", command])
        .current_dir(directory)
        .env("PATH", format!("{}:{CLIENTS}:{path}", programs.display()))
        .env_remove("ROUNDEL_NODE")
        .stdin(Stdio::null())
        .output()
        .expect("coreutils are installed")
}

/// Mocks of the devices that the manual uses, with a log of the requests that they received.
struct Devices(Arc<Mutex<String>>);

impl Devices {
    /// Starts the mocks, which answer every request with 200 until the test ends.
    fn start() -> Devices {
        let requests = Arc::new(Mutex::new(String::new()));
        for address in ["192.168.1.20", "192.168.1.21"] {
            namespace::run("ip", &["address", "add", address, "dev", "lo"]);
            let listener = TcpListener::bind((address, 80)).expect("nobody else is there");
            let requests = requests.clone();
            std::thread::spawn(move || {
                for stream in listener.incoming() {
                    let _ = serve(stream.expect("a client connects"), &requests);
                }
            });
        }
        Devices(requests)
    }

    fn requests(&self) -> String {
        self.0.lock().expect("nobody panics with it").clone()
    }
}

/// Answers one request and logs its request line and body.
fn serve(stream: TcpStream, requests: &Mutex<String>) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut first = String::new();
    reader.read_line(&mut first)?;
    let mut length = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        if line.trim().is_empty() {
            break;
        }
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap_or_default();
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    let text = format!("{}{}\n", first, String::from_utf8_lossy(&body));
    requests
        .lock()
        .expect("nobody panics with it")
        .push_str(&text);
    let answer = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok";
    reader.get_mut().write_all(answer.as_bytes())
}

fn run_all() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("photo.jpg"), [0xff, 0xd8, 0xff, 0xe0]).unwrap();
    let devices = Devices::start();
    let mut boards = Boards::start(directory.path());
    boards.wait_for_ring(directory.path());
    let mut failures = String::new();
    let all = PAGES
        .iter()
        .flat_map(|(name, text)| steps(text).into_iter().map(move |it| (name, it)));
    for (name, step) in all {
        let output = shell(directory.path(), &step.command);
        let answer = String::from_utf8_lossy(&output.stdout);
        let problem = match missing(&step.parts, &answer) {
            _ if !output.status.success() => format!("ended with {}", output.status),
            Some(part) => format!("does not say {part}"),
            None => continue,
        };
        let errors = String::from_utf8_lossy(&output.stderr);
        failures.push_str(&format!(
            "{name}:{}: {problem}\n  {}\n  {answer}{errors}\n",
            step.line, step.command
        ));
    }
    assert!(failures.is_empty(), "\n{failures}");
    until_true(
        "the lamp is on, and the phone has a message",
        TIMEOUT,
        || {
            let requests = devices.requests();
            requests.contains("GET /relay/0?turn=on ")
                && requests.contains("sensor/attic has 34 degrees")
        },
    );
    until_true("the phone hears of the silent sensor", TIMEOUT, || {
        devices.requests().contains("alive/cellar is silent")
    });
    check_light_delay(directory.path(), &devices);
    check_sigterm(&mut boards.0[0], directory.path());
}

/// The motion recipe has started a delay of five minutes. Restarts it with a shorter time and
/// checks that it fires.
fn check_light_delay(directory: &Path, devices: &Devices) {
    until_true("the light in the hall is on", TIMEOUT, || {
        devices.requests().contains("GET /relay/1?turn=on ")
    });
    let pending = shell(directory, "roundel call get_delays").stdout;
    let pending = String::from_utf8_lossy(&pending);
    assert!(
        pending.contains("hall-light") && pending.contains("300000"),
        "{pending}"
    );
    assert!(!devices.requests().contains("turn=off"));
    shell(directory, r#"roundel call hall '{"ms": 200}'"#);
    until_true("the light in the hall is off", TIMEOUT, || {
        devices.requests().contains("GET /relay/1?turn=off ")
    });
}

/// Checks what the manual says about SIGTERM: the board exits with 0, and stays a member.
fn check_sigterm(board: &mut Daemon, directory: &Path) {
    board.signal(Signal::SIGTERM);
    assert_eq!(board.wait_exit(TIMEOUT).code(), Some(0));
    let command = format!(
        "roundel call get_cluster_state --node 127.0.0.1:{}",
        PORTS[1]
    );
    until_true("the others list it as an offline member", TIMEOUT, || {
        let output = shell(directory, &command).stdout;
        let state: Value = serde_json::from_slice(&output).unwrap_or_default();
        let mut nodes = state["cluster"]["nodes"].as_array().into_iter().flatten();
        nodes.any(|it| it["port"] == PORTS[0] && it["standing"] == "member" && it["alive"] == false)
    });
}

#[test]
fn manual_commands_produce_documented_output() {
    isolated(run_all);
}

#[test]
fn every_command_shows_its_answer() {
    for (name, text) in PAGES {
        let silent = steps(text).into_iter().find(|step| step.parts.is_empty());
        assert_eq!(
            silent, None,
            "{name}: each command shows parts of its answer"
        );
    }
}

/// The descriptions in earlier rows of the tables, which later rows omit.
#[derive(Default)]
struct EarlierRows {
    /// The last description of each parameter.
    params: BTreeMap<&'static str, &'static str>,
    /// The first method with each result.
    results: BTreeMap<String, &'static str>,
}

/// Returns a method's line in a table of the reference page, in Markdown.
fn table_row(method: &Method, earlier: &mut EarlierRows) -> String {
    let describe = |it: &Param| {
        let optional = if it.required { "" } else { "?" };
        match earlier.params.insert(it.name, it.doc) == Some(it.doc) {
            true => format!("`{}`{optional}", it.name),
            false => format!("`{}`{optional}: {}", it.name, it.doc),
        }
    };
    let params = match method.takes() {
        Takes::Anything => "anything".to_owned(),
        Takes::Params([]) => "–".to_owned(),
        Takes::Params(params) => Vec::from_iter(params.iter().map(describe)).join(", "),
    };
    let (name, scope, result) = (method.name, method.scope, method.result_summary());
    let result = match *earlier.results.entry(result.to_string()).or_insert(name) {
        first if first != name && result.len() > 30 => format!("as `{first}`"),
        _ => format!("`{result}`"),
    };
    format!(
        "| `{name}` | {scope} | {params} | {result} | {} |\n",
        method.doc
    )
}

/// Returns the page with a table before each block of examples: the methods that it is the first to
/// call. Every method must have an example.
fn with_tables(text: &str) -> String {
    const HEAD: &str =
        "| Method | Scope | Parameters | Result | What it does |\n|---|---|---|---|---|\n";
    let mut unlisted = roundel::node::method_table().methods().to_vec();
    let mut earlier = EarlierRows::default();
    let paragraphs = text.split("\n\n").filter(|it| !it.starts_with(HEAD));
    let paragraphs = paragraphs.map(|paragraph| {
        let words = Vec::from_iter(paragraph.split_whitespace());
        let called = unlisted.extract_if(.., |it| {
            paragraph.starts_with("```sh") && words.windows(2).any(|two| two == ["rpc", it.name])
        });
        match String::from_iter(called.map(|it| table_row(it, &mut earlier))) {
            rows if rows.is_empty() => paragraph.to_owned(),
            rows => format!("{HEAD}{rows}\n{paragraph}"),
        }
    });
    let text = Vec::from_iter(paragraphs).join("\n\n");
    assert_eq!(Vec::from_iter(unlisted.iter().map(|it| it.name)), [""; 0]);
    text
}

/// With `ROUNDEL_BLESS=1`, the test writes the tables.
#[test]
fn reference_has_the_tables_of_methods() {
    let name = "docs/reference/methods.md";
    let expected = with_tables(page(name));
    if std::env::var_os("ROUNDEL_BLESS").is_some() {
        return fs::write(Path::new(env!("CARGO_MANIFEST_DIR")).join(name), expected).unwrap();
    }
    assert!(page(name) == expected, "write {name} with ROUNDEL_BLESS=1");
}

/// Appends all Rust sources below `directory` to `all`, joining continued string literals as they
/// are printed.
fn read_sources(directory: &Path, all: &mut String) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            read_sources(&path, all);
        } else if path.extension().is_some_and(|it| it == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            for line in text.lines() {
                all.push_str(line.trim_start().trim_end_matches('\\'));
                all.push_str(if line.ends_with('\\') { "" } else { "\n" });
            }
        }
    }
}

#[test]
fn troubleshooting_messages_exist_in_source() {
    let mut text = String::new();
    read_sources(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("src"),
        &mut text,
    );
    let rows = page("docs/operating/troubleshooting.md").lines();
    let messages = rows.filter_map(|row| row.strip_prefix("| `")?.split_once('`'));
    let messages: Vec<&str> = messages.map(|(messages, _)| messages).collect();
    assert!(messages.len() > 30, "{} rows", messages.len());
    let unknown: Vec<&&str> = messages
        .iter()
        .filter(|messages| !text.contains(**messages))
        .collect();
    assert!(unknown.is_empty(), "the program does not say {unknown:?}");
}

#[test]
fn every_page_is_checked_and_listed_in_the_index() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    let names = |folder: &str| -> BTreeSet<String> {
        let entries = fs::read_dir(docs.join(folder)).unwrap();
        BTreeSet::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()))
    };
    let mut folders = names("");
    assert!(folders.remove("readme.md"));
    assert_eq!(
        Vec::from_iter(&folders),
        ["developing", "operating", "reference", "starting"]
    );
    for folder in folders {
        for name in names(&folder).iter().filter(|it| it.ends_with(".md")) {
            let name = format!("{folder}/{name}");
            let is_checked = PAGES.iter().any(|it| it.0 == format!("docs/{name}"));
            assert!(is_checked, "{name} is not in PAGES");
            let is_listed = page("docs/readme.md").contains(&format!("({name})"));
            assert!(is_listed, "the index lacks {name}");
        }
    }
}

#[test]
fn pages_that_the_source_names_exist() {
    let (root, mut text) = (Path::new(env!("CARGO_MANIFEST_DIR")), String::new());
    read_sources(&root.join("src"), &mut text);
    let words = text.split(|it: char| !it.is_alphanumeric() && !"/-.".contains(it));
    let words = words.map(|it| it.trim_end_matches('.'));
    let names = Vec::from_iter(words.filter(|it| it.starts_with("docs/") && it.ends_with(".md")));
    assert!(names.len() > 10, "{names:?}");
    for name in names {
        assert!(root.join(name).is_file(), "{name} does not exist");
    }
}

#[test]
fn manual_links_resolve() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    for (name, text) in PAGES {
        let folder = root.join(name).parent().unwrap().to_owned();
        for link in text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split_once(')'))
        {
            let (file, part) = link.0.split_once('#').unwrap_or((link.0, ""));
            if file.contains("://") {
                continue;
            }
            let path = match file {
                "" => root.join(name),
                _ => folder.join(file),
            };
            let target = fs::read(&path).unwrap_or_else(|_| panic!("{name}: {}", link.0));
            let target = String::from_utf8_lossy(&target).into_owned();
            let heads = target.lines().filter_map(|line| line.strip_prefix('#'));
            let named = |head: &str| {
                let plain = head.trim_start_matches('#').trim().to_lowercase();
                let slug = plain
                    .chars()
                    .filter(|c| c.is_alphanumeric() || " -".contains(*c));
                slug.collect::<String>().replace(' ', "-")
            };
            let mut heads = heads.map(named);
            assert!(
                part.is_empty() || heads.any(|it| it == part),
                "{name}: {}",
                link.0
            );
        }
    }
}

/// Returns the settings in the first column of the table in docs/reference/configuration.md.
fn settings() -> BTreeSet<String> {
    let rows = page("docs/reference/configuration.md").lines();
    let cells = rows.filter_map(|row| row.strip_prefix("| `")?.split(" | ").next());
    cells
        .flat_map(|cell| cell.split('`').map(str::to_owned).collect::<Vec<_>>())
        .filter(|word| word.starts_with(|c: char| c.is_ascii_lowercase()))
        .filter(|word| word != "or")
        .collect()
}

#[test]
fn documented_settings_match_configuration() {
    let listed = settings();
    for setting in &listed {
        let error = File::parse(&format!("{setting} = {{}}")).err();
        assert!(
            !matches!(error, Some(ConfigError::UnknownKey { .. })),
            "{setting} is no setting"
        );
    }
    let config = Config::new("/nowhere".into()).to_json();
    for (key, value) in config.as_object().unwrap() {
        let inner = value.as_object().filter(|inner| !inner.is_empty());
        let names: Vec<String> = match inner {
            Some(inner) => inner.keys().map(|name| format!("{key}.{name}")).collect(),
            None => vec![key.clone()],
        };
        for name in names {
            assert!(listed.contains(&name), "the manual does not list {name}");
        }
    }
}

#[test]
fn parser_finds_steps_and_detects_wrong_output() {
    let text = "```sh\necho \\\n  one\n# → a … b\n```\n```text\nnot run\n```\n";
    let parts = vec!["a".to_owned(), "b".to_owned()];
    let step = Step {
        line: 2,
        command: "echo \\\n  one".to_owned(),
        parts: parts.clone(),
    };
    assert_eq!(steps(text), [step]);
    assert_eq!(missing(&parts, "xaxbx"), None);
    assert_eq!(missing(&parts, "ba"), Some("b"));
}
