# Part of `medium`: finds out what each disk holds, and publishes that for the daemon. It writes to no
# disk, and reads one only when it is plugged in or changed, so that disks may spin down.
# shellcheck shell=dash disable=SC2154,SC2034
#
# Each disk has a directory below $disks, named by the kernel's sequence number for it:
#   layout   its device name, size and partitions     about    its part of disks.json
#   name     what the owner calls it                  ours     DEVICE UUID of each file system of ours
#   problem  a problem that ends when it is removed   stores   DEVICE FOLDER KIB TIME KIND ID NAME of old ones
#   tried    the store is not to move to it unasked   older    it has an older copy of this board's store
#   erased   DEVICE UUID of each file system that is overwritten

disks=/run/disks
read -r boot_id </proc/sys/kernel/random/boot_id
boot_id=${boot_id%%-*}
task=null

# Makes text from a disk safe for JSON, a problem line and the screen.
plain() {
    tr -d '\000-\037\177"\\;' | head -c 64 | sed 's/^ *//; s/ *$//; s/  */ /g'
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
    # Cheap adapters all have one serial number.
    rm -f "$entry/name"
    ! grep -qxF "$name" "$disks"/*/name || name=$name-$disk
    [ $# -gt 0 ] || set -- "$disk"
    [ "$disk" != "$card" ] || { name=$boot_medium && set --; }
    mkdir -p "$entry"
    rm -f "$entry/stores" "$entry/problem"
    echo "$name" >"$entry/name"
    for device; do
        probe "$device"
        if is_ours "$device"; then
            echo "$device $fs_uuid"
            [ -z "$fs_is_damaged" ] || : >"$entry/tried"
        elif [ "$fs_label" = ROUNDEL ]; then
            echo "[disk_unknown $name] the disk $name is labelled ROUNDEL but has no usable ext4 file system, so it was left \
untouched; check in a computer what it holds" >"$entry/problem"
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
            if [ "$layout" = "${sys##*/} $sectors" ] && find_partition "${sys##*/}" "$sectors"; then
                mkdir -p "$entry" && : >"$entry/tried"
                layout="$layout $(cd "$sys" && echo "${sys##*/}"*)"
            fi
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
        [ "$1" = "$store_entry" ] || { [ -z "$store_device" ] && [ ! -e "$1/older" ] && grep -q " $uuid\$" "$1/ours"; }
    fi
}

# Prints the state of this board's own store.
storage_state() {
    if [ -n "$uuid" ] && [ -z "$store_device" ]; then echo missing; else echo "${failing:-working}"; fi
}

# Writes the files that src/runtime/machine.rs reads.
publish() {
    local entry list='' stores device name kib time kind board boot in_use
    {
        [ -z "$store_problem" ] || echo "[$store_code] $store_problem"
        health_problems
        for entry in "$disks"/*; do
            [ -e "$entry/about" ] || continue
            stores='' boot=false in_use=false
            ! grep -q "^$card " "$entry/layout" || boot=true
            ! is_in_use "$entry" || in_use=true
            [ ! -e "$entry/stores" ] || while read -r device name kib time kind _ board; do
                stores="$stores,{\"id\":\"$boot_id-${entry##*/}/$device/$name\",\
\"bytes\":$((kib * 1024)),\"modified_ms\":$((time * 1000)),\"kind\":\"$kind\",\"board\":\"$board\"}"
                store_problem_of "$entry" "$kind" "$board"
            done <"$entry/stores"
            list="$list,{$(cat "$entry/about"),\"boot\":$boot,\"in_use\":$in_use,\"old_stores\":[${stores#,}]}"
            cat "$entry/problem"
        done
    } >/run/roundel/disk-problems.new
    printf '{"disks":[%s],"task":%s,"state":"%s"}\n' "${list#,}" "$task" "$(storage_state)" >/run/roundel/disks.new
    mv /run/roundel/disk-problems.new /run/roundel/disk-problems
    mv /run/roundel/disks.new /run/roundel/disks.json
}

# set_task STATE TEXT
set_task() {
    task="{\"state\":\"$1\",\"text\":\"$2\"}"
    [ "$1" = running ] || say "$2"
    publish
}
