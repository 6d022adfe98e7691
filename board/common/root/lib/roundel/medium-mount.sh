# Part of `medium`: keeps the store's disk mounted. After any failure it unmounts the disk, resets its
# adapter, checks it and mounts it again, for as long as that takes. A disk that cannot be repaired or
# written is mounted read-only, and the daemon serves what it can read there.
# shellcheck shell=dash disable=SC2154,SC2034

uuid='' folder=''
[ ! -e "$marker" ] || read -r uuid folder <"$marker"
# While the store's disk is mounted: its device, its directory below $disks, and ext4's error counters.
store_device='' store_entry='' store_errors=''
store_code='' store_problem='' failed_at=0 retry_at=0 retry_pause=5 adapter=''
# `failing` while the disk is read-only, and `repair` if its next check must be a full one.
failing='' next_check=''
on_computer='A computer may still save the files: see Recovery in the manual'
new_disk='plug in a new disk, and set that up under Boards on the web page'

# set_problem CODE TEXT: an empty text ends the problem. src/base/health/problem/system.rs has the codes.
set_problem() {
    [ "$2" != "$store_problem" ] || return 0
    store_code=${2:+$1} store_problem=$2
    [ -z "$2" ] || say "$2"
    publish
}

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
    [ -z "$failing" ] || return 0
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
    store_device='' store_entry='' failing='' changed=yes
    rm -f /run/medium.device
}

# Whether the mounted store was copied before this card last used its original.
is_older() {
    local known name count=0
    read -r known name <"$mounts" && [ "$name" = "$folder" ] || return 1
    # Damage may have destroyed the count.
    read -r count _ <"$at/$folder/mounts" || { [ -z "$failing$next_check" ] && [ ! -s "$at/$folder/mounts" ]; } ||
        return 1
    [ "${count:-0}" -lt "$known" ]
}

# Whether the daemon would rebuild the store without records that no other board has.
has_unreadable_records() {
    [ ! -e "$at/$folder/store/others" ] &&
        as_daemon /bin/cat "$at/$folder"/store/db/*.jnl 2>&1 >/dev/null | grep -qiE 'input/output|I/O'
}

# open_disk DEVICE: mounts the store's file system, for writing if that is safe.
open_disk() {
    failing=''
    if attach "$1" "$at" "$next_check"; then
        if [ -z "$next_check" ] && ! is_listable "$at/$folder/store"; then
            umount "$at" && next_check=repair && open_disk "$1"
            return
        fi
        gather_found "$at" "$folder"
        ! has_unreadable_records && true >"$at/$folder/used" && sync "$at/$folder" && return
        umount "$at"
    fi
    failing=failing
    mount_unchanged "$1" "$at"
}

# mount_store DIRECTORY DEVICE: makes the folder in the marker the daemon's store.
mount_store() {
    local name disk
    read -r name <"$1/name"
    read -r disk _ <"$1/layout"
    adapter=$(usb_device "$disk")
    set_problem disk_checking "the disk $name with this board's data is being checked; wait until that is done"
    if ! open_disk "$2" || ! is_listable "$at/$folder/store"; then
        detach
        set_problem disk_unreadable "the disk $name with this board's data cannot be read; check its cable and power supply, and \
keep the disk. $on_computer. To go on without it, $new_disk"
        return 1
    elif is_older; then
        detach
        : >"$1/older"
        rm -f "$1/stores"
        return 0
    fi
    pause_daemon 30
    if if [ -n "$failing" ]; then mount -o bind "$at/$folder/store" "$store"; else count_mount && take; fi; then
        read_errors "$2"
        store_device=$2 store_entry=$1 store_errors=$errors changed=yes is_taking_over=''
        [ ! -d "$store/previous" ] || is_taking_over=yes
        [ -n "$failing" ] || next_check=''
        echo "/dev/$2" >/run/medium.device
        rm -f "$disks"/*/stores /run/medium.awaited
        set_problem disk_failing "${failing:+the disk $name is failing, so this board only reads it; leave it attached, \
$new_disk. All readable data then moves there. A computer may still save the rest}"
        say "the store is on /dev/$2, UUID $uuid, folder $folder"
    else
        detach
        set_problem disk_unwritable "the disk $name with this board's data cannot be written; check its cable and power supply"
    fi
    resume_daemon
    [ -n "$store_device" ]
}

# Has the same effect as plugging the USB adapter in again.
reset_adapter() {
    # The port may have been given to a network adapter since.
    grep -qx 08 "$adapter"/*:1.0/bInterfaceClass || return 0
    echo 0 >"$adapter/authorized"
    echo 1 >"$adapter/authorized"
}

# Schedules the next attempt.
back_off() {
    read -r now _ </proc/uptime
    now=${now%.*}
    [ $((now - failed_at)) -lt 600 ] || retry_pause=5
    failed_at=$now retry_at=$((now + retry_pause))
    [ $retry_pause -ge 160 ] || retry_pause=$((retry_pause * 2))
    reset_adapter
}

keep_mounted() {
    local entry device id
    if [ -n "$store_device" ]; then
        is_working && return
        if is_attached "$store_entry"; then
            # ext4 does not flag a file system for a failed read, so the quick check would pass.
            is_offline "$store_entry" || next_check=repair
            set_problem disk_silent "the disk with this board's data stopped responding; check its cable and power \
supply. If it has died, $new_disk"
        else
            set_problem disk_unplugged "the disk with this board's data was unplugged; plug it in again and the board \
resumes. If it has died, $new_disk"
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
            if [ "$id" != "$uuid" ] || [ -e "$entry/older" ]; then continue; fi
            mount_store "$entry" "$device" </dev/null || back_off
            return
        done <"$entry/ours"
    done
    case $(echo "$disks"/*/older):$store_code in
    *[0-9]/older*) set_problem disk_outdated "an older copy of this board's disk is attached, and is not used; plug in the \
original. If that is lost, continue with the copy under Boards on the web page"
        return
        ;;
    *:disk_unplugged | *:disk_silent) ;;
    *) set_problem disk_missing "the disk with this board's data (UUID $uuid) is missing; plug it in. If it is attached, do not \
erase it. $on_computer. If it has died, $new_disk" ;;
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
