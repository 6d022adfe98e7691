#!/bin/sh
# Packs the static binary of one architecture, its manual pages and completions, and the manual.
set -eu

usage() {
    cat <<'TEXT'
usage: image/archive.sh ARCHITECTURE [--binary FILE] [--out DIR]

Builds DIR/roundel-VERSION-ARCHITECTURE.tar.gz and prints its path. The archive contains bin/roundel
and, in share/, the manual pages, shell completions and documentation. Unpack it in /usr/local or any
other directory.

  ARCHITECTURE  x86_64, aarch64 or armv7
  --binary      use this static binary instead of compiling one with image/cross.sh
  --out         the output directory (default: target/image)
TEXT
}

cd "$(dirname "$0")/.."
case ${1:-} in
x86_64) emulator=qemu-x86_64 ;;
aarch64) emulator=qemu-aarch64 ;;
armv7) emulator=qemu-arm ;;
--help | -h) usage && exit 0 ;;
*) usage >&2 && exit 2 ;;
esac
architecture=$1
[ "$architecture" != "$(uname -m)" ] || emulator=
shift
binary=
out=target/image
while [ $# -gt 0 ]; do
    case $1 in
    --binary) binary=${2:?--binary needs a file} ;;
    --out) out=${2:?--out needs a directory} ;;
    *) usage >&2 && exit 2 ;;
    esac
    shift 2
done
[ -n "$binary" ] || binary=$(image/cross.sh "$architecture")
[ -z "$emulator" ] || command -v $emulator >/dev/null || {
    echo "image/archive.sh: $emulator is missing; install the package qemu-user" >&2
    exit 1
}

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -1)
name=roundel-$version-$architecture
umask 022
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
install -D -m 755 "$binary" "$tree/bin/roundel"
share=$tree/share
mkdir -p "$share/man/man1" "$share/bash-completion/completions" "$share/zsh/site-functions" \
    "$share/fish/vendor_completions.d" "$share/doc/roundel"
day=$(git log -1 --format=%cs)
$emulator "$binary" man --out "$share/man/man1" --date "$day" 2>/dev/null
$emulator "$binary" completions bash >"$share/bash-completion/completions/roundel"
$emulator "$binary" completions zsh >"$share/zsh/site-functions/_roundel"
$emulator "$binary" completions fish >"$share/fish/vendor_completions.d/roundel.fish"
cp -r README.md CHANGELOG.md LICENSE LICENSE-MIT LICENSE-APACHE docs "$share/doc/roundel/"
mkdir -p "$out"
tar -C "$tree" --owner 0 --group 0 --sort name --mtime "$day" -czf "$out/$name.tar.gz" bin share
echo "$out/$name.tar.gz"
