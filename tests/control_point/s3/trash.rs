//! Mistakes with each program that writes files, in a bucket that it has made and nobody has set.

use super::drive::script;
use super::site::Site;

#[test]
fn every_file_comes_back_after_each_program_has_removed_or_overwritten_a_folder() {
    let lab = Site::lab("s3-trash");
    let site = Site::start(&lab, "");
    site.run(&script(
        r#"mkdir good junk empty
        for n in $(seq 10); do
            head -c 70000 /dev/urandom >good/$n.jpg; head -c 70001 /dev/urandom >junk/$n.jpg
        done
        rclone config create nas s3 provider=Other env_auth=true endpoint="$AWS_ENDPOINT_URL"
        rclone config create drive webdav url="https${dav#http}" vendor=owncloud \
            user="$user" pass="$password" --obscure
        token=$(roundel key token --scope write)
        files() { curl -fsS -H "Authorization: Bearer $token" "$@"; }

        s3_copy() { rclone copy "$1" "nas:$2/2026"; }
        s3_remove() { rclone sync empty "nas:$1/2026"; }
        drive_copy() { rclone mkdir "drive:$2"; rclone copy "$1" "drive:$2/2026"; }
        drive_remove() { test "$(status -X DELETE "$dav/$1/2026/")" = 204; }
        files_copy() { files -T "$1/[1-10].jpg" "$AWS_ENDPOINT_URL/files/$2/2026/"; }
        files_remove() { files -X DELETE "$AWS_ENDPOINT_URL/files/$1/2026/[1-10].jpg"; }
        command_copy() { roundel cp -r "$1" "ring:$2/2026"; }
        command_remove() { roundel rm -r "ring:$1/2026"; }

        programs='s3 drive files command'
        for program in $programs; do
            for mistake in removed replaced; do ${program}_copy good $program-$mistake; done
        done
        sleep 1; before=$(date +%FT%T.%3NZ); sleep 1
        for program in $programs; do
            ${program}_remove $program-removed
            ${program}_copy junk $program-replaced
            for bucket in $program-removed $program-replaced; do
                rclone check good nas:$bucket/2026 2>/dev/null && exit 1
                roundel history ring:$bucket --now | grep 'for 30 days'
                roundel history ring:$bucket | grep "roundel undo ring:$bucket"
                roundel undo ring:$bucket --as-of "$before" --yes
                rclone check --download good nas:$bucket/2026
            done
        done"#,
    ));
}
