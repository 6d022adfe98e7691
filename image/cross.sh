#!/bin/sh
# Builds the static binary of one architecture, without a container: the standard library from
# source, and zig as the linker.
set -eu

usage() {
    cat <<'TEXT'
usage: image/cross.sh ARCHITECTURE [--check | --test]
       image/cross.sh --tools | --missing

Compiles roundel as a static binary and prints its path.

  ARCHITECTURE  aarch64, armv7 or x86_64
  --check       only check that the program compiles
  --test        build each crate's unit tests and the scenario tests instead of the program
  --tools       install the missing build tools and exit
  --missing     print the missing build tools, after the place of their installation, and exit

Missing tools are installed automatically: the component rust-src with rustup, and cargo-zigbuild, ziglang
and libclang from PyPI, in target/cross/venv. If you have Docker,
`cross build --profile board --target TRIPLE` is an alternative; see Cross.toml.
TEXT
}

fail() {
    echo "image/cross.sh: $1" >&2
    exit "${2:-1}"
}

cd "$(dirname "$0")/.."
case ${1:-} in
aarch64 | arm64) triple=aarch64-unknown-linux-musl ;;
armv7 | armhf) triple=armv7-unknown-linux-musleabihf ;;
x86_64 | amd64) triple=x86_64-unknown-linux-musl ;;
--tools | --missing) triple= ;;
--help | -h) usage && exit 0 ;;
*) usage >&2 && exit 2 ;;
esac
tests=
case ${2:-} in
'' | --check) ;;
--test) tests=yes ;;
*) usage >&2 && exit 2 ;;
esac

sysroot=$(rustc --print sysroot) ||
    fail "rustc is missing; install Rust with rustup, or keep your PATH: sudo -E env \"PATH=\$PATH\" COMMAND"
lacks_source() {
    ! [ -d "$sysroot/lib/rustlib/src/rust/library" ]
}
# What compiles and links is a part of what comes out: other versions make another binary.
tools="cargo-zigbuild==0.25.1 ziglang==0.17.1 libclang==18.1.1"
venv=$PWD/target/cross/venv
lacks_tools() {
    [ "$(cat "$venv/tools" 2>/dev/null)" != "$tools" ]
}
if [ "$1" = --missing ]; then
    absent=
    ! lacks_source || absent=" rustup's rust-src"
    ! lacks_tools || absent="$absent $tools"
    [ -z "$absent" ] || echo "cross$absent"
    exit 0
fi

! lacks_source || rustup component add rust-src >&2 ||
    fail "cannot install the standard library's source; see rustup's error above"
if lacks_tools; then
    mkdir -p target/cross
    python3 -m venv "$venv" || fail "cannot create a Python virtual environment; install python3-venv"
    # shellcheck disable=SC2086
    "$venv/bin/pip" install --quiet $tools >&2 ||
        fail "cannot install the build tools from PyPI; see pip's error above"
    echo "$tools" >"$venv/tools"
fi
[ -n "$triple" ] || exit 0
packages=$("$venv/bin/python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')

export PATH="$sysroot/bin:/usr/bin:$venv/bin:/bin:/usr/sbin:/sbin"
# The settings that `cross` uses too. Those of the target come last, and take precedence.
while read -r setting; do
    export "$setting"
done <<SETTINGS
$(awk -F '"' -v own="[target.$triple.env]" '
    /^\[/ { applies = $0 == "[build.env]" || $0 == own }
    applies && /^ *"/ { print $2 }
' Cross.toml)
SETTINGS
export CARGO_ZIGBUILD_ZIG_PATH="$packages/ziglang/zig"
export LIBCLANG_PATH="$packages/clang/native"
# The engine's bindings for 32-bit ARM are made here. zig names its headers relative to this directory,
# and libclang looks for them from another.
headers=
for part in include libc/include/arm-linux-musl libc/include/generic-musl libc/include/any-linux-any; do
    headers="$headers -isystem $packages/ziglang/lib/$part"
done
export BINDGEN_EXTRA_CLANG_ARGS="$headers"
# zig brings the start files of musl. Paths of this machine do not belong into what is flashed.
export RUSTFLAGS="$RUSTFLAGS -C link-self-contained=no --remap-path-prefix=$PWD=roundel \
--remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}=cargo --remap-path-prefix=$sysroot=rust"
export CARGO_TARGET_DIR="$PWD/target/cross"
# A test run has programs unwind; what is flashed is as Cargo.toml says.
unset RUSTUP_TOOLCHAIN CARGO CARGO_PROFILE_RELEASE_PANIC
# `cargo test` sets these, and a crate that watches them would be built anew, with all that links it.
for name in $(env | sed -n 's/^\(CARGO_\(PKG\|MANIFEST\)_[A-Z_]*\)=.*/\1/p'); do
    unset "$name"
done
# One time for every commit: C sources are built anew when it changes, and all that links them.
export SOURCE_DATE_EPOCH=1

options="--locked --target $triple --profile board"
if [ "${2:-}" = --check ]; then
    # Build scripts still compile their C sources.
    export CFLAGS=-O0 CARGO_TARGET_DIR="$PWD/target/cross/check"
    export ZIG="$CARGO_ZIGBUILD_ZIG_PATH" CARGO_ZIGBUILD_ZIG_PATH="$PWD/image/lib/zig_check.sh"
    # Otherwise the macros and build scripts would be optimised too.
    cargo-zigbuild check $options --config 'profile.board.package."*".opt-level=0' --bin roundel
elif [ -n "$tests" ]; then
    # Tests unwind; and they are not flashed, so what takes longest is left out.
    export CARGO_PROFILE_BOARD_LTO=off CARGO_PROFILE_BOARD_CODEGEN_UNITS=16
    export CARGO_PROFILE_BOARD_PANIC=unwind CARGO_TARGET_DIR="$PWD/target/cross/test"
    export CARGO_UNSTABLE_BUILD_STD=std,panic_unwind,test RUSTFLAGS="$RUSTFLAGS -C force-unwind-tables=yes"
    unset CARGO_UNSTABLE_BUILD_STD_FEATURES CFLAGS
    cargo-zigbuild test $options --workspace --lib --test scenario --no-run \
        --message-format json-render-diagnostics |
        sed -n 's/.*"executable":"\([^"]*\)".*/\1/p'
else
    export RUSTC_WRAPPER="$PWD/image/pgo/rustc.sh"
    if [ -n "${PROFILER_RUNTIME:-}" ]; then
        # For image/pgo/record.sh.
        export CARGO_TARGET_DIR="$PWD/target/cross/instrumented" CARGO_PROFILE_BOARD_LTO=off
        RUSTFLAGS="$RUSTFLAGS -C profile-generate -Z no-profiler-runtime"
    else
        # Cargo compiles everything again when this path changes.
        profile=$PWD/target/cross/pgo-$(cat image/pgo/*.xz image/pgo/rustc.sh | sha256sum | cut -c -16)
        if ! [ -d "$profile" ]; then
            unpacked=$(mktemp -d "$profile.XXXXXX")
            xz -dc image/pgo/profile.xz >"$unpacked/profile"
            xz -dc image/pgo/hot.xz >"$unpacked/hot"
            mv "$unpacked" "$profile"
        fi
        export HOT_FUNCTIONS="$profile/hot" RUSTFLAGS="$RUSTFLAGS -C profile-use=$profile/profile"
    fi
    # Cold code inlines only what makes it smaller.
    set -- -- -C llvm-args=-inline-cold-callsite-threshold=0 -C llvm-args=-inlinecold-threshold=0
    # zig links to a fixed address, so x86-64 can use its shorter instructions with absolute addresses.
    [ "${triple%%-*}" != x86_64 ] || set -- "$@" -C relocation-model=static
    cargo-zigbuild rustc $options --bin roundel "$@" >&2
    echo "${CARGO_TARGET_DIR#"$PWD/"}/$triple/board/roundel"
fi
