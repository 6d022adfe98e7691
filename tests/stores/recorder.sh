# shellcheck shell=sh
# What record.sh and record_ring.sh share. They set `suffix`, the end of their archive's name, and
# then source this file. It finds the program of the release, and starts the script again in
# namespaces of its own.
set -eu

releases="c721e6b 9c1cefa 9736fbc 9a3e26c 59581f1 249249f 583784b"
commit=${1:?usage: $0 COMMIT [PROGRAM]}
script=$(realpath "$0")
root=${script%/tests/stores/*}
program=${2:+$(realpath "$2")}
archive=$root/tests/stores/$commit${suffix?}.tar.gz
[ ! -e "$archive" ] || { echo "$archive exists: never record a release again" >&2 && exit 1; }

if [ -z "$program" ]; then
    # Below this checkout, Cargo would take an early release for a member of its workspace.
    source=$(mktemp -d) built=$root/target/releases/$commit
    trap 'rm -rf "$source"' EXIT
    git -C "$root" archive "$commit" | tar -xC "$source"
    cargo build --locked --manifest-path "$source/Cargo.toml" --target-dir "$built"
    rm -rf "$source"
    program=$built/debug/roundel
fi
if [ "${3:-}" != --in-namespace ]; then
    exec unshare --map-root-user --net --uts "$script" "$commit" "$program" --in-namespace
fi
ip link set lo up
hostname recorder

# since RELEASE: succeeds if the recorded commit is that release or a later one.
since() {
    case " $releases " in *" $1 "*) ;; *) exit 2 ;; esac
    case "$1${releases#*"$1"}" in *"$commit"*) ;; *) return 1 ;; esac
}

call() {
    "$program" call "$@" >/dev/null
}

# Writes the current directory to the archive.
pack() {
    tar -c --sparse --sort=name --owner=0 --group=0 -- * | gzip -9n >"$archive"
}

# report_backup BUCKET: stores what identifies a repository of restic, and the report of a backup
# job whose last run was incomplete.
report_backup() {
    for file in config "keys/$(printf %064d 1)"; do
        echo restic | "$program" cp - "ring:$1/$file"
    done
    printf '%s\n' state=incomplete locked=3 good_s=1767225600 files=12 bytes=3456 "computer=$1" |
        "$program" cp - "ring:$1/roundel-report.txt"
}
