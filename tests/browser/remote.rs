//! The first visit over TLS from another machine, through the browser's certificate warning.

use std::process::Command;
use std::thread;

use nix::sched::{CloneFlags, unshare};
use nix::unistd::gettid;
use roundel_test_support::namespace::exclusive;

use crate::driver::Browser;
use crate::process::Ring;

fn ip(lines: &[&str]) {
    for line in lines {
        let status = Command::new("ip").args(line.split(' ')).status();
        assert!(status.expect("ip runs (iproute2)").success(), "ip {line}");
    }
}

#[test]
fn page_loads_on_first_visit_after_certificate_warning() {
    exclusive(|| {
        let laptop = gettid();
        let (started, is_started) = std::sync::mpsc::channel();
        let (done, is_done) = std::sync::mpsc::channel::<()>();
        let board = thread::spawn(move || {
            unshare(CloneFlags::CLONE_NEWNET).expect("root may make namespaces");
            ip(&[
                "link set lo up",
                &format!("link add lan0 type veth peer name lan1 netns {laptop}"),
                "address add 10.0.0.1/24 dev lan0",
                "link set lan0 up",
            ]);
            started.send(()).expect("the laptop waits");
            is_done.recv().expect("the laptop's end of the cable is up");
            let _ring = Ring::on_interface("lan0", "attic", Some([7; 32]));
            started.send(()).expect("the laptop waits");
            // The board process is killed when the thread that started it exits.
            let _ = is_done.recv();
        });
        is_started.recv().expect("the cable is there");
        // An IPv6 address that appears later would make the browser abort its requests.
        ip(&[
            "link set lan1 addrgenmode none",
            "address add 10.0.0.2/24 dev lan1",
            "link set lan1 up",
        ]);
        done.send(()).expect("the board waits");
        is_started.recv().expect("the board runs");

        let browser = Browser::start_checking_certificates();
        browser.open("https://10.0.0.1:38400/");
        browser.wait_for_text("#main-content", "ERR_CERT_AUTHORITY_INVALID");
        browser.capture_viewport("certificate-warning");
        browser.click("#details-button");
        browser.click("#proceed-link");
        browser.wait_for_text("#reader-word", "read only");
        let login = "document.getElementById('reader-act').checkVisibility()";
        browser.wait("the owner can claim the board", login);
        browser.capture_viewport("first-visit");
        browser.assert_console_clean();
        drop(done);
        board.join().expect("the board's thread ends");
    });
}
