//! Row 19: the size of the static 64-bit ARM binary that `image/cross.sh` builds for the SD card
//! image.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::row::{Context, Row};

const NUMBER: u32 = 19;
const SIZE: (&str, &str) = ("static aarch64 binary", "MB");

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "size of the static aarch64 binary (image/cross.sh builds it)",
    run,
    // 9.5 MB, and 1 MB for the speed of puts and gets.
    goals: &[Goal::within(NUMBER, SIZE.0, 10.5)],
};

fn run(_: &Context) -> Result<Vec<Figure>, Fault> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    // The script builds the binary if necessary and prints its path.
    let output = Command::new(package.join("image/cross.sh"))
        .arg("aarch64")
        .stderr(Stdio::inherit())
        .output()
        .map_err(|error| Fault::from(error).context("image/cross.sh"))?;
    if !output.status.success() {
        return Err(Fault::new(format!(
            "image/cross.sh aarch64 ended with {}; what it printed is above",
            output.status
        )));
    }
    let stdout = String::from_utf8_lossy(&output.stdout);
    let path = package.join(stdout.lines().last().unwrap_or_default());
    let file = fs::metadata(&path).map_err(|it| Fault::from(it).context(path.display()))?;
    let mut figures = Figures::default();
    figures.add(NUMBER, "roundel", SIZE, file.len() as f64 / 1e6);
    Ok(figures.into_vec())
}
