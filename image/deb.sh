#!/bin/sh
# Makes the Debian package of one architecture, for those who run Raspberry Pi OS or Debian.
set -eu

usage() {
    cat <<'TEXT'
usage: image/deb.sh ARCHITECTURE [--binary FILE] [--out DIR]

Builds DIR/roundel_VERSION_ARCHITECTURE.deb and prints its path. The package contains the static
binary, manual pages, shell completions, systemd units and the udev rules in udev/package.

  ARCHITECTURE  arm64, armhf or amd64
  --binary      use this static binary instead of compiling one with image/cross.sh
  --out         the output directory (default: target/image)
TEXT
}

fail() {
    echo "image/deb.sh: $1" >&2
    exit "${2:-1}"
}

cd "$(dirname "$0")/.."
architecture=
binary=
out=target/image
while [ $# -gt 0 ]; do
    case $1 in
    --help | -h) usage && exit 0 ;;
    --binary | --out)
        [ $# -ge 2 ] || fail "$1 needs a value; see image/deb.sh --help" 2
        [ "$1" = --out ] && out=$2 || binary=$2
        shift
        ;;
    arm64 | armhf | amd64) architecture=$1 ;;
    *) usage >&2 && exit 2 ;;
    esac
    shift
done
[ -n "$architecture" ] || { usage >&2 && exit 2; }
command -v dpkg-deb >/dev/null || fail "dpkg-deb is missing; install the package dpkg"
[ -n "$binary" ] || binary=$(image/cross.sh "$architecture")
[ -r "$binary" ] || fail "cannot read the binary $binary"

# Runs the binary here, whatever it was built for.
case $architecture in
"$(dpkg --print-architecture)") emulator= ;;
arm64) emulator=qemu-aarch64 ;;
armhf) emulator=qemu-arm ;;
amd64) emulator=qemu-x86_64 ;;
esac
[ -z "$emulator" ] || command -v $emulator >/dev/null ||
    fail "$emulator is missing; install the package qemu-user"
run() {
    $emulator "$binary" "$@"
}

SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH TZ=UTC LC_ALL=C
umask 022
# Nobody reads mail for it: the domain is one that cannot exist.
maintainer="the roundel developers <roundel@roundel.invalid>"
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -1)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tree=$work/package
install -D -m 755 "$binary" "$tree/usr/bin/roundel"
# The program itself has its manual pages and completions.
pages=$tree/usr/share/man/man1
mkdir -p "$pages" "$tree/usr/share/bash-completion/completions" "$tree/usr/share/zsh/vendor-completions" \
    "$tree/usr/share/fish/vendor_completions.d"
day=$(date -d "@$SOURCE_DATE_EPOCH" +%F)
run man --out "$pages" --date "$day" 2>/dev/null
gzip -9 -n "$pages"/*
run completions bash >"$tree/usr/share/bash-completion/completions/roundel"
run completions zsh >"$tree/usr/share/zsh/vendor-completions/_roundel"
run completions fish >"$tree/usr/share/fish/vendor_completions.d/roundel.fish"
units=$tree/lib/systemd/system
install -D -m 644 board/common/systemd/roundel.service "$units/roundel.service"
install -m 644 image/deb/roundel-medium@.service "$units/"
install -D -m 755 image/deb/medium "$tree/usr/lib/roundel/medium"
install -m 755 image/deb/reserve-port "$tree/usr/lib/roundel/"
# Where Avahi runs, it tells names; without it nobody reads this.
install -D -m 644 image/deb/avahi.service "$tree/etc/avahi/services/roundel.service"
mkdir -p "$tree/lib/udev/rules.d"
install -m 644 udev/package/*.rules "$tree/lib/udev/rules.d/"
doc=$tree/usr/share/doc/roundel
for file in README.md CHANGELOG.md $(find docs -type f); do
    install -D -m 644 "$file" "$doc/$file"
done
# Where Debian's tools look: who may copy it, and which version this is.
{
    echo "Copyright: the roundel developers"
    echo
    cat LICENSE
    echo
    cat LICENSE-MIT
    echo
    echo "The Apache License, Version 2.0, is in /usr/share/common-licenses/Apache-2.0."
} >"$doc/copyright"
{
    printf 'roundel (%s) stable; urgency=medium\n\n  * See CHANGELOG.md for the changes.\n\n' "$version"
    echo " -- $maintainer  $(date -R -d "@$SOURCE_DATE_EPOCH")"
} | gzip -9 -n >"$doc/changelog.gz"
install -D -m 644 board/common/boot/roundel.toml "$tree/etc/roundel/roundel.toml"
mkdir -p "$tree/DEBIAN"
printf '%s\n' /etc/roundel/roundel.toml /etc/avahi/services/roundel.service >"$tree/DEBIAN/conffiles"
for script in postinst prerm postrm; do
    install -m 755 "image/deb/$script" "$tree/DEBIAN/$script"
done
cat >"$tree/DEBIAN/control" <<CONTROL
Package: roundel
Version: $version
Architecture: $architecture
Maintainer: $maintainer
Installed-Size: $(du -sk "$tree" | cut -f1)
Section: net
Priority: optional
Suggests: iw
Description: replicated key-value store for a LAN that needs no configuration
 Machines that run roundel discover each other with SSDP, form a ring and
 replicate the values that are stored on any of them. Clients can use the
 command line, HTTP, a web browser or a UPnP control point.
CONTROL
find "$tree" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
mkdir -p "$out"
package=$out/roundel_${version}_$architecture.deb
dpkg-deb --root-owner-group -Zxz -b "$tree" "$package" >/dev/null
echo "$package"
