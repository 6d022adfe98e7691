#!/bin/sh
# usage: pack_update.sh ROOT.squashfs DIR [EARLIER.unsigned]
# Writes an unsigned update to DIR and prints its path: the header of src/wire/update.rs without its
# signature line, followed by the root file system. image/sign-update.sh adds the signature.
#
# With EARLIER, the update is for that file's kernel and reuses its kernel modules. An update cannot
# replace the kernel on an SD card, and Debian's archive drops old kernels.
set -eu

fail() {
    echo "image/lib/pack_update.sh: $1" >&2
    exit 1
}

root=$1 out=$2 earlier=${3:-}
header_bytes=4096
root_bytes_max=$((32 * 1024 * 1024 - header_bytes))
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

unsquashfs -cat "$root" etc/roundel-release >"$work/release"
release() {
    sed -n "s/^$1=//p" "$work/release"
}
earlier_field() {
    head -c $header_bytes "$earlier" | tr -d '\000' | sed -n "s/^$1=//p"
}

# Replaces $root by a copy that has the modules of $kernel from $earlier.
replace_modules() {
    tail -c +$((header_bytes + 1)) "$earlier" >"$work/earlier"
    unsquashfs -quiet -no-progress -dest "$work/tree" "$root" >&2
    unsquashfs -quiet -no-progress -dest "$work/old" "$work/earlier" lib/modules >&2
    [ -d "$work/old/lib/modules/$kernel" ] || fail "$earlier has no modules for the kernel $kernel"
    rm -r "$work/tree/lib/modules"
    mv "$work/old/lib/modules" "$work/tree/lib/"
    sed "s/^KERNEL=.*/KERNEL=$kernel/" "$work/release" >"$work/tree/etc/roundel-release"
    root=$work/root.squashfs
    SOURCE_DATE_EPOCH=$(release BUILT) && export SOURCE_DATE_EPOCH
    find "$work/tree" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
    mksquashfs "$work/tree" "$root" -comp zstd -Xcompression-level 19 -b 256K -all-root \
        -noappend -no-xattrs -no-progress -quiet >&2
}

kernel=$(release KERNEL)
if [ -n "$earlier" ]; then
    sum=$(tail -c +$((header_bytes + 1)) "$earlier" | sha256sum | cut -d' ' -f1)
    [ "$sum" = "$(earlier_field sha256)" ] || fail "$earlier is damaged; download it again"
    [ "$(earlier_field board)" = "$(release BOARD)" ] || fail "$earlier is for another model"
    kernel=$(earlier_field kernel)
    [ "$kernel" = "$(release KERNEL)" ] || replace_modules
fi
length=$(stat -c %s "$root")
[ "$length" -le $root_bytes_max ] ||
    fail "the root file system for the kernel $kernel has $length bytes; a slot holds $root_bytes_max"

# store_format NAME: prints a constant of the store's format.
store_format() {
    sed -n "s/^pub const $1: u32 = \([0-9]*\);/\1/p" \
        "$(dirname "$0")/../../src/runtime/store/format.rs"
}
update=$out/roundel-$(release BOARD)-$(release VERSION)-linux-$kernel.unsigned
cat >"$update" <<HEADER
roundel-update 1
board=$(release BOARD)
version=$(release VERSION)
commit=$(release COMMIT)
built=$(release BUILT)
kernel=$kernel
store=$(store_format STORE_FORMAT_UNRAISED)-$(store_format STORE_FORMAT)
length=$length
sha256=$(sha256sum <"$root" | cut -d' ' -f1)
HEADER
truncate -s $header_bytes "$update"
cat "$root" >>"$update"
echo "$update"
