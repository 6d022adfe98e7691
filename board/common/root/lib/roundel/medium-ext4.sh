# Part of `medium`: recognises, repairs and mounts a file system, also a damaged one.
# shellcheck shell=dash disable=SC2154,SC2034

# The first copy of ext4's superblock, in KiB, for blocks of 4 KiB and of 1 KiB.
backups='131072 8193'
# Has a file for each device that `mount_unchanged` has made read-only.
protected=/run/medium-protected

# hex_at DEVICE SECTOR: prints a sector, or nothing if it is unreadable.
hex_at() {
    dd if="/dev/$1" skip="$2" count=1 | od -An -v -tx1 | tr -d ' \n'
}

# find_superblock DEVICE SECTOR: sets fs_uuid if a file system of ours starts there.
find_superblock() {
    local kib hex id
    for kib in $backups; do
        hex=$(hex_at "$1" $(($2 + 2 * kib)))
        id=$(echo "$hex" | sed -E 's/^.{208}(.{8})(.{4})(.{4})(.{4})(.{12}).*/\1-\2-\3-\4-\5/')
        # The magic number, and the label ROUNDEL.
        case $(echo "$hex" | cut -c113-116,241-256):$id in
        53ef524f554e44454c00:* | 53ef*:"$uuid") fs_uuid=$id && return 0 ;;
        esac
    done
    return 1
}

# probe DEVICE: sets fs_type, fs_label and fs_uuid from the device itself, not from udev's cache.
# fs_is_damaged is set if only a copy of the superblock tells them.
probe() {
    local found
    found=$(udevadm test-builtin blkid "/sys/class/block/$1")
    fs_type=$(echo "$found" | sed -n 's/^ID_FS_TYPE=//p' | plain)
    fs_label=$(echo "$found" | sed -n 's/^ID_FS_LABEL=//p' | plain)
    fs_uuid=$(echo "$found" | sed -n 's/^ID_FS_UUID=//p' | plain)
    fs_is_damaged=''
    if [ -z "$fs_type" ] && ! has_boot_signature "$1" && find_superblock "$1" 0; then
        fs_type=ext4 fs_label=ROUNDEL fs_is_damaged=yes
    fi
}

# mke2fs clears the signature. If there is one, a partition table, FAT or NTFS came later, and ext4's
# superblock is a relic.
has_boot_signature() {
    case $(hex_at "$1" 0) in *55aa) ;; *) return 1 ;; esac
}

# is_ours DEVICE: whether the device that was just probed may be written to.
is_ours() {
    case $fs_type in ext[234]) ;; *) return 1 ;; esac
    [ -n "$fs_uuid" ] && { [ "$fs_label" = ROUNDEL ] || [ "$fs_uuid" = "$uuid" ]; } && ! has_boot_signature "$1"
}

# find_partition DISK SECTORS: tells the kernel of our partition on a disk that has lost its table. This
# writes nothing. The copy of a GPT, at the end of the disk, has the start of the first partition.
find_partition() {
    local start
    probe "$1"
    [ -z "$fs_type" ] || return 1
    for start in 2048 $(dd if="/dev/$1" skip=$(($2 - 33)) count=1 | od -An -tu4 -j 32 -N 4); do
        ! find_superblock "$1" "$start" || { addpart "/dev/$1" 1 "$start" $(($2 - start)) && return; }
    done
    return 1
}

mount_writable() {
    mount -t ext4 -o noatime,nosuid,nodev,errors=remount-ro "/dev/$1" "$2"
}

# attach DEVICE MOUNT [repair]: checks a file system of ours and mounts it for writing. `repair` checks all
# of it, and is the owner's consent unless it holds the board's own store. While the device is open, the
# kernel cannot give its name to another disk.
attach() {
    local log=/run/log/fsck.medium
    release_devices
    probe "$1" && is_ours "$1" && [ "$(blockdev --getro "/dev/$1")" = 0 ] && : >$log || return 1
    if [ -z "$fs_is_damaged" ]; then
        preen "/dev/$1" >$log 2>&1
        [ $? -lt 4 ] && [ -z "${3:-}" ] && mount_writable "$1" "$2" && return
    fi
    [ -n "${3:-}" ] || [ "$fs_uuid" = "$uuid" ] || return 1
    # A repair discards what it cannot read, so a dry run must have read everything.
    [ -n "$(hex_at "$1" 2)" ] || return 1
    case $({ cat $log && e2fsck -f -n "/dev/$1" 2>&1 || echo 'needs repair'; } |
        grep -m 1 -oiE 'input/output|short read|error reading block|no such dev|needs repair') in
    '') [ -z "$fs_is_damaged" ] && mount_writable "$1" "$2" && return ;;
    'needs repair') ;;
    *) return 1 ;;
    esac
    say "the file system of $1 is damaged; repairing it"
    # A run that starts from a copy of the superblock may only replay the journal.
    for _ in 1 2 3; do
        { e2fsck -f -y "/dev/$1" 2>&1; echo $?; } | tail -n 100 >$log
        [ "$(tail -n 1 $log)" != 0 ] || break
    done
    [ "$(tail -n 1 $log)" -lt 4 ] && mount_writable "$1" "$2"
} 5<"/dev/$1"

# mount_unchanged DEVICE MOUNT: mounts it read-only. The device stays read-only for as long as it is mounted,
# or ext4 would clean up orphans and record errors in the superblock.
mount_unchanged() {
    local kib
    [ "$(blockdev --getro "/dev/$1")" = 1 ] || { true >"$protected/$1" && blockdev --setro "/dev/$1"; } || return 1
    for kib in 1 $backups; do
        ! mount -t ext4 -o "ro,noload,sb=$kib,errors=continue,nosuid,nodev,noexec" "/dev/$1" "$2" || break
    done
    mounted "$2"
}

# Makes those devices writable that ext4 no longer uses. /proc/mounts would omit a lazily unmounted one.
release_devices() {
    local path
    for path in "$protected"/*; do
        if [ ! -e "$path" ] || [ -e "/sys/fs/ext4/${path##*/}" ]; then continue; fi
        blockdev --setrw "/dev/${path##*/}"
        rm "$path"
    done
}

# is_listable DIRECTORY: ext4 skips a damaged block of a directory in silence, and `..` with it.
is_listable() {
    # shellcheck disable=SC2010
    ls -a "$1" | grep -qxF ..
}

# gather_found MOUNT FOLDER: gives a store the parts that e2fsck has put into lost+found. The daemon
# identifies those in its folder `found`.
gather_found() {
    local path name home="$1/$2" transfer=mv
    for path in "$1"/lost+found/*; do
        [ ! -L "$path" ] || continue
        if [ -e "$path/used" ] && [ -d "$path/store" ]; then
            read -r _ name <"$path/mounts" && is_folder_name "$name" || name=$2
            [ ! -e "$1/$name" ] || name=$(new_folder_name)
            mv "$path" "$1/$name"
        elif [ -f "$path/format" ] && [ -d "$path/db" ] && [ ! -e "$home/store" ]; then
            mkdir -p "$home" && mv "$path" "$home/store"
        fi
    done
    # The rest may belong to another store, if there is one.
    for path in "$1"/roundel-*; do
        [ "$path" = "$home" ] || [ ! -e "$path" ] || transfer='cp -al'
    done
    [ ! -L "$home/store/found" ] || return 0
    find "$1/lost+found" -mindepth 1 -maxdepth 1 -user roundel | while read -r path; do
        mkdir -p "$home/store/found" && chown -h roundel:roundel "$home/store" "$home/store/found"
        [ -e "$home/store/found/${path##*/}" ] || $transfer "$path" "$home/store/found/"
    done
}
