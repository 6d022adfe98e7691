//! The peer of a copy: `rclone sync`, run at the keeper, between the S3 APIs of the two rings.

use std::process::Command;

use roundel_test_support::namespace::text;

use super::pair::Pair;
use crate::fault::Fault;
use crate::file::{BUCKET, REGION};
use crate::process::find_program;

/// Makes the keeper's bucket `target` equal to the shared bucket.
///
/// With `--checksum` rclone compares the sizes and ETags of the listings, as a pass does. By
/// default it would also request the head of every object.
pub fn sync(pair: &Pair, target: &str) -> Result<(), Fault> {
    let mut command = Command::new(find_program("rclone", "rclone")?);
    command.args(["sync", "--checksum", "--config", "/dev/null"]);
    command.args([format!("home:{BUCKET}"), format!("aunt:{target}")]);
    // No proxy or credentials of the user apply.
    command.env_clear();
    for (remote, site) in [("HOME", &pair.home), ("AUNT", &pair.aunt)] {
        for (name, value) in [
            ("TYPE", "s3"),
            ("PROVIDER", "Other"),
            ("REGION", REGION),
            ("ENDPOINT", &format!("http://{}", site.address())),
            ("ACCESS_KEY_ID", &site.credentials.access_key),
            ("SECRET_ACCESS_KEY", &site.credentials.secret_key),
        ] {
            command.env(format!("RCLONE_CONFIG_{remote}_{name}"), value);
        }
    }
    let keeper = pair.aunt.node.board();
    let output = keeper.agent().run(move || command.output())?;
    match output.status.success() {
        true => Ok(()),
        false => Err(Fault::new(format!("rclone sync: {}", text(&output)))),
    }
}
