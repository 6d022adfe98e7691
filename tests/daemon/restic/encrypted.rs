//! An encrypted copy that a real board has made, read at its keeper: through `/backups/`, and from
//! its disk with `roundel extract`.

use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::Launch;

use super::home::{Home, with_home};
use crate::ROUNDEL;
use crate::process::DEADLINE;

const PASSWORD: &str = "of the source";

const FUNCTIONS: &str = r#"
    there() { ROUNDEL_NODE=127.0.0.1:38420 $R "$@"; }
    # The longest key, in five segments.
    long=$(printf 'é%.0s' {1..102}); long=$long/$long/$long/$long/$long
    # Waits until the keeper has one root in each of these buckets, other than those in `roots`.
    arrived() {
        for bucket; do
            for _ in $(seq 120); do
                now=$($R ls -r ring:home.$bucket/.encrypted | grep -o 'root\..*' || :)
                [[ $now == root.* && ${#now} == 37 ]] && ! grep -q $now roots &&
                    $R call get_sites | python3 -c 'import json, sys
parts = json.load(sys.stdin)["sites"][0]["ring_copy"]["parts"]
sys.exit(not all(it["whole_at"] and not it["running"] and not it["lacking"] for it in parts))' &&
                    echo $now >>roots && continue 2
                sleep 0.5
            done
            return 1
        done
    }
    # Prints the object that holds the file with this size.
    object() {
        $R ls -r ring:home.photos --json | python3 -c 'import json, sys
size = int(sys.argv[1]); size += 16 * max(1, -(-size // 65536))
print(*(it["key"] for it in map(json.loads, sys.stdin) if it["size"] == size and "/f" in it["key"]))
' $1
    }
"#;

/// The source has photos, a backup and keys. `tree` has its photos, and `key` the key of the copy.
const SOURCE: &str = r#"
    code=$($R key owner-code --port 38420 | grep -oE '\w{4}-\w{4}' | head -1)
    JAR=source ROUNDEL_NODE=127.0.0.1:38420 post presentation/claim \
        "{\"code\":\"$code\",\"password\":\"of the source\"}"
    mkdir -p tree/2026/Été tree/many tree/${long%/*}; touch tree/empty roots
    echo longest >tree/$long; echo beach >tree/2026/Été/beach.jpg; echo first >tree/note
    head -c 1700000 /dev/urandom >tree/film; touch -d 2020-02-02 tree/film
    for it in $(seq 1000 2199); do echo -n $it >tree/many/$it; done
    there cp -r tree/. ring:photos/
    for name in ../up /top a a/b; do
        there call put_object "{\"bucket\":\"odd\",\"key\":\"$name\",\"text\":\"$name\"}"
    done
    python3 $TESTS/unpack.py make 1 names bucket; there cp -r names/. ring:names/
    there put lamp '{"on": true}'; there count bell 17; there put strong/code 7
    export RESTIC_REPOSITORY=$PWD/laptop
    restic init; (cd tree/2026; restic backup .); echo state=good >laptop/roundel-report.txt
    there cp -r laptop/. ring:laptop/
    $R site add $(there site invite aunt --reach 127.0.0.1:38500 --as home |
        grep -o 'roundel-site-1:[^ ]*' | head -1)
    there site share aunt
    there site sheet aunt | grep -oE '(\w{4}-){7}\w{4}' >key
    timeout 60 sh -c 'until $R site keep home --max 1G; do sleep 1; done'
    arrived photos odd names laptop keys strong-keys

    echo second >tree/note; there cp tree/note ring:photos/note --yes
    there rm ring:photos/many/1000; rm tree/many/1000
    sleep 1; date -u +%FT%T >between; sleep 1
    there site copy-now aunt; arrived photos
"#;

/// Runs a script with the functions above.
#[track_caller]
fn sh(home: &Home, script: &str) -> String {
    home.sh(&format!("{FUNCTIONS}\n{script}"))
}

/// Runs a test on a keeper whose source has burnt down.
fn with_copy(test: impl FnOnce(&mut Home) + Send) {
    with_home(1, |home| {
        let key = home.root.join("other.key");
        std::fs::write(&key, ClusterKey::new(1, [7; 32]).to_text()).unwrap();
        let launch = Launch::new(ROUNDEL, home.root.join("other")).cluster("other");
        let launch = launch.interface("lo").port(38_420);
        let mut source = launch.option("--key-file", key).start(DEADLINE);
        sh(home, SOURCE);
        source.kill();
        home.backup = "home.photos/.encrypted".to_owned();
        test(home);
    });
}

/// The keeper ends the copy, so that she can write to it. She changes the film, cuts the note,
/// drops the beach, adds a file, and puts the root of another bucket beside the right one.
fn forge(home: &Home) {
    sh(
        home,
        r#"$R site keep home --stop; $R rm ring:home.photos/$(object 6)
        film=ring:home.photos/$(object 1700000) note=ring:home.photos/$(object 7)
        $R cp $film object; echo junk | dd of=object bs=1 seek=600000 conv=notrunc
        $R cp object $film --yes; $R cp $note object --yes; head -c 22 object | $R cp - $note
        echo planted | $R cp - ring:home.photos/planted
        $R cp -r ring:home.odd/.encrypted ring:home.photos/.encrypted
        $R history ring:home.photos --purge --yes"#,
    );
}

#[test]
fn copy_opens_with_the_key_or_the_password_and_has_every_file_of_every_state() {
    with_copy(|home| {
        home.refuses("get days", "is not open");
        for wrong in ["'of the owner'", "0000-0000-0000-0000-0000-0000-0000-0000"] {
            home.refuses(&format!("open {wrong}"), "this does not open the copy");
        }
        home.refuses("BACKUP=none/.encrypted open", "has no encrypted copy");
        sh(
            home,
            &format!(
                r#"open "$(tr a-f- 'A-F ' <key)"; post "backups/close?backup=$BACKUP" {{}}
                open '{PASSWORD}'; day=$(day)
                get zip $day -oall.zip; python3 -m zipfile -e all.zip got; diff -r tree got
                get file $day path=$long | grep longest; get file $day path=empty | cmp - /dev/null
                get file $day path=film -I | grep -i 'last-modified: .* Feb 2020'
                for range in 0-0 65535-65536 524287-1048576 1600000-1699999; do
                    from=${{range%-*}} to=${{range#*-}}
                    get file $day path=film -r$range |
                        cmp - <(tail -c +$((from + 1)) tree/film | head -c $((to - from + 1)))
                done
                ! grep -rqF -e "$(cat key)" -e '{PASSWORD}' -e beach.jpg data-0"#
            ),
        );
        let days = home.lines("get days");
        let [new, old] = [0, 1].map(|at| days[at]["day"].as_str().unwrap());
        assert_eq!((days.len(), &days[2]["unreadable"]), (3, &0.into()));
        let found = home.lines(&format!("get search day={new} text=ETE"));
        assert!(found[0]["name"] == "2026/Été" && found[0]["kind"] == "folder");
        let found = home.lines(&format!("get search day={new} text=1000"));
        assert!(found[0]["name"] == "many/1000" && found[0]["day"] == old);
        let versions = home.lines("get versions path=note");
        assert!(versions[0]["day"] == new && versions[1]["day"] == old);
        let earlier = format!("get file day={old} path=note; get file day={old} path=many/1000");
        assert_eq!(home.sh(&earlier), "first\n1000");
        home.refuses("get file $(day) path=many/1000", "no such file");
        home.refuses("get folder $(day) path=man", "no such file");

        home.backup = "home.odd/.encrypted".to_owned();
        let names = home.sh("open $(cat key) >&2; get zip $(day) -oodd.zip
            python3 -m zipfile -e odd.zip odd; cd odd; grep -r . | LC_ALL=C sort");
        assert_eq!(names, "%{file}a:a\n%{}../up:../up\n%{}/top:/top\na/b:a/b\n");

        home.backup = "home.names/.encrypted".to_owned();
        home.sh(r#"open $(cat key); zip="zip $(day) zone=Europe/Berlin"
            get $zip -oexact.zip; get $zip system=windows -owindows.zip
            python3 $TESTS/unpack.py check names exact.zip windows.zip"#);

        home.backup = "home.laptop".to_owned();
        let beach = "open >&2; get file $(day) path=Été/beach.jpg";
        assert_eq!(home.sh(beach), "beach\n");
        let backups = home.boards[0].call("get_backups", serde_json::json!({}));
        let backups = backups.unwrap()["backups"].take();
        assert!(backups[0]["bucket"] == "home.laptop" && backups[1].is_null());
        assert!(backups[0]["kind"] == "restic" && backups[0]["good_ms"].is_u64());

        // On a busy machine, a minute passes and allows one more.
        let tries =
            "for _ in $(seq 14); do BACKUP=home.keys/.encrypted open wrong || :; done; false";
        home.refuses(tries, "too many wrong passwords");
    });
}

#[test]
fn forged_cut_and_missing_objects_are_named_and_never_delivered() {
    with_copy(|home| {
        forge(home);
        let days = home.lines("open $(cat key) >&2; get days");
        assert!(days[0]["folder"] == "photos" && days[1]["unreadable"] == 1);
        for path in ["note", "film -r590000-610000"] {
            let read = format!("get file $(day) path={path}");
            home.refuses(&read, "was changed without its key");
        }
        home.refuses("get file $(day) path=2026/Été/beach.jpg", "has not arrived");
        home.refuses("get file $(day) path=planted", "no such file");
        home.sh(r#"if get file $(day) path=film -opart; then exit 1; fi
            cmp -n $(stat -c %s part) part tree/film
            get zip $(day) -oall.zip; python3 -m zipfile -e all.zip got
            report='got/!FILES THAT ARE MISSING.txt'
            test $(grep -cE '^(film|note|2026/Été/beach.jpg).$' "$report") = 3
            cp -a tree rest; rm "$report" rest/{film,note,2026/Été/beach.jpg}; diff -r rest got"#);

        home.boards[0].kill();
        let extract = "$R extract data-0 --to saved --password-file key --prefix home.photos/";
        home.refuses(extract, "4 problems");
        home.sh(r#"cd saved; cat report.txt
            grep 'film.partial: .* changed without the key; bytes 589824 to 655359 ' report.txt
            grep 'note.partial: .* bytes 0 to 6 ' report.txt; grep 'beach.jpg: missing' report.txt
            grep 'another bucket' report.txt; grep planted unverified/home.photos/planted
            cd files/home.photos; cmp -n 589824 film.partial ../../../tree/film
            cmp -i 655360 film.partial ../../../tree/film
            rm *.partial; mkdir -p 2026/Été; diff -r . ../../../rest"#);
    });
}

#[test]
fn extract_needs_the_secret_only_for_what_is_encrypted() {
    with_copy(|home| {
        home.boards[0].kill();
        home.sh(&format!(
            r#"echo wrong >wrong; printf '{PASSWORD}\r\n' >password
            extract() {{ $R extract data-0 "$@"; }}
            for more in '--password-file wrong' '--prefix home.photos/'; do
                extract --to new/saved $more || echo $? >code; grep -x 5 code; rm code
                test ! -e new
            done
            extract --to laptop-only --prefix home.laptop/
            restic -r laptop-only/files/home.laptop --no-lock ls latest | grep beach.jpg
            extract --to locked --json 2>said | grep '"encrypted":\["home.keys",'
            grep 'still encrypted' said; ls locked/files/home.photos/.encrypted/root.*

            extract --to saved --password-file password; diff -r tree saved/files/home.photos
            find laptop -type d -empty -delete; diff -r laptop saved/files/home.laptop
            ls saved | xargs | grep -x 'backup.jsonl files keys report.txt'
            test $(date -r saved/files/home.photos/film +%F) = 2020-02-02
            grep -x 17 saved/files/home.keys/bell; ls saved/files/home.settings/settings.json
            grep -F '{{"key":"bell","value":17,"type":"pncounter"}}' saved/keys/home.keys.jsonl
            grep -F '"strong/code"' saved/keys/home.strong-keys.jsonl

            extract --list --password-file key --prefix home.photos/2026/ >listed
            test "$(cut -f2- listed)" = "$(printf '6\thome.photos/2026/Été/beach.jpg')"
            extract --to then --password-file key --prefix home.photos/n --as-of $(cat between)
            grep -x first then/files/home.photos/note
            extract --to old --password-file key --prefix home.photos/ --versions
            test "$(cat old/files/home.photos/{{note,many/1000}}.*)" = "$(printf 'first\n1000')"
            test $(find old/files -type f | wc -l) = 2
            python3 -c 'import os, pty, sys
pid, terminal = pty.fork()
if pid == 0: os.execvp("timeout", ["timeout", "--foreground", "120"] + sys.argv[1:])
seen = b""
while b"password: " not in seen: seen += os.read(terminal, 999)
os.write(terminal, open("key", "rb").read())
sys.exit(os.waitpid(pid, 0)[1] != 0)' $R extract data-0 --to typed --prefix home.odd/"#
        ));
        let names = home.sh("cd typed/files; grep -r . | LC_ALL=C sort");
        let expected = ["%{}../up:../up", "%{}/top:/top", "a%{file}:a", "a/b:a/b"];
        assert_eq!(
            names,
            expected.map(|it| format!("home.odd/{it}\n")).concat()
        );
    });
}
