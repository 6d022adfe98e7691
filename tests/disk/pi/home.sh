# A home for the boards of lab.sh: they also run the card's scripts for the network and the clock,
# behind a router at 10.77.0.1 whose leases are in memory. The laptop has the address 10.77.0.100.
# shellcheck shell=bash

# shellcheck source=tests/disk/pi/lab.sh
. "$(dirname "${BASH_SOURCE[0]}")/lab.sh"

# Only the daemon has a clock of its own, which is behind by the seconds in /dev/clock.
add_network_to_root() {
    cp /usr/lib/*/faketime/libfaketimeMT.so.1 root/lib/faketime.so
    ldd root/lib/faketime.so | grep -oP '\s\K/\S+(?= \()' | xargs cp --parents -t root
    install /dev/stdin root/sbin/rdate <<'RDATE'
#!/bin/sh
[ -e /dev/internet ] || exit 1
case $* in
*-p*) echo "rdate: adjust local clock by $(tr -d +- </dev/clock).0 seconds" ;;
*) echo +0 >/dev/clock && sleep 2 ;;
esac
RDATE
    cat >root/network.sh <<'BOOT'
mkfifo -m 622 /run/roundel/ring-address.fifo /run/roundel/router-probe.fifo
: >/run/roundel/clock-guessed
/lib/roundel/network
for script in ring-address router-probe links clock; do /lib/roundel/$script /run/roundel & done
export LD_PRELOAD=/lib/faketime.so FAKETIME_TIMESTAMP_FILE=/dev/clock FAKETIME_CACHE_DURATION=1
export FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_DISABLE_SHM=1 NO_FAKE_STAT=1
BOOT
}

# start_router SERVER [OPTION...]: its pool includes the address that the ring chooses.
start_router() {
    local net=${NET:-10.77.0} command
    ip -n router -b - <<<$'addr flush dev eth0\nlink set eth0 up\n'"addr add $net.1/24 dev eth0"
    : >leases
    case $1 in
    dnsmasq)
        command=(dnsmasq -d -C /dev/null -l leases "--dhcp-range=$net.101,$net.253,12h" "${@:2}") ;;
    udhcpd)
        printf '%s\n' "start $net.101" "end $net.253" "lease_file leases" "pidfile router.run" \
            "option subnet 255.255.255.0" "option router $net.1" >router.conf
        command=(busybox udhcpd -f router.conf) ;;
    dhcpd)
        echo "subnet $net.0 netmask 255.255.255.0 { range $net.101 $net.253; option routers $net.1; }" >router.conf
        command=("$tools/../../dhcpd/usr/sbin/dhcpd" -d -cf router.conf -lf leases --no-pid) ;;
    esac
    ip netns exec router "${command[@]}" >>router.log 2>&1 &
    router=$!
}

stop_router() {
    kill -9 "$router"
    ip -n router link set eth0 down
}

# cable BOARD up|down
cable() {
    ip link set "pi$1" "$2"
}

# internet on|off
internet() {
    local board
    for board in [1-9]; do
        if [ "$1" = on ]; then touch "$board/dev/internet"; else rm -f "$board/dev/internet"; fi
    done
}

# Prepares a board that has no address yet, and whose hardware address ends in its number.
unpack() {
    flash "$1"
    ip -n "$1" -b - <<<$'addr flush dev eth0\nlink set eth0 down\n'"link set eth0 address 02:00:00:00:00:0$1"
    echo +0 >"$1/dev/clock"
    touch "$1/dev/internet"
}

# cut_power BOARD [SECONDS]: its clock will resume that far behind.
cut_power() {
    ip -n "$1" link set eth0 down
    kill -9 "$(cat "$1/pid")"
    while [ -n "$(ip netns pids "$1")" ]; do sleep 0.1; done
    ip -n "$1" addr flush dev eth0
    ip netns exec "$1" sysctl -qw net.ipv4.icmp_echo_ignore_all=0
    echo "-${2:-0}" >"$1/dev/clock"
}

# on BOARD ARGUMENT...: runs the owner's command on a board, whatever its address is.
on() {
    ROUNDEL_NODE=127.0.0.1:38400 ip netns exec "$1" "$ROUNDEL" "${@:2}" --key cluster.key
}

own_addresses() {
    local board
    for board in [1-9]; do ip -n "$board" -4 -o addr show scope global | awk '!/:ring/ { print $4 }'; done
}

# Prints the boards that have the ring's address.
holders() {
    local board
    for board in [1-9]; do if ip -n "$board" -4 addr | grep -q :ring; then echo "$board"; fi; done
}

describe_boards() {
    local board
    for board in [1-9]; do
        ip -n "$board" -4 -b - <<<$'addr show eth0\nroute'
        on "$board" status
        inside "$board" tail -n 30 /run/log/roundel
    done
}

add_network_to_root
ip netns add router
ip link add uplink master lan up type veth peer name eth0 netns router
