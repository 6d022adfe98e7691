#!/bin/sh
# Builds the container image of one architecture with buildah. It has no base image, so no registry
# is contacted.
set -eu

usage() {
    cat <<'TEXT'
usage: image/container.sh ARCHITECTURE [--binary FILE] [--out DIR]

Builds DIR/roundel-VERSION-ARCHITECTURE.oci.tar and prints its path. `podman load -i FILE` imports it
as localhost/roundel:VERSION. It runs as user 65532 and stores its data in the volume /var/lib/roundel.

  ARCHITECTURE  x86_64, aarch64 or armv7
  --binary      use this static binary instead of compiling one with image/cross.sh
  --out         the output directory (default: target/image)
TEXT
}

fail() {
    echo "image/container.sh: $1" >&2
    exit "${2:-1}"
}

cd "$(dirname "$0")/.."
architecture='' binary='' out=target/image
while [ $# -gt 0 ]; do
    case $1 in
    --help | -h) usage && exit 0 ;;
    --binary | --out)
        [ $# -ge 2 ] || fail "$1 needs a value; see image/container.sh --help" 2
        if [ "$1" = --out ]; then out=$2; else binary=$2; fi
        shift
        ;;
    x86_64 | aarch64 | armv7) architecture=$1 ;;
    *) usage >&2 && exit 2 ;;
    esac
    shift
done
case $architecture in
x86_64) platform=amd64 variant= ;;
aarch64) platform=arm64 variant=v8 ;;
armv7) platform=arm variant=v7 ;;
*) usage >&2 && exit 2 ;;
esac
command -v buildah >/dev/null || fail "buildah is missing; install the package buildah"
[ -n "$binary" ] || binary=$(image/cross.sh "$architecture")
image/lib/check_binary.sh "$architecture" "$binary"

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
user=65532:65532
umask 022
work=$(mktemp -d)

# Private storage keeps the build out of the user's own images. vfs needs no kernel support.
build() {
    buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs "$@"
}
# Without root, the stored files belong to subordinate user ids, and only buildah can delete them.
trap '{ build rm --all && build rmi --all; } >/dev/null || true; rm -rf "$work"' EXIT

install -D -m 755 "$binary" "$work/tree/usr/bin/roundel"
install -D -m 644 -t "$work/tree/usr/share/doc/roundel" LICENSE LICENSE-MIT LICENSE-APACHE
install -d -m 1777 "$work/tree/tmp"
install -d "$work/tree/var/lib" "$work/data"

container=$(build from scratch)
build copy --quiet "$container" "$work/tree" /
# A new volume inherits the owner of this directory.
build copy --quiet --chown $user --chmod 700 "$container" "$work/data" /var/lib/roundel
# XDG_DATA_HOME makes /var/lib/roundel the default data directory of every roundel command.
build config --os linux --arch "$platform" --variant "$variant" --user $user \
    --env PATH=/usr/bin --env XDG_DATA_HOME=/var/lib --volume /var/lib/roundel \
    --port 38400/tcp --port 38400/udp --port 1900/udp \
    --entrypoint '["/usr/bin/roundel"]' --cmd run --created-by image/container.sh \
    --label org.opencontainers.image.title=roundel \
    --label "org.opencontainers.image.description=A replicated key-value store for a LAN" \
    --label "org.opencontainers.image.version=$version" \
    --label "org.opencontainers.image.revision=$(git rev-parse HEAD)" \
    --label "org.opencontainers.image.licenses=MIT OR Apache-2.0" "$container"
build commit --quiet --disable-compression=false --timestamp "$(git log -1 --format=%ct)" \
    "$container" "oci:$work/layout:localhost/roundel:$version" >/dev/null

# buildah's own oci-archive format records the time of the build, so it is not reproducible.
mkdir -p "$out"
archive=$out/roundel-$version-$architecture.oci.tar
tar -C "$work/layout" --owner 0 --group 0 --numeric-owner --sort name \
    --mtime "@$(git log -1 --format=%ct)" -cf "$archive" blobs index.json oci-layout
echo "$archive"
