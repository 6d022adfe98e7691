//! Uploads of the web page at the ring's address.

use std::fs::{self, File};
use std::thread::sleep;
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use roundel_test_support::browser::Browser;
use serde_json::json;

use super::home::{Home, eventually, holder, in_home};

/// Uploads four files, with a fault in the middle.
fn upload(home: &mut Home, browser: &Browser, name: &str, fault: impl FnOnce(&mut Home)) {
    let paths =
        [1, 2, 3, 4].map(|it| format!("{}/{name}{it}", home.house.lab.directory().display()));
    (paths.iter()).for_each(|it| fs::write(it, it.repeat(2_000_000 / it.len())).unwrap());
    browser.append("#file-upload-input", &paths.join("\n"));
    browser.wait(
        "progress",
        "document.querySelector('#file-jobs progress')?.value > 0.1",
    );
    fault(home);
    eventually(|| {
        let text = browser.text("#files");
        text.contains("Uploaded 4 files").then_some(()).ok_or(text)
    });
    let compare = format!("for it in {name}?; do roundel cp ring:photos/$it - | cmp - $it; done");
    home.laptop(&compare).unwrap();
}

#[test]
#[ignore = "takes three minutes: ./tests/run --long"]
fn upload_continues_after_a_gap_of_a_minute_and_after_the_death_of_a_board() {
    in_home(2, |home| {
        let address = home.laptop("echo $ROUNDEL_NODE").unwrap();
        let laptop = File::open(format!("/run/netns/{}", home.house.laptop().namespace()));
        setns(laptop.unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
        let browser = Browser::start();
        browser.open(&format!(
            "https://{}/presentation?enter#/files/photos/",
            address.trim()
        ));
        browser.fill("#door-password", "a long password");
        browser.click("#door-go");
        browser.wait_for_text("#file-rows", "round1");
        browser.devtools("Network.enable", json!({}));
        let slow = json!({"offline": false, "latency": 0, "downloadThroughput": -1,
            "uploadThroughput": 1_000_000});
        browser.devtools("Network.emulateNetworkConditions", slow);
        upload(home, &browser, "gap", |home| {
            home.house.lab.partition(&[&[0, 1, 3], &[2]]);
            sleep(Duration::from_secs(65));
            home.house.lab.heal();
        });
        let at = holder(&home.house);
        upload(home, &browser, "death", |home| home.kill(at));

        let name = home.house.machines[at].name;
        home.laptop(&format!("roundel nodes --forget {name}"))
            .unwrap();
        browser.open(&format!("https://{}/", address.trim()));
        browser.wait_for_text("#events", &format!("{name} was removed"));
    });
}
