#!/bin/bash
# Runs the case that the arguments name. `mod.rs` lists them.
set -eEu
trap 'echo "failed in line $LINENO of ${FUNCNAME[*]}: $BASH_COMMAND" >&2' ERR
trap '[ $? = 0 ] || for board in [1-9]; do inside "$board" cat /run/log/roundel >"$board/last.log"; done' EXIT
# shellcheck source=tests/disk/pi/lab.sh
. "$(dirname "$0")/lab.sh"

# upload BOARD NAME [BYTES]
upload() {
    mkdir -p album
    head -c "${3:-300000}" /dev/urandom >"album/$2"
    eventually on "$1" cp "album/$2" "ring:album/$2"
}

# has BOARD NAME...
has() {
    local name
    for name in "${@:2}"; do on "$1" cp "ring:album/$name" - | cmp - "album/$name" || return 1; done
}

# Gives each of these boards the disk diskN, and uploads the files a, b and c.
set_up() {
    local board
    for board; do flash "$board" && plug "$board" "disk$board" && power_on "$board"; done
    for board; do press "$board" erase "disk$board" 'is now on'; done
    [ $# = 1 ] || eventually says 1 'Replicated +yes'
    upload 1 a 200000 && upload 1 b && upload 1 c 1100000
}

take_out() {
    power_off "$1" && pull "$1" "$2"
}

put_in() {
    plug "$1" "$2" && power_on "$1"
}

# Runs debugfs on the partition of disk1.
ext4() {
    debugfs -w -R "$1" 'disk1?offset=1048576' 2>/dev/null
}

# Prints the path of the only block of the file `a`, while board 1 runs.
path_of_a() {
    inside 1 find /run/medium -size 200057c | sed 's,^/run/medium,,'
}

# block_of STRUCTURE PATH_OF_A: prints a block of disk1 that holds it.
block_of() {
    local store=${2%/large/*}
    case $1 in
    partition_table) echo -256 ;;
    superblock) echo 0 ;;
    descriptors) echo 1 ;;
    block_bitmap | inode_bitmap | inode_table) ext4 stats | grep -m 1 -oP "${1/_/ } at \K\d+" ;;
    journal) ext4 'bmap <8> 0' ;;
    root) ext4 'bmap / 0' ;;
    folder) ext4 "bmap ${store%/*} 0" ;;
    store) ext4 "bmap $store 0" ;;
    mounts) ext4 "bmap ${store%/*}/mounts 0" ;;
    db | large | db/* | format) ext4 "bmap $store/$1 0" ;;
    directory) ext4 "bmap ${2%/*} 0" ;;
    content) ext4 "bmap $2 3" ;;
    esac | { read -r block && echo $((block + 256)); }
}

# damage zeroed|unreadable STRUCTURE: does that to disk1, and leaves it unplugged.
damage() {
    local path block
    path=$(path_of_a)
    # The other files may share that directory.
    safe=$(inside 1 ls "/run/medium${path%/*}" | wc -l | sed -n 's/^1$/b c/p')
    eventually on 1 check --now
    take_out 1 disk1
    block=$(block_of "$2" "$path")
    case $1 in
    zeroed) dd if=/dev/zero of=disk1 bs=4096 seek="$block" count=1 conv=notrunc status=none ;;
    unreadable) echo "$block" >disk1.faults ;;
    esac
}

names_a_as_lost() {
    on 1 check --now 2>&1 | tee /dev/stderr | grep 'damaged: ring:album/a'
}

# shellcheck disable=SC2086
failing_disk_is_read_and_moved() {
    set_up 1
    eval "$(on 1 key s3)"
    damage unreadable directory
    put_in 1 disk1
    eventually says 1 'is failing'
    eventually has 1 $safe
    [ "$(blockdev --getro "$(inside 1 cat /run/medium.device)")" = 1 ]
    # A sync program must not take a file for removed.
    for path in album/other 'album?list-type=2'; do
        curl -s -o /dev/null -w '%{http_code}' --aws-sigv4 aws:amz:us-east-1:s3 -H x-amz-content-sha256:UNSIGNED-PAYLOAD \
            -u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" "http://10.77.0.1:38400/$path" | grep -x 503
    done
    on 1 ls ring:album | grep -w b
    plug 1 new
    press 1 erase new 'is now on .* could not be read'
    eventually names_a_as_lost
    has 1 $safe
    upload 1 d
}

worn_disk_is_reported_and_moved() {
    install /dev/stdin root/sbin/smartctl <<<$'#!/bin/sh\ncat /boot/smart'
    flash 1
    echo 'SMART overall-health self-assessment test result: FAILED!' >1/boot/smart
    set_up 1
    eventually says 1 'disk is wearing out'
    rm 1/boot/smart
    power_off 1 && power_on 1
    eventually says 1 'disk is wearing out'
    plug 1 new
    press 1 erase new 'is now on'
    pull 1 disk1
    eventually has 1 a b c
    eventually says 1 'Problems +none'
}

read_only_disk_is_read_and_moved() {
    touch disk1.faults
    set_up 1
    power_off 1 && power_on 1
    eventually has 1 a
    echo read-only >disk1.faults
    on 1 put lamp on && false
    eventually says 1 'is failing'
    eventually has 1 a b c
    plug 1 new
    press 1 erase new 'is now on.*last minutes'
    upload 1 d
    eventually has 1 a b c d
    eventually says 1 'may be lost'
}

ring_replaces_the_block_that_a_move_cannot_read() {
    set_up 1 2
    damage unreadable content
    put_in 1 disk1
    plug 1 new
    press 1 erase new 'is now on'
    eventually on 1 check --now
    eventually says 1 'Replicated +yes'
    power_off 2
    eventually has 1 a b c
}

new_card_repairs_the_old_disk_with_consent() {
    set_up 1
    path=$(path_of_a)
    take_out 1 disk1
    ext4 "unlink $path" && ext4 'ssv state 2'
    flash 1 && put_in 1 disk1
    eventually says 1 'has a damaged file system'
    says 1 'erase|flash' && false
    press 1 use disk1 'continues with'
    eventually has 1 a b c
}

# shellcheck disable=SC2086
new_card_continues_with_a_failing_disk() {
    set_up 1
    damage unreadable directory
    flash 1 && put_in 1 disk1
    eventually says 1 'is failing'
    eventually says 1 'holds an old store'
    press 1 use disk1 'continues with'
    eventually has 1 $safe
    plug 1 new
    press 1 erase new 'is now on'
    eventually has 1 $safe
    ! says 1 'continue with'
}

lone_board_does_not_rebuild_over_an_unreadable_journal() {
    set_up 1
    damage unreadable db/0.jnl
    put_in 1 disk1
    eventually says 1 'is failing'
    take_out 1 disk1
    : >disk1.faults
    put_in 1 disk1
    eventually has 1 a b c
    eventually says 1 'Problems +none'
}

member_on_its_card_leaves_the_disk_of_another_alone() {
    set_up 1
    flash 2 && power_on 2
    eventually test -e 2/data/roundel/store/others
    pull 1 disk1 && plug 2 disk1
    eventually says 2 'of the board pi1 .* give it back'
    [ ! -e 2/data/medium ]
    pull 2 disk1 && plug 1 disk1
    eventually says 2 'Replicated +yes'
}

older_clone_waits_for_the_owner() {
    set_up 1
    take_out 1 disk1
    cp --sparse=always disk1 clone
    put_in 1 disk1
    upload 1 d
    take_out 1 disk1
    put_in 1 clone
    eventually says 1 'an older copy'
    press 1 delete clone 'nothing was deleted'
    plug 1 disk1
    eventually has 1 a d
    eventually says 1 'is a clone'
    pull 1 disk1
    eventually says 1 'unplugged|an older copy'
    press 1 use clone 'continues with'
    eventually has 1 a b c
}

swapped_disks_are_named_and_kept() {
    set_up 1 2
    take_out 1 disk1 && take_out 2 disk2
    put_in 1 disk2 && put_in 2 disk1
    eventually says 1 'data of the board pi2; if the disks were swapped'
    press 1 delete disk2 'nothing was deleted'
    press 1 use disk2 'belongs to another board'
    press 1 erase disk2 'nothing was deleted'
    pull 2 disk1 && plug 1 disk1
    eventually has 1 a
    press 1 delete disk2 'current store of pi2'
    pull 1 disk2 && plug 2 disk2
    eventually says 2 'Replicated +yes'
}

dead_disk_is_replaced_with_the_same_card() {
    set_up 1 2
    eventually says 1 'Replicated +yes'
    # As on a card that was accepted, only the keyring has the key.
    rm 2/data/roundel/cluster.key
    pull 2 disk2
    eventually says 2 'was unplugged'
    plug 2 new
    press 2 erase new 'now uses'
    eventually says 1 'Replicated +yes'
    eventually says 2 'Problems +none'
    power_off 1
    eventually has 2 a b c
}

new_card_takes_over_the_store_on_its_disk() {
    set_up 1 2
    upload 1 film 100000000
    eventually says 1 'Replicated +yes'
    power_off 2
    eventually on 1 nodes --forget pi2
    flash 2
    ip link set pi2 nomaster
    power_on 2
    eventually inside 2 grep 'takes over' /run/roundel/disk-problems
    traffic() { ip -j -s link show pi2 | jq '.[0].stats64 | .rx.bytes + .tx.bytes'; }
    before=$(traffic)
    ip link set pi2 master lan
    eventually on 2 join 10.77.0.1:38400
    eventually says 1 'Replicated +yes'
    echo "$(($(traffic) - before)) bytes have travelled"
    [ $(($(traffic) - before)) -lt 2000000 ]
    eventually says 2 'has taken over'
    press 2 delete disk2 'was deleted'
    eventually says 2 'Problems +none'
    power_off 1
    eventually has 2 a b c film
}

lacks() {
    on "$1" cp "ring:album/$2" - 2>&1 >/dev/null | grep -iE 'no such|not exist|not found'
}

# Waits until a removal has left neither a tombstone nor a block on board 1.
is_forgotten() {
    on 1 call get_node_stats | jq -e '.tombstones == 0' && [ -z "$(path_of_a)" ]
}

old_copy_keeps_removed_files_to_itself() {
    set_up 1 2
    eventually says 1 'Replicated +yes'
    take_out 2 disk2
    cp -a --sparse=always disk2 old && cp -a 2/data card
    put_in 2 disk2
    eventually on 1 rm ring:album/a
    PATIENCE_S=200 eventually is_forgotten
    power_off 1 && take_out 2 disk2
    rm -r 2/data && mv card 2/data && plug 2 old
    for _ in 1 2; do power_on 2 && eventually has 2 a && power_off 2; done
    power_on 2 && power_on 1
    eventually says 1 'Kept .* 1 record .* 1 MB'
    eventually says 1 'Replicated +yes'
    lacks 1 a
    is_forgotten
    on 1 check --restore ring:album/
    eventually has 1 a b c
    eventually inside 2 rmdir /data/roundel/store/kept
}

old_copy_that_is_unpacked_over_a_store_is_noticed() {
    flash 1 && power_on 1
    upload 1 b
    power_off 1 && tar -cSf old.tar 1/data && power_on 1
    upload 1 a
    power_off 1 && tar -xf old.tar && power_on 1
    eventually says 1 'may be lost'
    says 1 'no space is freed'
    power_off 1
    "$ROUNDEL" extract 1/data --to saved
    cmp saved/unnamed/* album/a
}

extract_puts_removed_files_apart() {
    flash 1 && power_on 1
    upload 1 b && upload 1 a 100
    eventually on 1 check --now
    on 1 rm ring:album/a
    PATIENCE_S=200 eventually is_forgotten
    power_off 1
    "$ROUNDEL" extract 1/data --to saved
    [ "$(ls saved/files/album)" = b ]
    cmp saved/other/files/album/a album/a
}

vanished_blocks_come_back() {
    for board in 1 2; do flash $board && power_on $board; done
    eventually says 1 'Replicated +yes'
    upload 1 a
    rm -r 1/data/roundel/store/large
    on 1 cp album/a ring:album/b
    eventually diff -r {1,2}/data/roundel/store/large
    rm -r 2/data/roundel/store/large
    eventually diff -r {1,2}/data/roundel/store/large
    # The board counts its directories every five seconds.
    sleep 8 && rm -r 1/data/roundel/store/large/*
    eventually diff -r {1,2}/data/roundel/store/large
    find 2/data/roundel/store/large -type f -delete
    eventually diff -r {1,2}/data/roundel/store/large
    eventually says 1 'Problems +none'
}

# structure zeroed|unreadable STRUCTURE OUTCOME: the owner gets back `all` files, `others` than the damaged
# one, or is sent to a `computer`.
structure() {
    set_up 1
    damage "$1" "$2"
    put_in 1 disk1
    if [ "$3" = computer ]; then
        eventually says 1 'A computer may still save'
        return
    fi
    [ "$3" = others ] || safe='a b c'
    # shellcheck disable=SC2086
    eventually has 1 $safe
    plug 1 new
    press 1 erase new 'is now on|try again'
    storage 1 '.task.state == "done"' || { eventually says 1 'is failing' && press 1 erase new 'is now on'; }
    upload 1 d
    # shellcheck disable=SC2086
    eventually has 1 $safe d
    [ "$3" = all ] || eventually names_a_as_lost
}

# shows BOARD PATTERN: whether the answer of a board that is being erased matches.
shows() {
    curl -si -m 5 "http://10.77.0.$1:38400/" | tee /dev/stderr | grep -E "$2"
}

# has_marks FILE: whether a raw image has a photo, the name of one, the S3 secret or the cluster key.
has_marks() {
    LC_ALL=C grep -qazF -e private-photo -e "$AWS_SECRET_ACCESS_KEY" -e "$(cat cluster.key)" "$1"
}

# assert_erased BOARD DISK: waits for the end of the erasure, and checks what a buyer would get.
assert_erased() {
    eventually shows "$1" 'Roundel-Erasure: done'
    shows "$1" 'Roundel-Board: [0-9a-f]{64}'
    take_out "$1" "$2"
    [ "$(cd "$1" && find data boot -type f ! -name 'clock*')" = boot/roundel.toml ]
    [ "$(debugfs -R 'ls -p' "$2?offset=1048576" | cut -d/ -f6 | xargs)" = '. .. lost+found letter' ]
    [ "$(xargs <"$1/dev/discarded")" = '/data /run/medium-target' ]
    if has_marks "card$1" || has_marks "$2"; then return 1; fi
}

# Adds a photo and an S3 key. The disk and the card each get an old store and a photo that was removed.
# There is also a crash log, and a file of the owner.
add_leftovers() {
    yes private-photo | head -c 3000000 >photo
    on "$1" cp photo ring:album/private-photo
    eval "$(on "$1" key s3)"
    # shellcheck disable=SC2016
    inside "$1" sh -ec 'old=roundel-0123456789abcdef; mkdir /run/medium/$old /data/$old
        touch /data/crash /boot/owner-code.txt /run/medium/letter /run/medium/lost+found/block
        for to in /run/medium /data; do
            cp -a /data/roundel/store $to/$old/
            yes private-photo | head -c 30000000 >$to/private-photo
            sync -f $to && rm $to/private-photo && sync -f $to
        done'
    has_marks "card$1"
    has_marks "disk$1"
}

erased_board_keeps_nothing_on_its_card_or_disk() {
    touch card1
    set_up 1 2
    add_leftovers 1
    on 1 erase --yes --discard | grep 'the board is erased'
    assert_erased 1 disk1
    eventually has 2 a b c
    [ "$(inside 2 /lib/roundel/ask members)" = 1 ]
}

erasure_is_finished_after_a_power_cut() {
    touch card1
    set_up 1
    add_leftovers 1
    on 1 call erase_board "$(on 1 call get_erasure | jq -c '{node, discard: true}')"
    inside 1 timeout 120 sh -c 'until grep -qs "% of the disk" /run/roundel/erasure; do usleep 20000; done'
    cut_power 1
    pull 1 disk1
    # The disk does not come back at first, and the board must not claim to be erased.
    sed -i 's/attempts -le 15/attempts -le 1/; s/sleep 30/sleep 1/' root/lib/roundel/medium-erase.sh
    power_on 1
    eventually shows 1 'not erased: a disk fails or is missing'
    plug 1 disk1
    assert_erased 1 disk1
    put_in 1 disk1
    eventually inside 1 test -s /data/roundel/identity.pk8 -a -s /data/medium
}

"$@"
