//! WebDAV clients with the same key: litmus and cadaver by Digest, and rclone by Basic over TLS.

use roundel_test_support::wait;

use super::site::{Site, TIMEOUT};

const SET_UP: &str = r#"
    export ROUNDEL_KEY_FILE=cluster.key TZ=UTC RCLONE_RETRIES=1 RCLONE_LOW_LEVEL_RETRIES=1
    export RCLONE_NO_UNICODE_NORMALIZATION=true
    plain=http${AWS_ENDPOINT_URL#https}
    dav=$plain/dav user=$AWS_ACCESS_KEY_ID password=$AWS_SECRET_ACCESS_KEY
    status() { curl -s --digest -u "$user:$password" -o body -w '%{http_code}' "$@"; }
"#;

pub(super) fn script(commands: &str) -> String {
    format!("{SET_UP}\n{commands}")
}

#[test]
fn litmus_passes_with_and_without_history() {
    let lab = Site::lab("dav-litmus");
    let site = Site::start(&lab, "");
    let output = site.run(&script(
        r#"test "$(status -X MKCOL "$dav/logged")" = 201
        roundel history --default --keep 0
        test "$(status -X MKCOL "$dav/plain")" = 201
        for bucket in plain logged; do litmus "$dav/$bucket/" "$user" "$password"; done"#,
    ));
    let summaries = Vec::from_iter(output.lines().filter(|it| it.contains("<- summary")));
    println!("{}", summaries.join("\n"));
    assert_eq!(summaries.len(), 10, "{output}");
    assert!(
        summaries.iter().all(|it| it.contains(" 0 failed")),
        "{output}"
    );
    assert!(
        !output.contains("WARNING") && !output.contains("SKIPPED"),
        "{output}"
    );
}

#[test]
fn rclone_and_cadaver_copy_rename_and_compare_a_tree_while_a_board_is_killed() {
    let lab = Site::lab("dav-tree");
    let mut site = Site::start(&lab, "");
    site.run(&script(
        r#"mkdir -p 'tree/a+b (1)' tree/Ünï/deep tree/empty tree/many
        for name in '100% & <more> #1?' '😀' "$(printf 'e\314\201')" 'á'; do
            echo "$name" >"tree/a+b (1)/$name"
        done
        (cd tree/many && seq 230 | xargs touch)
        head -c 30000000 /dev/urandom >tree/Ünï/deep/large
        touch -d '2019-05-06 07:08:09' tree/Ünï/deep/large
        rclone config create drive webdav url="https${dav#http}" vendor=owncloud \
            user="$user" pass="$password" --obscure
        rclone config create nas s3 provider=Other env_auth=true endpoint="$AWS_ENDPOINT_URL"
        rclone mkdir drive:photos"#,
    ));
    let mut copy = site.spawn(&script(
        "rclone copy --create-empty-src-dirs tree drive:photos/tree",
    ));
    wait::until_true("the upload writes blocks", TIMEOUT, || {
        site.block_bytes(2) > 2_000_000 || !copy.is_running()
    });
    site.nodes[2].kill();
    site.finish(copy);
    site.run(&script(
        r#"rclone moveto drive:photos/tree drive:photos/moved
        test "$(rclone lsf drive:photos)" = moved/
        rclone copy --create-empty-src-dirs drive:photos/moved back
        diff -r tree back
        for remote in drive nas; do
            rclone lsl $remote:photos/moved/Ünï | grep '30000000 2019-05-06 07:08:09'
        done
        rclone about drive: | grep Free

        host=${AWS_ENDPOINT_URL#https://}
        echo "machine ${host%:*} login $user password $password" >.netrc
        printf '%s\n' 'mkcol notes' 'put s3.env notes/a' 'lock notes/a' 'put cluster.key notes/a' \
            'unlock notes/a' 'move notes/a notes/b' 'get notes/b fetched' 'rmcol moved' \
            | cadaver "$dav/photos/" >cadaver.log
        test "$(grep -c succeeded cadaver.log)" = 8 || { cat cadaver.log; exit 1; }
        cmp fetched cluster.key
        roundel undo ring:photos/moved/ --yes
        rclone check --download tree drive:photos/moved"#,
    ));
}

#[test]
fn lftp_mirrors_into_the_folder_that_it_has_entered() {
    let lab = Site::lab("dav-lftp");
    Site::start(&lab, "").run(&script(
        r#"mkdir local; echo new >local/new
        for name in keep docs/old; do echo old | roundel cp - ring:box/$name; done
        test "$(status -I "$dav/box")$(status "$dav/box/docs")" = 301301
        lftp -u "$user,$password" -e 'cd docs; mirror -R --delete local .; exit' "$dav/box/"
        test "$(roundel ls -r ring:box | awk '{print $NF}' | xargs)" = 'docs/new keep'"#,
    ));
}

#[test]
fn login_needs_a_key_and_never_a_password_in_the_clear() {
    let lab = Site::lab("dav-login");
    Site::start(&lab, "").run(&script(
        r#"plain() { curl -s -o body -w '%{http_code}' "$@"; }
        test "$(status -X MKCOL "$dav/own")$(status -X MKCOL "$dav/other")" = 201201
        test "$(plain -X PROPFIND "$dav/")$(plain -X OPTIONS "$dav/")" = 401200
        test "$(plain -u "$user:$password" -X PROPFIND "$dav/")" = 403
        grep 'replace the key' body
        test "$(plain -u "$user:$password" -X PROPFIND "https${dav#http}/")" = 207
        test "$(plain -u "$user:wrong" -X PROPFIND "https${dav#http}/")" = 401
        test "$(plain --digest -u "$user:wrong" -X PROPFIND "$dav/")" = 401
        test "$(plain --digest -u "PC\\$user:$password" -X PROPFIND "$dav/")" = 207
        test "$(status -H 'Host: nas.example' -X PROPFIND "$dav/")" = 207
        test "$(status -H 'Origin: http://evil.example' -X PROPFIND "$dav/")" = 403
        used=$(curl -sv --digest -u "$user:$password" "$dav/own/" 2>&1 | sed -n 's/^> Auth/Auth/p')
        test "$(plain -H "$(echo "$used" | tr -d '\r')" "$dav/own/")" = 401

        echo x >x
        test "$(status -T x "$dav/own/x")$(status -T x "$dav/other/x")" = 201201
        test "$(plain --anyauth -u "$user:$password" -T x "$dav/own/x")" = 204
        for scope in write read; do
            eval "$(roundel key s3 --bucket own --scope $scope)"
            user=$AWS_ACCESS_KEY_ID password=$AWS_SECRET_ACCESS_KEY
            test "$(status -X PROPFIND "$dav/")" = 207
            grep -q /dav/own/ body && ! grep -q other body || exit 1
            for method in GET PROPFIND PUT MKCOL DELETE COPY MOVE PROPPATCH LOCK UNLOCK; do
                to="Destination: /dav/own/y"
                test "$(status -X $method -H "$to" "$dav/other/x")" = 403
                case $scope:$method in
                write:* | *:GET | *:PROPFIND) ;;
                *) test "$(status -X $method -H "$to" "$dav/own/x")" = 403 ;;
                esac
            done
            test "$(status -X COPY -H 'Destination: /dav/other/y' "$dav/own/x")" = 403
            test "$(status "$dav/own/x")" = 200
        done
        roundel key s3 --remove "$user"
        test "$(status "$dav/own/x")" = 401"#,
    ));
}

#[test]
fn programs_that_a_private_ring_refuses_are_reported_by_their_key() {
    let lab = Site::lab("dav-private");
    Site::start(&lab, "").run(&script(
        r#"problems() {
            for _ in $(seq 60); do
                roundel status >seen
                [ "$(grep -c 'because a private ring needs https' seen)" = "$1" ] && return
                sleep 1
            done
            cat seen; exit 1
        }
        eval "$(roundel key s3 --name mirror)"
        roundel key private on
        mirror() {
            rclone lsd :s3: --s3-provider Other --s3-env-auth --s3-endpoint "$1"
        }
        test "$(curl -s -o body -w '%{http_code}' --digest -u "$user:wrong" "$dav/")" = 401
        grep -i tls body; problems 0
        mirror "$plain" && exit 1
        problems 1; grep 'S3 key mirror' seen
        test "$(status -X PROPFIND "$dav/")" = 403
        problems 2
        mirror "$AWS_ENDPOINT_URL"
        curl -fsu "$user:$password" -X PROPFIND "https${dav#http}/"
        problems 0"#,
    ));
}

#[test]
fn restic_backup_stops_with_its_key_and_a_restore_does_not_resume_it() {
    let lab = Site::lab("restic-stopped");
    Site::start(&lab, "").run(&script(
        r#"shows() {
            for _ in $(seq 30); do roundel status | grep "^Backups .*$1" && return; sleep 1; done
            roundel status; exit 1
        }
        export RESTIC_REPOSITORY=s3:$AWS_ENDPOINT_URL/plain RESTIC_PASSWORD=secret
        echo x >x; restic init; restic --no-cache backup x
        shows 'Not verified'; sleep 3
        roundel key s3 --remove "$user" 2>&1 | grep 'backup of plain used this key'
        eval "$(roundel key s3)"; user=$AWS_ACCESS_KEY_ID password=$AWS_SECRET_ACCESS_KEY
        restic --no-cache restore latest --target back; restic --no-cache rebuild-index
        test "$(status -T x "$dav/plain/.DS_Store")" = 201; sleep 3
        shows Stopped; roundel status | grep 'The backup of plain has stopped'
        restic --no-cache backup x; shows 'Not verified'"#,
    ));
}

#[test]
fn lftp_a_mac_and_an_extension_get_what_they_mean() {
    let lab = Site::lab("dav-apps");
    Site::start(&lab, "").run(&script(
        r#"mkdir -p tree/album tree/Köln; echo 1 | tee tree/photo.jpg tree/album/a 'tree/Köln/b &'
        roundel cp -r tree/. ring:box/; mkdir tree/empty
        test "$(status -X MKCOL "$dav/box/empty")" = 201
        ftp() { lftp -u "$user,$password" -e "set ssl:verify-certificate no; $1; quit" "$2"; }
        ftp 'mv photo.jpg album' "$dav/box/" || true
        ftp 'mirror . mirrored' "$dav/box/"; diff -r tree mirrored
        roundel cp -r ring:box copied; diff -r tree copied

        nfd=Ko%CC%88ln
        test "$(status -X MKCOL "$dav/box/$nfd")$(status -T s3.env "$dav/box/$nfd/c")" = 405201
        test "$(status -X PROPFIND "$dav/box/$nfd/")" = 207; grep "$nfd/c<" body
        roundel ls ring:box/Köln/c
        mac=$dav/box/Ma%CC%88rz
        test "$(status -X MKCOL "$mac")$(status -T s3.env "$mac/a")" = 201201
        for name in a b; do echo typed | roundel cp - ring:box/März/$name
            test "$(status "$mac/$name")$(cat body)" = 200typed; done

        put() { status -T s3.env -H "X-OC-Mtime: $1" -H "$2" "$dav/box/note"; }
        date='Sun, 09 Sep 2001 01:46:40 GMT'
        test "$(put 1000000000 'If-None-Match: JoplinIgnore-1')" = 201
        test "$(status -H "If-Modified-Since: $date" "$dav/box/note")" = 304
        since="If-Unmodified-Since: $date"
        test "$(put 900000000 "$since")$(put 1 "$since")" = 204412
        test "$(status -H "If-Modified-Since: $date" "$dav/box/note")" = 200
        test "$(status -X PROPFIND -H 'If-Match: "x"' "$dav/box/note")" = 412
        test "$(status -X PROPFIND -H 'If-None-Match: JoplinIgnore-2' "$dav/box/")" = 207
        test "$(status -X DELETE -H 'If-Match: "x"' "$dav/box/album/")" = 412

        test "$(status -X MKCOL "$dav/DCIM")" = 403; grep /dav/files/ body
        test "$(status -X PROPFIND "$AWS_ENDPOINT_URL/box")" = 404; grep /dav/BUCKET/ body
        test "$(status -H 'Origin: moz-extension://a' "$dav/box/note")" = 200
        test "$(status -H 'Origin: null' "$dav/box/note")" = 403"#,
    ));
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn one_key_holds_hundreds_of_locks_and_moves_a_folder_of_many_pages() {
    let lab = Site::lab("dav-many");
    let files = std::env::var_os("ROUNDEL_LONG").map_or(1_050, |_| 10_050);
    Site::start(&lab, "").run(&script(&format!(
        r#"mkdir flat; (cd flat && seq {files} | xargs touch)
        roundel cp -r flat ring:box/flat
        test "$(status -X MOVE -H 'Destination: /dav/box/moved' "$dav/box/flat")" = 201
        test "$(roundel ls -r ring:box | grep -c moved/)" = {files}
        echo '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope>' >lock
        echo '<locktype><write/></locktype></lockinfo>' >>lock
        lock() {{ status -X LOCK -d @lock "$dav/box/moved/$1"; }}
        test "$(lock '[1-300]' | sed s/200//g)" = ''
        token=$(grep -o 'opaquelocktoken:[0-9a-f-]*' body)
        test "$(status -T lock -H "If: (<$token>)" "$dav/box/moved/300")" = 204
        test "$(status -X UNLOCK -H "Lock-Token: <$token>" "$dav/box/moved/300")" = 204
        ended="If: (<$token>)" empty='If-Match: "d41d8cd98f00b204e9800998ecf8427e"'
        late() {{ status -T lock -H "$ended" -H "$empty" "$dav/box/moved/$1"; }}
        test "$(late 301)$(late 301)$(late 1)" = 204412423
        test "$(status -X LOCK -H "$ended" "$dav/box/moved/{{1,299,301,302}}")" = 412412412200
        status -X LOCK -d @lock -H 'Timeout: Second-2' "$dav/box/moved/303"
        short="If: (<$(grep -o 'opaquelocktoken:[0-9a-f-]*' body)>)"
        (sleep 3; roundel cp lock ring:box/moved/303; echo late) | curl -sk -u "$user:$password" \
            -T - -H "$short" "https://$ROUNDEL_NODE/dav/box/moved/303" | grep 'lock has ended'
        test "$(status -X DELETE -H 'Depth: 0' "$dav/box/moved")" = 409
        roundel cp lock ring:box/other/7/a; roundel cp lock ring:box/third/7
        merge() {{ status -X MOVE -H "Destination: /dav/box/$2" "$dav/box/$1"; }}
        test "$(merge other third)$(merge third other)" = 409409
        eval "$(roundel key s3)"; user=$AWS_ACCESS_KEY_ID password=$AWS_SECRET_ACCESS_KEY
        test "$(lock 1)$(lock 299)$(lock 300)" = 423423200
        test "$(status -T lock "$dav/box/moved/299")" = 423
        for n in $(seq 300); do
            [ "$(status "${{BOARD_URLS##* }}/dav/box/moved/300")" = 401 ] || break; sleep .1
        done
        test "$(status -T lock "${{BOARD_URLS##* }}/dav/box/moved/300")" = 423"#
    )));
}
