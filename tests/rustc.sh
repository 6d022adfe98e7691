#!/bin/sh
# Cargo's wrapper of rustc in ./tests/run: compiles the unit tests of a crate without optimisation,
# which would take far longer than they run. A profile cannot tell them from the crate's library.
set -eu

case "${CARGO_CRATE_NAME:-} $* " in
# Its tests simulate for longer than they compile.
"roundel_council "*) exec "$@" ;;
roundel_*" --test "*) exec "$@" -C opt-level=0 -C debug-assertions=off ;;
*) exec "$@" ;;
esac
