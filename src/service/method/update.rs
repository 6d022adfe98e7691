//! The methods that update a board's image: begin with the header, write the parts, finish.

use bytes::Bytes;

use crate::update::UpdateRequest;
use crate::{Environment, Failure};
use roundel_base::limit;

use super::argument::Args;
use super::shape::json;
use super::{Later, Method, Param, Run, Scope, Takes};

const RESULT: &str = "{written, length}";

/// The methods for image updates.
pub(super) const METHODS: &[Method] = &[
    Method {
        name: "begin_update",
        aliases: &["begin-update"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[
            Param::required("head_base64", "the first 4,096 bytes of an update file"),
            Param::optional(
                "downgrade",
                "true: allow a version older than the running one",
            ),
        ]),
        result: RESULT,
        doc: "Starts an update of the board's image if it is correctly signed and compatible. \
             Discards any unfinished update.",
        run: Run::Later(|env, args| {
            let head = bytes(args, "head_base64")?;
            let downgrade = args.raw("downgrade").filter(|value| !value.is_null());
            let downgrade = downgrade.map_or(Ok(false), |value| match value.text() {
                "true" => Ok(true),
                "false" => Ok(false),
                _ => Err(Failure::params(
                    "parameter 'downgrade' must be true or false",
                )),
            })?;
            if downgrade && env.entrance.keys.borrow().is_private {
                return Err(Failure::params(
                    "a private ring refuses downgrades, because older software would show its \
                     values to anybody; run `roundel key private off` first",
                ));
            }
            Ok(request(env, UpdateRequest::Begin { head, downgrade }))
        }),
    },
    Method {
        name: "write_update",
        aliases: &["write-update"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[
            Param::required(
                "offset",
                "the offset of this part in the root image, in bytes",
            ),
            Param::required("bytes_base64", "the next part, at most 512 KiB"),
        ]),
        result: RESULT,
        doc: "Stores the next part of the update, without touching the running system.",
        run: Run::Later(|env, args| {
            let max = roundel_wire::update::ROOT_BYTES_MAX;
            let offset = args.number("offset", 0, max)?.unwrap_or_default();
            let bytes = bytes(args, "bytes_base64")?;
            Ok(request(env, UpdateRequest::Write { offset, bytes }))
        }),
    },
    Method {
        name: "finish_update",
        aliases: &["finish-update"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[]),
        result: RESULT,
        doc: "Verifies the update and restarts the board from its other slot. The update is rolled \
             back automatically if the board does not rejoin its ring.",
        run: Run::Later(|env, _| Ok(request(env, UpdateRequest::Finish))),
    },
];

/// Returns a required base64 argument that is no larger than one part.
fn bytes(args: &Args<'_>, name: &str) -> Result<Bytes, Failure> {
    let bytes = args.base64(name)?.unwrap_or_default();
    match bytes.len() {
        1..=limit::UPDATE_PART_BYTES_MAX => Ok(bytes),
        got => Err(Failure::params(format!(
            "parameter '{name}' must have 1 to {} bytes; got {got}",
            limit::UPDATE_PART_BYTES_MAX
        ))),
    }
}

fn request(env: &Environment, request: UpdateRequest) -> Later {
    let installer = env.installer.clone();
    Box::pin(async move { json(&installer.ask(request).await?) })
}
