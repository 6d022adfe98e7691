//! The methods that update a board's image: begin with the header, write the parts, finish.

use bytes::Bytes;

use roundel_base::limit;

use super::Outcome;
use crate::context::CallContext;
use crate::update::{UpdateRequest, UploadProgress};
use crate::{Environment, Failure, methods, params};

methods! {
    /// Starts an update of the board's image if it is correctly signed and compatible. Discards any
    /// unfinished update.
    begin_update: Admin, Ring, Changes, Plain;
    /// Stores the next part of the update, without touching the running system.
    write_update: Admin, Ring, Changes, Plain;
    /// Verifies the update and restarts the board from its other slot. The update is rolled back
    /// automatically if the board does not rejoin its ring.
    finish_update: Admin, Ring, Changes, Plain;
}

params! {
    struct Begin {
        /// the first 4,096 bytes of an update file
        head_base64: Bytes,
        /// true: allow a version older than the running one
        downgrade: bool,
    }

    struct Write {
        /// the offset of this part in the root image, in bytes
        offset: u64 = 0..=roundel_wire::update::ROOT_BYTES_MAX,
        /// the next part, at most 512 KiB
        bytes_base64: Bytes,
    }
}

async fn begin_update(
    env: &Environment,
    params: Begin,
    _: &CallContext,
) -> Outcome<UploadProgress> {
    let (head, downgrade) = (part(params.head_base64, "head_base64")?, params.downgrade);
    if downgrade && env.entrance.keys.borrow().is_private {
        return Err(Failure::params(
            "a private ring refuses downgrades, because older software would show its values to \
             anybody; run `roundel key private off` first",
        ));
    }
    let request = UpdateRequest::Begin { head, downgrade };
    Ok(env.installer.clone().ask(request).await?)
}

async fn write_update(
    env: &Environment,
    params: Write,
    _: &CallContext,
) -> Outcome<UploadProgress> {
    let (offset, bytes) = (params.offset, part(params.bytes_base64, "bytes_base64")?);
    let request = UpdateRequest::Write { offset, bytes };
    Ok(env.installer.clone().ask(request).await?)
}

async fn finish_update(env: &Environment, (): (), _: &CallContext) -> Outcome<UploadProgress> {
    Ok(env.installer.clone().ask(UpdateRequest::Finish).await?)
}

/// Returns an argument, if it is no larger than one part.
fn part(bytes: Bytes, name: &str) -> Result<Bytes, Failure> {
    match bytes.len() {
        1..=limit::UPDATE_PART_BYTES_MAX => Ok(bytes),
        got => Err(Failure::params(format!(
            "parameter '{name}' must have 1 to {} bytes; got {got}",
            limit::UPDATE_PART_BYTES_MAX
        ))),
    }
}
