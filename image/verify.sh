#!/bin/sh
# Checks an image before it is flashed or handed on.
set -eu

usage() {
    cat <<'TEXT'
usage: image/verify.sh FILE.img.xz|FILE.img.zst

Verifies an SD card image: its checksums in SHA256SUMS, partition table, file systems, version, model
and software bill of materials (.sbom.json), and that it has the drivers and firmware which its device
trees need. If an .update file is next to the image, it must be complete,
signed with the image's key and contain the same root file system.

Prints a summary, or exits with code 1 and describes the first problem.
TEXT
}

fail() {
    echo "image/verify.sh: $1" >&2
    exit 1
}

case ${1:-} in
--help | -h) usage && exit 0 ;;
'') usage >&2 && exit 2 ;;
esac
image=$1
[ -r "$image" ] || fail "cannot read $image"
. "$(dirname "$0")/lib/verify_update.sh"
directory=$(dirname "$image")
name=$(basename "${image%.img.*}")
export PATH="$PATH:/usr/sbin:/sbin"
while read -r program package; do
    command -v "$program" >/dev/null || fail "$program is missing; install the package $package"
done <<'LIST'
zstd zstd
mtype mtools
mdir mtools
cpio cpio
xz xz-utils
unsquashfs squashfs-tools
dumpe2fs e2fsprogs
e2fsck e2fsprogs
python3 python3
LIST

[ -r "$directory/SHA256SUMS" ] || fail "$directory/SHA256SUMS is missing; put it in the same directory as the image"
update=$directory/$name.update
for file in "${image##*/}" "$name.bmap" "$name.sbom.json" "$name.update"; do
    [ "$file" != "$name.update" ] || [ -e "$update" ] || continue
    grep " $file\$" "$directory/SHA256SUMS" | (cd "$directory" && sha256sum --check --status) ||
        fail "$file is missing or does not match SHA256SUMS; download or copy it again"
done
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
case $image in
*.xz) xz -dc "$image" >"$work/card" ;;
*) zstd -q -d --long=27 "$image" -o "$work/card" ;;
esac

# Byte $1 of the card as $2 bytes, least significant first.
number() {
    od -An -v -tu"$2" -j "$1" -N "$2" "$work/card" | tr -d ' '
}
[ "$(number 510 2)" = 43605 ] || fail "the image has no partition table"
set -- 12:boot 131:root-a 131:root-b 131:data
at=446
end=1
starts=
for expected; do
    type=$(number $((at + 4)) 1)
    start=$(number $((at + 8)) 4)
    length=$(number $((at + 12)) 4)
    [ "$type" = "${expected%%:*}" ] || fail "partition ${expected#*:} has type $type, not ${expected%%:*}"
    [ "$start" -ge "$end" ] || fail "partition ${expected#*:} overlaps the previous partition"
    end=$((start + length))
    starts="$starts $start:$length"
    at=$((at + 16))
done
[ $((end * 512)) -le "$(stat -c %s "$work/card")" ] || fail "the image is shorter than its partition table requires"
part() {
    range=$(echo "$starts" | tr ' ' '\n' | grep . | sed -n "${1}p")
    dd if="$work/card" of="$work/$2" bs=1M iflag=skip_bytes,count_bytes conv=sparse \
        skip=$((${range%%:*} * 512)) count=$((${range#*:} * 512)) status=none
}
part 1 boot && part 2 root && part 4 data
files=$(mdir -b -i "$work/boot" ::/ | tr -d '\r')
for file in vmlinuz initrd cmdline.txt roundel.toml README.txt; do
    echo "$files" | grep -qx "::/$file" || fail "the boot partition has no $file"
done
signature=$(number 440 4)
mtype -i "$work/boot" ::/cmdline.txt | grep -q "roundel.disk=$(printf %08x "$signature")" ||
    fail "roundel.disk in cmdline.txt does not match the image's disk signature"
release=$(unsquashfs -cat "$work/root" etc/roundel-release) || fail "slot a does not contain a squashfs"
unsquashfs -ll "$work/root" bin/roundel | grep -q '^-rwx' || fail "slot a does not contain bin/roundel"
case $name in
"roundel-$(echo "$release" | sed -n 's/^BOARD=//p')-$(echo "$release" | sed -n 's/^VERSION=//p')") ;;
*) fail "the image contains '$(echo "$release" | head -2 | tr '\n' ' ')', but the file is named $name" ;;
esac
mkdir "$work/boot.d" "$work/initramfs.d"
mcopy -s -i "$work/boot" '::/*' "$work/boot.d"
xz -dc "$work/boot.d/initrd" | cpio -id --quiet --no-absolute-filenames -D "$work/initramfs.d"
unsquashfs -quiet -no-progress -dest "$work/root.d" "$work/root" lib >&2
python3 -B "$(dirname "$0")/lib/drivers.py" check "$work/boot.d" "$work/initramfs.d" "$work/root.d" ||
    fail "the image lacks the drivers or firmware listed above; see board/readme.md"
e2fsck -f -n "$work/data" >/dev/null 2>&1 || fail "the data partition's file system has errors"
[ "$(dumpe2fs -h "$work/data" 2>/dev/null | sed -n 's/^Filesystem volume name: *//p')" = ROUNDELDATA ] ||
    fail "the data partition is not labelled ROUNDELDATA"
python3 - "$directory/$name.sbom.json" <<'PYTHON' || fail "$name.sbom.json is damaged"
import json, sys
parts = json.load(open(sys.argv[1]))["components"]
assert {part["name"] for part in parts} >= {"busybox-static", "udev", "tokio"}
assert all(part["version"] and part["licenses"] for part in parts)
PYTHON
echo "$release"
# A squashfs says how long it is in its superblock.
echo "root: $(od -An -v -tu8 -j 40 -N 8 "$work/root" | tr -d ' ') bytes"
[ ! -e "$update" ] || check_update
echo "$name: OK"
