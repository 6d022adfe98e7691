//! The accounts under the package's unit, run by systemd. With its `PrivateUsers`, the kernel
//! reports every account except root and the board's own as `nobody`.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use roundel_test_support::client::Client;
use roundel_test_support::namespace::{isolated, run};
use roundel_test_support::process::{Process, bound_command};
use roundel_test_support::wait::poll;

use super::{NOBODY, ROOT, assert_guest, assert_owner, caller, key, store_photo};
use crate::ROUNDEL;
use crate::process::DEADLINE;

const SCRIPT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/daemon/account/systemd.sh"
);
const OTHER_USER: u32 = 1_200;

/// A control group, which is removed once its processes have ended.
struct ControlGroup {
    mount: PathBuf,
    path: PathBuf,
}

impl ControlGroup {
    fn new() -> Self {
        // Not removed recursively, because the mount shows all groups of the machine.
        let mount = tempfile::tempdir().unwrap().keep();
        run(
            "mount",
            &["-t", "cgroup2", "cgroup2", mount.to_str().unwrap()],
        );
        let path = mount.join(mount.file_name().unwrap());
        fs::create_dir(&path).unwrap();
        ControlGroup { mount, path }
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        let _ = poll(DEADLINE, Duration::from_millis(50), || {
            let mut find = Command::new("find");
            let removed = find
                .arg(&self.path)
                .args(["-type", "d", "-delete"])
                .output();
            removed
                .is_ok_and(|it| it.status.success())
                .then_some(())
                .ok_or(())
        });
        let _ = Command::new("umount").arg(&self.mount).status();
        let _ = fs::remove_dir(&self.mount);
    }
}

fn write(root: &Path, name: &str, text: &str) {
    let path = root.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// Starts the unit with more lines in its section `Service`. `work` gets the board's user id.
fn with_unit(lines: &str, work: impl FnOnce(u32) + Send) {
    isolated(|| {
        let (directory, group) = (tempfile::tempdir().unwrap(), ControlGroup::new());
        let root = directory.path();
        fs::set_permissions(root, PermissionsExt::from_mode(0o755)).unwrap();
        write(
            root,
            "etc/roundel/roundel.toml",
            "interfaces = ['lo']\nkey_file = '/etc/key'\n",
        );
        write(root, "etc/passwd", "nobody:x:65534:65534::/:/bin/false\n");
        write(root, "etc/key", &key().to_text());
        write(
            root,
            "etc/units/roundel.service.d/test.conf",
            &format!("[Service]\n{lines}\n"),
        );
        let mut command = bound_command("sh");
        command
            .args([SCRIPT, ROUNDEL])
            .arg(root)
            .env("CGROUP", &group.path);
        let _systemd = Process::spawn(&mut command);
        store_photo(&Client::new(caller(ROOT, "127.0.0.1").to, DEADLINE));

        let service = group.path.join("system.slice/roundel.service/cgroup.procs");
        let pids = fs::read_to_string(service).unwrap();
        let process = Path::new("/proc").join(pids.lines().next().unwrap());
        let users = fs::read_to_string(process.join("uid_map")).unwrap();
        assert_eq!(users.lines().count(), 2, "the users are private: {users}");
        let status = fs::read_to_string(process.join("status")).unwrap();
        assert!(status.contains("Seccomp:\t2"), "{status}");
        work(fs::metadata(process).unwrap().uid());
    });
}

#[test]
fn only_root_and_the_dynamic_user_are_the_owner() {
    with_unit("", |board_user| {
        for uid in [ROOT, board_user] {
            assert_owner(caller(uid, "127.0.0.1"));
        }
        for uid in [NOBODY, OTHER_USER] {
            assert_guest(caller(uid, "127.0.0.1"));
        }
    });
}

#[test]
fn board_that_runs_as_nobody_takes_no_other_account_for_its_own() {
    with_unit("User=nobody", |board_user| {
        assert_eq!(board_user, NOBODY);
        assert_owner(caller(ROOT, "127.0.0.1"));
        assert_guest(caller(OTHER_USER, "127.0.0.1"));
    });
}
