#!/bin/sh
# Builds every file of a release; docs/developing/releasing.md describes them.
set -eu

usage() {
    cat <<'TEXT'
usage: image/release.sh [OPTIONS]

Builds a release and prints its directory. For each architecture: an archive, a Debian package and a
container image. For each Raspberry Pi model: an SD card image and an unsigned update. Also a
catalogue for Raspberry Pi Imager, the script that signs updates, and SHA256SUMS.
A model that fails to build is left out, and the exit code is then 3.

  --arch LIST         architectures, separated by commas (default: x86_64,aarch64,armv7)
  --models LIST       models, separated by commas, or 'none' (default: all models of those
                      architectures, out of rpi2, rpi3, rpi4, rpi5 and zero2w)
  --binary ARCH=FILE  use this static binary instead of compiling one; may be repeated
  --base-url URL      where the files will be published (default: file:// and the output directory)
  --previous DIR      also build updates for the kernels of the *.unsigned files in DIR, so that SD
                      cards written from earlier releases can be updated
  --sign KEY          the publisher's private key: the images trust it, and the release gets one
                      signed update for all boards; `image/sign-update.sh new-key KEY` creates one
  --tag TAG           stop unless TAG is 'v' followed by the version in Cargo.toml
  --out DIR           an empty or new output directory (default: target/dist, which is replaced)
  --lagging-archive   accept an outdated Debian mirror; for testing, do not publish the result
  --packages          print the Debian packages that a release needs, and exit
TEXT
}

fail() {
    echo "image/release.sh: $1" >&2
    exit "${2:-1}"
}

progress() {
    echo "image/release.sh: $1" >&2
}

# Each required program and the Debian package that provides it.
requirements="bmaptool:bmap-tools buildah:buildah cc:build-essential cpio:cpio depmod:kmod
dtc:device-tree-compiler git:git mcopy:mtools mke2fs:e2fsprogs mkfs.vfat:dosfstools
mksquashfs:squashfs-tools openssl:openssl python3:python3-venv qemu-aarch64:qemu-user
readelf:binutils xz:xz-utils zstd:zstd"

top=$(cd "$(dirname "$0")/.." && pwd)
architectures="x86_64 aarch64 armv7"
models='' binaries='' base_url='' previous='' out='' lagging='' sign='' built='' failed=''
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$top/Cargo.toml" | head -n 1)
while [ $# -gt 0 ]; do
    case $1 in
    --help | -h) usage && exit 0 ;;
    --packages) echo "$requirements" | tr ' ' '\n' | cut -d: -f2 && exit 0 ;;
    --lagging-archive) lagging=$1 && shift && continue ;;
    --arch | --models | --binary | --base-url | --previous | --sign | --tag | --out)
        [ -n "${2:-}" ] || fail "$1 needs a value; see image/release.sh --help" 2
        ;;
    *) fail "unknown option $1; see image/release.sh --help" 2 ;;
    esac
    case $1 in
    --arch) architectures=$(echo "$2" | tr , ' ') ;;
    --models) models=$(echo "$2" | tr , ' ') ;;
    --base-url) base_url=$2 ;;
    --previous) previous=$(realpath -m "$2") ;;
    --sign) sign=$(realpath -m "$2") ;;
    --out) out=$(realpath -m "$2") ;;
    --binary)
        case $2 in
        x86_64=* | aarch64=* | armv7=*) ;;
        *) fail "--binary takes x86_64=FILE, aarch64=FILE or armv7=FILE, not '$2'" 2 ;;
        esac
        binaries=$(printf '%s\n%s=%s' "$binaries" "${2%%=*}" "$(realpath -m "${2#*=}")")
        ;;
    --tag)
        [ "$2" = "v$version" ] ||
            fail "the tag $2 does not match the version in Cargo.toml; expected v$version" 2
        ;;
    esac
    shift 2
done
cd "$top"
export PATH="$PATH:/usr/sbin:/sbin"
umask 022

# Prints the binary that --binary names for architecture $1, if any.
given_binary() {
    printf '%s\n' "$binaries" | sed -n "s/^$1=//p" | tail -n 1
}

# Prints the architecture of model $1.
architecture_of() {
    sed -n 's/^BINARY=//p' "board/raspberrypi/$1/meta"
}

is_selected() {
    case " $architectures " in
    *" $1 "*) return 0 ;;
    *) return 1 ;;
    esac
}

select_models() {
    known=$(for meta in board/raspberrypi/*/meta; do basename "${meta%/meta}"; done | xargs)
    case $models in
    none) models= ;;
    '')
        for model in $known; do
            if is_selected "$(architecture_of "$model")"; then models="$models $model"; fi
        done
        ;;
    esac
    for model in $models; do
        [ -r "board/raspberrypi/$model/meta" ] || fail "unknown model '$model'; choose from $known" 2
        is_selected "$(architecture_of "$model")" ||
            fail "the model $model needs $(architecture_of "$model"); add it to --arch" 2
    done
}

# A full release takes most of an hour, so mistakes are reported before anything is built.
check_options() {
    case $base_url in
    '' | http://?* | https://?* | file:///*) ;;
    *) fail "--base-url must begin with https://, http:// or file:///, not '$base_url'" 2 ;;
    esac
    [ -z "$previous" ] || [ -d "$previous" ] || fail "--previous: $previous is not a directory" 2
    [ -z "$sign" ] || [ "$(openssl pkey -in "$sign" -pubout -outform DER 2>/dev/null | wc -c)" = 91 ] ||
        fail "--sign: $sign is not a private P-256 key; create one with image/sign-update.sh new-key" 2
    if [ -e "$out" ] && [ -n "$(ls -A "$out")" ]; then
        fail "$out is not an empty directory; remove it or choose another with --out" 2
    fi
    for architecture in $architectures; do
        case $architecture in
        x86_64 | aarch64 | armv7) ;;
        *) fail "unknown architecture '$architecture'; choose from x86_64, aarch64 and armv7" 2 ;;
        esac
        binary=$(given_binary "$architecture")
        [ -z "$binary" ] || image/lib/check_binary.sh "$architecture" "$binary" || exit 2
    done
}

check_programs() {
    missing=
    for entry in $requirements; do
        command -v "${entry%:*}" >/dev/null || missing="$missing ${entry#*:}"
    done
    [ -z "$missing" ] || fail "required programs are missing; run: apt-get install$missing"
}

build_architecture() {
    progress "building the archive, Debian package and container image for $1"
    binary=$(given_binary "$1")
    [ -n "$binary" ] || binary=$(image/cross.sh "$1")
    install -m 755 "$binary" "$work/$1"
    case $1 in
    x86_64) debian=amd64 ;;
    aarch64) debian=arm64 ;;
    armv7) debian=armhf ;;
    esac
    image/archive.sh "$1" --binary "$work/$1" --out "$files" >/dev/null
    image/deb.sh "$debian" --binary "$work/$1" --out "$files" >/dev/null
    image/container.sh "$1" --binary "$work/$1" --out "$files" >/dev/null
}

# The image contains no cluster key, and no update key but the publisher's.
build_model() {
    progress "building the SD card image and updates for $1"
    image/build.sh "$1" --binary "$work/$(architecture_of "$1")" --out "$files" \
        ${lagging:+"$lagging"} ${sign:+--publisher "$work/update.pub"} >/dev/null
    image/verify.sh "$files/roundel-$1-$version.img.zst" >/dev/null
    # Raspberry Pi Imager is reported to fail on a custom .img.zst on macOS. The dictionary spans both slots.
    xz -T1 --lzma2=preset=1,dict=64MiB -c "target/image/work/$1/card.img" \
        >"$files/roundel-$1-$version.img.xz"
    root=target/image/work/$1/root.squashfs
    image/lib/pack_update.sh "$root" "$files" >/dev/null
    [ -n "$previous" ] || return 0
    for earlier in "$previous/roundel-$1-"*.unsigned; do
        [ ! -e "$earlier" ] || image/lib/pack_update.sh "$root" "$files" "$earlier" >/dev/null
    done
}

select_models
check_options
check_programs
[ -z "$(git status --porcelain -- . ":!image/pgo/*.xz")" ] || progress "warning: the release includes uncommitted changes"

# The output directory only ever receives complete models.
mkdir -p target/image/work
work=$(mktemp -d "$top/target/image/work/release.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
files=$work/files
mkdir "$files"
destination=${out:-$top/target/dist}

for architecture in $architectures; do
    build_architecture "$architecture"
done
[ -z "$sign" ] || openssl pkey -in "$sign" -pubout -out "$work/update.pub"
for model in $models; do
    # In the condition of an `if`, the shell would ignore the errors within the function.
    set +e
    (set -e; build_model "$model")
    status=$?
    set -e
    if [ $status -eq 0 ]; then
        built="$built $model"
    else
        rm -f "$files/roundel-$model-"*
        failed="$failed $model"
    fi
done
models=$built
if [ -n "$models" ] && [ -n "$sign" ]; then
    for unsigned in "$files"/*.unsigned; do
        image/sign-update.sh sign "$sign" "$unsigned" "$work/signed" >/dev/null
        cat "$work/signed"
    done >"$files/roundel-$version.update"
    cp "$work/update.pub" "$files/"
fi
if [ -n "$models" ]; then
    install -m 755 image/sign-update.sh "$files/"
    install -m 644 src/service/web/assets/roundel.svg "$files/"
    # shellcheck disable=SC2086 # One argument for each model.
    python3 image/lib/catalogue.py --images "$files" --version "$version" \
        --date "$(git log -1 --format=%cs)" --base "${base_url:-$destination}" $models \
        >"$files/os_list.json"
fi
rm -f "$files/SHA256SUMS"
(cd "$files" && sha256sum -- *) | LC_ALL=C sort -k2 >"$work/SHA256SUMS"

[ -n "$out" ] || rm -rf "$destination"
mkdir -p "$destination"
mv "$files"/* "$work/SHA256SUMS" "$destination/"
echo "$destination"
[ -z "$failed" ] || fail "these models failed to build, and were left out:$failed; see the errors above" 3
