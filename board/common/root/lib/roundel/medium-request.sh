# Part of `medium`: the owner's requests. They come through the daemon, which root does not trust, so
# each is checked again here. A function sets `why` if it fails, and `outcome` otherwise.
# shellcheck shell=dash disable=SC2154,SC2034

# Whether the current store can be copied or kept.
has_store() {
    why="this board's own data is not available, so nothing was changed; solve that problem first"
    if [ -n "$uuid" ]; then [ -n "$store_device" ]; else [ -d /data/roundel ]; fi
}

# erase DIRECTORY DISK NAME: the owner has typed the name of this very disk. It stays open, so that the
# kernel cannot give its device name to another one.
erase() {
    local kib partition="${2}1"
    case $2 in *[0-9]) partition=${2}p1 ;; esac
    is_attached "$1" && has_store || return 1
    why="the disk $3 is in use, so nothing was erased"
    [ "$2" != "$card" ] && ! is_in_use "$1" || return 1
    # The file system takes up to 3 % and 24 MiB for itself.
    kib=$(($(cat "/sys/block/$2/size") / 2))
    has_room "$3" $kib $((kib > 32768 ? kib * 97 / 100 - 24576 : 0)) || return 1
    set_task running "erasing $3"
    why="the disk $3 could not be formatted; check its cable, power supply and write protection"
    # With a partition table, other computers do not take the disk for a blank one. BusyBox has an mke2fs too.
    {
        is_attached "$1" &&
            echo 'type=linux' | sfdisk --label gpt --wipe always --wipe-partitions always "/dev/$2" &&
            is_attached "$1" &&
            /sbin/mke2fs -q -F -t ext4 -b 4096 -i 65536 -m 0 -L ROUNDEL \
                -E nodiscard,lazy_itable_init=1,lazy_journal_init=1 "/dev/$partition"
    } >/run/log/format 2>&1
    local status=$?
    rm "$1/layout"
    scan
    [ $status -eq 0 ] && move "$1" "$partition" && outcome="the data is now on $3"
} 6<"/dev/$2"

# open_store DEVICE FOLDER: mounts an old store's file system if necessary, and sets `old`.
open_store() {
    why="the disk cannot be mounted, so nothing was changed; check it in a computer"
    old=$at/$2
    [ "$1" = "$store_device" ] || { attach "$1" "$target" && old=$target/$2; } || return 1
    [ -d "$old/store" ] && [ ! -L "$old" ] && [ ! -L "$old/store" ]
}

# use DIRECTORY DEVICE FOLDER
use() {
    local name
    read -r name <"$1/name"
    has_store || return 1
    # Other members count on what this board has acknowledged, and would get back what they have removed.
    why="this board is in a ring, which supplies its data; to continue with the old store, first switch \
the other boards off and remove them"
    [ "$(/lib/roundel/ask members)" = 1 ] || return 1
    set_task running "switching to the old store on $name"
    open_store "$2" "$3" && : >"$old/used" || return 1
    # The Debian package stores under another user.
    [ "$(stat -c %U "$old/store")" = roundel ] || chown -hR roundel:roundel "$old/store"
    if [ -z "$uuid" ]; then
        # The store on the boot medium is deleted after the switch, so the disk keeps a copy of it.
        why="this board's current data could not be copied to the disk $name, so nothing was changed; \
check whether the disk is full or faulty"
        total_kib=$(store_kib 0)
        make_folder && copy_store "$name" "$2" && : >"$copy/used" || return 1
    fi
    pause_daemon 90
    switch_to "$1" "$2" "$3" && outcome="the board continues with the old store on $name"
}

# delete DIRECTORY DEVICE FOLDER: the owner has chosen this store, and the list omits the one in use.
delete() {
    set_task running "deleting an old store"
    open_store "$2" "$3" || return 1
    rm "$1/stores"
    why="the old store could not be deleted; check the disk"
    # What a power cut leaves is not offered as a store, and the next deletion removes it.
    mv "$old" "$old.deleted" && sync "${old%/*}" && rm -rf "${old%/*}"/roundel-????????????????.deleted &&
        outcome="the old store was deleted"
}

# dispatch VERB ID
dispatch() {
    local entry disk device name
    why="that disk or store is no longer attached, so nothing was changed; choose again"
    for entry in "$disks"/*; do
        if [ "$1 $2" = "erase $boot_id-${entry##*/}" ]; then
            read -r disk _ <"$entry/layout"
            erase "$entry" "$disk" "$(cat "$entry/name")"
            return
        fi
        while read -r device name _; do
            [ "$2" = "$boot_id-${entry##*/}/$device/$name" ] || continue
            case $1 in use | delete) "$1" "$entry" "$device" "$name" </dev/null ;; *) false ;; esac
            return
        done <"$entry/stores"
    done
    return 1
}

handle_request() {
    scan
    if dispatch "$1" "$2"; then end_task 'done' "$outcome"; else end_task failed "$why"; fi
}
