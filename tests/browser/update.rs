//! A board that runs from an image takes an update from its page, and refuses one that another key
//! has signed. Trying it is the system's part, which `tests/image` shows.

use std::fs;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roundel::base::id::Id;
use roundel::security::identity::{Identity, Signer};
use roundel::wire::update::{Release, Signed, Update};
use roundel_test_support::namespace::exclusive;
use tempfile::TempDir;

use crate::driver::Browser;
use crate::process::Ring;

const RELEASE: &str = "BOARD=rpi4\nVERSION=0.1.0\nCOMMIT=0000000000000000000000000000000000000000\n\
                       KERNEL=6.1.0-40-arm64\nBUILT=1790000000\n";
/// Three parts, as the page sends them, the last one short.
const ROOT_BYTES: usize = 1_200_000;

fn key() -> Identity {
    let document = Identity::generate().expect("there is entropy");
    Identity::from_pkcs8(&document).expect("a key of ours")
}

/// What an image lays over the root: its release, its public key, its card.
fn image_of(key: &Identity) -> TempDir {
    let layer = tempfile::tempdir().expect("there is room");
    let write = |path: &str, text: &str| {
        let path = layer.path().join(path);
        fs::create_dir_all(path.parent().expect("it lies in a folder")).expect("it is ours");
        fs::write(path, text).expect("it is ours");
    };
    let public = STANDARD.encode(key.public_key());
    let pem = format!("-----BEGIN PUBLIC KEY-----\n{public}\n-----END PUBLIC KEY-----\n");
    write("etc/roundel-release", RELEASE);
    write("etc/roundel/update.pub", &pem);
    write("dev/.roundel-card", "/dev/mmcblk0 p a\n");
    layer
}

fn update_by(key: &Identity) -> Vec<u8> {
    let root: Vec<u8> = (0..ROOT_BYTES).map(|at| (at / 7) as u8).collect();
    let update = Update {
        board: "rpi4".to_owned(),
        version: Release(0, 2, 0),
        commit: "1".repeat(40),
        built: 1_790_000_001,
        kernel: "6.1.0-40-arm64".to_owned(),
        store: (2, 2),
        length: root.len() as u64,
        sha256: Id::of(&root),
    };
    let signature = key.sign(update.emit().as_bytes());
    [Signed { update, signature }.emit(), root].concat()
}

/// Chooses a file in the page's field, as its dialog would.
fn choose(browser: &Browser, file: &[u8]) {
    let text = STANDARD.encode(file);
    browser.run(&format!(
        "const bytes = Uint8Array.from(atob('{text}'), (it) => it.charCodeAt(0));
         const all = new DataTransfer();
         all.items.add(new File([bytes], 'roundel-rpi4-0.2.0.update'));
         const input = document.getElementById('image-file');
         input.files = all.files;
         input.dispatchEvent(new Event('change'));"
    ));
    browser.wait("the question", "document.getElementById('sure').open");
    browser.click("#sure-go");
}

fn kept(data: &Path, name: &str) -> Option<Vec<u8>> {
    fs::read(data.join(name)).ok()
}

#[test]
fn an_update_is_taken_from_the_page_and_one_of_another_key_refused() {
    exclusive(|| {
        let (ours, other) = (key(), key());
        let layer = image_of(&ours);
        let ring = Ring::of_image("calm-heron", layer.path());
        let browser = Browser::start();
        browser.open(&ring.boards()[0].page());
        let shown = "!document.getElementById('image-update').hidden";
        browser.wait("the board's image", shown);
        let said = browser.text("#image-state");
        assert!(said.contains("roundel 0.1.0 for rpi4"), "{said}");

        choose(&browser, &update_by(&other));
        let fault = "document.getElementById('image-fault').innerText";
        let refused = format!("{fault}.includes('The board runs as before')");
        browser.wait("the refusal", &refused);
        let data = ring.boards()[0].data();
        assert_eq!(kept(&data, "update.ready"), None);
        browser.picture("update-refused", None);

        let update = update_by(&ours);
        choose(&browser, &update);
        let done = "document.getElementById('image-done').innerText";
        browser.wait(
            "the end",
            &format!("{done}.startsWith('All of it is there')"),
        );
        assert!(
            kept(&data, "update.ready") == Some(update),
            "root finds all of it"
        );
        browser.picture("update", None);
    });
}
