#!/bin/sh
# Records the data directory of a board of a release in tests/stores/COMMIT.tar.gz.
# tests/loopback/release.rs opens it, and expects exactly what is stored here.
#
# usage: tests/stores/record.sh COMMIT [PROGRAM]
#
# Without PROGRAM, it builds that commit. Add each new release to `releases` in recorder.sh, and
# here the steps for what it can store. Never record a release again: its store stands for those on
# owners' disks.
set -eu

suffix=
# shellcheck source=tests/stores/recorder.sh
. "$(dirname "$0")/recorder.sh"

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
if since 583784b; then
    for bucket in desktop old-laptop; do
        call make_s3_key "{\"scope\": \"write\", \"name\": \"$bucket\", \"bucket\": \"$bucket\"}"
        report_backup "$bucket"
    done
    call confirm_sheet '{"bucket": "desktop"}'
    call retire_backup '{"bucket": "old-laptop"}'
fi

# As after a power cut, the last writes are only in the journal.
sed -n 's/^ready .* id=\([0-9a-f]*\).*/\1/p' ready >id
kill -s KILL "$board"
wait "$board" || board=
rm -f ready value video
pack
