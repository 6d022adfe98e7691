//! History and versioning, with boto3, rclone and the owner's commands.

use super::site::Site;

#[test]
fn boto3_and_rclone_read_old_versions_and_the_owner_undoes_their_deletions() {
    let lab = Site::lab("s3-history");
    let site = Site::start(&lab, "");
    let run = |commands: &str| {
        let fails = "fails() { text=$1; shift; \"$@\" >error 2>&1 </dev/null && exit 1; \
                     grep -F -e \"$text\" error || { cat error; exit 1; }; }";
        site.run(&format!(
            "export ROUNDEL_KEY_FILE=cluster.key TZ=UTC\n{fails}\n{commands}"
        ))
    };
    run(
        r#"check versioning history_alone_is_invisible versions_are_read_listed_copied_and_deleted \
            suspension_replaces_only_the_null_version concurrent_writers_lose_no_version
        rclone config create nas s3 provider=Other env_auth=true endpoint="$AWS_ENDPOINT_URL"
        echo one | rclone rcat nas:papers/d/e
        sleep 1; date +%FT%T.%3NZ >then; sleep 1
        echo two | rclone rcat nas:papers/d/e
        test "$(rclone cat --s3-version-at "$(cat then)" nas:papers/d)" = one
        test "$(rclone lsf --s3-versions nas:papers/d | wc -l)" = 2
        rclone copy --s3-version-at "$(cat then)" nas:papers earlier
        check versioning key_deletes_all_versions_and_the_bucket"#,
    );
    run(r#"roundel ls --removed ring:papers | grep d/e
        roundel cp -r --as-of "$(cat then)" ring:papers copied
        diff -r earlier copied
        id=$(roundel ls --versions ring:papers/d/e | head -1 | cut -f3)
        roundel cp --version-id "$id" ring:papers/d/e two
        test "$(cat two)" = two

        fails 'in the future' roundel undo ring:papers --as-of 2099-01-01 --yes
        fails '--partial' roundel ls ring:papers --as-of 3d
        fails '2026-' roundel undo ring:papers --as-of 03/04 --yes
        fails '--yes' roundel undo ring:papers --as-of "$(cat then)"
        test -z "$(rclone lsf nas:)"
        roundel undo ring:papers --as-of "$(cat then)" --yes | grep 'brought back 4 removed files'
        rclone check --download earlier nas:papers

        roundel history ring:papers --now | grep 'old versions'
        roundel status | grep 'removed and replaced files take'
        roundel history ring:papers --purge --yes | grep '0 old versions'
        rclone check --download earlier nas:papers"#);
}
