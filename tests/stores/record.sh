#!/bin/sh
# Records the data directory of a board of a release in tests/stores/COMMIT.tar.gz.
# tests/loopback/release.rs opens it, and expects exactly what is stored here.
#
# usage: tests/stores/record.sh COMMIT [PROGRAM]
#
# Without PROGRAM, it builds that commit. Add each new release to `releases`, with steps for what it
# can store. Never record a release again: its store stands for those on owners' disks.
set -eu

releases="c721e6b 9c1cefa 9736fbc 9a3e26c 59581f1 249249f"
commit=${1:?usage: tests/stores/record.sh COMMIT [PROGRAM]}
script=$(realpath "$0")
root=${script%/tests/stores/*}
program=${2:+$(realpath "$2")}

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
    exec unshare --map-root-user --net "$script" "$commit" "$program" --in-namespace
fi

# since RELEASE: succeeds if the recorded commit is that release or a later one.
since() {
    case " $releases " in *" $1 "*) ;; *) exit 2 ;; esac
    case "$1${releases#*"$1"}" in *"$commit"*) ;; *) return 1 ;; esac
}

call() {
    "$program" call "$@" >/dev/null
}

start() {
    "$program" run --interface lo --data data --cluster "release-$commit" --name attic \
        --key-file cluster.key >ready &
    board=$!
    for _ in $(seq 100); do
        if grep -qs ^ready ready; then return; fi
        sleep 0.1
    done
    exit 1
}

ip link set lo up
work=$(mktemp -d)
cd "$work"
board=
trap '[ -z "$board" ] || kill -s KILL "$board"; rm -rf "$work"' EXIT
export ROUNDEL_NODE=127.0.0.1:38400
"$program" key new cluster.key
start

for number in $(seq 100); do call put "{\"key\": \"key/$number\", \"value\": $number}"; done
call put '{"key": "Küche", "value_base64": "AAEC/w=="}'
# These fill the memtable, so that the keys above are in a table of the database.
for number in $(seq 30); do
    yes "value $number" | head -c 400000 >value
    "$program" put large @value >/dev/null
done
call put '{"key": "key/1", "value": "replaced"}'
call remove '{"key": "key/2"}'

if since 9c1cefa; then
    call put '{"key": "strong/door", "value": "open"}'
    call set_method '{"name": "double", "code": "function double(n) { return 2 * n }"}'
fi
if since 9736fbc; then
    for part in 1 2 3; do yes "part $part" | head -c 400000; done >video
    "$program" cp video ring:album/2026/video
    call put_object '{"bucket": "album", "key": "note", "text": "hello"}'
    call put_object '{"bucket": "album", "key": "removed", "text": "hello"}'
    call remove_object '{"bucket": "album", "key": "removed"}'
    call add_count '{"key": "counter", "by": 7}'
    call add_elements '{"key": "set", "elements": ["eggs"]}'
    call set_fields '{"key": "map", "fields": {"jam": 2}}'
    call make_s3_key '{"scope": "write", "name": "laptop"}'
    "$program" call create_hook '{"name": "bell", "key": "bell"}' >hook.json
fi
if since 9a3e26c; then
    call set_bucket '{"bucket": "diary"}'
    call set_history '{"bucket": "diary", "keep_s": 2592000}'
    call put_object '{"bucket": "diary", "key": "may", "text": "first"}'
    call put_object '{"bucket": "diary", "key": "may", "text": "second"}'
    call put_object '{"bucket": "diary", "key": "june", "text": "removed"}'
    call remove_object '{"bucket": "diary", "key": "june"}'
    call add_notification '{"name": "pager", "service": "webhook", "url": "http://127.0.0.1:9/"}'
fi
if since 59581f1; then
    call set_failover '{"address": "ring.example"}'
fi
if since 249249f; then
    token=$("$program" key token --name phone --scope write --expires never)
    echo signed | "$program" cp - ring:diary/july --token "$token"
fi

# As after a power cut, the last writes are only in the journal.
sed -n 's/^ready .* id=\([0-9a-f]*\).*/\1/p' ready >id
kill -s KILL "$board"
wait "$board" || board=
rm -f ready value video
tar -c --sparse --sort=name --owner=0 --group=0 -- * | gzip -9n >"$root/tests/stores/$commit.tar.gz"
