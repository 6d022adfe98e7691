# Part of `medium`: keeps the store's disk mounted. After any failure it unmounts the disk, resets its
# adapter, checks it and mounts it again, for as long as that takes.
# shellcheck shell=dash disable=SC2154,SC2034

uuid='' folder=''
[ ! -e "$marker" ] || read -r uuid folder <"$marker"
# While the store's disk is mounted: its device, its directory below $disks, and ext4's error counters.
store_device='' store_entry='' store_errors=''
store_problem='' failures=0 failed_at=0 retry_at=0 retry_pause=5 adapter='' uas_id=''

set_problem() {
    [ "$1" != "$store_problem" ] || return 0
    store_problem=$1
    [ -z "$1" ] || say "$1"
    publish
}

# attach DEVICE MOUNT: checks a file system of ours and mounts it. While the device is open, the kernel
# cannot give its name to another disk.
attach() {
    local status
    { probe "$1" && is_ours "$1"; } || return 1
    e2fsck -p "/dev/$1" >/run/log/fsck.medium 2>&1
    status=$?
    # A full repair discards what it cannot read. So it is only for the store's own file system, and only
    # if a dry run could read everything.
    if [ $status -ge 4 ] && [ "$fs_uuid" = "$uuid" ] &&
        ! { cat /run/log/fsck.medium && e2fsck -f -n "/dev/$1" 2>&1; } |
        grep -qiE 'input/output|short read|error (reading|writing)|no such'; then
        say "the file system of $1 is damaged; repairing it"
        { e2fsck -f -y "/dev/$1" 2>&1; echo $?; } | tail -n 100 >/run/log/fsck.medium
        status=$(tail -n 1 /run/log/fsck.medium)
    fi
    [ "$status" -lt 4 ] && mount -t ext4 -o noatime,nosuid,nodev,errors=remount-ro "/dev/$1" "$2"
} 5<"/dev/$1"

# read_errors DEVICE: sets `errors`. ext4 counts a failed write of file data as a warning.
read_errors() {
    local warnings
    read -r errors <"/sys/fs/ext4/$1/errors_count" && read -r warnings <"/sys/fs/ext4/$1/warning_count"
    errors="$errors $warnings"
}

# is_offline DIRECTORY: whether the kernel has stopped sending commands to the disk.
is_offline() {
    local disk state
    read -r disk _ <"$1/layout" && read -r state <"/sys/block/$disk/device/state" || return 1
    case $state in *offline | dead) ;; *) return 1 ;; esac
}

# Reads only the kernel's memory.
is_working() {
    local path options
    is_attached "$store_entry" && ! is_offline "$store_entry" || return 1
    read_errors "$store_device"
    [ "$errors" = "$store_errors" ] || return 1
    while read -r _ path _ options _; do
        [ "$path" != "$at" ] || case ,$options, in *[,_]ro,* | *,shutdown,*) ;; *) return 0 ;; esac
    done </proc/mounts
    return 1
}

# Unmounts the store's disk. The daemon must be paused.
detach() {
    ! mounted "$store" || umount "$store" || umount -l "$store"
    ! mounted "$at" || umount "$at" || umount -l "$at"
    bar
    store_device='' store_entry=''
    rm -f /run/medium.device
}

# mount_store DIRECTORY DEVICE: makes the folder in the marker the daemon's store.
mount_store() {
    local name disk
    read -r name <"$1/name"
    read -r disk _ <"$1/layout"
    adapter=$(usb_device "$disk") uas_id=''
    if readlink "$adapter"/*:1.0/driver | grep -q '/uas$'; then
        uas_id=$(cat "$adapter/idVendor"):$(cat "$adapter/idProduct")
    fi
    set_problem "the disk $name with this board's data is being checked; wait until that is done"
    if ! attach "$2" "$at"; then
        set_problem "the disk $name with this board's data cannot be mounted; check its cable and power \
supply. The board keeps trying"
        return 1
    elif [ ! -d "$at/$folder/store" ]; then
        umount "$at"
        set_problem "this board's data (folder $folder) is no longer on the disk $name; flash the \
$boot_medium again and the board joins as a new one"
        return 1
    fi
    pause_daemon 30
    if take; then
        read_errors "$2"
        store_device=$2 store_entry=$1 store_errors=$errors changed=yes
        echo "/dev/$2" >/run/medium.device
        rm -f "$1/stores" /run/medium.awaited
        set_problem ''
        say "the store is on /dev/$2, UUID $uuid, folder $folder"
    else
        detach
        set_problem "the disk $name with this board's data cannot be written; check its cable and power supply"
    fi
    resume_daemon
    [ -n "$store_device" ]
}

# Has the same effect as plugging the USB adapter in again. One that keeps failing with UAS gets the
# slower bulk-only protocol until the board restarts, unless it turns out not to have that.
reset_adapter() {
    local quirks file=/sys/module/usb_storage/parameters/quirks
    read -r quirks <$file
    if [ -n "$uas_id" ] && [ $failures -ge 2 ]; then
        if ! grep -q "$uas_id:u" $file; then
            printf %s "$uas_id:u,$quirks" >$file
            say "the USB adapter $uas_id keeps failing, so UAS is now off for it"
        elif grep -qx 62 "$adapter"/*:1.0/bInterfaceProtocol; then
            printf %s "${quirks#"$uas_id":u}" >$file
            uas_id=''
        fi
    fi
    # The port may have been given to a network adapter since.
    grep -qx 08 "$adapter"/*:1.0/bInterfaceClass || return 0
    echo 0 >"$adapter/authorized"
    echo 1 >"$adapter/authorized"
}

# Schedules the next attempt. Failures count as a series unless a day lies between them.
back_off() {
    read -r now _ </proc/uptime
    now=${now%.*}
    [ $((now - failed_at)) -lt 86400 ] || failures=0
    [ $((now - failed_at)) -lt 600 ] || retry_pause=5
    failures=$((failures + 1)) failed_at=$now retry_at=$((now + retry_pause))
    [ $retry_pause -ge 160 ] || retry_pause=$((retry_pause * 2))
    reset_adapter
}

keep_mounted() {
    local entry device id
    if [ -n "$store_device" ]; then
        is_working && return
        if is_attached "$store_entry"; then
            set_problem "the disk with this board's data stopped responding; check its cable and power \
supply. The board keeps trying"
        else
            set_problem "the disk with this board's data was unplugged; plug it in again and the board resumes"
        fi
        # Killed, because an orderly stop needs the disk.
        pause_daemon 0 && detach
        resume_daemon
        back_off
        return
    elif [ -e /run/medium.device ]; then
        # An earlier run of this script has mounted it.
        pause_daemon 30 && detach
        resume_daemon
    fi
    [ "$now" -ge $retry_at ] || return 0
    for entry in "$disks"/*; do
        while read -r device id; do
            [ "$id" = "$uuid" ] || continue
            mount_store "$entry" "$device" </dev/null || back_off
            return
        done <"$entry/ours"
    done
    case $store_problem in
    *unplugged* | *responding*) ;;
    *) set_problem "the disk with this board's data (UUID $uuid) is missing; plug it in. If it is lost, \
flash the $boot_medium again and the board joins as a new one" ;;
    esac
    # The disk may have been unreadable when it was examined, or its adapter may not have come back.
    if [ "$now" -ge "${rescan_at:=$((now + 20))}" ]; then
        rescan_at=$((now + 60))
        for entry in "$disks"/*; do
            [ -s "$entry/ours" ] || grep -q "^$card " "$entry/layout" || rm -f "$entry/layout"
        done
        reset_adapter
    fi
}
