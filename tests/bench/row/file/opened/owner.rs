//! The owner of a ring, who opens a backup with the requests of the web page. curl sends them.

use std::process::{Command, Stdio};

use roundel_test_support::namespace::text;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::fault::Fault;
use crate::file::{BUCKET, Cluster};
use crate::process::find_program;
use crate::row::Context;
use crate::row::file::transfer::{PASSWORD, REPOSITORY};

/// A login on the first board.
pub struct Owner {
    origin: String,
    /// Holds the cookie.
    directory: TempDir,
}

impl Owner {
    pub fn claim(context: &Context, cluster: &Cluster) -> Result<Self, Fault> {
        let port = cluster.addresses[0].port().to_string();
        let mut command = Command::new(&context.binary);
        let code = output(command.args(["key", "owner-code", "--port", &port]))?;
        let owner = Owner {
            origin: format!("https://{}", cluster.addresses[0]),
            directory: context.temp_dir("owner-")?,
        };
        let body = json!({"code": code.trim(), "password": "of the owner"}).to_string();
        output(owner.curl("/presentation/claim")?.args(["--json", &body]))?;
        Ok(owner)
    }

    /// Opens the backup, and returns its newest day once the first folder has arrived.
    pub fn open(&self) -> Result<String, Fault> {
        let body = json!({"password": PASSWORD}).to_string();
        output(self.request("open", "")?.args(["--json", &body]))?;
        let days = output(&mut self.request("days", "")?)?;
        let last: Value = serde_json::from_str(days.lines().last().unwrap_or_default())?;
        let day = (last["chosen"].as_str()).ok_or_else(|| Fault::new("the backup has no day"))?;
        output(&mut self.request("folder", &format!("day={day}"))?)?;
        Ok(day.to_owned())
    }

    pub fn close(&self) -> Result<(), Fault> {
        output(self.request("close", "force")?.args(["--json", "{}"])).map(drop)
    }

    /// Returns the command that prints the response to a request below `/backups/`.
    pub fn request(&self, name: &str, query: &str) -> Result<Command, Fault> {
        self.curl(&format!(
            "/backups/{name}?backup={BUCKET}/{REPOSITORY}&{query}"
        ))
    }

    fn curl(&self, target: &str) -> Result<Command, Fault> {
        let mut curl = Command::new(find_program("curl", "curl")?);
        curl.args(["-sSk", "--fail-with-body", "-b", "jar", "-c", "jar"])
            .arg(format!("{}{target}", self.origin))
            .current_dir(&self.directory)
            .env_clear();
        Ok(curl)
    }
}

/// Returns what a command prints, and fails if it does.
pub fn output(command: &mut Command) -> Result<String, Fault> {
    let output = command.output()?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(Fault::new(text(&output))),
    }
}

/// Discards what a command prints, and fails unless that is at least this many bytes.
pub fn drain(command: &mut Command, bytes_min: u64) -> Result<(), Fault> {
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut printed = child.stdout.take().expect("it is piped");
    let bytes = std::io::copy(&mut printed, &mut std::io::sink())?;
    match child.wait()?.success() && bytes >= bytes_min {
        true => Ok(()),
        false => Err(Fault::new(format!("a download ended after {bytes} bytes"))),
    }
}
