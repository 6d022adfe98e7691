//! `roundel history` and `roundel undo`: what they restore, refuse and advise.

use roundel_test_support::namespace::{self, exclusive};
use roundel_test_support::process;

use crate::ROUNDEL;
use crate::board::{Board, NODE_ADDRESS};

const PRELUDE: &str = r#"
    roundel() { "$R" "$@"; }
    fails() { text=$1; shift; "$@" >said 2>&1 </dev/null && exit 1; grep -F -e "$text" said; }
    typed() { echo "$1" | script -qec "$R $2" /dev/null; }
    put() { echo "$2" | roundel cp -q - "ring:$1"; }
    has() { test "$(roundel cp "ring:$1" -)" = "$2"; }
    keys() { roundel ls -r "ring:$1" | cut -f3 | paste -sd' '; }
    # exits CODE TEXT COMMAND
    exits() { code=0; "${@:3}" >said 2>&1 </dev/null || code=$?; cat said >&2
        test $code = "$1"; grep -F -e "$2" said; }
    # fill FOLDER COUNT WORD
    fill() { mkdir -p "$3/$1"; for n in $(seq "$2"); do echo "$* $n" >"$3/$1/$n"; done
        roundel cp -r "$3/$1/." "ring:box/$1/"; }
    # advised PATTERN: the last command in the file `said` that matches.
    advised() { grep -oP '`\K[^`]*' said | grep -e "$1" | tail -1; }
    fill old 12 good; roundel history ring:box --keep 4w
"#;

/// Runs a script against a new board, whose bucket `box` has a trash.
pub fn run(script: &str) {
    exclusive(|| {
        let (_board, directory) = (Board::start("attic", 38_400), tempfile::tempdir().unwrap());
        let mut shell = process::command("bash");
        shell
            .args(["-euxc", &format!("{PRELUDE}{script}")])
            .current_dir(&directory);
        let output = shell
            .env("R", ROUNDEL)
            .env("ROUNDEL_NODE", NODE_ADDRESS)
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", namespace::text(&output));
    });
}

#[test]
fn attack_after_an_ignored_warning_is_undone_and_only_its_files_are_dropped() {
    run(r#"roundel rm -r ring:box/old --yes; rm -r good/old
        roundel history ring:box --now >said; first=$(advised undo | cut -d' ' -f5)
        fill new 9 good; fill new 9 junk; fill more 3 junk
        fails 'has 2 warnings' roundel undo ring:box --remove-new --yes
        undo=$(advised undo)
        fails 'only good ones' roundel history ring:box --purge --yes
        fails 'only good ones' roundel history ring:box --keep 0 --yes
        fails 'only good ones' roundel history ring:box --purge --written-after $first --yes
        $undo --yes 2>said
        grep 'left out: 12 files replaced or removed in the two weeks' said
        $(advised purge) --yes 2>&1 | grep 'dropped 12 old versions'
        roundel cp -r ring:box back; diff -r good back
        roundel history ring:box --purge --force --yes >said
        if grep warning said; then exit 1; fi"#);
}

#[test]
fn undo_restores_what_was_removed_and_accounts_for_the_rest() {
    run(
        r#"fill old 9 junk; roundel history ring:box --now | grep warning
        for place in ring:box/old ring:box; do
            roundel rm ring:box/old/12
            test "$(roundel undo $place --yes | cut -d'(' -f1)" = 'brought back 1 removed file '
        done
        fill trip 10 good; roundel cp good/trip/[1-4] ring:box/best/
        echo lock | roundel cp - 'ring:box/trip/~$a.docx'
        roundel rm -r ring:box/trip --yes
        roundel undo ring:box/trip --yes 2>said | grep 'brought back 10 removed'
        grep 'left out: 1 file named like a lock.*--all' said
        roundel undo ring:box/trip --all --yes | grep 'brought back 1 removed'
        fails 'now or in the history' roundel undo ring:box/tirp --yes
        fails 'now or in the history' roundel ls --removed ring:box/tirp"#,
    );
}

#[test]
fn times_on_a_terminal_can_be_pasted_back() {
    run(
        r#"for word in one two three; do echo $word | roundel cp - ring:box/a; done
        time=$(typed '' 'ls --versions ring:box/a' | grep -o '20.* UTC' | sed -n 2p)
        test "$(roundel cp --as-of "$time" ring:box/a - 2>said)" = two
        test "$(roundel cp --as-of "$(grep -oP 'as of \K.*' said)" ring:box/a -)" = two
        typed n 'history --default --keep 6m' | grep 'only 6 minutes'
        roundel history ring:box --keep 1y | grep '365 days'"#,
    );
}

#[test]
fn backup_after_an_ignored_warning_is_not_offered_for_purging() {
    run(
        r#"roundel rm -r ring:box/old --yes; roundel history ring:box --now
        snapshot=ring:box/snapshots/$(printf %064d 1); roundel cp good/old/1 $snapshot
        roundel undo ring:box --remove-new --yes 2>said
        if grep -e --purge said; then exit 1; fi
        $(grep -o 'roundel cp [^`]*' said); cmp later/snapshots/* good/old/1
        fails 'only good ones' roundel history ring:box --purge --yes"#,
    );
}

#[test]
fn undo_neither_hides_a_warning_nor_causes_one() {
    run(r#"fill old 12 junk; sleep 2
        roundel undo ring:box --as-of 1s --yes 2>&1 | grep 'warning: 12 files'
        roundel undo ring:box/old --remove-new --yes
        test "$(roundel history ring:box --now | grep -c warning:)" = 1"#);
}

#[test]
fn terminal_shows_the_date_of_a_file_and_a_pipe_that_of_its_upload() {
    run(
        r#"touch -d '2019-05-06 07:08:09 UTC' photo; roundel cp photo ring:box/
        roundel mv ring:box/photo ring:box/moved
        typed '' 'ls ring:box' | grep '2019-05-06 07:08:09 UTC .* moved'
        roundel ls ring:box/moved | grep -v ^2019
        touch -d '1965-03-04 05:06:07 UTC' scan; roundel cp scan ring:box/
        typed '' 'ls ring:box' | grep '1965-03-04 05:06:07 UTC .* scan'
        first=$(roundel call put_object '["box", "a", ""]' | jq .time_ms)
        roundel mv ring:box/a ring:box/b
        roundel call list_objects '["box", "b"]' | jq -e ".objects[0].modified_ms == $first""#,
    );
}

#[test]
fn bucket_that_begins_with_history_is_protected_at_once() {
    run(
        r"roundel history --default --keep 30d; roundel cp good/old/1 ring:new/
        roundel history ring:new | grep 'complete since'",
    );
}
