//! A leaked key after a rotation, and curl's login probe, with the command line and curl.

use std::process::Command;

use crate::ROUNDEL;

const START: &str = r#"
    ip link set lo up; export ROUNDEL_NODE=127.0.0.1:38400 HOME=$PWD
    roundel() { "$ROUNDEL" "$@"; }
    code() { curl -s -o body -w '%{http_code}' "$@"; }
    "$ROUNDEL" run --data data --port 38400 >log 2>&1 &
    curl -fs --retry 60 --retry-delay 1 --retry-all-errors $ROUNDEL_NODE/healthz
    echo old | roundel cp - ring:box/a
"#;

#[track_caller]
pub fn run(script: &str) {
    let directory = tempfile::tempdir().unwrap();
    let output = Command::new("unshare")
        .args([
            "-npf",
            "--mount-proc",
            "--kill-child",
            "sh",
            "-exc",
            &[START, script].concat(),
        ])
        .current_dir(&directory)
        .env("ROUNDEL", ROUNDEL)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
fn replaced_key_and_its_tokens_only_read_and_write_until_their_day_is_ended() {
    run(r#"
        roundel key confirm; roundel key export old.key --data data
        token=$(roundel key token --name leaked --scope admin --expires never)
        rpc() { code -H "Authorization: Bearer $token" --json "$1" $ROUNDEL_NODE/rpc; }
        call() { echo '{"jsonrpc":"2.0","id":1,"method":"'$1'"}'; }
        rpc "[$(call rotate_key),$(call export_key)]"; grep '"previous".*replaced key' body
        roundel key rotate
        for old in '--key old.key' "--token $token"; do
            roundel put lamp 1 $old; roundel cp ring:box/a - $old | grep old
            for method in export_key create_token make_s3_key make_join_code set_method; do
                roundel call $method $old 2>&1 | grep 'replaced key'
            done
        done
        roundel status | grep 'token leaked is in use'
        share() { roundel call share_object '{"bucket":"box","key":"a","expires_s":0}' "$@"; }
        test "$(share --key old.key)" != "$(share)"
        touch -d 2027-01-01 data/keyring; roundel key private on; roundel key private off
        test "$(date -r data/keyring +%F%H%M)" = 2027-01-010000
        roundel key rotate --now | grep 'still accepted' && exit 1
        test "$(rpc "$(call echo)")" = 401; roundel get lamp --key old.key && exit 1
        roundel status | grep 'token leaked is refused'
        roundel key token --remove leaked; roundel status | grep 'Problems *none'"#);
}

#[test]
fn password_and_certificate_are_reported_until_they_have_another_value() {
    run(r#"
        roundel key confirm
        post() { curl -fs -b jar -c jar --json "$2" $ROUNDEL_NODE/presentation/$1; }
        change() { post password '{"password":"password '$1'","new_password":"password '$2'"}'; }
        claim() {
            code=$(roundel key owner-code | grep -Eo '[0-9A-Z]{4}-[0-9A-Z]{4}')
            post claim '{"code":"'$code'","password":"password '$1'"}'
        }
        import() {
            test -f $1 || openssl ecparam -genkey -name prime256v1 -noout -out $1
            openssl req -x509 -key $1 -subj /CN=a -addext subjectAltName=DNS:a.example -out pem
            roundel certificate import pem $1
        }
        exposed() { test "$(roundel key exposed | awk 'NR > 1 { print $1 }' | xargs)" = "$*"; }
        claim a; import old.key; roundel key hook bell --put bell; exposed

        roundel key revoke $(printf %064d 1) 2>&1 | grep 'roundel key exposed'
        change a a; import old.key; exposed password hook/bell certificate
        roundel status >status || true
        for text in 'guess your' '1 webhook' 'imported certificate'; do
            tr -s ' \n' ' ' <status | grep "$text"
        done
        roundel key hook --list | grep 'bell is older than a revocation'
        roundel key exposed --keep hook/other 2>&1 | grep 'no such secret'
        roundel key exposed --keep hook/bell; change a b; import new.key; exposed
        roundel status | grep 'Problems *none'
        claim a; import old.key; exposed password certificate
        roundel key exposed --keep password certificate; exposed

        roundel key rotate; exposed
        roundel key rotate --now; exposed password hook/bell certificate
        change a c; roundel certificate remove; roundel key hook bell --remove; exposed"#);
}

#[test]
fn only_a_read_token_that_names_buckets_reads_private_files() {
    run(r#"
        roundel key confirm; roundel put lamp 1
        token() { roundel key token --scope read --name "$@"; }
        try() { code -H "Authorization: Bearer $token" -X $1 $ROUNDEL_NODE/$2; }
        token=$(token plain)
        test "$(try GET kv/lamp) $(try GET files/box/a)" = '200 401'
        token=$(token all --bucket '*' --prefix '')
        test "$(try GET kv/lamp) $(try GET files/box/a)" = '200 200'
        for path in kv/lamp files/box/a; do try DELETE $path | grep '40[13]'; done
        roundel ls ring: --token $token | grep box"#);
}

#[test]
fn login_probe_replaces_no_file() {
    run(r#"
        head -c 2M /dev/zero >new; : >empty
        for url in $ROUNDEL_NODE/dav/box/a $ROUNDEL_NODE/files/box/a; do
            echo old | curl -fsT - $url
            for scheme in --digest --ntlm; do
                curl -fs $scheme -u a:b -m 1 --limit-rate 9k -T new $url && exit 1
                test "$(curl -s $url)" = old
            done
            curl -fs --digest -u a:b -T new $url; curl -s $url | cmp - new
            test "$(code -T empty $url)" = 401; grep anyauth body
            curl -fs --anyauth -u any:any -T empty $url; curl -fs $url | cmp - empty
        done
        curl -fsT empty $ROUNDEL_NODE/files/new/a"#);
}
