//! No command replaces, unasked, what the user has not named and cannot get back.

use roundel_test_support::namespace::exclusive;

use crate::board::{Board, roundel};
use crate::history::run;
use crate::pty::Pty;

#[test]
fn move_of_a_folder_leaves_and_names_the_files_whose_names_are_taken() {
    run(r#"for year in 2025 2026; do
            put box/$year/IMG_1 $year; put box/$year/same same; put box/$year/only$year 1
        done
        roundel mv ring:box/2025 ring:box/archive/
        exits 1 'skipping ring:box/archive/IMG_1' roundel mv ring:box/2026 ring:box/archive/
        grep 'moved 2 files.*1 skipped' said
        test "$(keys box/2026)" = 2026/IMG_1; has box/archive/IMG_1 2025
        roundel mv --yes ring:box/2026 ring:box/archive/; has box/archive/IMG_1 2026"#);
}

#[test]
fn download_replaces_unasked_only_what_is_named_or_kept_in_the_ring() {
    run(
        r#"roundel cp -r ring:box/old down; put box/old/1 second; put box/old/13 new
        echo edited >down/2; echo namesake >down/3; touch -d 2001-01-01 down/3
        exits 1 'skipping down/2' roundel cp -r ring:box/old down
        grep 'skipping down/3' said; grep -e --yes said
        test "$(cat down/{1,2,3,13} | xargs)" = 'second edited namesake new'
        exits 1 'skipping down/2' roundel cp ring:box/old/2 down
        typed n 'cp -r ring:box/old down' && exit 1
        grep edited down/2
        roundel cp ring:box/old/3 down/3; cmp down/3 good/old/3
        typed y 'cp -r ring:box/old down' | grep 'Replace 1 file'; cmp down/2 good/old/2
        echo edited >down/2; roundel cp -r --yes ring:box/old down; cmp down/2 good/old/2"#,
    );
}

#[test]
fn only_a_bucket_without_a_trash_causes_questions() {
    run(
        r#"put bare/old/1 first; roundel history ring:bare --keep 0 --yes
        exits 1 'skipping ring:bare/old/1' roundel cp -r good ring:bare
        exits 1 'skipping ring:bare/old/1' roundel cp good/old/1 ring:bare/old
        exits 1 'skipping ring:bare/old/1' roundel cp -r ring:box ring:bare
        exits 1 'skipping ring:bare/old/1' roundel mv ring:box/old/1 ring:bare/old/
        has bare/old/1 first; has bare/old/2 "$(cat good/old/2)"
        typed y 'cp -r good ring:bare'; has bare/old/1 "$(cat good/old/1)"
        put bare/old/1 named
        exits 0 '1 replaced' roundel cp ring:bare/old/1 ring:box/old/
        echo other >good/old/2; exits 0 '2 replaced' roundel cp -r good ring:box
        typed n 'rm -r ring:box/old' | grep 'removed 12 files'
        typed n 'rm -r ring:bare/old' | grep 'cannot be undone'; has bare/old/1 named
        exits 0 'removed 12 files' roundel rm -r ring:bare/old"#,
    );
}

#[test]
fn import_asks_before_it_replaces_a_newer_value() {
    run(
        r#"for key in changed same gone strong/s; do roundel put $key 1; done; roundel count n 1
        roundel export saved; roundel remove gone
        roundel put changed 2; roundel put same 1; roundel put strong/s 2; roundel count n 1
        values() { for key in changed gone strong/s n; do roundel get $key; done | xargs; }
        exits 1 "skipping the key 'changed'" roundel import saved
        grep '2 items stored, 3 left out' said; test "$(values)" = '2 1 2 2'
        typed n 'import saved' && exit 1
        test "$(values)" = '2 1 2 2'
        typed y 'import saved' | grep '5 items stored, 0 left out'; test "$(values)" = '1 1 1 1'
        roundel put changed 2; roundel import --yes saved; test "$(values)" = '1 1 1 1'

        roundel export --prefix changed | jq -c '.value = 3' | roundel import
        echo '{"key": "gone", "value": 4}' | roundel import; test "$(values)" = '3 4 1 1'
        roundel export later; cat saved later | roundel import; test "$(values)" = '3 4 1 1'
        cat later saved | roundel import; test "$(values)" = '1 1 1 1'"#,
    );
}

#[test]
fn restore_and_pull_ask_before_they_replace_a_changed_definition() {
    run(
        r#"define() { echo "function $1() { return $2 }" | roundel script set $1 -; }
        device() { roundel call set_device '{"name": "lamp", "url": "http://127.0.0.1:9/'$1'"}'; }
        define f 1; define g 1; device old; roundel script zone Europe/Berlin
        roundel backup saved; roundel script pull folder; roundel script pull folder
        define f 2; roundel script remove g; device new; roundel script zone Asia/Tokyo
        exits 1 "skipping the definition 'f'" roundel restore saved
        grep "definition 'lamp'" said; grep "definition 'zone'" said
        test "$(roundel call f) $(roundel call g)" = '2 1'
        roundel script zone | grep Tokyo

        rm folder/g.js; exits 1 'skipping folder/f.js' roundel script pull folder
        grep 'return 1' folder/f.js; grep Berlin folder/program.json; test -e folder/g.js
        typed y 'script pull folder'; grep 'return 2' folder/f.js
        typed y 'restore saved'; test "$(roundel call f)" = 1; roundel script zone | grep Berlin
        roundel script pull --yes folder; grep 'return 1' folder/f.js"#,
    );
}

#[test]
fn download_keeps_a_local_file_whose_version_no_trash_keeps() {
    run(r#"put bare/f one; roundel history ring:bare --keep 0 --yes
        roundel cp -r ring:bare out; put bare/f two
        exits 1 'skipping out/f' roundel cp -r ring:bare out; grep one out/f"#);
}

#[test]
fn push_asks_before_it_removes_definitions() {
    run(
        r#"echo 'function f() { return 1 }' | roundel script set f -; mkdir empty other
        exits 2 'Remove f?' roundel script push --replace empty
        echo 'function g() { return 2 }' >other/g.js
        typed n 'script push --replace other' && exit 1
        test "$(roundel call f)" = 1
        exits 0 'removed f' roundel script push --replace other
        exits 0 'removed g' roundel script push --replace --yes empty"#,
    );
}

#[test]
fn what_import_and_push_leave_out_is_named() {
    run(r#"printf '{"key": "%s", "value": 1, "ttl": 5}\n' a b >lines
        exits 0 "line 1: the member 'ttl' is unknown" roundel import lines
        test "$(grep -c unknown said)" = 1
        roundel export saved; test "$("$R" import saved 2>&1)" = '2 items stored, 0 left out'
        mkdir folder; cd folder; echo 'function f() {}' | tee f.js x.mjs x.js.txt .hidden
        echo {} >program.json; cd ..
        exits 0 'added f' roundel script push folder
        test "$(grep -oP 'skipping \K[^:]*' said | xargs)" = 'folder/x.js.txt folder/x.mjs'"#);
}

#[test]
fn ctrl_c_at_the_question_ends_a_download_and_keeps_the_file() {
    exclusive(|| {
        let (_board, folder) = (Board::start("attic", 38_400), tempfile::tempdir().unwrap());
        assert_eq!(roundel(&["cp", "-", "ring:box/a"]).0, 0);
        std::fs::write(folder.path().join("a"), "mine").unwrap();
        let args = ["cp", "-r", "ring:box", folder.path().to_str().unwrap()];
        let mut copy = Pty::start(&args, (100, 24), &[]);
        copy.wait_for_output(&["[y/N]"]);
        copy.type_text("\x03");
        assert_eq!(copy.wait_for_exit().0.code(), Some(1));
        assert_eq!(std::fs::read(folder.path().join("a")).unwrap(), b"mine");
    });
}
