//! The methods for buckets and files. `service/file/method` implements them.

use super::{Method, Param, Run, Scope, Takes};

/// A method that `service/file` implements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileMethod {
    /// Upgrades the ring to the storage format for files.
    RaiseRing,
    /// Reports the space that files take, and their health.
    GetFileState,
    /// Creates a bucket, or makes it public or private.
    SetBucket,
    /// Removes an empty bucket.
    RemoveBucket,
    /// Lists the buckets, or a page of one.
    ListObjects,
    /// Reads a small file.
    GetObject,
    /// Writes a small file.
    PutObject,
    /// Removes a file.
    RemoveObject,
    /// Copies a file.
    CopyObject,
    /// Creates a share link.
    ShareObject,
    /// Aborts all multipart uploads.
    DropUploads,
    /// `sum_objects`.
    SumObjects,
    /// `resolve_paths`.
    ResolvePaths,
    /// A method for the history of buckets.
    History(HistoryMethod),
}

/// A method that `service/file/history` implements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HistoryMethod {
    /// Reports the settings, the totals and the warnings.
    Get,
    /// Changes the settings.
    Set,
    /// Lists versions, or removed files.
    ListVersions,
    /// Writes an earlier state again.
    Undo,
    /// Drops old versions.
    Purge,
}

pub(super) const BUCKET: Param = Param::required("bucket", "a bucket's name");
const KEY: Param = Param::required("key", "the file's name in the bucket");
pub(super) const AS_OF: Param = Param::optional(
    "as_of",
    "an earlier time, in ms or as text; needs the scope write",
);
pub(super) const PARTIAL: Param = Param::optional(
    "partial",
    "true: accept a time whose files have partly expired",
);
const VERSION: Param = Param::optional("version", "an id from list_versions, instead of as_of");
/// The result of a method that writes a file.
const WRITTEN: &str = "{bucket, key, size, etag, time_ms}";

pub(super) const fn method(
    name: &'static str,
    scope: Scope,
    op: FileMethod,
    params: &'static [Param],
    result: &'static str,
    doc: &'static str,
) -> Method {
    Method {
        name,
        aliases: &[],
        reads: matches!(scope, Scope::Read),
        scope,
        takes: Takes::Params(params),
        result,
        doc,
        run: Run::File(op),
    }
}

/// The methods for buckets and files.
pub(super) const METHODS: &[Method] = &[
    method(
        "list_objects",
        Scope::Read,
        FileMethod::ListObjects,
        &[
            Param::optional(
                "bucket",
                "a bucket's name; leave it out to list the buckets",
            ),
            Param::optional("prefix", "text that the keys begin with"),
            Param::optional(
                "delimiter",
                "text that ends the name of a folder, like \"/\"",
            ),
            Param::optional("after", "the next of the previous page"),
            Param::optional("limit", "1 to 1000 files and folders, 1000 by default"),
            Param::optional(
                "degraded",
                "true: accept the only board left; adds synced_ms",
            ),
            AS_OF,
            PARTIAL,
        ],
        "{objects: [{key, size, etag, time_ms, modified_ms?, early_ms?}], folders, next} or \
         {buckets: [{name, public, time_ms}]}",
        "Lists the buckets, or the files of one. A private bucket needs the scope write.",
    ),
    method(
        "sum_objects",
        Scope::Read,
        FileMethod::SumObjects,
        &[
            BUCKET,
            Param::optional("prefix", "text that the keys begin with"),
            Param::optional("after", "the next of the previous call"),
        ],
        "{files, bytes, written_ms, next}",
        "Adds up at most 5,000 files, and finds the newest. It needs the rights of list_objects.",
    ),
    Method {
        name: "resolve_paths",
        aliases: &[],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[
            BUCKET,
            Param::required("paths", "a list of at most 250 keys, best in order"),
            Param::optional(
                "trash",
                "true: also find removed files; needs the scope write",
            ),
        ]),
        result: "{paths: [{key, kind, below_file}], checked, synced_ms}",
        doc: "Finds the stored spelling of paths, and whether each is a file or a folder. It needs \
              the rights of list_objects.",
        run: Run::File(FileMethod::ResolvePaths),
    },
    method(
        "get_object",
        Scope::Read,
        FileMethod::GetObject,
        &[
            BUCKET,
            KEY,
            Param::optional("encoding", "\"base64\" (the default) or \"text\""),
            AS_OF,
            PARTIAL,
            VERSION,
        ],
        "{bucket, key, size, etag, time_ms, value_base64 or text}",
        "Reads a file of up to 512 KiB. A private bucket needs the scope write.",
    ),
    method(
        "put_object",
        Scope::Write,
        FileMethod::PutObject,
        &[
            BUCKET,
            KEY,
            Param::optional("value_base64", "the content"),
            Param::optional("text", "the content as text, instead of value_base64"),
        ],
        WRITTEN,
        "Writes a file of up to 512 KiB, and creates its bucket if needed.",
    ),
    method(
        "copy_object",
        Scope::Write,
        FileMethod::CopyObject,
        &[
            BUCKET,
            KEY,
            Param::required("to", "\"BUCKET/KEY\""),
            AS_OF,
            PARTIAL,
            VERSION,
        ],
        WRITTEN,
        "Copies a file of any size without moving data, and creates the new bucket if needed.",
    ),
    method(
        "remove_object",
        Scope::Write,
        FileMethod::RemoveObject,
        &[BUCKET, KEY],
        "{bucket, key, removed}",
        "Removes a file.",
    ),
    method(
        "share_object",
        Scope::Write,
        FileMethod::ShareObject,
        &[
            BUCKET,
            KEY,
            Param::optional(
                "expires_s",
                "seconds until it expires, 7 days by default; 0 for never",
            ),
        ],
        "{url, expires}",
        "Returns a link with which anybody can download a file.",
    ),
    method(
        "set_bucket",
        Scope::Write,
        FileMethod::SetBucket,
        &[
            BUCKET,
            Param::optional("public", "true: anybody may read and list it; needs admin"),
        ],
        "{name, public, created}",
        "Creates a bucket if it is missing, and makes it public or private.",
    ),
    method(
        "remove_bucket",
        Scope::Write,
        FileMethod::RemoveBucket,
        &[BUCKET],
        "{name}",
        "Removes an empty bucket.",
    ),
    method(
        "drop_uploads",
        Scope::Write,
        FileMethod::DropUploads,
        &[],
        "{dropped}",
        "Aborts all unfinished multipart uploads, including those that are running.",
    ),
    method(
        "get_file_state",
        Scope::Read,
        FileMethod::GetFileState,
        &[],
        "{raised, bytes, room_bytes, writable_bytes, limited_by, under_replicated_bytes, \
         bytes_by_replicas, estimated, room_by_replicas, full_boards, accepts_two_replicas, \
         freeing_waits_for, awaited, damaged_buckets, \
         unfinished_bytes, history_bytes}",
        "Reports the space that files take, the room that is left, and missing replicas.",
    ),
    method(
        "raise_ring",
        Scope::Admin,
        FileMethod::RaiseRing,
        &[],
        "{raised}",
        "Upgrades every board to the storage format for files. This cannot be undone.",
    ),
];
