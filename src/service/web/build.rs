//! The build script: joins and compresses the files of the web page, which makes them a quarter as
//! large in the executable.

mod bundle;

use std::error::Error;
use std::io::Read;
use std::path::Path;
use std::{env, fs};

use flate2::Compression;
use flate2::bufread::GzEncoder;

/// The folder of the page's sources, relative to the crate.
const SOURCES: &str = "web/assets";
/// The scripts, each with its modules. A module comes after those that it imports.
const SCRIPTS: [(&str, &str); 5] = [
    (
        "page.js",
        "wire.js word.js dom.js dialog.js router.js menu.js ring.js lookup.js activity.js \
         health.js owner.js failover.js authority.js erasure.js revocation.js key.js space.js \
         check.js retirement.js software.js rollout.js machine.js roster.js board.js published.js \
         cards.js image.js message.js run.js zone.js backup.js privacy.js inventory.js notify.js \
         retention.js repository.js access.js object.js restic.js snapshot.js unlock.js drive.js \
         sheet.js computer.js calendar.js computers.js total.js summary.js setup.js job.js undo.js \
         remedy.js verdict.js page.js",
    ),
    (
        "files.js",
        "listing.js viewer.js transfer.js equal.js upload.js change.js earlier.js exif.js \
         thumbnail.js row.js file.js version.js opened.js",
    ),
    (
        "keys.js",
        "expiry.js merged.js editor.js follower.js chart.js history-rules.js readings.js bucket.js",
    ),
    (
        "automations.js",
        "rule.js script-help.js script-editor.js script.js",
    ),
    (
        "sites.js",
        "site-form.js site-key.js site-copy.js site-state.js site.js",
    ),
];

fn read(name: &str) -> Result<String, String> {
    let path = Path::new(SOURCES).join(name);
    fs::read_to_string(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn json_string(text: &str) -> String {
    let escape = |it: char| match it {
        '"' | '\\' => format!("\\{it}"),
        '\n' => "\\n".to_owned(),
        _ if it < ' ' => format!("\\u{:04x}", it as u32),
        _ => it.to_string(),
    };
    format!("\"{}\"", String::from_iter(text.chars().map(escape)))
}

/// Returns the set-up and the job for computers in one language, as a JSON array.
fn scripts(extension: &str) -> Result<String, String> {
    let script = |name| read(&format!("backup/{name}.{extension}")).map(|it| json_string(&it));
    Ok(format!("[{},{}]", script("setup")?, script("job")?))
}

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={SOURCES}");
    let mut sources = Vec::new();
    for (file, names) in SCRIPTS {
        let modules = names.split(' ').map(|name| Ok((name, read(name)?)));
        sources.push((file, modules.collect::<Result<_, String>>()?));
    }
    let linked = SCRIPTS
        .map(|it| it.0)
        .into_iter()
        .zip(bundle::link(&sources)?);
    let output = env::var_os("OUT_DIR").ok_or("Cargo has not set OUT_DIR")?;
    for (name, text) in linked.chain([
        ("backup-sh.json", scripts("sh")?),
        ("backup-ps1.json", scripts("ps1")?),
        ("page.css", bundle::strip(&read("page.css")?)),
        ("page.html", bundle::strip(&read("page.html")?)),
        ("plain.css", read("plain.css")?),
        ("roundel.svg", read("roundel.svg")?),
    ]) {
        let mut gzipped = Vec::new();
        GzEncoder::new(text.as_bytes(), Compression::best()).read_to_end(&mut gzipped)?;
        fs::write(Path::new(&output).join(format!("{name}.gz")), gzipped)?;
    }
    Ok(())
}
