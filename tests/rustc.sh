#!/bin/sh
# Cargo's wrapper of rustc in ./tests/run: compiles test programs without optimisation, which would
# take far longer than they run. A profile cannot tell them from the library of their package.
set -eu

case "${CARGO_CRATE_NAME:-} $* " in
# These simulate for longer than they compile.
"scale "* | "scenario "* | "sim "*) exec "$@" ;;
*" --test "*) exec "$@" -C opt-level=0 -C debug-assertions=off -C overflow-checks=on ;;
# The lab starts the program thousands of times. At a fixed address, it needs no relocations.
"roundel "*" --crate-type bin "*) exec "$@" -C relocation-model=static ;;
*) exec "$@" ;;
esac
