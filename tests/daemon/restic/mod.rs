//! Backups that the real restic has written, read through `/backups/` by curl.

mod archive;
mod encrypted;
mod forged;
mod home;

use std::thread;
use std::time::Duration;

use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::Launch;
use serde_json::json;

use crate::ROUNDEL;
use crate::process::DEADLINE;
use home::{PASSWORD, with_home};

/// Seeds of random trees, and their number with `--long`.
const SEEDS: (u64, u64) = (2, 40);

/// Prints the packs of more than a megabyte.
const PACKS: &str = "$R ls -r ring:laptop/data --json | python3 -c 'import json, sys
print(*(it[\"key\"] for it in map(json.loads, sys.stdin) if it[\"size\"] > 1e6))'";

#[test]
fn archive_equals_what_restic_restores_and_nothing_is_written() {
    with_home(1, |home| {
        for seed in 0..std::env::var_os("ROUNDEL_LONG").map_or(SEEDS.0, |_| SEEDS.1) {
            let (format, folder) = [(1, ""), (2, "/a b/c")][seed as usize % 2];
            home.backup = format!("seed-{seed}{folder}");
            home.sh(&format!(
                r#"python3 $TREE make {seed} tree-{seed}; cd=$PWD/tree-{seed}
                restic init --repository-version {format}; restic backup $cd
                restic restore latest --target restored; before=$($R ls -r ring:seed-{seed})
                open; day=$(day); get zip $day path=${{cd#/}} -oall.zip
                python3 $TREE compare all.zip restored$cd
                film="file $day path=${{cd#/}}/film"; get $film | cmp - $cd/film
                for range in 0-0 524287-2999999 5999990-8999999; do
                    from=${{range%-*}} to=${{range#*-}}
                    get $film -r$range | cmp - <(tail -c +$((from + 1)) $cd/film |
                        head -c $((to - from + 1)))
                done
                get $film -r9000000- -i >head || :; grep -i 'range: bytes \*/9000000' head
                test "$($R ls -r ring:seed-{seed})" = "$before"; rm -rf restored $cd"#
            ));
        }
    });
}

#[test]
fn deleted_file_is_found_with_its_versions_on_the_last_board_of_three() {
    with_home(3, |home| {
        home.sh(r#"restic init; mkdir -p home/sub; touch home/other
            back_up() { (cd home; restic backup --time "2026-03-0$1 12:00:00" .); }
            echo one >home/sub/Résumé.txt; back_up 1; echo two >home/sub/Résumé.txt; back_up 2
            open; back_up 3; rm home/sub/*; back_up 4
            printf 'state=shrunk\nsnapshot=%s\n' $(get days | sed -n 2p | cut -c9-16) |
                $R cp - ring:laptop/roundel-report.txt
            post 'backups/close?backup=laptop' {}
            timeout 60 sh -c 'until $R status | grep -q "Safe to unplug *yes"; do sleep 1; done'"#);
        home.boards[1..].iter_mut().for_each(|board| board.kill());
        home.sh("timeout 90 sh -c 'until $R call get_backups | grep -q laptop; do sleep 1; done'");
        let days = home.lines("open >&2; get days");
        let ids = Vec::from_iter(days[..4].iter().map(|it| it["day"].as_str().unwrap()));
        assert_eq!(days[4]["chosen"], ids[1], "the last good day is chosen");
        let may_lack = Vec::from_iter(days[..4].iter().map(|it| it["may_lack_files"] == true));
        assert_eq!(may_lack, [true, false, false, false]);
        let found = home.lines(&format!("get search day={} 'text=txt RESU'", ids[0]));
        assert_eq!(found[0]["name"], "sub/Résumé.txt");
        assert_eq!(found[0]["day"], ids[1]);
        assert_eq!(
            found[1],
            json!({"end": true, "complete": true, "unreadable": 0})
        );
        let versions = home.lines("get versions path=sub/Résumé.txt");
        let spans = Vec::from_iter(
            versions
                .iter()
                .map(|it| json!([it["first_day"], it["day"]])),
        );
        assert_eq!(
            spans[..2],
            [json!([ids[2], ids[1]]), json!([ids[3], ids[3]])]
        );
        let file = |day: &str| format!("get file day={day} path=sub/Résumé.txt");
        assert_eq!(
            [ids[3], ids[1]].map(|it| home.sh(&file(it))),
            ["one\n", "two\n"]
        );
        home.refuses(&file(ids[0]), "no such file");
    });
}

#[test]
fn versions_include_those_of_a_computer_with_another_home_folder() {
    with_home(1, |home| {
        home.sh(
            r#"restic init; mkdir old new; echo one >old/letter; echo two >new/letter
            restic backup --time "2026-03-01 12:00:00" $PWD/old; restic backup $PWD/new; open"#,
        );
        for folder in ["old", "new"] {
            let versions = home.lines(&format!("get versions path=${{PWD#/}}/{folder}/letter"));
            let contents = versions[..2].iter().map(|it| {
                let [day, path] = ["day", "path"].map(|name| it[name].as_str().unwrap());
                home.sh(&format!("get file day={day} path={path}"))
            });
            assert_eq!(Vec::from_iter(contents), ["two\n", "one\n"]);
        }
    });
}

#[test]
fn copy_that_is_kept_for_another_ring_opens_after_that_ring_is_lost() {
    with_home(1, |home| {
        let key = home.root.join("other.key");
        std::fs::write(&key, ClusterKey::new(1, [7; 32]).to_text()).unwrap();
        let launch = Launch::new(ROUNDEL, home.root.join("other")).cluster("other");
        let launch = launch.interface("lo").port(38_420);
        let mut source = launch.option("--key-file", key).start(DEADLINE);
        home.sh(r#"there() { ROUNDEL_NODE=127.0.0.1:38420 $R "$@"; }
            mkdir home; echo Dear >home/letter; export RESTIC_REPOSITORY=$PWD/laptop
            restic init; (cd home; restic backup .); there cp -r laptop/. ring:laptop/
            $R site add $(there site invite aunt --reach 127.0.0.1:38500 --as home |
                grep -o 'roundel-site-1:[^ ]*' | head -1)
            there site share aunt laptop
            timeout 60 sh -c 'until $R site keep home laptop --max 1G; do sleep 1; done
                until $R call get_sites | grep -qE "whole_at.: *[0-9]"; do sleep 1; done'"#);
        source.kill();
        home.backup = "home.laptop".to_owned();
        assert_eq!(home.sh("open >&2; get file $(day) path=letter"), "Dear\n");
    });
}

#[test]
fn damage_names_the_files_that_it_spoils_and_the_rest_is_delivered() {
    with_home(1, |home| {
        home.sh(&format!(
            r#"restic init; mkdir home; back_up() {{ (cd home; restic backup .); }}
            head -c 2M /dev/urandom >home/a-lost; back_up; lost=$({PACKS})
            head -c 12M /dev/urandom >home/b-changed; back_up
            $R rm ring:laptop/$lost; changed=$({PACKS}); changed=${{changed%% *}}
            echo fine | tee home/0 home/c; head -c 700k /dev/urandom >home/d; back_up
            $R cp ring:laptop/$changed pack
            echo junk | dd of=pack bs=1 seek=$(($(stat -c %s pack) - 20000)) conv=notrunc
            $R cp pack ring:laptop/$changed
            for it in index snapshots keys; do
                echo junk | $R cp - ring:laptop/$it/${{lost##*/}}
            done
            open; get days | grep '"unreadable":1'
            get zip $(day) -oall.zip; python3 -m zipfile -e all.zip got
            report='got/!FILES THAT ARE MISSING.txt'
            test $(grep -cE '^(a-lost|b-changed).$' "$report") = 2
            rm "$report" home/[ab]-*; diff -r home got"#
        ));
        home.refuses("get file $(day) path=a-lost", "is missing; try another day");
        home.sh("! get file $(day) path=b-changed -opart");
        let state = &home.lines("get state")[0];
        let failed = state["failures"].as_array().unwrap().iter();
        assert_eq!(
            Vec::from_iter(failed.map(|it| &it["path"])),
            ["a-lost", "b-changed"]
        );
    });
}

/// Starts a download that pauses until the file `go` exists.
const PAUSED: &str = r#"pause() {
    rm -f go begun; { get "$@" || echo $? >cut; } |
        { head -c 1; touch begun; until [ -e go ]; do sleep 0.1; done; cat; } >got &
    until [ -e begun ]; do sleep 0.1; done
}; trap 'touch go' EXIT"#;

#[test]
fn prune_or_close_during_a_download_gives_the_right_bytes_or_an_error() {
    with_home(1, |home| {
        home.sh(&format!(
            r#"{PAUSED}; restic init; mkdir home; back_up() {{ (cd home; restic backup .); }}
            head -c 60M /dev/urandom >all; split -b 2M all home/part-; back_up
            rm home/*[acegikmoqsuwy]; back_up; open
            pause zip $(day); before=$({PACKS})
            restic forget --keep-last 1 --prune --max-unused 0; test "$({PACKS})" != "$before"
            touch go; wait; test ! -e cut; python3 $TREE compare got home

            mv all home; back_up; pause file $(day) path=all download=
            post 'backups/close?backup=laptop' {{}} >said || :; grep 'still running' said
            post 'backups/close?backup=laptop&force' {{}}; touch go; wait; rm cut

            open; pause zip $(day); rm home/*; echo new >home/new; back_up
            restic forget --keep-last 1 --prune; touch go; wait; rm cut
            get state | grep 'no longer has this day'; ! python3 -m zipfile -l got"#
        ));
    });
}

#[test]
fn password_opens_for_one_login_is_kept_nowhere_and_has_limited_attempts() {
    with_home(1, |home| {
        home.refuses("open", "there is no backup here");
        home.sh("restic init; restic backup login");
        home.refuses("get days", "is not open");
        home.refuses(
            "post 'backups/open?backup=laptop' '[1]'",
            "send {\\\"password",
        );
        home.refuses("open $(seq -s x 2000)", "at most 4,096 bytes");
        home.sh("open ' OA1B 2C3D 4e5f 6789 abcd efO1'; get days");
        let log_in = r#"post presentation/login '{"password":"of the owner"}'"#;
        home.refuses(&format!("JAR=second; {log_in}; get days"), "is not open");
        let key = home.sh("restic cat masterkey | grep -o 'encrypt\": *\"[^\"]*' | cut -d'\"' -f3");
        for secret in [PASSWORD, key.trim()] {
            assert!(!home.boards[0].log().contains(secret));
            home.sh(&format!("! grep -rqF -- '{secret}' data-0"));
        }
        // The master key is in the board's memory, and leaves it with the login.
        let find = format!(
            r#"python3 -c 'import base64, sys
key, memory = base64.b64decode("{}"), open("/proc/{1}/mem", "rb")
for line in open("/proc/{1}/maps"):
    start, end = (int(it, 16) for it in line.split()[0].split("-"))
    try:
        if " rw" in line and memory.seek(start) and key in memory.read(end - start): sys.exit()
    except OSError: pass
sys.exit(1)'"#,
            key.trim(),
            home.boards[0].pid()
        );
        home.sh(&format!(
            "{find}\ncp jar old; post presentation/logout {{}}
            for _ in $(seq 30); do {find} || exit 0; sleep 0.5; done; exit 1"
        ));
        home.refuses("JAR=old get days", "only the owner");
        home.sh(log_in);
        // On a busy machine, a minute passes and allows one more.
        let tries = "for _ in $(seq 14); do open wrong || :; done; false";
        home.refuses(tries, "too many wrong passwords");
    });
}

#[test]
#[ignore = "waits for a quarter of an hour: ./tests/run --long"]
fn backup_closes_after_fifteen_idle_minutes() {
    with_home(1, |home| {
        home.sh("restic init; open");
        for (wait_s, is_open) in [(14 * 60 + 30, true), (60, false)] {
            thread::sleep(Duration::from_secs(wait_s));
            assert_eq!(home.lines("get state")[0]["open"], is_open);
        }
    });
}
