//! From fresh boards to a restored file, with only what the page prints.
//!
//! The screenshots `start-set-up` and `start-backup` are copied into this folder for the manual.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use roundel_test_support::CHEAP_RESTIC;
use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;
use serde_json::json;

use crate::client::{claim, next_step, shell};
use crate::layout::{AXE_VIOLATIONS, axe_source};
use crate::remote::RemoteBoard;

const FOLDER: &str = "-Zoë's \"$(touch hit)\" `touch hit` 50% \\n *!";

/// The schedulers are replaced by programs that record their input and start the job once, so that
/// the test leaves no job on this machine.
pub const COMPUTER: &str = r#"
    mkdir bin other && chown 65534 other && cd bin
    start='env -i HOME=$HOME ~/.config/roundel/backups/computer-*/run >/dev/null 2>&1 &'
    echo 'echo "$@" >>~/calls; case $* in *start*)' "$start ;; esac" >launchctl
    echo '[ ! -e ~/no-systemd ] && launchctl "$@"' >systemctl
    echo '[ $1 = -l ] && exec cat ~/jobs; cat >~/jobs; grep "^[*]" ~/jobs &&' "$start" >crontab
    chmod +x *; ln -s /bin/true loginctl
    echo '@daily kept' >~/jobs"#;

/// Runs a script as the computer's user, and returns its output.
#[track_caller]
pub fn run(root: &Path, script: &str) -> String {
    let (is_done, printed) = shell(&format!(
        "cd {root:?}; unset XDG_CONFIG_HOME; export HOME=$PWD/home
         PATH=$PWD/bin:{CHEAP_RESTIC:?}:$PATH
         backup=$(echo $HOME/.config/roundel/backups/computer-*); (set -e; {script})"
    ));
    assert!(is_done, "{script}: {printed}");
    printed
}

/// Submits the open form, and saves the block in the file `block`.
pub fn save_block(browser: &Browser, root: &Path, folder: &str) {
    browser.fill("#field-folder", folder);
    browser.click("#form-go");
    browser.wait_for_text("#backup-state", "Waiting for the first backup");
    let block = browser.run("return document.querySelector('.block code').textContent");
    fs::write(root.join("block"), block.as_str().unwrap()).unwrap();
}

/// Asserts that a scheduled command makes one snapshot on a new day, without the user's variables.
fn assert_backs_up_once_a_day(root: &Path, command: &str) {
    run(
        root,
        &format!(
            r#"count() {{ $backup/restic list snapshots --no-lock -q | wc -l; }}; before=$(count)
        echo 2001-01-01 >$backup/last; job=$({command})
        env -i HOME=$HOME sh -c "$job"; env -i HOME=$HOME sh -c "$job"
        test $(count) = $((before + 1))"#
        ),
    );
}

/// A folder that is gone or empty causes no write, and one that has become a link is followed.
fn assert_no_snapshot_lacks_the_folder(root: &Path) {
    run(
        root,
        r#"folder=$(cat $backup/folders); list() { $backup/restic --no-lock list snapshots; }
        before=$(list); mv "$folder" moved
        $backup/run now && exit 1; mkdir "$folder"; $backup/run now && exit 1
        test "$(list)" = "$before"; rmdir "$folder"; ln -s $PWD/moved "$folder"; ln -s /usr moved/
        mkdir moved/sub; $backup/run now; grep moved/usr $backup/links
        mv moved/sub sub; touch sub/photo; ln -s $PWD/sub moved/; $backup/run now
        test $($backup/restic ls latest | grep -cE '/(letter|photo)$') = 2"#,
    );
}

/// A backup from an earlier release has no report, and a new computer has no counts of its own.
fn assert_loss_is_noticed_without_a_report(root: &Path) {
    run(
        root,
        r#"rm sub/photo moved/sub; cd $backup; rm files bytes snapshot good_s
        curl -fksK login -H x-amz-content-sha256:UNSIGNED-PAYLOAD \
            -X DELETE https://$(cat host)/${backup##*/}/roundel-report.txt
        ./run now | grep 'SHRUNK from 2 files and 4 bytes to 1 and 4'
        ./run restore; find ~/restored-* | grep /photo"#,
    );
}

fn restore_from_sheet(browser: &Browser, root: &Path, password: &str, disk: &Path) {
    browser.click("[aria-label='Recovery sheet']");
    browser.wait_for_text("#sheet[open]", "Password of the backup");
    browser.click("#sheet-recovery button");
    browser.wait_for_text("#sheet-recovery", "AWS_ACCESS_KEY_ID");
    assert_eq!(browser.run_async(AXE_VIOLATIONS), json!([]));
    browser.devtools("Emulation.setEmulatedMedia", json!({"media": "print"}));
    browser.capture_page("start-sheet", None);
    assert!(
        !browser.text("body").contains("ROUNDEL"),
        "only the sheet is printed"
    );
    browser.devtools("Emulation.setEmulatedMedia", json!({"media": ""}));
    fs::write(root.join("sheet"), browser.text("#sheet pre")).unwrap();
    fs::write(root.join("pulled"), browser.text("#sheet pre:last-child")).unwrap();
    run(
        root,
        &format!(
            r#"cp -a {disk:?} disk; grep -rqF {password} disk && exit 1
        other() {{ (cd other; setpriv --reuid 65534 --regid 65534 --clear-groups env -i "$@"); }}
        other cat $backup/password && exit 1; other cat $backup/restic && exit 1
        install -m 644 $backup/authority.crt other/roundel-ca.crt
        echo {password} | other HOME=$PWD/other sh -e ../sheet
        sed -i '/mount/d; s/^sudo //; s,/mnt,disk,' pulled
        echo {password} | (USER=root; . ./pulled)"#
        ),
    );
    for copy in ["other/restored", "restored"] {
        let letter = format!("{0}/{copy}{0}/home/{FOLDER}/letter", root.display());
        assert_eq!(fs::read_to_string(letter).unwrap(), "Dear");
    }
    browser.click("#sheet-close");
    browser.click("#notice-close");
    browser.wait_for_text("#banner", "may be only on its computer");
    browser.click("#banner button.strong");
    browser.wait_for_text("#sheet[open]", "of the computer");
    browser.click("#sheet-confirm");
    browser.wait_for_text("#verdict", "Healthy");
}

/// A new computer takes the backup over, with the block for macOS.
fn continue_on_a_mac(browser: &Browser, root: &Path, password: &str) {
    browser.go("backups");
    browser.click("#file-computer");
    browser.wait_for_text("#form[open]", "This computer is");
    browser.click("#form-go");
    browser.wait_for_text("#form-fault", "This computer is");
    browser.click("#field-computer [value^=computer]");
    browser.click("#field-system [value=mac]");
    save_block(browser, root, FOLDER);
    // The ring ends the key of the earlier computer without the page.
    browser.click("#notice-close");
    run(
        root,
        &format!(
            "rm -r $backup; echo wrong | script -qec 'sh block' /dev/null && exit 1
         test ! -e $backup/folders
         echo {password} | script -qec 'sh block' /dev/null"
        ),
    );
    assert_backs_up_once_a_day(
        root,
        "python3 -c 'import plistlib, sys; \
        print(plistlib.load(sys.stdin.buffer)[\"ProgramArguments\"][2])' \
        <home/Library/LaunchAgents/roundel-backup-${backup##*/}.plist",
    );
}

/// A job loses its key when the owner revokes it, or when its board joins another ring.
fn resume_after_the_loss_of_the_key(browser: &Browser, root: &Path) {
    browser.click("#s3-rows button:not([aria-label$=sheet])");
    crate::file::answer(browser, "The backup of computer-", "#sure-go");
    browser.go("overview");
    browser.wait_for_text("#verdict", "Needs you");
    browser.wait_for_text("#summary-backups .state", "Stopped");
    browser.go("backups");
    browser.wait_for_text("#computer-rows .state", "Stopped");
    assert_eq!(browser.run_async(AXE_VIOLATIONS), json!([]));
    browser.click("#computer-rows button.strong");
    save_block(browser, root, FOLDER);
    run(root, "$backup/run now && exit 1; sh <block");
    browser.wait_for_text("#backup-state", "The first backup has arrived");
    browser.click("#notice-close");
    browser.wait_for_text("#computer-rows .state", "Good");
}

/// The job of an earlier release is marked until a new block has replaced it.
fn renew_an_earlier_job(browser: &Browser, root: &Path) {
    run(root, "sed -i 's/ job=4 / /' $backup/run; $backup/run now");
    browser.wait_for_text("#computer-rows", "from an earlier release");
    browser.wait_for_text("#computer-rows button.strong", "Renew");
    browser.click("#computer-rows button.strong");
    save_block(browser, root, FOLDER);
    run(root, "sh <block");
    browser.click("#notice-close");
    browser.wait_for_text("#computer-rows button.strong", "Open");
}

/// After a leak, the main buttons replace the keys of the job and of the sheet.
fn replace_the_keys_after_a_leak(browser: &Browser, root: &Path) {
    browser.go("access");
    crate::access::replace_cluster_key(browser);
    browser.go("overview");
    crate::access::press(browser, "guess your password", "Keep…");
    crate::file::answer(browser, "Keep password?", "#sure-go");
    browser.go("access");
    browser.wait_for_text("#s3-rows", "OLDER THAN A REVOCATION");
    browser.click("#s3-rows [aria-label^='Replace computer']");
    browser.wait_for_text("#computer-rows button.strong", "Replace the key");
    browser.click("#computer-rows button.strong");
    save_block(browser, root, FOLDER);
    run(root, "sh <block");
    browser.click("#notice-close");
    browser.wait_for_text("#computer-rows button.strong", "Recovery sheet");
    browser.click("#computer-rows button.strong");
    browser.wait_for_text("#sheet[open]", "Confirming revokes the key");
    browser.click("#sheet-confirm");
}

/// Returns the command with which the phone of the open notice uploads, and closes the notice.
fn upload_command(browser: &Browser) -> String {
    browser.wait_for_text("#notice[open]", "WebDAV");
    let shown = browser
        .run("return [...document.querySelectorAll('#notice code')].map((it) => it.textContent)");
    let [url, user, password] = [0, 1, 2].map(|it| shown[it].as_str().unwrap());
    browser.click("#notice-close");
    format!("curl --cacert $backup/authority.crt -fsu {user}:{password} -T block {url}")
}

/// A phone gets a key for its own bucket. Returns the command with which it uploads.
fn back_up_a_phone(browser: &Browser, root: &Path) -> String {
    browser.go("backups");
    browser.click("#file-phone");
    browser.wait_for_text("#form[open]", "Its name");
    browser.click("#form-go");
    let curl = upload_command(browser);
    run(
        root,
        &format!("{curl}a.jpg; ! {curl}../${{backup##*/}}/a.jpg"),
    );
    browser.wait_for_text("#computer-rows li:last-child", "Files arrive");
    curl
}

/// The exposed key of a phone is revoked once it has a new one, which *Retire* then ends.
fn replace_the_key_of_a_phone_and_retire_it(browser: &Browser, root: &Path, old: &str) {
    let phone = old.rsplit('/').nth(1).unwrap();
    browser.click(&format!("[aria-label='Replace the key: {phone}']"));
    crate::file::answer(browser, "What writes this backup?", "#sure-go");
    browser.wait_for_text("#form[open]", "phone");
    browser.click("#form-go");
    let new = upload_command(browser);
    run(root, &format!("{new}b.jpg"));
    crate::site::choose(browser, &format!("Revoke the old key: {phone}"));
    crate::file::answer(browser, "already gets uploads", "#sure-go");
    browser.wait_for_text("#verdict", "Healthy");
    run(root, &format!("{new}c.jpg; ! {old}c.jpg"));
    browser.click("[aria-label^='Retire…: phone']");
    crate::file::answer(browser, "is kept", "#sure-go");
    browser.wait_for_text("#computer-rows li:last-child", "Retired");
    run(root, &format!("! {new}d.jpg"));
}

/// Fills in the form for a new computer, and returns the sentence with the bucket's name.
fn name_another_computer(browser: &Browser) -> String {
    browser.click("#file-computer");
    browser.wait_for_text("#form[open]", "This computer is");
    browser.click("#field-computer [value='+']");
    browser.fill("#field-bucket", "Zoë’s laptop");
    browser.wait_for_text("#form .spelling", "It will be called zoes-laptop-");
    browser.text("#form .spelling")
}

/// The ring cannot know the names on a board that joins later, so even a free name gets a number.
fn assert_new_backups_get_different_names(browser: &Browser) {
    let mut names = BTreeSet::new();
    for _ in 0..3 {
        names.insert(name_another_computer(browser));
        browser.run("document.querySelector('#form').close()");
    }
    assert!(names.len() > 1, "{names:?}");
}

fn assert_second_attempt_keeps_the_bucket_and_its_key(browser: &Browser, root: &Path) {
    let [first, second] = [(); 2].map(|()| {
        let name = name_another_computer(browser);
        save_block(browser, root, FOLDER);
        browser.click("#notice-close");
        name
    });
    assert_eq!(first, second);
    browser.go("access");
    let count = "document.querySelectorAll('#s3-rows [aria-label*=zoes]').length === 2";
    browser.wait("the keys of both blocks", count);
}

#[test]
fn set_up_ends_in_a_daily_backup_that_another_user_restores_from_the_sheet() {
    exclusive(|| {
        let (boards, directory) = (
            RemoteBoard::start_ring(&["attic", "cellar"]),
            tempfile::tempdir().unwrap(),
        );
        let root = directory.path();
        fs::set_permissions(root, fs::Permissions::from_mode(0o755)).unwrap();
        crate::file::write(root, &format!("home/{FOLDER}/letter"), "Dear");
        run(root, COMPUTER);
        let browser = Browser::start_checking_certificates();
        browser.resize(800, 700);
        claim(&browser);
        next_step(&browser, "Use ");
        browser.save_form();
        browser.wait_for_text("#setup button.strong", "Notify me");
        browser.click("#setup button.plain");
        browser.wait_for_text("#setup button.strong", "Back up this computer");
        browser.wait_for_text("#verdict", "Healthy");
        browser.capture_page("start-set-up", Some(620));
        next_step(&browser, "Back up this computer");
        save_block(&browser, root, FOLDER);
        browser.run(&axe_source());
        assert_eq!(browser.run_async(AXE_VIOLATIONS), json!([]));

        let printed = run(root, "bash <block");
        let password = printed.trim().lines().last().unwrap();
        assert_eq!(password.len(), 29, "{printed}");
        browser.wait_for_text("#backup-state", "The first backup has arrived");
        browser.capture_viewport("start-backup");
        run(
            root,
            "grep 'enable --now roundel-backup-computer-.*timer' home/calls; touch home/no-systemd",
        );
        assert_backs_up_once_a_day(
            root,
            "sed -n 's/%h/$HOME/; s/^ExecStart=//p' home/.config/systemd/user/*.service",
        );
        let again = run(root, "sh <block; sh <block");
        assert!(again.trim().ends_with(password), "{again}");
        assert_eq!(run(root, "grep -c . home/jobs; find . -name hit"), "2\n");
        assert_backs_up_once_a_day(root, "tail -1 home/jobs | cut -d' ' -f6-");

        restore_from_sheet(&browser, root, password, &boards.data_dir);
        browser.wait_for_text("#setup-done", "has arrived in computer");
        browser.wait_for_text("#summary-backups", "4 B in 1 file");
        continue_on_a_mac(&browser, root, password);
        browser.go("access");
        let count = "document.querySelectorAll('#s3-rows li').length === 2";
        browser.wait("the keys of the job and the sheet", count);
        resume_after_the_loss_of_the_key(&browser, root);
        renew_an_earlier_job(&browser, root);
        let phone = back_up_a_phone(&browser, root);
        replace_the_keys_after_a_leak(&browser, root);
        replace_the_key_of_a_phone_and_retire_it(&browser, root, &phone);
        assert_no_snapshot_lacks_the_folder(root);
        assert_loss_is_noticed_without_a_report(root);
        assert_new_backups_get_different_names(&browser);
        assert_second_attempt_keeps_the_bucket_and_its_key(&browser, root);
        browser.assert_console_clean();
    });
}
