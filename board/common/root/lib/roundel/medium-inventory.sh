# Part of `medium`: finds out what each disk holds, and publishes that for the daemon. It writes to no
# disk, and reads one only when it is plugged in or changed, so that disks may spin down.
# shellcheck shell=dash disable=SC2154,SC2034
#
# Each disk has a directory below $disks, named by the kernel's sequence number for it:
#   layout   its device name, size and partitions     about    its part of disks.json
#   name     what the owner calls it                  ours     DEVICE UUID of each file system of ours
#   problem  a problem that ends when it is removed   stores   DEVICE FOLDER KIB TIME of each old store
#   tried    the store was to be moved to it

disks=/run/disks
read -r boot_id </proc/sys/kernel/random/boot_id
boot_id=${boot_id%%-*}
task=null

# Makes text from a disk safe for JSON, a problem line and the screen.
plain() {
    tr -d '\000-\037\177"\\;' | head -c 64 | sed 's/^ *//; s/ *$//; s/  */ /g'
}

# probe DEVICE: sets fs_type, fs_label and fs_uuid from the device itself, not from udev's cache. They are
# empty if it has the signatures of several file systems.
probe() {
    local found
    found=$(udevadm test-builtin blkid "/sys/class/block/$1")
    fs_type=$(echo "$found" | sed -n 's/^ID_FS_TYPE=//p' | plain)
    fs_label=$(echo "$found" | sed -n 's/^ID_FS_LABEL=//p' | plain)
    fs_uuid=$(echo "$found" | sed -n 's/^ID_FS_UUID=//p' | plain)
}

# is_ours DEVICE: whether the device that was just probed may be written to. mke2fs clears the boot
# signature. If there is one, a partition table, FAT or NTFS came later, and ext4's superblock is a relic.
is_ours() {
    case $fs_type in ext[234]) ;; *) return 1 ;; esac
    [ -n "$fs_uuid" ] && { [ "$fs_label" = ROUNDEL ] || [ "$fs_uuid" = "$uuid" ]; } || return 1
    case $(od -An -tx1 -j 510 -N 2 "/dev/$1") in '' | ' 55 aa') return 1 ;; esac
}

# usb_device DISK: prints the sysfs directory of the disk's USB adapter, if it has one.
usb_device() {
    local path
    path=$(readlink -f "/sys/block/$1")
    while [ -n "$path" ] && [ ! -e "$path/idVendor" ]; do path=${path%/*}; done
    [ -n "$path" ] && echo "$path"
}

# describe DIRECTORY DISK SECTORS [PARTITION...]
describe() {
    local entry="$1" disk="$2" sectors="$3" sys="/sys/block/$2" model serial name device volumes=''
    shift 3
    model=$(cat "$sys/device/vendor" "$sys/device/model" "$sys/device/name" | grep -v ^0x | tr '\n' ' ' | plain)
    serial=$(cat "$(usb_device "$disk")/serial" "$sys/device/serial" | tr -cd A-Za-z0-9 | tail -c 4)
    name=$(echo "${model%% *}" | tr -cd A-Za-z0-9)
    name=${name:-Disk}-${serial:-$disk}
    [ $# -gt 0 ] || set -- "$disk"
    [ "$disk" != "$card" ] || { name=$boot_medium && set --; }
    mkdir -p "$entry"
    rm -f "$entry/stores" "$entry/problem"
    echo "$name" >"$entry/name"
    for device; do
        probe "$device"
        if is_ours "$device"; then
            echo "$device $fs_uuid"
        elif [ "$fs_label" = ROUNDEL ]; then
            echo "the disk $name is labelled ROUNDEL but has no usable ext4 file system, so it was left \
untouched; unplug it, or erase it under Boards on the web page" >"$entry/problem"
        fi
        [ "$device" != "$disk" ] || [ -n "$fs_type" ] || continue
        volumes="$volumes,{\"kind\":\"$fs_type\",\"label\":\"$fs_label\",\
\"bytes\":$(($(cat "/sys/class/block/$device/size" || echo 0) * 512))}"
    done >"$entry/ours"
    printf '"id":"%s","name":"%s","model":"%s","bytes":%s,"volumes":[%s]' "$boot_id-${entry##*/}" \
        "$name" "$model" $((sectors * 512)) "${volumes#,}" >"$entry/about"
}

# Brings $disks up to date. While nothing changes, this starts no process.
scan() {
    local sys number sectors layout known partition entry present=' '
    for sys in /sys/block/[sv]d* /sys/block/nvme* /sys/block/mmcblk[0-9]; do
        { read -r number <"$sys/diskseq" && read -r sectors <"$sys/size"; } || continue
        # A card reader without a card has no size.
        [ "$sectors" -gt 0 ] || continue
        entry=$disks/$number layout="${sys##*/} $sectors" present="$present$number "
        for partition in "$sys/${sys##*/}"*; do
            [ ! -e "$partition" ] || layout="$layout ${partition##*/}"
        done
        if ! read -r known <"$entry/layout" || [ "$known" != "$layout" ]; then
            # shellcheck disable=SC2086
            describe "$entry" $layout
            echo "$layout" >"$entry/layout"
            changed=yes
        fi
    done
    for entry in "$disks"/*; do
        case $present in *" ${entry##*/} "*) ;; *) rm -rf "$entry" && changed=yes ;; esac
    done
}

# stores_in DEVICE UUID MOUNT: prints the stores of a file system, except the one in use.
stores_in() {
    local path name time
    for path in "$3"/roundel-????????????????; do
        name=${path##*/}
        case ${name#roundel-} in *[!0-9a-f]*) continue ;; esac
        [ "$2 $name" != "$uuid $folder" ] || continue
        if [ -L "$path" ] || [ -L "$path/store" ] || [ ! -d "$path/store" ]; then continue; fi
        time=$(stat -c %Y "$path/store" "$path"/store/db/*.jnl | grep -v - | sort -n | tail -n 1)
        echo "$1 $name $(du -sk "$path" | cut -f1 | grep . || echo 0) ${time:-0}"
    done
}

list_old_stores() {
    local entry device id
    for entry in "$disks"/*; do
        [ ! -e "$entry/stores" ] || continue
        # Measuring a large store takes minutes.
        [ ! -s "$entry/ours" ] || publish
        while read -r device id; do
            if [ "$device" = "$store_device" ]; then
                stores_in "$device" "$id" "$at"
            elif is_attached "$entry" && mount_unchanged "$device"; then
                stores_in "$device" "$id" "$target"
                umount "$target"
            fi
        done <"$entry/ours" >"$entry/stores"
    done
}

# mount_unchanged DEVICE: mounts it at $target. Unless the device is read-only, ext4 would clean up orphans.
mount_unchanged() {
    blockdev --setro "/dev/$1" && mount -t ext4 -o ro,noload,nosuid,nodev,noexec "/dev/$1" "$target"
    blockdev --setrw "/dev/$1"
    mounted "$target"
}

# is_attached DIRECTORY: whether the device name still belongs to the disk that was listed.
is_attached() {
    local disk number
    read -r disk _ <"$1/layout" && read -r number <"/sys/block/$disk/diskseq" && [ "$number" = "${1##*/}" ]
}

# is_in_use DIRECTORY: whether the store is on this disk, even if that cannot be mounted now.
is_in_use() {
    if [ -z "$uuid" ]; then
        grep -q "^$card " "$1/layout"
    else
        [ "$1" = "$store_entry" ] || { [ -z "$store_device" ] && grep -q " $uuid\$" "$1/ours"; }
    fi
}

# Writes the files that src/runtime/machine.rs reads.
publish() {
    local entry list='' stores device name kib time boot in_use
    {
        [ -z "$store_problem" ] || echo "$store_problem"
        for entry in "$disks"/*; do
            [ -e "$entry/about" ] || continue
            stores='' boot=false in_use=false
            ! grep -q "^$card " "$entry/layout" || boot=true
            ! is_in_use "$entry" || in_use=true
            [ ! -e "$entry/stores" ] || while read -r device name kib time; do
                stores="$stores,{\"id\":\"$boot_id-${entry##*/}/$device/$name\",\
\"bytes\":$((kib * 1024)),\"modified_ms\":$((time * 1000))}"
            done <"$entry/stores"
            list="$list,{$(cat "$entry/about"),\"boot\":$boot,\"in_use\":$in_use,\"old_stores\":[${stores#,}]}"
            cat "$entry/problem"
            if [ -n "$stores" ] && { $in_use || [ -z "$uuid" ]; }; then
                echo "the disk $(cat "$entry/name") holds an old store that this board does not use; \
continue with it or delete it under Boards on the web page"
            fi
        done
    } >/run/roundel/disk-problems.new
    printf '{"disks":[%s],"task":%s}\n' "${list#,}" "$task" >/run/roundel/disks.new
    mv /run/roundel/disk-problems.new /run/roundel/disk-problems
    mv /run/roundel/disks.new /run/roundel/disks.json
}

# set_task STATE TEXT
set_task() {
    task="{\"state\":\"$1\",\"text\":\"$2\"}"
    [ "$1" = running ] || say "$2"
    publish
}
