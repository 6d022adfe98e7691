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

# has_room NAME SIZE_KIB FREE_KIB: sets `total_kib`. With less than 96 MiB or 5 % free the store takes no
# values (src/runtime/store/space.rs).
has_room() {
    local reserve=$(($2 / 20))
    [ $reserve -ge 98304 ] || reserve=98304
    [ -d "$store" ] || { mkdir -m 700 "$store" && chown roundel:roundel "$store"; }
    total_kib=$(store_kib $(($3 - reserve)))
    [ "$3" -lt $((total_kib + reserve)) ] || return 0
    why="the disk $1 is too small, so the data stays where it is: $(($3 / 1024)) MiB are free and \
$(((total_kib + reserve + 1023) / 1024)) MiB are needed; use a larger disk"
    return 1
}

# Copies with the daemon's rights, because the daemon may change the store meanwhile.
mirror() {
    start-stop-daemon -S -c roundel:roundel -N 10 -n none -a /bin/rsync -- --recursive --links --perms --times \
        --modify-window=-1 --delete "$@" "$store/" "$copy/store.new/" 2>/run/log/rsync
}

# Copies the files that only ever grow, for which size and time show any change. Files may vanish (24).
mirror_running_store() {
    mirror --min-size=32K --exclude='*.jnl' "$@" || [ $? -eq 24 ]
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
    name=roundel-$(od -An -N8 -tx1 /dev/urandom | tr -d ' \n')
    copy=$target/$name
    echo "$name" >/data/medium-folder && sync /data/medium-folder /data &&
        mkdir -m 711 "$copy" && mkdir -m 700 "$copy/store.new" && chown roundel:roundel "$copy/store.new"
}

# copy_store NAME DEVICE: copies the store into `copy`, and leaves the daemon paused. It runs during most
# of the copy, because its ring would remove a board that is offline for hours.
copy_store() {
    mirror_running_store &
    show_progress "$1" $! || return 1
    set_task running "verifying the copy on $1"
    # Unmounting empties the cache. A file with the same size and time but other contents was damaged.
    sync -f $target && umount $target && attach "$2" $target || return 1
    { mirror_running_store --checksum --itemize-changes || echo failed; } |
        grep -qE '^(failed|>fc\.\.)' && return 1
    pause_daemon 90
    mirror && sync -f $target && mv "$copy/store.new" "$copy/store" && sync -f $target
}

# switch_to DIRECTORY DEVICE FOLDER: commits, and mounts the new store. The daemon must be paused.
switch_to() {
    why="the $boot_medium cannot be written, so the data stays where it is; replace the $boot_medium"
    ! mounted $target || umount $target || return 1
    echo "$(sed -n "s/^$2 //p" "$1/ours") $3" >"$marker.new" && sync "$marker.new" &&
        mv "$marker.new" "$marker" || return 1
    read -r uuid folder <"$marker"
    detach
    rm -f "$disks"/*/stores "$1/problem"
    mount_store "$1" "$2" || { why=$store_problem && return 1; }
}

# move DIRECTORY DEVICE
move() {
    local name
    read -r name <"$1/name"
    : >"$1/tried"
    why="the disk $name has no usable ext4 file system; check it in a computer, or erase it under Boards \
on the web page"
    attach "$2" $target || return 1
    why="copying the data to the disk $name failed, so it stays where it is; check the disk's cable and \
power supply, or use another disk"
    # shellcheck disable=SC2046
    make_folder && has_room "$name" $(df -P -k $target | awk 'END { print $2, $4 }') &&
        copy_store "$name" "$2" && switch_to "$1" "$2" "${copy##*/}"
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
        if move "$entry" "$device"; then
            end_task 'done' "the data is now on $(cat "$entry/name")"
        else
            [ -n "$uuid" ] || echo "$why" >"$entry/problem"
            end_task failed "$why"
        fi
        return
    done
}
