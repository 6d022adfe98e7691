#!/bin/sh
# usage: check_binary.sh ARCHITECTURE FILE
# Fails unless FILE is a static executable for ARCHITECTURE. Any other file would be packaged without
# an error and then fail to start.
set -eu

fail() {
    echo "$2 $3; build one with image/cross.sh $1" >&2
    exit 2
}

case $1 in
x86_64) machine=X86-64 ;;
aarch64) machine=AArch64 ;;
armv7) machine=ARM ;;
esac
[ -r "$2" ] || fail "$@" "cannot be read"
headers=$(LC_ALL=C readelf --file-header --program-headers "$2" 2>/dev/null) || headers=
echo "$headers" | grep -q "Machine:.* $machine\$" || fail "$@" "is not an executable for $1"
if echo "$headers" | grep -q INTERP; then
    fail "$@" "is not a static executable"
fi
