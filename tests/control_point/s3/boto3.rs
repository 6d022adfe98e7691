//! Runs the Python checks of this directory, which use boto3, and observes the boards meanwhile.

use std::fs;

use roundel_test_support::lab::node::Node;
use roundel_test_support::process::Process;
use roundel_test_support::wait;

use super::site::{Site, TIMEOUT};

const MB: u64 = 1_000_000;

/// Returns the highest resident memory that a board has had.
fn peak_memory_bytes(node: &Node) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line
        .and_then(|line| line.split_whitespace().next())
        .unwrap();
    kib.parse::<u64>().unwrap() * 1_024
}

#[test]
fn boto3_gets_the_answers_that_s3_gives() {
    let lab = Site::lab("s3-boto3");
    let site = Site::start(&lab, "");
    print!("{}", site.run("check protocol"));
}

/// Freeing takes a minute, so the upload that measures memory shares this ring.
#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn huge_chunk_needs_flat_memory_and_unused_space_comes_back() {
    let lab = Site::lab("s3-space");
    let site = Site::start(&lab, "tombstone_age_s = 30");
    site.run("roundel history --default --keep 0 --key cluster.key");
    site.run("check space store_files_that_stay");
    let before: Vec<_> = site.nodes.iter().map(peak_memory_bytes).collect();
    site.run("check space upload_one_chunk_of_100_mb");
    for (node, before) in site.nodes.iter().zip(before) {
        let growth = peak_memory_bytes(node).saturating_sub(before);
        println!("{}: peak memory grew by {} MB", node.name, growth / MB);
        assert!(growth < 30 * MB, "{}: {growth} bytes", node.name);
    }

    site.wait_for_blocks("every board has the chunk", |bytes| bytes > 100 * MB);
    site.run("check space leave_garbage");
    // The two files that stay have 3 MB each, and every piece of garbage has over 1 MB.
    let time = site.wait_for_blocks("the space comes back", |bytes| bytes < 6 * MB + MB / 10);
    println!("the space came back after {time:?}");
    site.run("check space only_the_files_that_stay_are_visible");
}

/// Waits until a listing that began after this call has printed one of `results`.
fn wait_for_listing(lister: &mut Process, results: &[&str]) {
    let earlier = lister.stdout().lines().count() + 1;
    wait::until(&format!("a listing is {results:?}"), TIMEOUT, || {
        let output = lister.stdout();
        assert!(lister.is_running(), "{output}{}", lister.log());
        let found = output.lines().skip(earlier).any(|it| results.contains(&it));
        found.then_some(()).ok_or(output)
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn listing_of_2500_keys_across_kills_is_whole_or_503() {
    let lab = Site::lab("s3-listing");
    let mut site = Site::start(&lab, "");
    site.run("check listing create_bucket");
    // The board that lists misses every write, so it depends on the others.
    site.nodes[0].kill();
    site.run("check listing fill_through_second_board");
    site.restart(0);
    let mut lister = site.spawn("check listing list_until_stopped");
    wait::until_true("the client lists", TIMEOUT, || {
        !lister.stdout().is_empty() || !lister.is_running()
    });
    site.nodes[1].kill();
    wait_for_listing(&mut lister, &["whole"]);
    site.nodes[2].kill();
    wait_for_listing(&mut lister, &["503"]);
    site.restart(1);
    wait_for_listing(&mut lister, &["whole"]);
    site.run(": >stop");
    site.finish(lister);
}

#[test]
fn cp_rclone_pages_and_televisions_agree_about_the_same_files() {
    let lab = Site::lab("s3-everyday");
    Site::start(&lab, "").run(
        r#"export ROUNDEL_KEY_FILE=cluster.key TZ=UTC
        rclone config create nas s3 provider=Other env_auth=true endpoint="$AWS_ENDPOINT_URL"
        mkdir in; head -c 11000000 /dev/urandom >in/a.ts; echo 1 >in/._a.ts; : >in/empty
        touch -d '2019-05-06 07:08:09.25' in/* in/._a.ts
        rclone mkdir nas:films; roundel share ring:films --public
        rclone copy --s3-upload-cutoff 5M --header-upload 'Content-Type: text/vnd.qt.linguist' \
            in nas:films
        roundel cp -r in ring:films | grep 'copied 0 files, 3 already equal'
        roundel cp -r ring:films out
        roundel cp -r ring:films out | grep 'copied 0 files, 3 already equal'
        test "$(rclone lsl out | sort)" = "$(rclone lsl in | sort)"
        echo changed | dd of=out/a.ts bs=1 seek=6000000 conv=notrunc
        roundel cp -r --yes ring:films out | grep '1 replaced, 2 already equal'
        check everyday
        roundel cp -r in ring:second
        test "$(rclone lsl nas:second | sort)" = "$(rclone lsl in | sort)"

        roundel status | grep 'unfinished uploads take 5'
        roundel ls ring:films 2>&1 | grep 'unfinished uploads take 5'
        roundel rm --unfinished | grep 'dropped 1 unfinished upload'
        test -z "$(roundel status | grep unfinished)""#,
    );
}
