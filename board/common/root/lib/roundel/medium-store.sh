# Part of `medium`: the stores that this board does not use: whose they are, and what may be done with them.
# shellcheck shell=dash disable=SC2154,SC2034
#
# The kinds of such a store:
#   twin     a copy of this board's store, on a cloned disk     other    that of another board or card
#   pending  the daemon takes it over once it is in its ring    taken    the daemon has taken it over
#   damaged  it cannot be read without a repair                 old      any other

# Stands for the stores of a file system that cannot be listed.
unknown_folder=roundel-0000000000000000
# The folder of the store that the daemon was last given to take over.
given=/data/medium-given
# The folder from which the store was last moved. It may name the board of an earlier card.
moved=/data/medium-moved
is_taking_over=''

is_folder_name() {
    echo "$1" | grep -qxE 'roundel-[0-9a-f]{16}'
}

new_folder_name() {
    echo "roundel-$(od -An -N8 -tx1 /dev/urandom | tr -d ' \n')"
}

# board_of DIRECTORY: prints the id and name that a daemon has written there, or `-`.
board_of() {
    [ -f "$1/board" ] && head -c 200 "$1/board" | grep -m 1 -E '^[0-9a-f]{64} ' | tr -d '\000-\037\177"\\;' |
        grep . || echo -
}

# stores_in DEVICE UUID MOUNT: prints the stores of a file system, except the one in use.
stores_in() {
    local path name time kind board own
    is_listable "$3" || echo "$1 $unknown_folder 0 0 damaged -"
    own=$(board_of /data/roundel)
    for path in "$3"/roundel-*; do
        name=${path##*/} kind=old
        if ! is_folder_name "$name" || [ "$1 $name" = "$store_device $folder" ]; then continue; fi
        if [ -L "$path" ] || [ -L "$path/store" ]; then continue; fi
        board=$(board_of "$path/store")
        case ${board%% *} in - | "${own%% *}") ;; *) grep -qxF "$name" $moved || kind=other ;; esac
        if ! is_listable "$path/store"; then
            # An interrupted copy has no store yet.
            [ -e "$path/used" ] || ! is_listable "$path" || continue
            kind=damaged
        elif [ "$2 $name" = "$uuid $folder" ]; then
            kind=twin
        elif grep -qxF "$name $folder" $given && [ -n "$store_device" ]; then
            if [ -d "$store/previous" ]; then kind=pending; else kind=taken; fi
        fi
        time=$(stat -c %Y "$path/store" "$path"/store/db/*.jnl | grep -v - | sort -n | tail -n 1)
        echo "$1 $name $(du -sk "$path" | cut -f1 | grep . || echo 0) ${time:-0} $kind $board"
    done
}

list_old_stores() {
    local entry device id
    for entry in "$disks"/*; do
        [ ! -e "$entry/stores" ] || continue
        # Measuring a large store takes minutes.
        [ ! -s "$entry/ours" ] || publish
        while read -r device id; do
            if [ "$device" = "$store_device" ]; then
                stores_in "$device" "$id" "$at"
            elif ! is_attached "$entry" || { [ -z "$store_device" ] && is_in_use "$entry"; }; then
                continue
            elif mount_unchanged "$device" "$target"; then
                stores_in "$device" "$id" "$target"
                umount "$target"
            else
                echo "$device $unknown_folder 0 0 damaged -"
            fi
        done <"$entry/ours" >"$entry/stores"
    done
}

# store_problem_of DIRECTORY KIND BOARD_NAME: prints the problem of an old store, if it is one.
store_problem_of() {
    local name disk page='under Boards on the web page'
    name=$(cat "$1/name")
    disk="the disk $name"
    case $2:$(storage_state) in
    twin:working) echo "[disk_cloned $name] $disk is a clone of this board's disk, and is not used; compare them $page, and unplug one" ;;
    other:missing) echo "[disk_swapped $name] $disk holds the data of the board $3; if the disks were swapped, swap them back" ;;
    other:*) echo "[store_of_other_board $name] $disk holds an old store of the board $3 that this board does not use. If that board misses the \
disk, give it back. Otherwise continue with the store $page, or delete it once you have checked your files" ;;
    pending:*) echo "[store_pending $name] $disk holds a store that this board takes over once it is in that store's ring; accept this \
board there, and wait. If no other board is left, continue with the store $page" ;;
    *) is_in_use "$1" || [ -z "$uuid" ] || return 0 ;;
    esac
    case $2:$(storage_state) in
    taken:*) echo "[store_taken_over $name] this board has taken over the old store on $disk; check your files, and delete that store $page" ;;
    damaged:working) echo "[store_damaged $name] $disk may hold a store, and needs a repair; continue with it $page" ;;
    old:working) echo "[store_unused $name] $disk holds an old store that this board does not use; continue with it \
$page, or delete it once you have checked your files" ;;
    esac
}

# may_destroy: whether the stores on standard input may be deleted. Sets `why` otherwise.
may_destroy() {
    local id name
    while read -r _ _ _ _ _ id name; do
        # A daemon that has just started takes all members for online.
        [ "$(/lib/roundel/ask members)" = 1 ] || { set_task running 'asking the ring' && sleep 8; }
        why="that may be the only copy of the data, because this board has neither its own disk nor a ring, so \
nothing was deleted; give each board its own disk, or use an empty one"
        [ "$(storage_state)" != missing ] || [ "$(/lib/roundel/ask members)" -gt 1 ] || return 1
        why="that may be the current store of ${name:-a board}, which the ring is missing, so nothing was deleted; \
give that board its disk back, or remove it from the ring first"
        [ "$(/lib/roundel/ask offline "${id#-}")" = no ] || return 1
    done
}

# give_store FROM TO: gives the store TO the content of the store in the folder FROM, for the daemon to take
# over. On one file system this makes only links. FROM keeps everything.
give_store() {
    local home="${2%/*}"
    # The Debian package stores under another user.
    [ "$(stat -c %U "$1/store")" = roundel ] || chown -hR roundel:roundel "$1/store"
    as_daemon /bin/roundel copy-store --previous "$1/store" "$2" >/run/log/copy 2>&1 &&
        echo "${1##*/} ${home##*/}" >$given
}

# Lists the stores again when the daemon has finished taking one over.
watch_takeover() {
    [ -n "$is_taking_over" ] && [ ! -d "$store/previous" ] || return 0
    is_taking_over='' changed=yes
    rm -f "$disks"/*/stores
}
