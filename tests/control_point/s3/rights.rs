//! Clients behind nginx, several keys at one address, and revocations during a transfer.

use super::drive::script;
use super::site::Site;
use crate::client::installed;

const CODE: &str = r#"
    code() { curl -sk -o body -w '%{http_code}' "$@"; }
    board=https://$ROUNDEL_NODE
    token() { echo "Authorization: Bearer $(roundel key token --name "$1" --scope write)"; }
"#;

#[test]
fn clients_of_the_manuals_proxy_get_no_rights_from_its_address() {
    let manual = include_str!("../../../docs/operating/home-automation.md");
    let recipe = &manual[manual.find("location / {").unwrap()..];
    let recipe =
        recipe[..recipe.find("```").unwrap()].replace("192.168.1.7:38400", "'$ROUNDEL_NODE'");
    let recipe = recipe.replace("/etc/nginx/roundel-ca.crt", "'$SSL_CERT_FILE'");
    let (lab, nginx) = (Site::lab("proxy"), installed("nginx/usr/sbin/nginx"));
    let site = Site::start(&lab, "");
    site.run(&script(&format!(
        r#"{CODE}
        echo film | roundel cp - ring:films/a; link=$(roundel share ring:films/a)
        roundel share ring:films --public; roundel key private on
        paths=$(printf '%s_temp_path .; ' client_body proxy fastcgi uwsgi scgi)
        echo 'daemon off; master_process off; user root; pid pid; events {{}}
            http {{ access_log off; '"$paths"' server {{ listen 127.0.0.1:80; {recipe} }} }}' >conf
        '{nginx}' -p . -c conf -e stderr & trap "kill $!" EXIT
        proxy=http://127.0.0.1
        test "$(code --retry 9 --retry-connrefused $proxy/presentation)" = 200
        test "$(code $board/files/films/a)" = 200
        for path in files/films/a 'files/films?zip=' media/description.xml dav/films/a kv/a; do
            test "$(code "$proxy/$path")" = 401; grep set_proxy_trust body
        done
        test "$(code "$proxy/files/films/a?share=x")" = 401
        range() {{ code "$@" -d '{{"key":"YQ=="}}' $proxy/v3/kv/range; }}
        test "$(range)" = 401; grep set_proxy_trust body
        test "$(range -H "$(token etcd)")" = 200
        # More links wait for a slot than an address may have unauthenticated connections.
        head -c 16M /dev/zero | roundel cp - ring:films/b; large=$(roundel share ring:films/b)
        (for n in $(seq 40); do
            curl -s -m 8 --limit-rate 9k -o got -w '%{{http_code}}\n' \
                "$proxy/files/${{large#*/files/}}" & sleep .1
        done; wait) >codes
        test "$(grep -cx -e 200 -e 000 codes)" = 40
        s3() {{ code --aws-sigv4 aws:amz:roundel:s3 -u "$1" \
            -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' $proxy/films/a; }}
        test "$(s3 roundel:roundel)$(s3 "$user:$password")" = 403200
        test "$(code "$proxy/files/${{link#*/files/}}")" = 200
        test "$(code -H "$(token phone)" $proxy/files/films/a)" = 200
        roundel call set_proxy_trust '[true]'
        test "$(code $proxy/files/films/a)" = 200
        roundel key private off; roundel share keys:strong/a --public
        (curl -sN -m 30 -d '{{"create_request":{{"key":"YQ=="}}}}' $proxy/v3/watch >watched ||
            echo $? >ended) &
        timeout 20 sh -c 'until grep -qs created watched; do sleep .1; done'
        roundel call set_proxy_trust '[false]'; wait $!; grep -vx 28 ended"#,
    )));
    let url = format!(
        "http://127.0.0.1:{}/dav/films/a",
        site.nodes[0].endpoint().port()
    );
    for (field, is_served) in [
        ("A: b", true),
        ("X-Forwarded-For: 203.0.113.9", false),
        ("Origin: app://a", false),
    ] {
        let body = lab.board(0).output("curl", &["-s", "-H", field, &url]);
        assert_eq!(body.trim() == "film", is_served, "{field}: {body}");
    }
}

#[test]
fn open_requests_end_with_their_credentials_but_not_with_their_expiry() {
    let lab = Site::lab("revocation");
    Site::start(&lab, "").run(&script(&format!(
        r#"{CODE}
        head -c 24M /dev/zero >film; roundel cp film ring:box/a; token=$(token guest)
        mkdir ended
        # Each client pauses after its first byte, until the revocations are done.
        pause() {{ head -c 1; touch "began.$1"
            timeout 60 sh -c 'until [ -e go ]; do sleep .1; done'; cat; }}
        get() {{ name=$1; shift; curl -fsk "$@" | pause $name >ended/$name & }}
        began() {{ for n in $(seq 300); do [ "$(ls began.* | wc -l)" = $1 ] && return
            sleep .1; done; false; }}
        get link "$(roundel share ring:box/a)"; began 1; roundel call end_shares
        get expired "$(roundel share ring:box/a --expires 5s)"; began 2; sleep 2
        get file -H "$token" $board/files/box/a
        get zip -H "$token" "$board/files/box?zip="
        get dav -u "$user:$password" $board/dav/box/a
        get s3 --aws-sigv4 aws:amz:roundel:s3 -u "$user:$password" \
            -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' $board/box/a
        pause put <film | curl -sk -H "$token" -T - $board/files/box/late &
        began 7; roundel key private on
        (curl -skN -m 60 -H "$token" $board/presentation/events >events || echo $? >feed) &
        timeout 30 sh -c 'until [ -s events ]; do sleep .1; done'; sleep 3
        roundel key token --remove guest; roundel key s3 --remove "$user"; touch go; wait
        test "$(find ended -size +20M)" = ended/expired
        test "$(find ended -type f -size +1k | wc -l)" = 6; grep -vx 28 feed
        test "$(roundel ls ring:box | wc -l)" = 1

        eval "$(roundel key s3 --restore)"; other=${{BOARD_URLS##*/}}
        roundel key s3 --list --node $other | grep $AWS_ACCESS_KEY_ID
        roundel key s3 --remove $AWS_ACCESS_KEY_ID --node $other
        test "$(code -u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" $board/dav/box/)" = 401
        roundel key token --name unset --scope read --prefix '' 2>&1 | grep 'all keys'
        token early; roundel key rotate | grep 'key token --list'"#
    )));
}

#[test]
fn another_key_at_the_same_address_does_not_wait_behind_a_backup() {
    let lab = Site::lab("family");
    Site::start(&lab, "").run(&script(&format!(
        r#"{CODE}
        head -c 3M /dev/zero >photo; roundel cp photo ring:box/; token=$(token phone)
        curl -sk -m 60 -Z --parallel-immediate --limit-rate 50k -u "$user:$password" \
            -T photo "$board/dav/box/[1-28]" & trap "kill $!" EXIT
        sleep 3; end=$(($(date +%s) + 20))
        until [ "$(code -m 1 -u "$user:$password" $board/dav/box/photo)" = 000 ]; do
            test "$(date +%s)" -lt $end; sleep .2
        done
        test "$(code -m 10 -H "$token" $board/files/box/photo)" = 200"#
    )));
}
