//! Random trees with odd names and dates, from an archive through `unzip`, libarchive and Java.

use std::ops::Range;

use super::home::with_home;

/// Seeds of random trees, and their number with `--long`.
const SEEDS: (u64, u64) = (1, 30);
const WINDOWS: &str = "Mozilla/5.0 (Windows NT 10.0; Win64; x64) Firefox/146.0";

fn seeds() -> Range<u64> {
    0..std::env::var_os("ROUNDEL_LONG").map_or(SEEDS.0, |_| SEEDS.1)
}

#[test]
fn folder_of_the_ring_comes_back_through_every_reader() {
    with_home(1, |home| {
        for seed in seeds() {
            home.sh(&format!(
                r#"python3 $TESTS/unpack.py make {seed} {seed} bucket
                $R cp -r {seed}/. ring:trees/{seed}/
                url="https://$ROUNDEL_NODE/files/trees?zip={seed}&zone=Europe/Berlin"
                web "$url" -oexact.zip; web "$url" -A '{WINDOWS}' -owindows.zip
                python3 $TESTS/unpack.py check {seed} exact.zip windows.zip
                web "$url&system=linux" -A '{WINDOWS}' | cmp - exact.zip"#
            ));
        }
    });
}

#[test]
fn backup_comes_back_through_every_reader() {
    with_home(1, |home| {
        home.sh("restic init");
        for seed in seeds() {
            home.sh(&format!(
                r#"python3 $TESTS/unpack.py make {seed} {seed} backup
                (cd {seed}; restic backup .); open; zip="zip $(day) zone=Europe/Berlin"
                get $zip -oexact.zip; get $zip '-A{WINDOWS}' -owindows.zip
                python3 $TESTS/unpack.py check {seed} exact.zip windows.zip
                get $zip system=windows | cmp - windows.zip"#
            ));
        }
        home.refuses("get zip $(day) system=dos", "give system=linux");
    });
}

#[test]
fn file_named_like_a_folder_gets_a_number_and_a_date_before_1970_is_shown() {
    with_home(1, |home| {
        let printed = home.sh(
            r#"touch -d '1965-03-04 05:06:07 UTC' scan; $R cp scan ring:box/a >&2
            $R call put_object '{"bucket": "box", "key": "a/b", "text": ""}' >&2
            web "https://$ROUNDEL_NODE/files/box?zip" | bsdtar -tf -
            dav() { curl -sf --noproxy '*' --digest -u $AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY \
                -k "$@" https://$ROUNDEL_NODE/dav/box/scan; }
            $R cp scan ring:box/; dav -I; dav -X PROPFIND -H 'Depth: 0'"#,
        );
        assert!(printed.starts_with("a/b\na (2)\n"), "{printed}");
        let date = "Thu, 04 Mar 1965 05:06:07 GMT";
        assert_eq!(printed.matches(date).count(), 2, "{printed}");
    });
}
