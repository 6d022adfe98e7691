//! The methods for the history of buckets. `service/file/history` implements them.

use super::file::{AS_OF, BUCKET, FileMethod, HistoryMethod, PARTIAL, method};
use super::{Method, Param, Scope};

const AFTER: Param = Param::optional("after", "the next of the previous call");
const COUNT: Param = Param::optional("count", "true: only count, and change nothing");
const BY: Param = Param::optional(
    "by",
    "authors' ids or names with commas, or \"all\"; by default those of the warning",
);
const FORCE: Param = Param::optional("force", "true to drop versions from before a warning");

/// The methods for history.
pub(super) const METHODS: &[Method] = &[
    method(
        "get_history",
        Scope::Write,
        FileMethod::History(HistoryMethod::Get),
        &[
            Param::optional("bucket", "a bucket's name; all by default"),
            Param::optional("time", "a time to interpret, as for as_of"),
        ],
        "{raised, default_keep_s, buckets: [{name, keep_s, chosen, warn, versioning, protected, \
         oldest_ms, versions, bytes, warning, warnings, numbered, numbered_bytes, needed_until_ms, \
         unwanted_after_ms, normal, counting, error}], changes, time: {time_ms, text}}",
        "Reports how long each bucket keeps its trash, the room that it takes, and its warnings.",
    ),
    method(
        "set_history",
        Scope::Admin,
        FileMethod::History(HistoryMethod::Set),
        &[
            Param::optional("bucket", "a bucket's name"),
            Param::optional(
                "default",
                "true, instead of bucket: all buckets created later",
            ),
            Param::optional(
                "keep_s",
                "seconds for which old versions stay; 0 keeps no trash",
            ),
            Param::optional("warn", "false: no warning when much changes at once"),
            Param::optional("dismiss", "true to end the warnings"),
            Param::optional("now", "true to count the old versions again"),
            Param::optional("as_of", "the time of the one warning to answer"),
            FORCE,
            Param::optional(
                "normal",
                "true: no more warnings like this one; false: all again",
            ),
        ],
        "{bucket, keep_s, warn}",
        "Changes how long a bucket keeps removed and replaced files, or answers its warnings.",
    ),
    method(
        "list_versions",
        Scope::Write,
        FileMethod::History(HistoryMethod::ListVersions),
        &[
            BUCKET,
            Param::optional("key", "the name of one file, instead of prefix"),
            Param::optional("prefix", "text that the keys begin with"),
            Param::optional(
                "delimiter",
                "text that ends the name of a folder, like \"/\"",
            ),
            Param::optional(
                "removed",
                "true: only the last version of each removed file",
            ),
            AFTER,
            Param::optional("limit", "1 to 1000 versions and folders, 1000 by default"),
        ],
        "{versions: [{key, version, written_ms, current, size, etag, time_ms, removed_ms, \
         author}], folders, next, synced_ms}",
        "Lists the versions of files from the newest, or the trash.",
    ),
    method(
        "undo_objects",
        Scope::Write,
        FileMethod::History(HistoryMethod::Undo),
        &[
            BUCKET,
            Param::optional("path", "a file or folder; the whole bucket by default"),
            AS_OF,
            PARTIAL,
            Param::optional(
                "remove_new",
                "true to remove the files that came after as_of",
            ),
            COUNT,
            AFTER,
            Param::optional(
                "all",
                "true: also the files that seem renamed or temporary, or are blocked",
            ),
            BY,
        ],
        "{restored, reverted, bytes, newer, next, renamed, temporary, earlier, later, thinned, \
         names, removed_ms, others, blocked, by}",
        "Brings back the files of as_of, or else the removed ones. Repeat it until next is null.",
    ),
    method(
        "purge_history",
        Scope::Admin,
        FileMethod::History(HistoryMethod::Purge),
        &[
            BUCKET,
            Param::optional(
                "written_after",
                "a time, as for as_of: spare all older versions",
            ),
            COUNT,
            AFTER,
            Param::optional(
                "versions",
                "true: also the old versions that S3 clients see",
            ),
            FORCE,
            BY,
        ],
        "{versions, bytes, next, by}",
        "Drops removed and replaced files for good. Repeat it until next is null.",
    ),
];
