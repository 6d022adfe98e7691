//! WebDAV clients with the same key: litmus and cadaver by Digest, and rclone by Basic over TLS.

use roundel_test_support::wait;

use super::site::{Site, TIMEOUT};

const SET_UP: &str = r#"
    export ROUNDEL_KEY_FILE=cluster.key TZ=UTC RCLONE_RETRIES=1 RCLONE_LOW_LEVEL_RETRIES=1
    export RCLONE_NO_CHECK_CERTIFICATE=true RCLONE_NO_UNICODE_NORMALIZATION=true
    dav=$AWS_ENDPOINT_URL/dav user=$AWS_ACCESS_KEY_ID password=$AWS_SECRET_ACCESS_KEY
    status() { curl -s --digest -u "$user:$password" -o body -w '%{http_code}' "$@"; }
"#;

fn script(commands: &str) -> String {
    format!("{SET_UP}\n{commands}")
}

#[test]
fn litmus_passes_with_and_without_history() {
    let lab = Site::lab("dav-litmus");
    let site = Site::start(&lab, "");
    let output = site.run(&script(
        r#"test "$(status -X MKCOL "$dav/plain")$(status -X MKCOL "$dav/logged")" = 201201
        roundel history ring:logged --keep 1d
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
        for name in '100% & <more> #1?' '😀' "$(printf 'e\314\201')" 'é'; do
            echo "$name" >"tree/a+b (1)/$name"
        done
        (cd tree/many && seq 230 | xargs touch)
        head -c 30000000 /dev/urandom >tree/Ünï/deep/large
        touch -d '2019-05-06 07:08:09' tree/Ünï/deep/large
        rclone config create drive webdav url="https${dav#http}" vendor=owncloud \
            user="$user" pass="$password" --obscure
        rclone config create nas s3 provider=Other env_auth=true endpoint="$AWS_ENDPOINT_URL"
        rclone mkdir drive:photos
        roundel history ring:photos --keep 30d"#,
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

        host=${AWS_ENDPOINT_URL#http://}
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
fn login_needs_a_key_and_never_a_password_in_the_clear() {
    let lab = Site::lab("dav-login");
    Site::start(&lab, "").run(&script(
        r#"plain() { curl -s -o body -w '%{http_code}' "$@"; }
        test "$(status -X MKCOL "$dav/own")$(status -X MKCOL "$dav/other")" = 201201
        test "$(plain -X PROPFIND "$dav/")$(plain -X OPTIONS "$dav/")" = 401200
        test "$(plain -u "$user:$password" -X PROPFIND "$dav/")" = 403
        grep 'replace the key' body
        test "$(plain -k -u "$user:$password" -X PROPFIND "https${dav#http}/")" = 207
        test "$(plain -k -u "$user:wrong" -X PROPFIND "https${dav#http}/")" = 401
        test "$(plain --digest -u "$user:wrong" -X PROPFIND "$dav/")" = 401
        test "$(plain --digest -u "PC\\$user:$password" -X PROPFIND "$dav/")" = 207
        test "$(status -H 'Host: nas.example' -X PROPFIND "$dav/")" = 207
        test "$(status -H 'Origin: http://evil.example' -X PROPFIND "$dav/")" = 403
        used=$(curl -sv --digest -u "$user:$password" "$dav/own/" 2>&1 | sed -n 's/^> Auth/Auth/p')
        test "$(plain -H "$(echo "$used" | tr -d '\r')" "$dav/own/")" = 401

        echo x >x
        test "$(status -T x "$dav/own/x")$(status -T x "$dav/other/x")" = 201201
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
