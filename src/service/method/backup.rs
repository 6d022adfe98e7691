//! The methods for backups. `service/backup` implements them.

use super::ServiceMethod;
use super::{Method, Param, Run, Scope, Takes};

const BUCKET: &[Param] = &[Param::required("bucket", "the backup's bucket")];

const fn method(
    name: &'static str,
    params: &'static [Param],
    result: &'static str,
    doc: &'static str,
    run: ServiceMethod,
) -> Method {
    Method {
        name,
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(params),
        result,
        doc,
        run: Run::Service(run),
    }
}

pub(super) const METHODS: &[Method] = &[
    method(
        "get_backups",
        &[],
        "{backups: [{bucket, kind, state, label, fault, computer, site, good_ms, files, bytes, \
         every_s, needs_sheet, sheet_outdated, off_site, \
         keys: [{access_key, name, scope, in_use, exposed}], job}]}",
        "Lists the backups, each with its state, its last good run, its size and its keys.",
        ServiceMethod::GetBackups,
    ),
    method(
        "retire_backup",
        BUCKET,
        "{bucket, removed_keys: […]}",
        "Removes the keys that write a backup, and ends its problems. Its files stay.",
        ServiceMethod::RetireBackup,
    ),
    method(
        "confirm_sheet",
        BUCKET,
        "{bucket}",
        "Records that the owner has the backup's recovery sheet, with the password on it.",
        ServiceMethod::ConfirmSheet,
    ),
];
