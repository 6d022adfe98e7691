//! A board that runs from an image accepts an update from its page and rejects one signed with
//! another key. Booting the update is the system's job, which `tests/image` covers.

use std::fs;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roundel::base::id::Id;
use roundel::security::identity::{Identity, Signer};
use roundel::wire::update::{Release, Signed, Update};
use roundel_test_support::namespace::exclusive;
use tempfile::TempDir;

use crate::process::Ring;
use roundel_test_support::browser::Browser;

const RELEASE: &str = "BOARD=rpi4\nVERSION=0.1.0\nCOMMIT=0000000000000000000000000000000000000000\n\
                       KERNEL=6.1.0-40-arm64\nBUILT=1790000000\n";
/// Large enough for the page to upload three chunks, the last one short.
const ROOT_BYTES: usize = 1_200_000;

fn key() -> Identity {
    let document = Identity::generate().expect("there is entropy");
    Identity::from_pkcs8(&document).expect("a key of ours")
}

/// Creates the files that an image overlays on the root: release description, public key and SD
/// card device.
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

fn signed_update(key: &Identity, model: &str) -> Vec<u8> {
    let root: Vec<u8> = (0..ROOT_BYTES).map(|at| (at / 7) as u8).collect();
    let update = Update {
        board: model.to_owned(),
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

/// Selects a file in the page's file input, as the file dialog would, and confirms the upload.
/// The network then loses one request or answer of each step.
fn upload(browser: &Browser, file: &[u8]) {
    let text = STANDARD.encode(file);
    browser.run(&format!(
        "window.plainFetch ??= window.fetch;
         const lost = new Set(['write_update']);
         const dropped = new Set(['begin_update', 'finish_update']);
         window.fetch = async (path, options) => {{
             const method = /[a-z]+_update/.exec(options?.body)?.[0];
             if (dropped.delete(method)) throw new TypeError('the request is lost');
             const response = await window.plainFetch(path, options);
             if (lost.delete(method)) throw new TypeError('the answer is lost');
             return response;
         }};
         const bytes = Uint8Array.from(atob('{text}'), (it) => it.charCodeAt(0));
         const all = new DataTransfer();
         all.items.add(new File([bytes], 'roundel-rpi4-0.2.0.update'));
         const input = document.getElementById('image-file');
         input.files = all.files;
         input.dispatchEvent(new Event('change'));"
    ));
    browser.wait("the question", "document.getElementById('sure').open");
    browser.click("#sure-go");
}

fn read_stored(data: &Path, name: &str) -> Option<Vec<u8>> {
    fs::read(data.join(name)).ok()
}

#[test]
fn page_accepts_signed_update_and_rejects_foreign_key() {
    exclusive(|| {
        let (ours, other) = (key(), key());
        let layer = image_of(&ours);
        let ring = Ring::from_image("calm-heron", layer.path());
        let browser = Browser::start();
        browser.open(&ring.boards()[0].view("boards/details"));
        let shown = "!document.getElementById('image-update').hidden";
        browser.wait("the board's image", shown);
        let state = browser.text("#image-state");
        assert!(state.contains("roundel 0.1.0 for rpi4"), "{state}");

        upload(&browser, &signed_update(&other, "rpi4"));
        let fault = "document.getElementById('image-fault').innerText";
        let refused = format!("{fault}.includes('not signed with')");
        browser.wait("the refusal", &refused);
        let data = ring.boards()[0].data_dir();
        assert_eq!(read_stored(&data, "update.ready"), None);
        browser.capture_page("update-refused", None);

        let update = signed_update(&ours, "rpi4");
        upload(
            &browser,
            &[signed_update(&ours, "rpi3"), update.clone()].concat(),
        );
        let done = "document.getElementById('image-done').innerText";
        browser.wait("the end", &format!("{done}.includes('restarts')"));
        assert!(
            read_stored(&data, "update.ready") == Some(update),
            "root finds all of it"
        );
        browser.capture_page("update", None);
        fs::remove_file(data.join("update.ready")).unwrap();
        browser.wait_for_text("#image-fault", "runs its old version");
    });
}
