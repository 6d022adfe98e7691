//! `sudo roundel login`, which gives another account on a board the owner's rights.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::PathBuf;
use std::process::{Command, Output};

use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::{run, text};
use serde_json::json;
use tempfile::TempDir;

use super::{PHOTO, ROOT, command_as, with_board};
use crate::ROUNDEL;
use crate::process::id_of;

const USER: u32 = 1_200;

/// The account [`USER`], which exists only in the test's mount namespace.
struct Account(TempDir);

impl Account {
    fn new() -> Self {
        let account = Account(tempfile::tempdir().unwrap());
        fs::set_permissions(&account.0, PermissionsExt::from_mode(0o755)).unwrap();
        for name in ["home", "root"] {
            fs::create_dir(account.path(name)).unwrap();
        }
        chown(account.path("home"), Some(USER), Some(USER)).unwrap();
        let entry = format!("pi:x:{USER}:{USER}::{}:/bin/sh\n", account.path("home"));
        fs::write(account.path("passwd"), entry).unwrap();
        run("mount", &["--bind", &account.path("passwd"), "/etc/passwd"]);
        // The checkout may be in a private folder.
        fs::copy(ROUNDEL, account.path("roundel")).unwrap();
        account
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn login_file(&self) -> PathBuf {
        self.path("home/.config/roundel/login.json").into()
    }

    fn command(&self, uid: u32, home: &str, line: &str) -> Command {
        let mut command = command_as(uid, &self.path("roundel"));
        command.args(line.split(' ')).env("HOME", self.path(home));
        command
            .env_remove("XDG_CONFIG_HOME")
            .env_remove("ROUNDEL_NODE");
        command
    }

    fn roundel(&self, line: &str) -> Output {
        self.command(USER, "home", line).output().unwrap()
    }

    /// Runs a command with the environment that sudo gives it.
    fn sudo(&self, line: &str) -> Output {
        let mut command = self.command(ROOT, "root", line);
        command.env("SUDO_UID", USER.to_string()).output().unwrap()
    }

    fn reads_photo(&self, options: &str) -> bool {
        let line = format!("cp ring:album/photo - {options}");
        self.roundel(line.trim()).stdout == PHOTO.as_bytes()
    }
}

fn token_count(board: &Daemon) -> usize {
    let credentials = board.call("get_credentials", json!({})).unwrap();
    credentials["tokens"].as_array().unwrap().len()
}

#[test]
fn sudo_login_is_stored_for_the_calling_account() {
    with_board("", |board| {
        let account = Account::new();
        assert!(!account.reads_photo(""));
        let refused = text(&account.roundel("login"));
        assert!(refused.contains("sudo roundel login"), "{refused}");

        // The second login revokes the token of the first.
        for _ in 0..2 {
            let output = account.sudo("login");
            assert!(output.status.success(), "{}", text(&output));
        }
        assert_eq!(token_count(board), 1);
        for (path, mode) in account.login_file().ancestors().zip([0o600, 0o700, 0o700]) {
            let found = fs::metadata(path).unwrap();
            assert_eq!(
                (found.uid(), found.gid(), found.mode() & 0o777),
                (USER, USER, mode)
            );
        }
        assert_eq!(fs::read_dir(account.path("root")).unwrap().count(), 0);
        for options in ["", "--node localhost", "--node [::1]", "--node 192.0.2.1"] {
            assert!(account.reads_photo(options), "{options}");
        }

        assert_eq!(text(&account.sudo("logout")), "logged out\n");
        assert!(!account.login_file().exists() && !account.reads_photo(""));
        assert_eq!(token_count(board), 0);
    });
}

#[test]
fn login_at_the_lan_address_applies_on_the_board() {
    with_board("", |board| {
        let account = Account::new();
        let token = board.call("create_token", json!({"name": "cron", "scope": "write"}));
        let (token, id) = (token.unwrap()["token"].take(), id_of(board));
        let token = token.as_str().unwrap();
        let output = account.roundel(&format!(
            "login --node 192.0.2.1 --tls {id} --token {token}"
        ));
        assert!(output.status.success(), "{}", text(&output));
        assert!(account.reads_photo(""));
    });
}

#[test]
fn sudo_login_follows_no_link_with_the_rights_of_root() {
    with_board("", |board| {
        let account = Account::new();
        let protected = account.path("root/login.json");
        fs::write(&protected, "of root").unwrap();
        fs::create_dir(account.path("home/.config")).unwrap();
        symlink(account.path("root"), account.path("home/.config/roundel")).unwrap();
        for verb in ["login", "logout"] {
            let output = account.sudo(verb);
            assert!(
                text(&output).contains("Permission denied"),
                "{}",
                text(&output)
            );
        }
        assert_eq!(fs::read_dir(account.path("root")).unwrap().count(), 1);
        assert_eq!(fs::read_to_string(protected).unwrap(), "of root");
        assert_eq!(token_count(board), 0);
    });
}
