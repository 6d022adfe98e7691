#!/bin/sh
# The only way to an image: what an owner flashes.
set -eu

usage() {
    cat <<'TEXT'
usage: image/build.sh BOARD [--key new|FILE|none] [--hostname H] [--wifi SSID:PSK-FILE]
                      [--country CC] [--sign new|FILE] [--kernel VERSION] [--binary FILE]
                      [--publisher PUBLIC.pem] [--out DIR] [--lagging-archive]

Builds the SD card image DIR/roundel-BOARD-VERSION.img.zst, with its block map (.bmap), software bill
of materials (.sbom.json) and SHA256SUMS. With --sign, also builds the .update for `roundel update`.

  BOARD       one of the boards listed below, such as rpi4 or raspberrypi/rpi4
  --key       the cluster key to put on the boot partition: an existing FILE, or 'new' to create one
              next to the image. With 'none' (the default), the boards pair automatically
  --hostname  the board's name (default: derived from its hardware address)
  --wifi      fill in wifi.conf: the network's name, and a file whose first line is the password
  --country   with --wifi, the country whose radio regulations apply, such as DE (default: only the
              channels that are allowed worldwide)
  --sign      the private key that signs updates: an existing FILE, or 'new' to create one next to the
              image. Its public key is built into the image. Without --sign, a board accepts updates
              only after it has adopted update.pub from its boot partition
  --publisher the public P-256 key of the release's publisher, installed as /etc/roundel/publisher.pub
  --kernel    use this kernel, such as 6.1.0-58-arm64, instead of Debian's newest. An update must be
              built for the kernel on the SD card. If Debian no longer has that kernel, it is taken
              from target/image/packages, where earlier builds cached it
  --binary    use this static binary instead of compiling one with image/cross.sh
  --out       the output directory (default: target/image)
  --lagging-archive
              accept an outdated Debian mirror: allow an expired index, and skip the security suite if
              its index is damaged. Signatures and checksums are still verified, but the image may lack
              security fixes. The .sbom.json records that this option was used

Root is needed only to install missing tools. Two builds of the same commit from the same packages are
identical, except for signatures and the keys from '--key new' and '--sign new'.
TEXT
    echo
    boards
}

boards() {
    echo "boards:"
    for meta in board/*/*/meta; do
        directory=${meta%/meta}
        printf '  %-24s %s\n' "${directory#board/}" "$(sed -n 's/^TITLE="\(.*\)"/\1/p' "$meta")"
    done
}

fail() {
    echo "image/build.sh: $1" >&2
    exit "${2:-1}"
}

cd "$(dirname "$0")/.."
top=$PWD
board=
key=none
hostname=
wifi=
country=
sign=
publisher=
pinned=
binary=
out=target/image
lagging=
value() {
    [ $# -ge 2 ] || fail "$1 needs a value; see image/build.sh --help" 2
}
while [ $# -gt 0 ]; do
    case $1 in
    --help | -h) usage && exit 0 ;;
    --key) value "$@" && key=$2 && shift ;;
    --hostname) value "$@" && hostname=$2 && shift ;;
    --wifi) value "$@" && wifi=$2 && shift ;;
    --country) value "$@" && country=$2 && shift ;;
    --sign) value "$@" && sign=$2 && shift ;;
    --publisher) value "$@" && publisher=$2 && shift ;;
    --kernel) value "$@" && pinned=$2 && shift ;;
    --binary) value "$@" && binary=$2 && shift ;;
    --out) value "$@" && out=$2 && shift ;;
    --lagging-archive) lagging=yes ;;
    -*) fail "unknown option $1; see image/build.sh --help" 2 ;;
    *)
        [ -z "$board" ] || fail "specify one board at a time, not both '$board' and '$1'" 2
        board=$1
        ;;
    esac
    shift
done
[ -n "$board" ] || { usage >&2 && exit 2; }
directory=
for meta in board/*/*/meta; do
    candidate=${meta%/meta}
    case $board in
    "${candidate#board/}" | "${candidate##*/}") directory=$candidate ;;
    esac
done
if [ -z "$directory" ]; then
    echo "image/build.sh: unknown board '$board'" >&2
    boards >&2
    exit 2
fi
board=${directory##*/}
case $hostname in
*[!a-zA-Z0-9-]* | -* | *-) fail "invalid host name '$hostname': use letters, digits and '-', with no '-' at either end" 2 ;;
esac
[ ${#hostname} -le 63 ] || fail "the host name must be at most 63 characters long" 2
case $key in
new | none) ;;
*) [ -r "$key" ] || fail "cannot read the cluster key $key; --key takes new, none or a file" 2 ;;
esac
case $pinned in
'') ;;
*[!a-z0-9.+-]* | [!0-9]*) fail "--kernel takes a version like 6.1.0-58-arm64, not '$pinned'" 2 ;;
esac
case $sign in
'' | new) ;;
*) [ -r "$sign" ] || fail "cannot read the signing key $sign; --sign takes new or a file" 2 ;;
esac
if [ -n "$wifi" ]; then
    case $wifi in
    *:*) ;;
    *) fail "--wifi takes SSID:PSK-FILE, the network's name and the file with its password" 2 ;;
    esac
    [ -r "${wifi#*:}" ] || fail "cannot read the password file ${wifi#*:}" 2
    ssid=${wifi%%:*}
    psk=$(head -n 1 "${wifi#*:}")
    LC_ALL=C
    [ ${#ssid} -ge 1 ] && [ ${#ssid} -le 32 ] ||
        fail "the Wi-Fi network name must have 1 to 32 bytes, not ${#ssid}" 2
    case $ssid in
    *[[:cntrl:]]*) fail "the Wi-Fi network name must not contain control characters" 2 ;;
    esac
    case $psk in
    *[!\ -~]*) fail "the password in ${wifi#*:} must contain only printable ASCII characters" 2 ;;
    esac
    [ ${#psk} -ge 8 ] && [ ${#psk} -le 63 ] ||
        fail "the Wi-Fi password must have 8 to 63 characters; the one in ${wifi#*:} has ${#psk}" 2
    grep -q '^WIFI_MODULES=' "$directory/meta" ||
        fail "the board $board has no Wi-Fi; omit --wifi" 2
fi
case $country in
'' | [A-Z][A-Z]) ;;
*) fail "--country takes two capital letters, like DE; not '$country'" 2 ;;
esac
[ -z "$country" ] || [ -n "$wifi" ] || fail "--country requires --wifi" 2
[ -z "$binary" ] || [ -r "$binary" ] || fail "cannot read the binary $binary"
# A missing openssl is reported below.
if [ -n "$publisher" ] && command -v openssl >/dev/null; then
    openssl pkey -pubin -in "$publisher" -noout -text 2>/dev/null | grep -q 'OID: prime256v1' &&
        [ "$(openssl pkey -pubin -in "$publisher" -outform DER | wc -c)" = 91 ] ||
        fail "--publisher takes a public P-256 key in PEM format, which $publisher is not" 2
fi

# Each missing program with the package that has it.
missing=
while read -r program package; do
    PATH="$PATH:/usr/sbin:/sbin" command -v "$program" >/dev/null ||
        missing="$missing
  $program: package $package"
done <<'LIST'
apt-get apt
dpkg-deb dpkg
depmod kmod
mksquashfs squashfs-tools
mkfs.vfat dosfstools
mcopy mtools
mke2fs e2fsprogs
cpio cpio
zstd zstd
xz xz-utils
bmaptool bmap-tools
python3 python3
cargo cargo
openssl openssl
git git
readelf binutils
dtc device-tree-compiler
LIST
[ -z "$missing" ] || fail "required programs are missing; install their packages:$missing"
export PATH="$PATH:/usr/sbin:/sbin"

# What depends on nothing but the commit.
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -1)
export SOURCE_DATE_EPOCH TZ=UTC LC_ALL=C PYTHONDONTWRITEBYTECODE=1
umask 022

# shellcheck source=/dev/null
. "$directory/meta"

work=target/image/work/$board
rm -rf "$work"
mkdir -p "$work" "$out"

# The compiler's last and longest steps take one core: what does not need the binary is done meanwhile.
compiling=
stop_compiling() {
    [ -z "$compiling" ] || kill -- "-$compiling" 2>/dev/null || true
}
if [ -z "$binary" ]; then
    image/cross.sh --tools
    trap stop_compiling EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM
    setsid image/cross.sh "$BINARY" >"$work/binary" &
    compiling=$!
fi
await_binary() {
    [ -n "$compiling" ] || return 0
    wait "$compiling" || fail "compiling roundel failed; see the errors above"
    compiling=
    binary=$(cat "$work/binary")
}

. image/lib/packages.sh
. image/lib/root.sh
. image/lib/initramfs.sh
. image/lib/card.sh
. image/lib/update.sh

fetch_packages
prepare_modules
make_initramfs
make_root
[ -z "$sign" ] || make_update
make_card
[ -z "${NOTE:-}" ] || echo "image/build.sh: $NOTE" >&2
echo "$out/roundel-$board-$version.img.zst"
