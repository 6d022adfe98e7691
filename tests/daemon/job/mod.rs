//! The backup job on a computer, against a real board, with the real restic and curl.
//!
//! Each test pastes the block as the web page builds it, and runs a function of `scenarios.sh`.
//! The schedulers and the desktop are mocked. The Windows job runs under PowerShell 7.

use std::fs;
use std::path::Path;
use std::time::Duration;

use roundel_test_support::CHEAP_RESTIC;
use roundel_test_support::process::{Process, bound_command};
use serde_json::json;

use crate::ROUNDEL;
use crate::keyed::keyed;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const BUCKET: &str = "laptop";
/// In this scenario, restic itself creates the repository.
const WITH_OWN_KEY: &str = "own_folder_is_left_out_and_yes_is_an_answer";
const SCENARIO_TIME_MAX: Duration = Duration::from_secs(600);

/// Builds the block like `blockOf` in `restic.js`. No value needs escaping.
fn block(system: &str, values: &[(&str, &str)]) -> String {
    let script = |name: &str| {
        fs::read_to_string(format!("{ROOT}/src/service/web/assets/backup/{name}")).unwrap()
    };
    let pairs = values.iter();
    if system == "windows" {
        let options = String::from_iter(pairs.map(|(name, value)| format!("-{name} '{value}' ")));
        let (setup, job) = (script("setup.ps1"), script("job.ps1"));
        return format!("& {{\n{setup}}} {options}-job @'\n{job}'@\n").replace("\n\n", "\n");
    }
    let variables = String::from_iter(pairs.map(|(name, value)| format!("{name}='{value}'\n")));
    let (setup, job) = (script("setup.sh"), script("job.sh"));
    format!(
        " sh <<'ROUNDEL'\n{{\nsystem='{system}'\n{variables}job() {{ cat <<'JOB'\n{job}JOB\n}}\n\
         {setup}}} </dev/null\nROUNDEL\n"
    )
}

/// Runs a scenario on a fresh board and computer. The ring's address is 127.0.0.2.
fn run(system: &'static str, scenario: &'static str) {
    keyed(move |board| {
        let directory = tempfile::tempdir().unwrap();
        let bucket = json!({"bucket": BUCKET});
        board.call("set_bucket", bucket).unwrap();
        let request = json!({"name": BUCKET, "scope": "write", "bucket": BUCKET});
        let key = board.call("_make_s3_key", request).unwrap();
        let addresses = format!("127.0.0.2:{} {}", board.address.port(), board.address);
        // Through the alias, the board cannot see which address a client has used.
        let authorities = ["127.0.0.2", "127.0.0.3"].map(|host| json!({"host": host}));
        let [_, authority] = authorities.map(|it| board.call("get_authority", it).unwrap());
        let values = [
            ("bucket", BUCKET),
            ("folder", "Documents"),
            ("exists", ""),
            ("access_key", key["access_key"].as_str().unwrap()),
            ("secret_key", key["secret_key"].as_str().unwrap()),
            ("addresses", &addresses),
            ("authority", authority["pem"].as_str().unwrap().trim()),
        ];
        fs::write(directory.path().join("block"), block(system, &values)).unwrap();
        // The PID namespace ends the jobs that the mocked schedulers have started. A scenario
        // may change the host name in its UTS namespace.
        let mut command = bound_command("unshare");
        command.args(["-pfu", "--mount-proc", "--kill-child", "sh"]);
        command.arg(Path::new(ROOT).join("tests/daemon/job/scenarios.sh"));
        command.args([system, scenario]).env("ROUNDEL", ROUNDEL);
        if scenario != WITH_OWN_KEY {
            let path = std::env::var("PATH").unwrap();
            command.env("PATH", format!("{CHEAP_RESTIC}:{path}"));
        }
        command.env("ROUNDEL_NODE", board.address.to_string());
        let mut process = Process::spawn(command.current_dir(directory.path()));
        let status = process.wait_exit(SCENARIO_TIME_MAX);
        assert!(status.success(), "{}{}", process.stdout(), process.log());
    });
}

/// Declares each scenario as a test of the shell job, and as one of the Windows job.
macro_rules! on_both {
    ($($scenario:ident,)+) => {
        $(#[test]
        fn $scenario() {
            run("linux", stringify!($scenario));
        })+

        mod windows {
            $(#[test]
            #[ignore = "a further variant: ./tests/run --long"]
            fn $scenario() {
                super::run("windows", stringify!($scenario));
            })+
        }
    };
}

on_both! {
    oldest_curl_reports_and_a_blocked_one_stops_no_backup,
    third_day_without_a_backup_is_shown_with_its_cause,
    repair_installs_and_proves_the_schedule,
    stalled_run_continues_on_another_board,
    owner_gives_the_job_a_new_address,
    board_of_another_authority_gets_no_backup,
    untidy_list_of_folders_means_the_same,
    damaged_backup_is_repaired_and_restored,
    restore_takes_a_day_and_a_folder_and_is_not_backed_up,
    new_computer_keeps_the_folders_of_the_earlier_one,
    restore_checks_the_room_and_judges_errors_by_their_text,
    cloud_files_are_left_out_where_restic_can,
    own_folder_is_left_out_and_yes_is_an_answer,
    chosen_folder_is_backed_up_or_refused,
    caches_and_trash_are_left_out_and_not_missed,
    damaged_snapshot_is_removed,
    computer_keeps_its_name_and_prunes_only_its_own_days,
}

#[test]
fn timer_runs_after_a_reboot_with_an_encrypted_home() {
    run("linux", "timer_runs_after_a_reboot_with_an_encrypted_home");
}

#[test]
fn job_of_an_earlier_release_still_reports() {
    run("linux", "job_of_an_earlier_release_still_reports");
}

#[test]
fn restore_finds_the_folders_of_an_earlier_computer() {
    run("linux", "restore_finds_the_folders_of_an_earlier_computer");
}

#[test]
fn cron_is_repaired_and_removed() {
    run("linux", "cron_is_repaired_and_removed");
}

#[test]
fn launch_agent_is_repaired_and_removed() {
    run("mac", "repair_installs_and_proves_the_schedule");
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn windows_job_follows_winget_and_onedrive() {
    run("windows", "job_follows_winget_and_onedrive");
}
