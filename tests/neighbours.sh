#!/bin/sh
# Runs a command with larger ARP and NDP tables in the kernel, and restores their limits when it ends.
# usage: tests/neighbours.sh COMMAND...
#
# All network namespaces share these tables. Linux's default of 1,024 entries fits one LAN of 32 hosts.
# Beyond that, arbitrary pairs of hosts cannot reach each other, in every lab on the machine.
set -eu

raised=
restore() {
    for setting in $raised; do
        echo "${setting#*=}" >"${setting%=*}"
    done
}
trap restore EXIT
# A second signal must not interrupt the clean-up.
trap "trap '' HUP INT TERM; exit 130" HUP INT TERM

for table in /proc/sys/net/ipv4/neigh/default /proc/sys/net/ipv6/neigh/default; do
    for limit in gc_thresh3=32768 gc_thresh2=16384; do
        file=$table/${limit%=*} needed=${limit#*=}
        # Only the host's own namespace has these files. Small labs work regardless.
        if [ -r "$file" ] && before=$(cat "$file") && [ "$before" -ge "$needed" ]; then
            continue
        elif [ -w "$file" ] && echo "$needed" >"$file"; then
            raised="$file=$before $raised"
        else
            echo "tests/neighbours.sh: for large labs, set $file to $needed on the host" >&2
        fi
    done
done
"$@"
