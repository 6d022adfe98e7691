//! Warnings that name a key, with the commands that they print.

const START: &str = r#"
    roundel key confirm; roundel history ring:box --keep 30d --yes
    key() { roundel key s3 --name $1 --json |
        sed 's/.*"access_key":"\([^"]*\).*"secret_key":"\([^"]*\).*/\1:\2/'; }
    laptop=$(key laptop); phone=$(key phone); other=$(key other)
    # put KEY PREFIX COUNT CONTENT
    put() {
        mkdir -p up; for i in $(seq $3); do echo "$2 $i $4" >up/$2$i; done
        curl -fs --aws-sigv4 aws:amz:home:s3 -H x-amz-content-sha256:UNSIGNED-PAYLOAD -u $1 \
            -T "up/$2[1-$3]" $ROUNDEL_NODE/box/
    }
    warnings() { roundel history ring:box --now >said; test $(grep -c warning: said) = $1; }
    obey() { $(grep -m1 "$1" said | cut -d'`' -f2) $2 >done 2>&1; cat done >&2; }
    has() { roundel cp ring:box/$1 - | grep $2; }
"#;

fn run(script: &str) {
    crate::leak::run(&[START, script].concat());
}

#[test]
fn printed_commands_take_back_one_key_and_spare_the_files_of_another() {
    run(r#"
        put $other doc 30 good; sleep 1
        head() { curl -fsI $ROUNDEL_NODE/$1/box/doc1 | grep -i last-modified; }
        uploaded() { roundel ls ring:box/doc1 --json | grep -o '"time_ms":[0-9]*' | tr -dc 0-9; }
        own=$(head dav)
        put $laptop doc 15 junk; put $phone photo 3 good; put $laptop doc 30 junk
        put $laptop photo 1 junk; put $laptop note 1 junk; roundel rm ring:box/doc2
        junk=$(uploaded)
        warnings 1; grep 'warning:.* by the key laptop (RK[A-Z0-9]*)$' said
        roundel ls --versions ring:box/photo2 --json | grep 'the key phone'
        roundel undo ring:box --as-of 1s --by nokey --yes 2>&1 | grep 'not one key'
        obey 'shut it out'; put $laptop doc 1 junk && exit 1
        obey 'to undo' --yes; obey 'to undo' --yes; grep 'has changed since' done
        put $phone photo 2 better
        warnings 0; obey written-after --yes; grep 'dropped 47 .* by the key laptop' done
        has doc1 good; has doc2 good; has photo3 good; has note1 junk && exit 1
        test $(roundel ls --versions ring:box/photo2 | wc -l) = 2
        test "$(head dav)" = "$own"; test $(uploaded) -gt $junk"#);
}

#[test]
fn normal_change_is_quiet_and_no_warning_ends_unanswered() {
    run(r#"
        put $laptop dump 8 first
        for night in $(seq 18); do put $laptop dump 8 $night; warnings $night; done
        put $phone dump 8 junk; warnings 19
        obey 'is normal'; warnings 1; grep 'warning:.*phone' said
        obey 'to undo' --yes; has dump1 18
        for night in a b; do put $laptop dump 8 $night; warnings 0; done
        roundel history ring:box --forget-normal; warnings 0
        put $laptop dump 8 c; warnings 1; obey 'is normal'
        put $laptop dump 60 many; put $laptop dump 60 junk; warnings 1"#);
}

#[test]
fn undo_ends_the_warning_about_a_cleanup_and_reports_junk_that_another_key_has_sent_again() {
    run(r#"
        put $other doc 12 good; put $laptop doc 12 junk; warnings 1
        for i in $(seq 3 12); do roundel rm ring:box/doc$i; done
        warnings 2; put $phone doc 2 junk
        obey 'to undo' --yes; grep 'left out: 2 files that another key' done
        has doc12 good; warnings 0"#);
}

#[test]
fn purge_does_not_guess_which_of_two_keys_did_the_damage() {
    run(r#"
        put $other doc 12 good; put $other pic 12 good
        put $laptop doc 12 junk; put $phone pic 12 edit; put $phone new 1 good
        warnings 1; obey 'to undo' --yes; warnings 0
        obey written-after --yes || true; grep 'several keys' done
        obey written-after '--yes --by laptop'; grep 'dropped 12 ' done
        roundel undo ring:box/new1 --yes; has new1 good"#);
}

#[test]
fn warning_outlasts_forgetting_what_is_normal_and_an_undo_that_restores_nothing() {
    run(r#"
        put $other doc 12 good; put $laptop doc 12 junk
        roundel history ring:box --forget-normal; warnings 1
        put $phone doc 12 junk
        obey 'to undo' --yes; grep 'nothing was brought back' done
        roundel history ring:box --now | grep 'warning:.*laptop'"#);
}

#[test]
fn undo_goes_back_to_before_the_first_of_two_waves() {
    for (writer, first_wave) in [("other", 17), ("laptop", 17), ("laptop", 8)] {
        run(&format!(
            "put ${writer} doc 20 good; put $laptop doc {first_wave} junk; put $laptop doc 18 worse
            warnings 1; obey 'to undo' --yes
            for i in $(seq 20); do has doc$i good; done"
        ));
    }
}

#[test]
fn earlier_edit_by_another_key_does_not_date_the_warning() {
    run(r#"
        put $laptop doc 29 good; put $laptop list 1 good; put $phone list 1 edit
        put $laptop new 5 good; put $laptop doc 29 junk
        warnings 1; obey 'to undo' --yes; has new5 good; has doc1 good; has list1 edit"#);
}

#[test]
fn edits_before_the_damage_outlast_the_undo_and_the_purge() {
    run(r#"
        put $other doc 12 good; put $other doc 3 edit; put $laptop doc 9 junk
        put $laptop doc 12 worse; warnings 1; obey 'to undo' --yes
        has doc1 edit; has doc3 edit; has doc4 good"#);
    run(r#"
        put $laptop doc 12 good; put $laptop doc 3 edit; put $laptop doc 12 junk
        warnings 1; obey 'to undo' --yes; warnings 0; obey written-after --yes
        grep 'dropped 12 ' done"#);
}

#[test]
fn first_wave_may_write_the_same_note_over_every_file() {
    run(r#"
        put $other doc 12 good
        for i in $(seq 12); do echo pay | roundel cp - ring:box/doc$i; done
        for i in $(seq 12); do roundel rm ring:box/doc$i; done
        warnings 1; obey 'to undo' --yes; has doc1 good; has doc12 good"#);
}
