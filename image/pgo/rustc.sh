#!/usr/bin/env bash
# Cargo's wrapper of rustc for the static binary. It lets one recorded profile serve every
# architecture and later commits (readme.md).
set -eu

[[ -n ${CARGO_CRATE_NAME:-} && " $* " == *" --target "* ]] || exec "$@"

# A profile finds functions by their symbols. Those contain a hash of the compiler's version and of
# Cargo's metadata, which differs with the target. The hash only has to tell crates apart.
export RUSTC_FORCE_RUSTC_VERSION=roundel
case "$CARGO_PKG_NAME $*" in
roundel*) identity=roundel ;;
*force-unstable-if-unmarked*) identity=std ;;
*) identity=$CARGO_PKG_NAME-$(grep -oE '^(0\.)*[0-9]+' <<<"$CARGO_PKG_VERSION") ;;
esac
# Inlining before the counters are placed would depend on the target too.
set -- "${@/#metadata=*/metadata=$identity}" -C symbol-mangling-version=v0 \
    -C llvm-args=-disable-preinline

# zig does not know the option with which rustc would link the profiler's runtime.
if [[ -n ${PROFILER_RUNTIME:-} && -n ${CARGO_BIN_NAME:-} ]]; then
    exec "${@/#profile-generate/link-arg=$PROFILER_RUNTIME}"
fi
[[ -n ${HOT_FUNCTIONS:-} ]] || exec "$@"

# Crates are optimised for size, except for their hot functions. The counts are absolute, because the
# loops over the bytes of files would outweigh all else.
options=$(mktemp)
trap 'rm "$options"' EXIT
{
    echo -profile-summary-hot-count=40000
    echo -profile-summary-cold-count=200
    echo -pgso-cold-code-only
    echo -no-pgo-warn-mismatch
    # LLVM compares each function with each name, so it gets only those that mention this crate.
    LC_ALL=C awk -v crate="_${#CARGO_CRATE_NAME}$CARGO_CRATE_NAME" 'index($0, crate) || !/^_R/ {
        print "-force-remove-attribute=" $0
    }' "$HOT_FUNCTIONS"
} | sed 's/^/-Cllvm-args=/' >"$options"
"$@" "@$options"
