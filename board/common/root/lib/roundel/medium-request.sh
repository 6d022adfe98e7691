# Part of `medium`: the owner's requests. They come through the daemon, which root does not trust, so
# each is checked again here. A function sets `why` if it fails, and `outcome` otherwise.
# shellcheck shell=dash disable=SC2154,SC2034

has_data_partition() {
    why="the data partition of the $boot_medium cannot be used, so nothing was changed; solve that problem first"
    [ -d /data/roundel ]
}

# erase DIRECTORY DISK NAME: the owner has typed the name of this very disk. It stays open, so that the
# kernel cannot give its device name to another one.
erase() {
    local kib partition="${2}1"
    case $2 in *[0-9]) partition=${2}p1 ;; esac
    is_attached "$1" && has_data_partition || return 1
    why="the disk $3 is in use, so nothing was erased"
    [ "$2" != "$card" ] && ! is_in_use "$1" && may_destroy <"$1/stores" || return 1
    # The file system takes up to 3 % and 24 MiB for itself.
    kib=$(($(cat "/sys/block/$2/size") / 2))
    has_room "$3" $kib $((kib > 32768 ? kib * 97 / 100 - 24576 : 0)) || return 1
    set_task running "erasing $3"
    release_devices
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
    rm -f "$1/layout" "$1/older"
    scan
    [ $status -eq 0 ] && move "$1" "$partition"
} 6<"/dev/$2"

# open_store DEVICE FOLDER [repair]: mounts an old store's file system if necessary, and sets `old`. If the
# owner has agreed to a repair that is not safe, it is mounted read-only, and `is_read_only` is set.
open_store() {
    local root="$at" path
    why="the store cannot be read, so nothing was changed; keep its disk. $on_computer" is_read_only=$failing
    if [ "$1" != "$store_device" ]; then
        root=$target is_read_only=''
        attach "$1" "$root" "${3:-}" || { [ -n "${3:-}" ] && is_read_only=yes && mount_unchanged "$1" "$root"; } ||
            return 1
    fi
    old=$root/$2
    [ -z "${3:-}" ] || gather_found "$root" "$2"
    for path in "$root"/roundel-????????????????; do
        [ "$old" != "$root/$unknown_folder" ] || [ -e "$old" ] || [ -z "${3:-}" ] || old=$path
    done
    is_listable "$old/store" && [ ! -L "$old" ] && [ ! -L "$old/store" ]
}

# take_over DIRECTORY DEVICE FOLDER: the other members count on what this board has acknowledged, so it keeps
# its store, and takes only the blocks and records of the old one.
take_over() {
    local name
    read -r name <"$1/name"
    set_task running "taking over the old store on $name"
    open_store "$2" "$3" repair || return 1
    why="this board has no working disk to take the old store over to; $new_disk. Then try again"
    if [ -z "$uuid" ] && [ -z "$is_read_only" ]; then
        umount "$target" && move "$1" "$2" && old=$at/${old##*/} || return 1
    fi
    [ -n "$store_device" ] && [ -z "$failing" ] || return 1
    outcome="the board now compares the old store with its ring, and takes the files that the ring lacks"
    [ -d "$store/previous" ] && grep -q "^${old##*/} " "$given" && return
    why="the old store could not be taken over, and is unchanged; check that this board's disk has room"
    give_store "$old" "$at/$folder/store" && pause_daemon 90 && is_taking_over=yes && rm -f "$disks"/*/stores
}

# keep_card_store NAME DEVICE: the store on the boot medium is deleted after a switch, so a copy is kept.
keep_card_store() {
    local home
    why="this board's current data could not be copied to the disk $1, so nothing was changed; \
check whether the disk is full or faulty"
    if [ -n "$is_read_only" ]; then
        home=/data/$(new_folder_name)
        pause_daemon 90 && mkdir "$home" && true >"$home/used" && cp -al "$store" "$home/store"
    else
        total_kib=$(store_kib 0)
        make_folder && copy_store "$1" "$2" && true >"$copy/used"
    fi
}

# use DIRECTORY DEVICE FOLDER KIND
use() {
    local name
    read -r name <"$1/name"
    has_data_partition || return 1
    case $4:$(storage_state):$(/lib/roundel/ask members) in
    twin:* | *:working:1 | other:failing:[01]) ;;
    *:working:?*) take_over "$@"; return ;;
    other:*:?*)
        why="that store belongs to another board, so nothing was changed; give that board its disk back. If it \
is gone, first $new_disk"
        return 1
        ;;
    *:) why='the board is starting, so nothing was changed; try again in a minute' && return 1 ;;
    esac
    set_task running "switching to the old store on $name"
    open_store "$2" "$3" repair || return 1
    if [ -z "$is_read_only" ]; then
        true >"$old/used" || return 1
        # The Debian package stores under another user.
        [ "$(stat -c %U "$old/store")" = roundel ] || chown -hR roundel:roundel "$old/store"
        # Otherwise members with an older release would get back what they have removed.
        if [ -e "$old/store/others" ] && { [ "$4" = twin ] || [ "$(storage_state)" != working ]; }; then
            echo 'it was put back from a copy' | as_daemon /bin/tee "$old/store/damage" >/dev/null
        fi
    fi
    [ -n "$uuid" ] || keep_card_store "$name" "$2" || return 1
    pause_daemon 90
    next_check=${is_read_only:+repair}
    switch_to "$1" "$2" "${old##*/}" && outcome="the board continues with the old store on $name"
}

# delete DIRECTORY DEVICE FOLDER KIND: the owner has chosen this store, and the list omits the one in use.
delete() {
    grep "^$2 $3 " "$1/stores" >/run/medium.chosen && may_destroy </run/medium.chosen || return 1
    set_task running "deleting an old store"
    open_store "$2" "$3" || return 1
    [ "$4" != pending ] || { pause_daemon 90 && as_daemon /bin/rm -rf "$store/previous"; }
    resume_daemon
    rm "$1/stores"
    why="the old store could not be deleted; check the disk"
    # What a power cut leaves is not offered as a store, and the next deletion removes it.
    mv "$old" "$old.deleted" && sync "${old%/*}" && rm -rf "${old%/*}"/roundel-????????????????.deleted &&
        outcome="the old store was deleted"
}

# dispatch VERB ID
dispatch() {
    local entry disk device name kind
    [ "$1" != erase-board ] || { erase_board "$2"; return; }
    why="that disk or store is no longer attached, so nothing was changed; choose again"
    for entry in "$disks"/*; do
        if [ "$1 $2" = "erase $boot_id-${entry##*/}" ]; then
            read -r disk _ <"$entry/layout"
            erase "$entry" "$disk" "$(cat "$entry/name")"
            return
        fi
        while read -r device name _ _ kind _; do
            [ "$2" = "$boot_id-${entry##*/}/$device/$name" ] || continue
            case $1 in use | delete) "$1" "$entry" "$device" "$name" "$kind" </dev/null ;; *) false ;; esac
            return
        done <"$entry/stores"
    done
    return 1
}

handle_request() {
    scan
    # A disk that is only between two attempts must not count as lost.
    for _ in 1 2 3; do
        [ "$(storage_state)" = missing ] || break
        sleep 3
        scan
        retry_at=0
        keep_mounted
    done
    list_old_stores
    if dispatch "$1" "$2"; then end_task 'done' "$outcome"; else end_task failed "$why"; fi
}
