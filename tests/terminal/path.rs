//! The names that the verbs for files choose: folders, clashes and accents.

use crate::history::run;

#[test]
fn files_go_into_an_existing_folder_that_is_named_without_a_slash() {
    run(
        r#"for name in archive/old tax lease one two; do put box/a/$name $name; done
        roundel mv ring:box/a/tax ring:box/a/archive; roundel mv ring:box/a/lease ring:box/a/archive
        roundel cp ring:box/a/one ring:box/a/two ring:box/a/archive
        echo up >up; roundel cp up ring:box/a/archive
        exits 2 'no file name' roundel cp - ring:box/a/archive
        test "$(keys box/a/archive)" = "$(echo a/archive/{lease,old,one,tax,two,up})"
        has box/a/archive/tax tax; has box/a/archive/lease lease"#,
    );
}

#[test]
fn no_copy_gives_a_file_and_a_folder_the_same_name() {
    run(r#"put box/t/file 1; put box/t/folder/x 1
        mkdir -p up/file; echo 2 | tee up/file/x up/folder up/good
        exits 1 'ring:box/t/folder is a folder' roundel cp -r --yes up ring:box/t
        grep 'ring:box/t/file is a file' said
        roundel cp -r up ring:box/s
        exits 1 '2 files could not be moved' roundel mv --yes ring:box/s ring:box/t
        test "$(keys box/s)" = 's/file/x s/folder'
        exits 1 'is a folder' roundel cp up/folder ring:box/t/
        exits 1 'is a folder' roundel mv ring:box/s/folder ring:box/t
        exits 1 'ring:box/t/file is a file' roundel cp up/good ring:box/t/file/
        exits 1 'ring:box/t/file is a file' roundel cp - ring:box/t/file/a/b
        exits 1 'ring:box/t/file is a file' roundel mv ring:box/t/file ring:box/t/file/in
        exits 1 'ring:box/t/file is a file' roundel cp -r ring:box/old ring:box/t/file
        test "$(grep -c 'is a file' said)" = 1
        test "$(keys box/t)" = 't/file t/folder/x t/good'"#);
}

#[test]
fn every_verb_finds_a_name_in_its_other_unicode_form() {
    run(r#"mac=$'Ma\xcc\x88rz'; put box/f/$mac/$mac old
        echo b >b; roundel cp b ring:box/f/März/; roundel cp b ring:box/f/März/c
        mkdir -p up/März/new; echo new >up/März/März; echo d >up/März/new/d
        roundel cp -r up ring:box/f
        put box/g/März/e e; roundel mv ring:box/g ring:box/f
        test "$(keys box/f)" = "$(echo f/$mac/{$mac,b,c,e,new/d})"
        has box/f/März/März new
        roundel ls ring:box/f/März | grep -F f/$mac/b
        roundel share ring:box/f/März/b | grep -F Ma%CC%88rz/b
        roundel mv ring:box/f/März/b ring:box/b
        roundel rm -r ring:box/f/März | grep 'removed 4 files'
        roundel ls --removed ring:box/f/März/März | grep -F f/$mac/$mac
        roundel undo ring:box/f/März --all --yes; has box/f/März/März new"#);
}

#[test]
fn target_that_ends_in_a_dot_is_its_folder() {
    run(r#"put box/s/a a; put box/s/b b
        roundel mv ring:box/s/a ring:box/d/.; roundel mv ring:box/s/b ring:box/d/.
        roundel cp -r ring:box/d ring:box/e/./
        exits 2 "cannot end in '..'" roundel mv ring:box/d/a ring:box/d/..
        test "$(keys box/d) $(keys box/e)" = 'd/a d/b e/a e/b'"#);
}

#[test]
fn undo_leaves_out_what_a_newer_file_or_folder_would_hide() {
    run(r#"put new/x file; put new/scan/1 page; put new/other other
        roundel rm -r ring:new; put new/x/in inner; put new/scan newer
        roundel rm ring:new/x/in; put new/x/in inner
        exits 0 'left out: 2 files with the name of a folder' roundel undo ring:new --yes
        test "$(keys new)" = 'other scan x/in'
        roundel mv ring:new/scan ring:new/scan.pdf; roundel mv ring:new/x ring:new/y
        roundel undo ring:new/scan/ --yes; roundel undo ring:new/x --yes
        has new/scan/1 page; has new/x file"#);
}

#[test]
fn undo_restores_only_one_of_a_file_and_a_folder_that_had_the_same_name() {
    run(r#"put new/n file; roundel rm ring:new/n; put new/n/y inner
        sleep 0.1; then=$(date +%s%3N); sleep 0.1; roundel rm -r ring:new/n
        for again in 1 2; do
            exits 0 'left out: 1 file with the name' roundel undo ring:new --yes
            test "$(keys new)" = n
        done
        exits 0 'left out: 1 file' roundel undo ring:new/n/ --as-of $then --remove-new --yes
        roundel undo ring:new --as-of $then --remove-new --yes
        test "$(keys new)" = n/y"#);
}

#[test]
fn undo_that_is_blocked_keeps_the_warning() {
    run(r#"sleep 0.1; then=$(date +%s%3N); sleep 0.1
        roundel rm -r ring:box/old; put box/old file
        roundel history ring:box --now | grep warning:
        exits 0 'left out: 12 files' roundel undo ring:box --as-of $then --yes
        roundel history ring:box --now | grep warning:"#);
}

#[test]
fn restored_bucket_has_a_date() {
    run(r#"roundel rm -r ring:box; roundel undo ring:box --yes
        roundel ls | grep box | grep -v 1970
        fails 'does not exist' roundel undo ring:boxx --yes"#);
}

/// More files lie between the two names of each pair than a board checks in one call.
#[test]
fn pairs_that_s3_has_stored_are_copied_as_they_are() {
    run(
        r#"mac=$'a\xcc\x88'; mkdir -p up/z; echo mac >up/$mac; echo linux >up/ä
        echo file >'up/z%{file}'; echo inner >up/z/x
        for n in $(seq 260); do echo $n | tee up/b$n >up/z/$n; done
        for again in 1 2; do
            roundel cp -r up ring:box/one; roundel cp -r ring:box/one ring:box/two
        done
        roundel cp -r ring:box/two down; diff -r up down
        put box/three/ä old; roundel cp up/$mac up/ä ring:box/three
        has box/three/$mac mac; has box/three/ä linux"#,
    );
}
