#!/bin/bash
# Runs the case of routers, cables and clocks that the arguments name. `mod.rs` lists them.
set -eEu
trap 'echo "failed in line $LINENO of ${FUNCNAME[*]}: $BASH_COMMAND" >&2' ERR
trap '[ $? = 0 ] || describe_boards || true' EXIT
# shellcheck source=tests/disk/pi/home.sh
. "$(dirname "$0")/home.sh"

openwrt=(dnsmasq --dhcp-authoritative)
unset "${!AWS_@}"
export RESTIC_PASSWORD=secret RCLONE_S3_PROVIDER=Other RCLONE_S3_ENV_AUTH=true

fails() {
    if "$@"; then return 1; fi
}

# has_address BOARD PATTERN
has_address() {
    on "$1" nodes --failover | tee /dev/stderr | grep -E "Address +$2"
}

is_well() {
    local board
    for board in [1-9]; do says "$board" 'Safe to unplug +yes($|, but strong)' && says "$board" 'Problems +none' || return 1; done
    [ "$(holders | wc -l)" = 1 ]
}

lists() {
    curl -fsS -m 1 -u "${AWS_ACCESS_KEY_ID:?}:${AWS_SECRET_ACCESS_KEY:?}" -X PROPFIND \
        -H 'Depth: 1' "${AWS_ENDPOINT_URL:?}/dav/backup/" | grep -q config
}

# set_up BOARDS SERVER [OPTION...]: starts new boards together, and sets up the laptop's backups.
set_up() {
    local board
    start_router "${@:2}"
    for board in $(seq "$1"); do unpack "$board" && power_on "$board"; done
    eventually has_address 1 10.77.0.252
    fails grep -s link-local [1-9]/dev/kmsg
    eventually is_well
    eval "$(on "$(holders)" key s3 2>/dev/null)"
    export RESTIC_REPOSITORY=s3:$AWS_ENDPOINT_URL/backup RCLONE_S3_ENDPOINT=$AWS_ENDPOINT_URL
    mkdir papers
    restic init
    eventually is_well
}

# Adds a paper, and backs up and restores all of them at the address of the first day.
back_up() {
    head -c 300000 /dev/urandom >"papers/$SECONDS"
    restic backup papers
    rm -rf restored
    restic --no-cache restore latest --target restored
    diff -r papers restored/papers
}

has_new_leases() {
    [ "$(grep -c 'ACK' router.log)" -ge 2 ]
}

# restart SERVER [OPTION...]: the router is also the switch.
restart() {
    set_up 2 "$@"
    own_addresses >before
    stop_router && cable 1 down && cable 2 down && sleep 10
    : >router.log
    start_router "$@" && cable 1 up && cable 2 up
    eventually has_new_leases
    eventually is_well
    own_addresses | diff before -
    back_up
    cut_power "$(holders)"
    PATIENCE_S=30 eventually lists
}

openwrt_restarts() { restart "${openwrt[@]}"; }
dnsmasq_restarts() { restart dnsmasq; }
router_that_ignores_client_ids_restarts() { restart dnsmasq --dhcp-ignore-clid; }
router_with_reservations_restarts() { restart dnsmasq --dhcp-host=02:00:00:00:00:0{1\,10.77.0.11,2\,10.77.0.12}; }
udhcpd_restarts() { restart udhcpd; }
isc_dhcpd_restarts() { restart dhcpd; }

# Uses the token and the link of its caller.
use_both() {
    curl --fail-with-body -sS -H "Authorization: Bearer $token" "$AWS_ENDPOINT_URL/files/backup/config" &&
        curl --fail-with-body -sS "$AWS_ENDPOINT_URL$link"
}

late_router_fails_no_call_and_backups_need_no_time() {
    local end token link
    set_up 2 "${openwrt[@]}"
    token=$(on 1 call create_token '{"name": "tv", "scope": "write", "ttl_s": 86400}' | jq -r .token)
    link=$(on 1 call share_object '["backup", "config"]' | jq -r .url)
    eventually use_both
    stop_router && internet off && cut_power 1 2400 && cut_power 2 4000
    power_on 1 && power_on 2
    eventually says 1 'Safe to unplug +yes'
    says 1 'The router is missing'
    fails on 1 nodes --address 169.254.9.9
    start_router "${openwrt[@]}"
    for ((end = SECONDS + 25; SECONDS < end; )); do on 1 put a 1 && on 2 put b 2 || return 1; sleep 0.1; done >/dev/null
    eventually is_well
    back_up
    fails use_both
    curl -s "$AWS_ENDPOINT_URL$link" | grep 'does not know the time'
    eventually says $((3 - $(holders))) 'do not know the time'
    touch "$((3 - $(holders)))/dev/internet"
    eventually use_both
    eventually is_well
    back_up
}

address_changes_only_for_another_device_or_network() {
    set_up 2 "${openwrt[@]}"
    ip -n router addr add 10.77.0.252/32 dev eth0
    eventually says 1 'changed from 10.77.0.252 to 10.77.0.251'
    on 1 nodes --address 10.77.0.100
    eventually says 1 'another device has it'
    on 1 nodes --address auto
    eventually says 1 'changed from 10.77.0.100 to 10.77.0.251'
    on 1 nodes --address 10.77.0.9
    on 1 nodes --address auto | grep 10.77.0.9
    eventually is_well
    for NET in 192.168.7 10.77.0; do
        stop_router && cable 1 down && cable 2 down
        start_router "${openwrt[@]}" && cable 1 up && cable 2 up
        eventually says 1 "changed from .* to $NET"
    done
    eventually curl -fsS -m 1 10.77.0.9:38400/description.xml
}

board_declines_a_lease_that_is_in_use() {
    set_up 2 udhcpd
    own_addresses | head -n 1 >taken
    stop_router && cut_power 1
    ip addr add "$(cat taken)" dev lan
    start_router udhcpd && power_on 1
    eventually is_well
    own_addresses | fails grep -xFf taken
}

# loose_cable BOARDS
loose_cable() {
    local loose round other
    set_up "$1" "${openwrt[@]}"
    loose=$(holders)
    for round in 1 2 3 4 5; do
        cable "$loose" down && sleep 12 && cable "$loose" up
        other=${other:-$(holders | grep -v "$loose")}
        eventually says "$other" 'Safe to unplug +yes'
        for _ in 1 2 3 4 5; do
            echo "round $round"
            holders | diff - <(echo "$other")
            lists
            sleep 1
        done
    done
    says "$other" "pi$loose .*keeps dropping out"
    fails says "$other" "pi$other .*keeps dropping out"
    says "$loose" "pi$loose .*keeps dropping out"
}

loose_cable_of_two_costs_one_move() { loose_cable 2; }
loose_cable_of_three_costs_one_move() { loose_cable 3; }

router_that_answers_only_arp_allows_failover() {
    local dead
    set_up 2 "${openwrt[@]}"
    ip -n router link set eth0 down
    eventually says 1 'The router does not answer'
    says 1 'yes, but backups stop'
    ip netns exec router nft 'add table ip t; add chain ip t c { type filter hook input priority 0; policy drop; }
        add rule ip t c udp dport 67 accept'
    ip -n router link set eth0 up
    eventually is_well
    dead=$(holders)
    cut_power "$dead"
    PATIENCE_S=30 eventually lists
}

is_catching_up() {
    on 2 call list_items '{"prefix": "last"}' | grep -q last
}

board_that_was_catching_up_takes_no_backup_that_cannot_be_restored() {
    set_up 2 "${openwrt[@]}"
    back_up
    cut_power 2
    eventually lists
    head -c 9000000 /dev/urandom >papers/film
    back_up
    rclone copy papers :s3:photos
    on 1 put last 1
    tc qdisc add dev pi2 root tbf rate 1mbit burst 16k latency 50ms
    power_on 2
    eventually is_catching_up
    sleep 3
    cut_power 1
    tc qdisc del dev pi2 root
    eventually says 2 'Backups have stopped'
    on 2 nodes --carry-on --yes 2>&1 | tee /dev/stderr | grep photos/film
    says 2 'only on a board that is offline'
    says 2 'restic are refused'
    eventually lists
    fails on 2 cp -r ring:photos back
    rclone copy papers :s3:photos
    rclone check --download papers :s3:photos
    fails timeout -s INT 20 restic backup papers
    restic unlock --remove-all
    restic rebuild-index
    PATIENCE_S=20 eventually fails says 2 'restic are refused'
    # restic warns of the files that it stores again.
    restic backup papers || [ $? = 3 ]
    back_up
    power_on 1
    eventually says 2 'Safe to unplug +yes'
    restic check --read-data
}

# blackouts BOARDS SEED: one each month, after which everything returns in any order.
blackouts() {
    local month board parts at servers=("${openwrt[*]}" udhcpd dhcpd) server
    read -ra server <<<"${servers[$2 % 3]}"
    set_up "$1" "${server[@]}"
    RANDOM=$2
    for month in $(seq 12); do
        stop_router && internet off
        for board in [1-9]; do cut_power "$board" $((RANDOM * 4)); done
        parts=([1-9] router internet)
        while [ ${#parts[@]} -gt 0 ]; do
            at=$((RANDOM % ${#parts[@]}))
            echo "month $month: ${parts[at]}"
            case ${parts[at]} in
            router) start_router "${server[@]}" ;;
            # It may stay away for the night.
            internet) ((RANDOM % 2)) || internet on ;;
            *) power_on "${parts[at]}" ;;
            esac
            parts=("${parts[@]:0:at}" "${parts[@]:at+1}")
            sleep $((RANDOM % 3 ? 0 : 25))
        done
        eventually is_well
        back_up
    done
    restic check --read-data
}

"$@"
