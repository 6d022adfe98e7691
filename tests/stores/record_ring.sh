#!/bin/sh
# Records the data directories of a ring of three, and of the one board of its site, in
# tests/stores/COMMIT-ring.tar.gz. tests/loopback/release_ring.rs opens them, and expects exactly
# what is stored here.
#
# usage: tests/stores/record_ring.sh COMMIT [PROGRAM]
#
# Without PROGRAM, it builds that commit, which must be 249249f or later. It needs jq. Never record
# a release again.
set -eu

suffix=-ring
# shellcheck source=tests/stores/recorder.sh
. "$(dirname "$0")/recorder.sh"

# The stores keep these ports, and the test's boards try them. So they are unassigned ports that
# only root may use, and nothing answers there.
port() {
    case $1 in attic) echo 4 ;; barn) echo 6 ;; cellar) echo 8 ;; aunt) echo 10 ;; esac
}

# on BOARD: chooses the board of the following commands.
on() {
    ROUNDEL_NODE=127.0.0.1:$(port "$1")
    export ROUNDEL_NODE
}

# retry COMMAND...: repeats the command until it succeeds, for about two minutes.
retry() {
    for _ in $(seq 240); do
        if "$@"; then return; fi
        sleep 0.5
    done
    echo "timed out: $*" >&2
    exit 1
}

# holds FILTER METHOD [PARAMS]: succeeds if jq's filter is true for the result of the call.
holds() {
    filter=$1
    shift
    [ "$("$program" call --json "$@" | jq "$filter")" = true ]
}

# start BOARD RING
start() {
    printf 'tombstone_age_s = 30\nsite_port = %s\n' "$(($(port "$1") + 220))" >"$1.toml"
    "$program" run --interface lo --data "$1" --name "$1" --port "$(port "$1")" --config "$1.toml" \
        --cluster "$2-$commit" --key-file "$2.key" >"$1.ready" &
    echo $! >"$1.pid"
    retry grep -qs ^ready "$1.ready"
    sed -n 's/^ready .* id=\([0-9a-f]*\).*/\1/p' "$1.ready" >"$1.id"
}

# cut_power BOARD...
cut_power() {
    for board in "$@"; do kill -s STOP "$(cat "$board.pid")"; done
    for board in "$@"; do
        kill -s KILL "$(cat "$board.pid")"
        wait "$(cat "$board.pid")" || rm "$board.pid" "$board.ready" "$board.toml"
    done
}

# wait_for_boards COUNT: waits until so many boards are online members.
wait_for_boards() {
    retry holds ".cluster.settled and
        ([.cluster.nodes[] | select(.state == \"active\" and .alive)] | length == $1)" \
        get_cluster_state
}

# put_file BUCKET/KEY LINE: stores a file that is too large to be kept inside its record.
put_file() {
    yes "$2" | head -c 400000 | "$program" cp - "ring:$1"
}

# A board opens the port for sites after it has dropped its capabilities.
echo 0 >/proc/sys/net/ipv4/ip_unprivileged_port_start
work=$(mktemp -d)
cd "$work"
trap 'cat ./*.pid 2>/dev/null | xargs -r kill -s KILL; rm -rf "$work"' EXIT
"$program" key new home.key
"$program" key new aunt.key
for board in attic barn cellar; do start $board home; done
start aunt aunt
on attic
wait_for_boards 3

# Records that are set aside: the ring removes them while cellar is no member, and collects their
# tombstones. So cellar returns with records that the others have received, and now lack.
for number in 1 2 3; do
    call put "{\"key\": \"aside/$number\", \"value\": $number, \"consistency\": \"all\"}"
done
put_file album/aside aside
on cellar
retry holds .safe_to_unplug get_node_stats
"$program" check --now
cut_power cellar
on attic
wait_for_boards 2
retry call remove_node "{\"node\": \"$(cat cellar.id)\"}"
for number in 1 2 3; do retry call remove "{\"key\": \"aside/$number\"}"; done
call remove_object '{"bucket": "album", "key": "aside"}'
for board in attic barn; do
    on $board
    retry holds '.tombstones == 0' get_node_stats
done
start cellar home
on cellar
wait_for_boards 3
retry holds '.records | length == 4' check_data '{"action": "aside"}'
retry holds 'any(.boards[]; .kept)' get_data_state

# What all three boards have.
on attic
for number in $(seq 20); do retry call put "{\"key\": \"key/$number\", \"value\": $number}"; done
retry call put '{"key": "strong/door", "value": "open"}'
call set_label "{\"label\": \"In the barn\", \"node\": \"$(cat barn.id)\"}"
call set_bucket '{"bucket": "diary"}'
call set_history '{"bucket": "diary", "keep_s": 2592000}'
call put_object '{"bucket": "diary", "key": "may", "text": "first"}'
call put_object '{"bucket": "diary", "key": "may", "text": "second"}'
call put_object '{"bucket": "diary", "key": "june", "text": "removed"}'
call remove_object '{"bucket": "diary", "key": "june"}'
call add_notification '{"name": "pager", "service": "webhook", "url": "http://127.0.0.1:9/"}'
call make_s3_key '{"scope": "write", "name": "desktop", "bucket": "desktop"}'
report_backup desktop
"$program" check --now
"$program" call --json get_data_state >data_state.json

# A site, and a council with it.
on aunt
invitation=$("$program" site invite home --reach 127.0.0.1:230 --as aunt)
on attic
retry "$program" site add "$invitation"
call set_site '{"name": "aunt", "allow": "read", "share": "diary", "rate_kib": 777}'
"$program" call --json found_council '{"as": "home"}' | jq -r .id >council.id
on aunt
retry call set_copy '{"site": "home", "share": "diary", "max_bytes": 10000000}'
retry call get_object '{"bucket": "home.diary", "key": "may"}'
retry call join_council "{\"site\": \"home\", \"id\": \"$(cat council.id)\"}"
on attic
retry call move_council '{"admit": "aunt"}'
retry call put_entry '{"key": "charger/friday", "value": "home"}'
retry call put_entry '{"key": "charger/removed", "value": "home"}'
retry call remove_entry '{"key": "charger/removed"}'
on aunt
retry call put_entry '{"key": "charger/sunday", "value": "aunt"}'
on attic
retry call get_entry '{"key": "charger/sunday"}'

# Writes that cellar has missed.
cut_power cellar
wait_for_boards 2
for number in $(seq 20); do retry call put "{\"key\": \"missed/$number\", \"value\": $number}"; done
call remove '{"key": "key/2"}'
retry call put '{"key": "strong/missed", "value": true}'
put_file album/missed missed

cut_power attic barn aunt
pack
