//! A copy of a large file continues where it was interrupted.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node;
use roundel_test_support::lab::router::Internet;
use roundel_test_support::wait;
use serde_json::json;

use super::home::{Home, TIMEOUT};
use crate::ROUNDEL;

const MIB: u64 = 1 << 20;
/// The size of each part of the file. One fault occurs in each part but the last.
const PART_BYTES: u64 = 8 * MIB;
/// The offset of a fault within its part. Repeating the part would exceed the allowance below.
const FAULT_OFFSET: u64 = 5 * MIB;
/// The bytes that may travel twice after each fault.
const REPEATED_BYTES_MAX: u64 = MIB;
/// The allowance for the headers of IP, TCP, TLS and frames.
const OVERHEAD_PERCENT_MAX: u64 = 5;
const RATE_KIB: u64 = 3_072;
/// The dynamic DNS name of the source's router.
const HOST: &str = "home.test";

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The source's router restarts with another address, to which its name then resolves.
    SourceAddressChanges,
    /// The keeper's router restarts with the same address.
    KeeperRouterRestarts,
    /// The keeper's router restarts with another address.
    KeeperAddressChanges,
    /// The board that holds the link at the keeper is killed.
    KeeperBoardDies,
}

#[test]
fn copy_resumes_after_a_router_restart_with_a_new_address_and_a_killed_board() {
    copy_with(&[Fault::SourceAddressChanges, Fault::KeeperBoardDies]);
}

#[test]
#[ignore = "waits for two more links to time out: ./tests/run --long"]
fn copy_resumes_after_restarts_of_the_keepers_router() {
    copy_with(&[Fault::KeeperRouterRestarts, Fault::KeeperAddressChanges]);
}

fn copy_with(faults: &[Fault]) {
    let internet = Internet::new(ROUNDEL, "site-resume");
    let home_lab = Home::lab("site-resume-home", 2);
    let mut aunt_lab = Home::lab("site-resume-aunt", 3);
    use_own_hosts_file(&mut aunt_lab);
    let mut home = Home::start(&internet, &home_lab, "home", 1);
    let mut aunt = Home::start(&internet, &aunt_lab, "aunt", 2);
    set_host_address(&aunt_lab, home.router.address());
    home.forward_site_port();
    let invite = json!({"name": "aunt", "reach": HOST, "as": "home"});
    aunt.accept(&home, &home.call("invite_site", invite)["invitation"]);
    home.set_rate(&aunt, RATE_KIB);

    let size = faults.len() as u64 * PART_BYTES + MIB;
    home.shell(&format!(
        "head -c {size} /dev/urandom >film
         rclone copyto --s3-upload-cutoff 0 --s3-chunk-size {PART_BYTES}B film ring:films/film"
    ));
    let etag = home.files("films").remove(0).etag;
    assert!(etag.contains(&format!("-{}", faults.len() + 1)), "{etag}");
    let (before, start) = (aunt.router.received_bytes(), Instant::now());
    aunt.keep(&home, "films");
    for (part, fault) in (0..).zip(faults) {
        let due = before + part * PART_BYTES + FAULT_OFFSET;
        let reached = wait::poll(TIMEOUT, Duration::from_millis(50), || {
            let received = aunt.router.received_bytes();
            (received >= due).then_some(()).ok_or(received)
        });
        assert_eq!(reached, Ok(()), "the copy stalled before {fault:?}");
        println!("{fault:?} after {:?}", start.elapsed());
        inject(*fault, &mut home, &mut aunt, &aunt_lab);
        assert_eq!(aunt.files("home.films"), [], "{fault:?} came too late");
    }
    aunt.wait_for_equal_copy(&home, "films");

    let received = aunt.router.received_bytes() - before;
    println!("{received} bytes for {size}, in {:?}", start.elapsed());
    let payload_max = size + faults.len() as u64 * REPEATED_BYTES_MAX;
    let received_max = payload_max * (100 + OVERHEAD_PERCENT_MAX) / 100;
    assert!((size..=received_max).contains(&received), "{received}");
    let film = home.laptop_path("film");
    aunt.shell(&format!(
        "rclone cat ring:home.films/film | cmp - '{}'",
        film.display()
    ));
}

fn inject(fault: Fault, home: &mut Home, aunt: &mut Home, aunt_lab: &Lab) {
    match fault {
        Fault::SourceAddressChanges => {
            home.router.restart_as(11);
            set_host_address(aunt_lab, home.router.address());
        }
        Fault::KeeperRouterRestarts => aunt.router.restart(),
        Fault::KeeperAddressChanges => aunt.router.restart_as(12),
        Fault::KeeperBoardDies => {
            let site = aunt.wait_for_site("home", |site| site["linked"] == true);
            let holder = aunt.nodes.iter().position(|it| site["board"] == it.name);
            aunt.nodes.remove(holder.expect("a board is named")).kill();
        }
    }
}

/// Makes the lab's boards read its file `hosts` as `/etc/hosts`, each in a private mount namespace.
fn use_own_hosts_file(lab: &mut Lab) {
    let [hosts, script] = ["hosts", "roundel.sh"].map(|name| lab.directory().join(name));
    fs::write(&hosts, "").unwrap();
    let text = format!(
        "#!/bin/sh\nexec unshare --mount sh -euc \
         'mount --bind \"$0\" /etc/hosts; exec \"$@\"' '{}' '{}' \"$@\"\n",
        hosts.display(),
        node::binary(ROUNDEL)
    );
    // A fork in another test may keep the source open for writing, so that it cannot be executed.
    let source = script.with_extension("txt");
    fs::write(&source, text).unwrap();
    roundel_test_support::namespace::run(
        "install",
        &[&source, &script].map(|it| it.to_str().unwrap()),
    );
    lab.program = script.into();
}

/// Overwrites the hosts file in place, so that the name resolves at every moment.
fn set_host_address(lab: &Lab, address: Ipv4Addr) {
    let path = lab.directory().join("hosts");
    let hosts = fs::File::options().write(true).open(path).unwrap();
    let line = format!("{address:<15} {HOST}\n");
    hosts.write_all_at(line.as_bytes(), 0).unwrap();
}
