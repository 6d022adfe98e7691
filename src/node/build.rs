//! The build script: computes the build id, which tells builds of one version apart.
//!
//! The id is a digest of `src/` and `Cargo.lock`. Unlike a commit, it also covers uncommitted
//! changes and source archives, and a commit that changes only tests or the manual does not link
//! the program again. It is the same for every architecture and profile.

use std::path::Path;
use std::{fs, io};

use xxhash_rust::xxh3::Xxh3;

/// The inputs, relative to this crate.
const SOURCES: [&str; 2] = ["../../src", "../../Cargo.lock"];
/// The bits of the id. With 7 hex digits, the version that boards exchange stays within
/// `VERSION_BYTES_MAX`.
const ID_BITS: u32 = 28;

/// Adds the names and contents below `path` to `digest`, except for the files of editors.
fn add(digest: &mut Xxh3, path: &Path) -> io::Result<()> {
    if !path.is_dir() {
        let contents = fs::read(path)?;
        digest.update(format!("{} {}\n", path.display(), contents.len()).as_bytes());
        digest.update(&contents);
        return Ok(());
    }
    let names = fs::read_dir(path)?.map(|entry| entry.map(|it| it.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.retain(|name| !matches!(name.as_encoded_bytes(), [b'.' | b'#', ..] | [.., b'~']));
    names.sort();
    names.iter().try_for_each(|it| add(digest, &path.join(it)))
}

fn main() -> io::Result<()> {
    let mut digest = Xxh3::new();
    for source in SOURCES {
        println!("cargo::rerun-if-changed={source}");
        add(&mut digest, Path::new(source))?;
    }
    let id = digest.digest() >> (u64::BITS - ID_BITS);
    println!("cargo::rustc-env=ROUNDEL_BUILD_ID={id:07x}");
    Ok(())
}
