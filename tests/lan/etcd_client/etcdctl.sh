#!/bin/sh
# Debian's etcdctl with all three boards as endpoints. mod.rs describes the environment.
set -eu

export ETCDCTL_ENDPOINTS="$LEADER,$FOLLOWERS" ETCDCTL_DIAL_TIMEOUT=20s ETCDCTL_COMMAND_TIMEOUT=20s
[ -z "${TOKEN:-}" ] || export ETCDCTL_CACERT="$CERTIFICATES" ETCDCTL_USER="anyone:$TOKEN"

fail() {
    echo "$*" >&2
    exit 1
}

# prints TEXT COMMAND...: the command's output, joined into one line, must be the text.
prints() {
    expected=$1
    shift
    found=$("$@" | xargs)
    [ "$found" = "$expected" ] || { echo "$*: expected '$expected', found '$found'" >&2 && false; }
}

eventually() {
    deadline=$(($(date +%s) + 60))
    until "$@" 2>attempt; do
        [ "$(date +%s)" -lt $deadline ] || fail "timed out: $*: $(cat attempt)"
        sleep 0.2
    done
}

# swap OLD NEW: a transaction that is safe to repeat.
swap() {
    printf 'value("ctl/a") = "%s"\n\nput ctl/a %s\n\nget ctl/a\n\n' "$1" "$2" | etcdctl txn
}

count() {
    etcdctl get --prefix --keys-only "$1" | grep -c .
}

renewed_since() {
    [ "$(wc -l <renewals)" -gt "$1" ]
}

# This command sends a whole URL as `:authority`, which is not valid HTTP/2.
etcdctl endpoint status >boards
prints 3 grep -c . boards

revision=$(etcdctl put ctl/a 1 -w fields | sed -n 's/^"Revision" : //p')
etcdctl watch --prefix ctl/ --rev "$revision" >events &
started=$!
prints "SUCCESS OK" swap 1 2
prints "FAILURE ctl/a 2" swap 1 9
prints "ctl/a 1" etcdctl get ctl/a --rev "$revision"

lease=$(etcdctl lease grant 12 | cut -d ' ' -f 2)
etcdctl lease keep-alive "$lease" >renewals &
started="$started $!"
prints OK etcdctl put ctl/leased x --lease "$lease"

etcdctl lock ctl-lock --ttl 30 >holder &
holder=$!
etcdctl elect ctl-election first >winner &
first=$!
eventually grep -q ctl-lock/ holder
eventually grep -q first winner
etcdctl lock ctl-lock --ttl 30 echo second >waiter &
waiter=$!
etcdctl elect ctl-election second >successor &
started="$started $!"
eventually prints 2 count ctl-lock/
eventually prints 2 count ctl-election/
eventually prints "PUT ctl/a 1 PUT ctl/a 2 PUT ctl/leased x" cat events

echo ready
eventually test -e "$KILLED"

renewals=$(wc -l <renewals)
eventually swap 2 3
prints "ctl/a 3 ctl/leased x" etcdctl get --prefix ctl/
eventually renewed_since "$renewals"
etcdctl lease timetolive "$lease" --keys | grep -F 'attached keys([ctl/leased])'
prints "lease $lease revoked" etcdctl lease revoke "$lease"
prints 1 etcdctl del ctl/a
eventually prints \
    "PUT ctl/a 1 PUT ctl/a 2 PUT ctl/leased x PUT ctl/a 3 DELETE ctl/leased DELETE ctl/a" cat events

# The lock and the leadership pass on only when their holders resign.
prints "" cat waiter successor
kill $holder $first
wait $holder
wait $first
wait $waiter
prints second cat waiter
eventually grep -q second successor
prints 0 count ctl-lock/

# One word for each process. The keep-alive has ended with its lease.
# shellcheck disable=SC2086
kill $started 2>/dev/null || true
