//! Repositories that restic on Linux does not write: of Windows, with huge files, and hostile ones.

use std::fs;

use roundel_restic::wire::Hash;
use roundel_restic::wire::cipher::Key;
use roundel_restic::wire::key::parse_master;
use serde_json::{Value, json};

use super::home::{Home, with_home};
use crate::process::assert_healthy;

const MIB: usize = 1 << 20;

/// Adds one pack and one snapshot to a repository that restic has created.
struct Forge {
    key: Key,
    pack: Vec<u8>,
    blobs: Vec<Value>,
}

impl Forge {
    fn new(home: &Home) -> Self {
        let master = home.sh("restic init >&2; restic cat masterkey");
        Forge {
            key: parse_master(master.as_bytes()).unwrap(),
            pack: Vec::new(),
            blobs: Vec::new(),
        }
    }

    fn add(&mut self, id: Hash, stored: &[u8], uncompressed_length: Option<usize>) -> Hash {
        let sealed = self.key.seal(id.0.first_chunk().unwrap(), stored);
        self.blobs.push(json!({
            "id": id, "type": "data", "offset": self.pack.len(), "length": sealed.len(),
            "uncompressed_length": uncompressed_length,
        }));
        self.pack.extend(sealed);
        id
    }

    fn blob(&mut self, content: &[u8]) -> Hash {
        self.add(Hash::of(content), content, None)
    }

    fn folder(&mut self, name: &str, nodes: &[Value]) -> Value {
        let tree = self.blob(json!({"nodes": nodes}).to_string().as_bytes());
        json!({"name": name, "type": "dir", "subtree": tree})
    }

    /// Stores everything, and opens the backup.
    fn finish(mut self, home: &Home, nodes: &[Value]) {
        let tree = self.folder("", nodes)["subtree"].take();
        let pack = Hash::of(&self.pack);
        let seal = |json: Value| self.key.seal(&[1; 16], json.to_string().as_bytes());
        for (folder, bytes) in [
            (format!("data/{:.2}", pack.to_string()), self.pack.clone()),
            (
                "index".into(),
                seal(json!({"packs": [{"id": pack, "blobs": self.blobs}]})),
            ),
            (
                "snapshots".into(),
                seal(json!({"time": "2026-12-22T18:00:00+01:00", "tree": tree})),
            ),
        ] {
            fs::write(home.root.join("forged"), &bytes).unwrap();
            home.sh(&format!(
                "$R cp forged ring:laptop/{folder}/{}",
                Hash::of(&bytes)
            ));
        }
        home.sh("open");
    }
}

fn file(name: &str, blobs: &[Hash]) -> Value {
    json!({"name": name, "type": "file", "content": blobs, "mtime": "2026-07-01T10:00:00Z"})
}

/// Returns a frame of Zstandard that expands to this many MiB of zeros.
fn zeros(mib: usize) -> Vec<u8> {
    let blocks = [2, 0, 0x10, 0].repeat(8 * mib);
    [&[0x28, 0xb5, 0x2f, 0xfd, 0, 0x38], &blocks[..], &[1, 0, 0]].concat()
}

#[test]
fn backup_of_windows_begins_in_the_home_and_a_file_over_4_gib_has_ranges() {
    with_home(1, |home| {
        let mut forge = Forge::new(home);
        let zero = forge.add(Hash::of(&vec![0; 8 * MIB]), &zeros(8), Some(8 * MIB));
        let mut blobs = vec![zero; 513];
        blobs.push(forge.blob(b"end"));
        let letter = file("letter.txt", &blobs[513..]);
        let mut node = forge.folder("Zoë", &[file("disk.img", &blobs), letter.clone()]);
        for name in ["Users", "C"] {
            node = forge.folder(name, &[node]);
        }
        forge.finish(home, &[node]);
        assert_eq!(home.lines("get folder $(day)")[2]["path"], "C/Users/Zoë/");
        let end = home.sh("get file $(day) path=C/Users/Zoë/disk.img -r-4 -i");
        assert!(
            end.contains("bytes 4303355903-4303355906/4303355907"),
            "{end}"
        );
        assert!(end.ends_with("\r\n\0end"), "{end}");
        if std::env::var_os("ROUNDEL_LONG").is_some() {
            let listed = home.sh(
                "get zip $(day) zone=Europe/Berlin | cp --sparse=always /dev/stdin all.zip
                python3 -m zipfile -t all.zip; python3 -m zipfile -l all.zip
                python3 -c 'import sys, zipfile; large = zipfile.ZipFile(sys.argv[1]).infolist()[3:]
assert [it.extra[0] for it in large] == [1, 1]' all.zip
                unzip -tq all.zip; cat all.zip | bsdtar -xOf - | wc -c | grep -x 4303355910
                java $TESTS/StreamReader.java all.zip | wc -l | grep -x 5",
            );
            assert!(!listed.contains("corrupted"), "{listed}");
            assert!(
                listed.contains("2026-07-01 12:00:00   4303355907"),
                "{listed}"
            );
        }
    });
}

#[test]
fn hostile_repository_stays_in_its_folder_and_within_the_limits() {
    with_home(1, |home| {
        let mut forge = Forge::new(home);
        let text = [forge.blob(b"text")];
        let mut nodes = Vec::from_iter(
            [
                "..", "../up", "/root", r"..\\up", "C:x", "a\r\nb", "twice", "twice",
            ]
            .map(|name| file(name, &text)),
        );
        nodes.push(json!({"name": "ETC", "type": "symlink", "linktarget": "/etc"}));
        nodes.push(forge.folder("etc", &[file("passwd", &text)]));
        for (name, stored, length) in [
            ("bomb", zeros(4_000), Some(MIB)),
            ("huge", zeros(4_000), Some(4_000 * MIB)),
            ("swapped", b"other".to_vec(), None),
        ] {
            nodes.push(file(
                name,
                &[forge.add(Hash::of(name.as_bytes()), &stored, length)],
            ));
        }
        // Each level doubles the number of paths.
        let (mut deep, mut wide) = (file("z", &text), file("z", &text));
        for level in 0..300 {
            deep = forge.folder("d", &[deep]);
            if level < 60 {
                wide = forge.folder("w", &[wide.clone(), wide]);
            }
        }
        nodes.push(deep);
        let plain = forge.folder("plain", &nodes);
        forge.finish(home, &[plain, wide]);
        let before = home.boards[0].anonymous_bytes();
        let names = home.sh(
            r#"get zip $(day) path=plain -oall.zip; python3 -c 'import zipfile
print([it for it in zipfile.ZipFile("all.zip").namelist() if not it.startswith("d/")])'"#,
        );
        let expected = "['%2E%2E', '%2Froot', '..%2Fup', '..%5Cup', 'C:x', 'a\\r\\nb', 'etc/', \
                        'etc/passwd', 'twice', 'twice (2)', '!FILES THAT ARE MISSING.txt']\n";
        assert_eq!(names, expected);
        let failures = home.sh("get state");
        for reason in ["the depth", "name of a folder", "swapped", "bomb", "huge"] {
            assert!(failures.contains(reason), "{failures}");
        }
        let head = home.sh(r"get file $(day) path=$'plain/a\r\nb' download= -I");
        assert!(
            head.contains("a%0D%0Ab") && head.contains("sandbox"),
            "{head}"
        );
        assert_eq!(
            home.lines("get search $(day) text=z")[500]["complete"],
            false
        );
        home.sh("! get zip $(day) -m2 -o/dev/null
            for _ in $(seq 50); do get state | grep '\"downloads\":0' && exit; sleep 0.2; done
            false");
        assert!(home.boards[0].anonymous_bytes() < before + 64 * MIB as u64);
        assert_healthy(&mut home.boards[0]);
    });
}

#[test]
fn costly_key_and_short_memory_are_refused_at_once() {
    with_home(1, |home| {
        // restic chooses the cost of a key by the speed of the machine.
        let set_cost = |n: u32| {
            let cost = format!(r#"s/"N":[0-9]*/"N":{n}/; s/"p":[0-9]*/"p":1/"#);
            home.sh(&format!("sed '{cost}' key | $R cp - $(cat name)"))
        };
        home.sh(
            "restic init; echo ring:laptop/keys/$(restic list keys) >name; $R cp $(cat name) key
            echo 'MemAvailable: 80000 kB' >meminfo; mount --bind meminfo /proc/meminfo",
        );
        set_cost(1 << 16);
        home.refuses("open", "too little free memory");
        home.sh("umount /proc/meminfo");
        set_cost(1 << 30);
        home.refuses("open", "use the commands on the recovery sheet");
    });
}
