# Part of `medium`: moves the store to another disk. A function that fails sets `why`.
#
# Writing the marker commits a move. Until then the previous store is in use and unchanged.
# shellcheck shell=dash disable=SC2154,SC2034

target=/run/medium-target

used_kib() {
    df -P -k "$1" | awk 'END { print $3 }'
}

# store_kib LIMIT: prints the size of the store, or an upper bound of it that is within LIMIT. `du` takes
# minutes on a large disk.
store_kib() {
    local kib
    kib=$(used_kib "$store")
    [ "$kib" -le "$1" ] || kib=$(du -sk "$store" | cut -f1)
    echo "$kib"
}

# has_room NAME SIZE_KIB FREE_KIB: sets `total_kib`. With less than 96 MiB or 5 % (at most 1 GiB) free the
# store takes no values (src/runtime/store/space.rs).
has_room() {
    local reserve=$(($2 / 20))
    [ $reserve -ge 98304 ] || reserve=98304
    [ $reserve -le 1048576 ] || reserve=1048576
    [ -d "$store" ] || { mkdir -m 700 "$store" && chown roundel:roundel "$store"; }
    total_kib=$(store_kib $(($3 - reserve)))
    [ "$3" -lt $((total_kib + reserve)) ] || return 0
    why="the disk $1 is too small, so the data stays where it is: $(($3 / 1024)) MiB are free and \
$(((total_kib + reserve + 1023) / 1024)) MiB are needed; use a larger disk"
    return 1
}

# as_daemon PROGRAM ARGUMENT...: runs it with the daemon's rights, because the daemon may change a store.
as_daemon() {
    local program="$1"
    shift
    start-stop-daemon -S -c roundel:roundel -N 10 -n none -a "$program" -- "$@"
}

# A file `.bad` only keeps a bad sector from being used again.
mirror() {
    as_daemon /bin/rsync --recursive --links --perms --times --modify-window=-1 --delete --exclude='*.bad' \
        --exclude='/previous*' "$@" "$store/" "$copy/store.new/" 2>/dev/null
}

# Copies the files that only ever grow, for which size and time show any change. Files may vanish (24).
# Those that fail (23) are left to the last pass.
mirror_running_store() {
    mirror --min-size=32K --exclude='*.jnl' "$@"
    case $? in 0 | 23 | 24) ;; *) return 1 ;; esac
}

# Whether the copy has the contents of the store. A file that differs at the same size and time was
# damaged, unless its original has become unreadable.
is_verified() {
    { mirror_running_store --checksum --itemize-changes || echo failed; } | grep -E '^(failed|>fc\.\.)' |
        while read -r _ file; do
            [ -n "$file" ] && ! as_daemon /bin/cat "$store/$file" >/dev/null || exit
        done
}

# Whether the disk of the store still answers. Otherwise its files only seem to be unreadable.
source_responds() {
    local block
    [ -n "$store_device" ] || return 0
    for block in 0 1000 20000; do
        is_working && dd if="/dev/$store_device" of=/dev/null bs=4096 skip=$block count=1 iflag=direct && return
    done
    why="the current disk failed during the copy, so the data stays where it is; check its cable, and try again"
    return 1
}

# show_progress NAME PID: waits for the process, and returns its status.
show_progress() {
    local before percent
    before=$(used_kib $target)
    while [ -d "/proc/$2" ]; do
        percent=$((($(used_kib $target) - before) * 100 / (total_kib + 1)))
        set_task running "copying the data to $1: $((percent > 99 ? 99 : percent)) %"
        sleep 1
    done
    wait "$2"
}

# Makes an empty folder for the copy, and sets `copy`.
make_folder() {
    local name
    read -r name </data/medium-folder
    # The daemon has never run on a folder without `used`, and only this card has drawn this name. So this
    # is an interrupted copy of a store that still exists.
    case $name in roundel-?*) [ -e "$target/$name/used" ] || rm -rf "${target:?}/$name" ;; esac
    name=$(new_folder_name)
    copy=$target/$name
    echo "$name" >/data/medium-folder && sync /data/medium-folder /data &&
        mkdir -m 711 "$copy" && mkdir -m 700 "$copy/store.new" && chown roundel:roundel "$copy/store.new"
}

# copy_store NAME DEVICE: copies the store into `copy`, and leaves the daemon paused. It runs during most
# of the copy, because its ring would remove a board that is offline for hours.
copy_store() {
    unread=0 unreplayed=''
    if [ "$(storage_state)" = missing ]; then
        pause_daemon 30
        # With these, the daemon knows that it has lost its records and its vote.
        true >"$copy/store.new/others" && echo 'its disk was replaced' >"$copy/store.new/damage" || return 1
    else
        copy_files "$@"
        local status=$?
        source_responds && [ $status -eq 0 ] || return 1
    fi
    sync -f $target && mv "$copy/store.new" "$copy/store" && sync -f $target
}

# copy_files NAME DEVICE: sets `unread` to the number of files and folders that could not be read.
copy_files() {
    mirror_running_store &
    show_progress "$1" $! || return 1
    set_task running "verifying the copy on $1"
    # Unmounting empties the cache.
    sync -f $target && umount $target && attach "$2" $target && is_verified || return 1
    pause_daemon 90
    mirror && [ -z "$failing" ] && return
    source_responds && set_task running "copying the damaged parts of the data to $1" &&
        unread=$(as_daemon /bin/roundel copy-store "$store" "$copy/store.new" 2>/run/log/copy) || return 1
    # A disk that cannot be written cannot replay ext4's journal, which may have the last minute of writes.
    case $failing:$(hex_at "$store_device" 2 | cut -c194) in
    failing:[4-7c-f])
        unreplayed=yes
        echo 'the journal of its previous disk was not replayed' >"$copy/damage" && mv "$copy/damage" "$copy/store.new/"
        ;;
    esac
}

# Gives a new card's store the newest one that a member of a ring has left on the disk.
give_newest_store() {
    local path
    # shellcheck disable=SC2045
    for path in $(ls -dt $target/roundel-????????????????/store); do
        if [ -z "$uuid" ] && [ -e "$path/others" ] && [ ! -L "$path" ] && [ ! -L "${path%/*}" ]; then
            give_store "${path%/*}" "$copy/store.new"
            break
        fi
    done
    return 0
}

# switch_to DIRECTORY DEVICE FOLDER: commits, and mounts the new store. The daemon must be paused.
switch_to() {
    why="the $boot_medium cannot be written, so the data stays where it is; replace the $boot_medium"
    ! mounted $target || umount $target || return 1
    echo "$(sed -n "s/^$2 //p" "$1/ours") $3" >"$marker.new" && sync "$marker.new" &&
        mv "$marker.new" "$marker" || return 1
    read -r uuid folder <"$marker"
    detach
    rm -f "$disks"/*/stores "$disks"/*/older "$1/problem"
    # The owner has chosen this store, even if it is an older copy.
    sed -i 's/ .*//' "$mounts"
    mount_store "$1" "$2" || { why=$store_problem && return 1; }
    # `use` has kept these on the card, while there was no disk that could take them.
    [ -n "$failing" ] || mv /data/roundel-* "$at/"
    return 0
}

# move DIRECTORY DEVICE
move() {
    local name
    read -r name <"$1/name"
    : >"$1/tried"
    why="the disk $name has a damaged file system, so the data stays where it is; see what it holds under \
Boards on the web page"
    attach "$2" $target || return 1
    why="copying the data to the disk $name failed, so it stays where it is; check the disk's cable and \
power supply, or use another disk"
    # shellcheck disable=SC2046
    make_folder && has_room "$name" $(df -P -k $target | awk 'END { print $2, $4 }') &&
        give_newest_store && copy_store "$name" "$2" || return 1
    outcome="the data is now on $name"
    [ "$(storage_state)" != missing ] || outcome="the board now uses $name, and gets the data of its ring, if any"
    [ "$unread" = 0 ] || outcome="$outcome, except for parts that could not be read. The other boards replace \
those, and the data check names any file that is lost. Keep the old disk until then. $on_computer"
    [ -z "$unreplayed" ] || outcome="$outcome. Files from the last minutes before the old disk failed are missing, \
unless another board has them. Upload them again, or keep that disk and see Recovery in the manual"
    next_check=''
    [ -z "$store_device" ] || echo "$folder" >"$moved"
    switch_to "$1" "$2" "${copy##*/}"
}

# Cleans up after a task, whether or not it has succeeded.
end_task() {
    resume_daemon
    # A copy has this name only until it is complete, and its original is still in use.
    [ -z "${copy:-}" ] || { rm -rf "$copy/store.new" && rmdir "$copy"; }
    copy=''
    ! mounted $target || umount $target || umount -l $target
    list_old_stores
    set_task "$@"
}

# While the store is on the boot medium, the label ROUNDEL on an ext4 file system asks for a move.
adopt_labelled_disk() {
    local entry device
    for entry in "$disks"/*; do
        { [ ! -e "$entry/tried" ] && read -r device _ <"$entry/ours" && [ -d /data/roundel ]; } || continue
        # Another member's disk may have been plugged into this one by mistake.
        if [ -e "$store/others" ] && list_old_stores && cut -d ' ' -f 5 "$entry/stores" | grep -qx other; then
            : >"$entry/tried"
            changed=yes
        elif move "$entry" "$device"; then
            end_task 'done' "$outcome"
        else
            [ -n "$uuid" ] || echo "[disk_not_adopted $(cat "$entry/name")] $why" >"$entry/problem"
            end_task failed "$why"
        fi
        return
    done
}
