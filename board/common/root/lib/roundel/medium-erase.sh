# Part of `medium`: erases the board, on its boot medium and its attached disks, and switches it off.
#
# Writing $erasing commits that. It lists the UUIDs of the file systems to erase, so a disk that is plugged
# in later is left alone. While it exists no board starts, and `medium` continues after a power cut.
# $erasing.card and $erasing.UUID mark the file systems that are overwritten. $erasing.board has the board's
# id, by which its former ring recognises the reports.
# shellcheck shell=dash disable=SC2154,SC2034

erasing=/data/erasing
# Keeps a board from starting until the next boot, or the new one could get all the data again.
halted=/run/erased

# erase_board ID: the daemon has the administrator's confirmation, and has handed its data over or named what is lost.
erase_board() {
    has_data_partition || return 1
    why="a disk may have the store of another board; unplug it, or delete that store"
    ! cut -d ' ' -f 5 "$disks"/*/stores | grep -qxE 'other|damaged' || return 1
    why="the $boot_medium cannot be written; replace it"
    rm -f $erasing.* || return 1
    { printf %s "$1" >$erasing.board && sync $erasing.board; } || true
    cut -d ' ' -f 2 "$disks"/*/ours >$erasing.new
    sync $erasing.new && mv $erasing.new $erasing || return 1
    sync /data
    finish_erasing
}

# show_erasure STATE TEXT: the daemon answers every request with this (src/node/erasure.rs).
show_erasure() {
    echo "$1 $2" >/run/roundel/erasure.new && mv /run/roundel/erasure.new /run/roundel/erasure
}

# overwrite_free_space MOUNT NAME: the program prints percentages, and 100 only if it has succeeded.
overwrite_free_space() {
    roundel overwrite-free-space "$1" 2>/dev/kmsg | {
        last=''
        while read -r percent; do
            [ -n "$last" ] || /lib/roundel/led booting
            last=$percent
            show_erasure running "This board is being erased: $percent % of the $2 overwritten. Leave it on."
        done
        [ "$last" = 100 ]
    }
}

mark_erased() {
    true >"$erasing.$1" && sync "$erasing.$1" /data
}

# erase_stores DEVICE NAME: a repair may have moved parts of a store to lost+found. Other files are the
# owner's.
erase_stores() {
    local status
    attach "$1" "$target" || attach "$1" "$target" repair || return 1
    rm -rf "${target:?}"/roundel-???????????????? "${target:?}"/roundel-????????????????.deleted \
        "${target:?}"/lost+found/* && overwrite_free_space "$target" "disk $2"
    status=$?
    # Many adapters ignore a discard, but it may free the spare blocks of flash.
    [ $status -ne 0 ] || fstrim "$target"
    umount "$target" && return $status
}

# Erases the listed file systems that are attached. Succeeds if no listed one is left.
erase_disks() {
    local entry device id
    for entry in "$disks"/*; do
        [ -e "$entry/ours" ] || continue
        while read -r device id; do
            if ! grep -qxF "$id" $erasing || [ -e "$erasing.$id" ]; then continue; fi
            grep -q "^$device " "$entry/erased" ||
                { erase_stores "$device" "$(cat "$entry/name")" </dev/null && echo "$device $id" >>"$entry/erased"; }
            # A clone has the UUID of its original.
            [ "$(cat "$disks"/*/erased | grep -c " $id\$")" -lt "$(grep -cxF "$id" $erasing)" ] || mark_erased "$id"
        done <"$entry/ours"
    done
    while read -r id; do
        [ -e "$erasing.$id" ] || return 1
    done <$erasing
}

erase_boot_files() {
    local path
    { /lib/roundel/boot-like cluster.key; /lib/roundel/boot-file owner-code.txt || :; } | while IFS= read -r path; do
        touch "$path" || mount -o remount,rw /boot
        head -c "$(wc -c <"$path")" /dev/zero | dd of="$path" conv=notrunc,fsync && rm "$path" && sync -f /boot ||
            exit 1
    done
}

# $marker stays until the end, because it identifies a disk whose label was changed.
erase_card() {
    local path
    erase_boot_files || return 1
    ! mounted /data/roundel || umount /data/roundel || umount -l /data/roundel
    for path in /data/* /data/roundel/* /data/roundel/.[!.]* /data/lost+found/*; do
        case $path in
        "$erasing"* | "$marker" | /data/roundel | /data/roundel.zeros | /data/lost+found | /data/clock* | /data/update) ;;
        *) rm -rf "$path" || return 1 ;;
        esac
    done
    [ ! -e $erasing.card ] || return 0
    overwrite_free_space /data "$boot_medium" && mark_erased card || return 1
    fstrim /data || true
}

# Makes one attempt at all that is left. Sets `why` if it fails.
erase_all() {
    local is_card_erased=''
    ! erase_card || is_card_erased=yes
    scan
    why="a disk fails or is missing. Check its cable, and plug it in again. If that does not help, destroy the disk, \
and flash the $boot_medium again"
    erase_disks || [ -z "$is_card_erased" ] || return 1
    why="its $boot_medium cannot be overwritten. Destroy it, and overwrite the board's disks in a computer"
    [ -n "$is_card_erased" ] && rm -f "$marker" && sync /data && rm $erasing && sync /data
}

# Does not return. $erasing proves that the owner wants everything destroyed.
finish_erasing() {
    local attempts=0 reported=''
    : >$halted
    [ ! -e $erasing.board ] || { cat $erasing.board >/run/roundel/erasure.board && chmod 644 /run/roundel/erasure.board; }
    # From now on `supervise` starts only a daemon that shows the progress.
    pause_daemon 10
    [ ! -e $erasing ] || detach
    resume_daemon
    /lib/roundel/led booting
    until [ ! -e $erasing ] || erase_all; do
        # After a power cut, a disk may have to spin up.
        attempts=$((attempts + 1))
        if [ $attempts -le 15 ]; then sleep 4 && continue; fi
        [ "$why" = "$reported" ] || say "this board is not erased: $why"
        reported=$why
        show_erasure blocked "This board is not erased: $why."
        /lib/roundel/led fault
        sleep 30
    done
    rm -f $erasing.*
    say "this board is erased"
    show_erasure 'done' 'This board is erased, and switches itself off. At its next start it is a new board.'
    # The page and the command line poll for that.
    sleep 5
    poweroff
    exec sleep 86400
}
