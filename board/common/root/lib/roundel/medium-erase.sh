# Part of `medium`: erases the board, on its boot medium and its attached disks, and switches it off.
#
# Writing $erasing commits that. It lists the UUIDs of the file systems to erase, so a disk that is plugged
# in later is left alone. While it exists no daemon starts, and `medium` continues after a power cut.
# shellcheck shell=dash disable=SC2154,SC2034

erasing=/data/erasing
# Keeps the daemon from starting until the next boot, or the new board could get all the data again.
halted=/run/erased

# The daemon has the administrator's confirmation, and has handed its data over or named what is lost.
erase_board() {
    has_data_partition || return 1
    why="a disk may have the store of another board; unplug it, or delete that store"
    ! cut -d ' ' -f 5 "$disks"/*/stores | grep -qxE 'other|damaged' || return 1
    why="the $boot_medium cannot be written; replace it"
    cut -d ' ' -f 2 "$disks"/*/ours >$erasing.new
    sync $erasing.new && mv $erasing.new $erasing || return 1
    sync /data
    finish_erasing
}

# Whether each listed file system is attached.
has_listed_disks() {
    local id
    while read -r id; do
        grep -q " $id\$" "$disks"/*/ours || return 1
    done <$erasing
}

# erase_stores DEVICE: a repair may have moved parts of a store to lost+found. Other files are the owner's.
erase_stores() {
    local status
    attach "$1" "$target" || attach "$1" "$target" repair || return 1
    rm -rf "${target:?}"/roundel-???????????????? "${target:?}"/roundel-????????????????.deleted \
        "${target:?}"/lost+found/* && sync -f "$target"
    status=$?
    umount "$target" && return $status
}

erase_disks() {
    local entry device id status=0
    for entry in "$disks"/*; do
        [ -e "$entry/ours" ] || continue
        while read -r device id; do
            ! grep -qxF "$id" $erasing || erase_stores "$device" </dev/null || status=1
        done <"$entry/ours"
    done
    return $status
}

erase_card() {
    local path name
    ! mounted /data/roundel || umount /data/roundel || umount -l /data/roundel
    for path in /data/* /data/roundel/* /data/lost+found/*; do
        case $path in
        "$erasing" | /data/roundel | /data/lost+found | /data/clock* | /data/update) ;;
        *) rm -rf "$path" || return 1 ;;
        esac
    done
    for name in cluster.key owner-code.txt; do
        path=$(/lib/roundel/boot-file $name) || continue
        rm "$path" || { mount -o remount,rw /boot && rm "$path" && sync -f /boot; } || return 1
    done
    sync -f /data && rm $erasing && sync /data
}

# Does not return. $erasing proves that the owner wants everything deleted.
finish_erasing() {
    : >$halted
    pause_daemon 10
    if [ -e $erasing ]; then
        set_task running 'erasing this board'
        /lib/roundel/led booting
        detach
        # After a power cut, a disk may have to spin up.
        for _ in $(seq 30); do
            scan
            has_listed_disks && break
            sleep 2
        done
        has_listed_disks || say "a disk is no longer attached, and keeps its data"
        until erase_disks && erase_card; do
            say "this board cannot be erased completely; unplug a disk that fails, and destroy it"
            /lib/roundel/led fault
            sleep 30
            scan
        done
    fi
    say "this board is erased"
    poweroff
    exec sleep 86400
}
