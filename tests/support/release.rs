//! The programs of earlier releases, which are built from the repository's history.

use std::path::PathBuf;
use std::sync::Mutex;

use crate::namespace;

/// The newest release. Its boards work in one ring with those of the program under test.
const PREVIOUS: &str = "583784b";
/// A release before [`PREVIOUS`], whose boards the program under test refuses.
const TOO_OLD: &str = "249249f";

/// Returns the program of the newest release. `ROUNDEL_PREVIOUS_BINARY` saves building it.
///
/// # Panics
/// If the build fails.
pub fn previous_binary() -> PathBuf {
    binary(PREVIOUS, "ROUNDEL_PREVIOUS_BINARY")
}

/// Returns the program of a release that is too old to share a ring with the program under test.
/// `ROUNDEL_TOO_OLD_BINARY` saves building it.
///
/// # Panics
/// If the build fails.
pub fn too_old_binary() -> PathBuf {
    binary(TOO_OLD, "ROUNDEL_TOO_OLD_BINARY")
}

fn binary(commit: &str, variable: &str) -> PathBuf {
    /// Tests run in parallel, and must not unpack the sources during another test's build.
    static BUILD: Mutex<()> = Mutex::new(());

    if let Some(path) = std::env::var_os(variable) {
        return path.into();
    }
    let _guard = BUILD.lock().expect("no earlier build has failed");
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
    let directory = format!("{root}/target/{commit}");
    let script = "mkdir -p \"$1\" && git -C \"$0\" archive \"$2\" | tar -xC \"$1\" && cd \"$1\" && \
        CARGO_PROFILE_DEV_DEBUG=0 cargo build --locked --target-dir target --bin roundel";
    namespace::run("sh", &["-c", script, root, &directory, commit]);
    format!("{directory}/target/debug/roundel").into()
}
