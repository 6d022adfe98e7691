//! Controls Chromium through chromedriver, using W3C WebDriver 2 and, where that is not enough, the
//! DevTools protocol. `ROUNDEL_BROWSER_DELAY_MS` delays each response, which exposes a test that
//! does not wait for the page.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::thread;
use std::time::Duration;

use crate::client::Client;
use crate::process::bound_command;
use crate::wait::{is_long, until, until_timed};
use base64::Engine;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The deadline of each wait for the page.
const DEADLINE: Duration = Duration::from_secs(20);
/// The errors of WebDriver for an element that the page has yet to show.
const NOT_READY: [&str; 5] = [
    "no such element",
    "stale element reference",
    "element not interactable",
    "element click intercepted",
    "invalid element state",
];
const PORT: u16 = 9_515;
const HEADLESS_SHELL: &str = "/usr/lib/chromium/chromium-headless-shell";
/// Disables DNS lookups, downloads and reporting. The namespace has no route to the outside anyway.
const ARGUMENTS: [&str; 11] = [
    "--headless=new",
    // Required because the browser runs as root.
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--no-proxy-server",
    "--disable-background-networking",
    "--disable-component-update",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE 10.*",
    "--hide-scrollbars",
    // The browser's own pages would take two thirds of its start.
    "--disable-extensions",
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,PreloadTopChromeWebUI,\
     SpareRendererForSitePerProcess",
];

/// A running browser with one tab.
pub struct Browser {
    driver: Child,
    session: String,
    _profile: TempDir,
}

/// WebDriver's code for the Tab key.
pub const TAB: &str = "\u{e004}";
/// WebDriver's code for the Escape key.
pub const ESCAPE: &str = "\u{e00c}";
/// WebDriver's code for the Enter key.
pub const ENTER: &str = "\u{e007}";

impl Browser {
    /// Starts a browser with a 1,280 × 900 window that accepts any certificate. Except with
    /// `--long`, it is Chromium's headless shell: the same engine without the browser's own pages.
    pub fn start() -> Self {
        Browser::start_with(true)
    }

    /// Starts a browser that warns about a board's certificate, as a user's browser does.
    pub fn start_checking_certificates() -> Self {
        Browser::start_with(false)
    }

    fn start_with(accepts_any_certificate: bool) -> Self {
        let profile = tempfile::tempdir().expect("there is room for a profile");
        let driver = bound_command("chromedriver")
            .arg(format!("--port={PORT}"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("setpriv runs (util-linux)");
        let mut browser = Browser {
            driver,
            session: String::new(),
            _profile: profile,
        };
        until(
            "chromedriver answers (package chromium-driver)",
            DEADLINE,
            || request("GET", "/status", &Value::Null),
        );
        let directory = format!("--user-data-dir={}", browser._profile.path().display());
        let arguments: Vec<&str> = ARGUMENTS.into_iter().chain([directory.as_str()]).collect();
        let blank = json!({"restore_on_startup": 4, "startup_urls": ["about:blank"]});
        let mut options = json!({"args": arguments, "prefs": {"session": blank}});
        let mut name = "chrome";
        if accepts_any_certificate && !is_long() {
            name = "chrome-headless-shell";
            options["binary"] = json!(HEADLESS_SHELL);
        }
        let capabilities = json!({"capabilities": {"alwaysMatch": {
            "browserName": name,
            // A board's certificate is self-signed, so a user has to accept it too.
            "acceptInsecureCerts": accepts_any_certificate,
            "goog:loggingPrefs": {"browser": "ALL"},
            "goog:chromeOptions": options}}});
        let session = request("POST", "/session", &capabilities);
        let session = session.unwrap_or_else(|error| panic!("no browser: {error}"));
        browser.session = session["sessionId"].as_str().expect("a session").to_owned();
        browser.resize(1_280, 900);
        if let Ok(delay) = std::env::var("ROUNDEL_BROWSER_DELAY_MS") {
            let delay: u32 = delay.parse().expect("a number of milliseconds");
            let conditions = json!({"offline": false, "latency": delay,
                "downloadThroughput": -1, "uploadThroughput": -1});
            browser.devtools("Network.enable", json!({}));
            browser.devtools("Network.emulateNetworkConditions", conditions);
        }
        browser
    }

    /// Sends a WebDriver command in this session.
    ///
    /// # Panics
    /// If the browser rejects the command.
    pub fn command(&self, method: &str, path: &str, body: &Value) -> Value {
        let path = format!("/session/{}{path}", self.session);
        request(method, &path, body).unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    /// Sends a DevTools protocol command.
    pub fn devtools(&self, command: &str, params: Value) -> Value {
        let body = json!({"cmd": command, "params": params});
        self.command("POST", "/goog/cdp/execute", &body)
    }

    pub fn open(&self, url: &str) {
        self.command("POST", "/url", &json!({"url": url}));
    }

    /// Switches to a view of the page, through its link.
    pub fn go(&self, view: &str) {
        self.wait("the page", "document.body.classList.contains('loaded')");
        self.click(&format!("nav a[href='#/{view}']"));
        self.wait(view, &format!("document.body.dataset.view === {view:?}"));
    }

    /// Submits the page's generic form, and waits until it has closed.
    pub fn save_form(&self) {
        self.click("#form-go");
        until("the form is saved", DEADLINE, || {
            match self.run("return document.getElementById('form').open") {
                Value::Bool(false) => Ok(()),
                _ => Err(self.text("#form-fault")),
            }
        });
    }

    /// Runs `script` as a function body in the page.
    pub fn run(&self, script: &str) -> Value {
        self.command(
            "POST",
            "/execute/sync",
            &json!({"script": script, "args": []}),
        )
    }

    /// Runs `script` as a function body that calls its last argument with the result.
    pub fn run_async(&self, script: &str) -> Value {
        self.command(
            "POST",
            "/execute/async",
            &json!({"script": script, "args": []}),
        )
    }

    /// Makes the page store the text of each download in `window.saved`.
    pub fn capture_downloads(&self) {
        self.run(
            "const make = URL.createObjectURL;
             URL.createObjectURL = (blob) => {
                blob.text().then((text) => { window.saved = text; });
                return make.call(URL, blob);
             }",
        );
    }

    /// Waits until a JavaScript expression is true and returns how long that took.
    pub fn wait(&self, what: &str, expression: &str) -> Duration {
        // It throws while an element that it names is missing.
        let script =
            format!("try {{ return Boolean({expression}) }} catch (it) {{ return String(it) }}");
        let (_, took) = until_timed(what, DEADLINE, || match self.run(&script) {
            Value::Bool(true) => Ok(()),
            result => Err(format!(
                "{expression} gives {result}; the page says {}",
                self.text("main")
            )),
        });
        took
    }

    /// Waits until an element's text contains `text`.
    pub fn wait_for_text(&self, selector: &str, text: &str) {
        until(text, DEADLINE, || {
            let shown = self.text(selector);
            shown.contains(text).then_some(()).ok_or_else(|| {
                let dialog = self.text("dialog[open]");
                format!("{selector} has {shown:?}, and the open dialog {dialog:?}")
            })
        });
    }

    /// Returns the rendered text of an element.
    pub fn text(&self, selector: &str) -> String {
        let script = format!("return document.querySelector({selector:?})?.innerText ?? ''");
        self.run(&script).as_str().unwrap_or_default().to_owned()
    }

    /// Sends a command to an element. It may not exist yet, be hidden, or have been replaced.
    fn try_on(&self, selector: &str, command: &str, body: &Value) -> Result<Value, String> {
        let path = format!("/session/{}/element", self.session);
        let query = json!({"using": "css selector", "value": selector});
        let found = request("POST", &path, &query)?;
        let id = found.as_object().and_then(|it| it.values().next());
        let id = id.and_then(Value::as_str).expect("an element");
        let result = request("POST", &format!("{path}/{id}/{command}"), body);
        // After any other error, the command may have had its effect.
        result.inspect_err(|error| {
            let is_early = NOT_READY.iter().any(|it| error.contains(it));
            assert!(is_early, "{selector}: {error}");
        })
    }

    /// Clicks an element, after opening its menu and scrolling it out from under the page's header.
    /// WebDriver aims first and clicks later. A click that misses because a banner has moved the
    /// element in between is withheld from the page, and repeated.
    pub fn click(&self, selector: &str) {
        let aim = format!(
            "const aimed = document.querySelector({selector:?});
            if (!aimed || aimed.disabled) return false;
            const toggle = aimed.closest('.menu > div')?.previousElementSibling;
            if (!aimed.checkVisibility() && toggle?.checkVisibility()) toggle.click();
            aimed.scrollIntoView({{block: 'center', behavior: 'instant'}});
            window.missed = false;
            window.aiming = new AbortController();
            addEventListener('click', (event) => {{
                const path = event.composedPath();
                const own = [aimed, aimed.closest('select'), ...aimed.labels ?? []];
                window.missed = event.isTrusted && !own.some((it) => path.includes(it));
                if (window.missed) {{ event.preventDefault(); event.stopImmediatePropagation(); }}
            }}, {{capture: true, once: true, signal: window.aiming.signal}});
            return true;"
        );
        until(selector, DEADLINE, || {
            if self.run(&aim) != true {
                return Err("it is missing or disabled".to_owned());
            }
            let clicked = self.try_on(selector, "click", &json!({}));
            match self.run("window.aiming?.abort(); return window.missed") {
                Value::Bool(true) => Err("the click missed".to_owned()),
                _ => clicked,
            }
        });
    }

    /// Replaces the content of a field by typing `text`.
    pub fn fill(&self, selector: &str, text: &str) {
        // Its dialog may open only after the board has answered.
        until(selector, DEADLINE, || {
            self.try_on(selector, "clear", &json!({}))
        });
        self.append(selector, text);
    }

    /// Types `text` into a field. For a file input, which may be hidden, it is a file's path.
    pub fn append(&self, selector: &str, text: &str) {
        until(selector, DEADLINE, || {
            self.try_on(selector, "value", &json!({"text": text}))
        });
    }

    /// Sends key presses to the focused element.
    pub fn press(&self, keys: &[&str]) {
        let strokes = keys
            .iter()
            .flat_map(|key| ["keyDown", "keyUp"].map(|kind| json!({"type": kind, "value": key})));
        let strokes: Vec<Value> = strokes.collect();
        let body = json!({"actions": [{"type": "key", "id": "keyboard", "actions": strokes}]});
        self.command("POST", "/actions", &body);
    }

    /// Sets the window size. A narrow window emulates a phone.
    pub fn resize(&self, width: u32, height: u32) {
        let phone = width < 600;
        let metrics = json!({"width": width, "height": height, "mobile": phone,
            "deviceScaleFactor": if phone { 2 } else { 1 }});
        self.devtools("Emulation.setDeviceMetricsOverride", metrics);
    }

    /// Emulates a CSS media feature, such as the preferred colour scheme.
    pub fn emulate_media(&self, feature: &str, value: &str) {
        let features = json!({"features": [{"name": feature, "value": value}]});
        self.devtools("Emulation.setEmulatedMedia", features);
    }

    /// Saves a screenshot of the viewport, including dialogs.
    pub fn capture_viewport(&self, name: &str) {
        let data = self.command("GET", "/screenshot", &Value::Null);
        save_screenshot(name, &data);
    }

    /// Saves a screenshot of the whole page, or of its top `height` pixels.
    pub fn capture_page(&self, name: &str, height: Option<u64>) {
        // Scroll to the top, or the sticky header would appear in the middle of the screenshot.
        let measure = "scrollTo({top: 0, behavior: 'instant'}); \
            return [innerWidth, document.documentElement.scrollHeight]";
        let size = self.run(measure);
        let height = height.map_or(size[1].clone(), Value::from);
        let clip = json!({"x": 0, "y": 0, "width": size[0], "height": height, "scale": 1});
        let params = json!({"format": "png", "captureBeyondViewport": true, "clip": clip});
        let shot = self.devtools("Page.captureScreenshot", params);
        save_screenshot(name, &shot["data"]);
    }

    /// Returns the console's errors, warnings and CSP violations since the last call.
    pub fn console_errors(&self) -> Vec<String> {
        let lines = self.command("POST", "/se/log", &json!({"type": "browser"}));
        let lines = lines.as_array().expect("a list");
        let bad = lines.iter().filter(|line| {
            let ours = line["message"]
                .as_str()
                .is_some_and(|it| it.contains("http://1") || it.contains("https://1"));
            matches!(line["level"].as_str(), Some("SEVERE" | "WARNING")) && ours
        });
        bad.map(|line| line["message"].as_str().unwrap_or_default().to_owned())
            .collect()
    }

    /// Asserts that the console has logged no errors or warnings.
    pub fn assert_console_clean(&self) {
        let console_errors = self.console_errors();
        assert!(
            console_errors.is_empty(),
            "the console says {console_errors:#?}"
        );
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        if thread::panicking() && !self.session.is_empty() {
            let console_errors = request(
                "POST",
                &format!("/session/{}/se/log", self.session),
                &json!({"type": "browser"}),
            );
            eprintln!("the console said {console_errors:?}");
        }
        // Closes the browser, which may have exited already.
        let _ = request(
            "DELETE",
            &format!("/session/{}", self.session),
            &Value::Null,
        );
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}

/// Returns the directory for screenshots, which it creates.
pub fn artefacts() -> PathBuf {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/browser");
    fs::create_dir_all(&path).expect("target is ours");
    path.canonicalize().expect("it exists")
}

/// Decodes a base64 screenshot and saves it.
fn save_screenshot(name: &str, data: &Value) {
    let data = data.as_str().expect("a picture");
    let bytes = base64::engine::general_purpose::STANDARD.decode(data);
    let path = artefacts().join(format!("{name}.png"));
    fs::write(path, bytes.expect("base64")).expect("target is ours");
}

/// Sends a request to chromedriver.
fn request(method: &str, path: &str, body: &Value) -> Result<Value, String> {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    // Chromedriver keeps its connections open.
    let client = Client::new(([127, 0, 0, 1], PORT).into(), DEADLINE).without_waiting_for_close();
    let response = client.send_json(method, path, body.as_bytes());
    let body = response
        .map_err(|error| format!("no answer: {error}"))?
        .body;
    let response: Value =
        serde_json::from_str(&body).map_err(|error| format!("{error}: {body}"))?;
    match response["value"].get("error") {
        Some(_) => Err(response["value"].to_string()),
        None => Ok(response["value"].clone()),
    }
}
