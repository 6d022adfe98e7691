//! An imported certificate, issued by openssl and verified by curl.

use std::fs;
use std::path::Path;

use roundel_test_support::daemon::Daemon;
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::backup::roundel;
use crate::keyed::keyed;
use crate::process::{DEADLINE, id_of};

const NAMES: &str = "-addext subjectAltName=DNS:ring.example.org,DNS:*.home.example.org";
const EC: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256";

fn shell(dir: &Path, line: &str) -> (bool, String) {
    let mut command = process::command("sh");
    let output = command.args(["-c", line]).current_dir(dir).output();
    let output = output.unwrap();
    let printed = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&printed).into_owned(),
    )
}

fn run(dir: &Path, line: &str) {
    let (is_done, printed) = shell(dir, line);
    assert!(is_done, "{line}: {printed}");
}

/// Creates `root.pem`, and `issuer.pem`, which it has signed.
fn authority() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let request = format!("openssl req -x509 -nodes -days 400 {EC}");
    run(
        dir.path(),
        &format!(
            "{request} -subj /CN=root -keyout root.key -out root.pem && {request} -subj \
             /CN=issuer -keyout issuer.key -out issuer.pem -CA root.pem -CAkey root.key"
        ),
    );
    dir
}

/// Creates `NAME.pem` and `NAME.key`.
fn issue(dir: &Path, name: &str, days: u32, options: &str) {
    run(
        dir,
        &format!(
            "set -f; openssl req -nodes -subj /CN={name} -keyout {name}.key {options} | \
             openssl x509 -req -copy_extensions copy -CA issuer.pem -CAkey issuer.key \
             -days {days} -out {name}.pem"
        ),
    );
}

/// Like [`issue`], for a validity in days from now.
fn issue_between(dir: &Path, name: &str, days: [i32; 2]) {
    let settings = "[ca]\ndatabase=index\nnew_certs_dir=.\nserial=serial\npolicy=any\n\
        copy_extensions=copy\n[any]\ncommonName=supplied\n";
    fs::write(dir.join("ca.conf"), settings).unwrap();
    let [start, end] = days.map(|it| format!("$(date -ud '{it} days' +%Y%m%d%H%M%SZ)"));
    run(
        dir,
        &format!(
            "set -f; touch index; openssl req -nodes -subj /CN={name} -keyout {name}.key -newkey \
             rsa:2048 {NAMES} -out request && openssl ca -batch -config ca.conf -name ca -md \
             sha256 -rand_serial -cert issuer.pem -keyfile issuer.key -startdate {start} -enddate \
             {end} -in request -out {name}.pem"
        ),
    );
}

fn import(board: &Daemon, dir: &Path, files: &str) -> (i32, String) {
    let paths = files.split(' ').map(|it| dir.join(it));
    let paths = Vec::from_iter(paths.map(|it| it.display().to_string()));
    let words = ["certificate", "import"].into_iter();
    roundel(
        board,
        &Vec::from_iter(words.chain(paths.iter().map(String::as_str))),
    )
}

/// Returns the status of a request that trusts only the root; 000 if the handshake fails.
fn status(board: &Daemon, dir: &Path, scheme: &str, host: &str) -> String {
    let port = board.address.port();
    let options = "-so /dev/null -w %{http_code} --noproxy '*' --cacert root.pem";
    let url = format!("{scheme}://{host}:{port}/presentation");
    let line = format!("curl {options} --resolve {host}:{port}:127.0.0.1 {url}");
    shell(dir, &line).1
}

#[test]
fn certificate_is_presented_for_its_names_until_it_is_removed() {
    keyed(|board| {
        let dir = authority();
        let dir = dir.path();
        let status = |scheme, host| status(board, dir, scheme, host);
        assert_eq!(status("http", "ring.example.org"), "421");
        issue(dir, "own", 90, &format!("{EC} {NAMES}"));
        let (code, printed) = import(board, dir, "own.pem issuer.pem own.key");
        assert!(code == 0 && printed.contains("ring.example.org, *.home.example.org"));
        assert_eq!(roundel(board, &["certificate", "show"]), (0, printed));
        for host in ["ring.example.org", "Attic.home.example.org"] {
            assert_eq!(status("https", host), "200", "{host}");
        }
        for host in ["home.example.org", "a.b.home.example.org", "example.org"] {
            assert_eq!(
                [status("https", host), status("http", host)],
                ["000", "421"]
            );
        }
        let (code, printed) = roundel(board, &["status", "--tls", &id_of(board).to_string()]);
        assert!(code == 0 && !printed.contains("certificate"), "{printed}");

        let key = fs::read_to_string(dir.join("own.key")).unwrap();
        for method in ["export_program", "get_program", "get_credentials"] {
            let result = board.call(method, json!({})).unwrap().to_string();
            assert!(!result.contains(key.lines().nth(1).unwrap()), "{method}");
        }

        issue_between(dir, "later", [1, 90]);
        assert!(
            import(board, dir, "later.key issuer.pem later.pem")
                .1
                .contains("the present one stays")
        );
        issue(dir, "week", 6, &format!("{EC} {NAMES}"));
        assert!(
            import(board, dir, "week.key week.pem")
                .1
                .contains("import the full chain")
        );
        assert!(!roundel(board, &["status"]).1.contains("certificate"));
        issue_between(dir, "cross", [-9, -1]);
        let (code, printed) = import(board, dir, "own.pem issuer.pem cross.pem own.key");
        assert!(code == 0 && printed.contains("old clients"), "{printed}");
        issue_between(dir, "short", [-77, 13]);
        assert_eq!(import(board, dir, "short.key issuer.pem short.pem").0, 0);
        assert_eq!(status("https", "ring.example.org"), "200");
        until("the warning", DEADLINE, || {
            let (_, printed) = roundel(board, &["status"]);
            let is_shown = printed.contains("The imported certificate expires on");
            is_shown.then_some(()).ok_or(printed)
        });

        assert_eq!(roundel(board, &["certificate", "remove"]).0, 0);
        assert_eq!(status("https", "ring.example.org"), "000");
        assert_eq!(status("http", "ring.example.org"), "421");
        assert_eq!(roundel(board, &["certificate", "show"]).0, 3);
    });
}

#[test]
fn files_are_read_as_people_save_them_and_bad_ones_change_nothing() {
    keyed(|board| {
        let dir = authority();
        let dir = dir.path();
        issue(dir, "own", 90, &format!("{EC} {NAMES}"));
        issue(dir, "old", 0, &format!("{EC} {NAMES}"));
        issue(
            dir,
            "nameless",
            90,
            &format!("{EC} -addext keyUsage=digitalSignature"),
        );
        issue(dir, "weak", 90, &format!("-newkey rsa:1024 {NAMES}"));
        run(
            dir,
            "cat own.pem issuer.pem own.key >all && sed 's/$/\\r/' all >crlf && \
             tr '\\n' '\\r' <all >cr && sed 's/^/  /; s/$/ /' all >indented && \
             iconv -t utf-16 crlf >wide && (printf '\\357\\273\\277'; cat all) >marked && \
             openssl pkcs12 -export -in all -passout pass: -out pfx && \
             openssl pkcs12 -nodes -in pfx -passin pass: -out bag && \
             openssl ec -in own.key -out sec1 && openssl x509 -in own.pem -outform der -out der && \
             openssl pkey -in own.key -aes128 -passout pass:secret -out locked && \
             openssl ec -in own.key -aes128 -passout pass:secret -out legacy && \
             (head -c -1 own.pem; cat issuer.pem own.key) >joined && \
             head -n 4 own.pem >cut && sed 3d own.pem >gap && yes | head -c 70000 >large && \
             for i in 1 2 3 4 5 6 7 8 9 10 11; do cat own.pem; done >many",
        );
        let clean = import(board, dir, "all");
        assert!(clean.0 == 0 && !clean.1.contains("refuse"), "{clean:?}");
        issue(
            dir,
            "user",
            9,
            &format!("{EC} {NAMES} -addext extendedKeyUsage=clientAuth"),
        );
        let printed = import(board, dir, "user.key user.pem issuer.pem").1;
        assert!(printed.contains("not for a server"), "{printed}");
        for files in "joined,crlf,cr,indented,wide,marked,bag,sec1 own.pem issuer.pem".split(',') {
            assert_eq!(import(board, dir, files), clean, "{files}");
        }
        for (files, cause) in [
            ("own.pem old.key", "does not belong to the certificate"),
            ("old.pem old.key", "expired on 20"),
            ("nameless.pem nameless.key", "no DNS name"),
            ("weak.pem weak.key", "2048, 3072 or 4096 bits"),
            ("own.pem", "no private key"),
            ("own.key", "no certificate"),
            ("own.pem locked", "encrypted"),
            ("own.pem legacy", "encrypted"),
            ("der own.key", "not PEM"),
            ("pfx", "openssl pkcs12"),
            ("own.key cut", "damaged or incomplete"),
            ("gap own.key", "damaged or incomplete"),
            ("many own.key", "over 10 certificates"),
            ("large own.key", "exceeds 64 KiB"),
            ("absent own.key", "No such file"),
        ] {
            let (code, printed) = import(board, dir, files);
            assert!(code != 0 && printed.contains(cause), "{files}: {printed}");
        }
        let refusal = board.call("set_certificate", json!(["-".repeat(70_000)]));
        assert!(refusal.unwrap_err().to_string().contains("exceed 64 KiB"));
        assert_eq!(roundel(board, &["certificate", "show"]), clean);
        assert_eq!(status(board, dir, "https", "ring.example.org"), "200");
    });
}
