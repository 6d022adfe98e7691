//! The built-in methods whose names an owner's script may take.

/// Built-in methods that a script may replace, since roundel does not rely on them.
const REPLACEABLE: [&str; 4] = ["echo", "set_registry", "get_registry", "remove_registry"];
/// Built-in methods that are newer than scripts. An owner may already use such a name, so a script
/// or an alias takes precedence, and the page and the command line call them as `_name`.
pub(super) const ADDED: &[&str] = &[
    "get_authority",
    "drop_old_certificates",
    "get_published",
    "set_published",
    "get_backups",
    "retire_backup",
    "confirm_sheet",
    "keep_credential",
    "keep_apart",
    "get_former_nodes",
    "start_new_ring",
    "get_boot_report",
    "set_update_key",
    "get_health",
    "add_notification",
    "get_notifications",
    "test_notification",
    "remove_notification",
    "expect_writes",
    "sum_objects",
    "resolve_paths",
    "end_shares",
    "set_proxy_trust",
    "drop_uploads",
    "set_private",
    "export_program",
    "set_delay",
    "remove_delay",
    "get_delays",
    "create_token",
    "revoke_token",
    "create_hook",
    "revoke_hook",
    "get_credentials",
    "export_key",
    "set_label",
    "get_machine",
    "blink_machine",
    "restart_machine",
    "shut_down_machine",
    "erase_disk",
    "get_erasure",
    "retire_board",
    "erase_board",
    "use_old_store",
    "delete_old_store",
    "get_data_state",
    "check_data",
    "raise_ring",
    "get_file_state",
    "set_bucket",
    "remove_bucket",
    "list_objects",
    "get_object",
    "put_object",
    "remove_object",
    "copy_object",
    "share_object",
    "make_s3_key",
    "list_s3_keys",
    "remove_s3_key",
    "add_count",
    "add_elements",
    "remove_elements",
    "set_fields",
    "remove_fields",
    "get_sites",
    "invite_site",
    "add_site",
    "set_site",
    "remove_site",
    "set_copy",
    "restore_copy",
    "put_entry",
    "remove_entry",
    "get_entry",
    "list_entries",
    "watch_entries",
    "get_proof",
    "get_council",
    "found_council",
    "join_council",
    "leave_council",
    "move_council",
    "get_history",
    "set_history",
    "list_versions",
    "undo_objects",
    "purge_history",
    "get_failover",
    "set_failover",
    "set_certificate",
    "get_certificate",
    "remove_certificate",
];

/// Returns whether a script may take the name of this built-in method.
pub(super) fn is_replaceable(name: &str) -> bool {
    REPLACEABLE.contains(&name) || ADDED.contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::method::Table;

    #[test]
    fn every_method_that_is_newer_than_scripts_can_be_replaced() {
        let table = Table::standard();
        let fixed = table.methods().iter().filter(|it| !is_replaceable(it.name));
        assert_eq!(fixed.count(), 62, "list a new method in ADDED");
    }
}
