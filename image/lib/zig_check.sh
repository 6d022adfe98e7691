#!/bin/sh
# Runs $ZIG for `image/cross.sh --check`, which links nothing. The crate cc tests for Microsoft's
# compiler with the option `-?`. zig takes that for a link, and first builds its C library for a minute.
set -eu

for argument in "$@"; do
    [ "$argument" != '-?' ] || exit 1
done
exec "$ZIG" "$@"
