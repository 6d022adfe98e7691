# Boards that run the card's own scripts for disks, in a chroot, on loop devices.
# shellcheck shell=bash
#
# Source this in an empty directory, within `unshare -mnpf --mount-proc --kill-child`, with $ROUNDEL set
# to the program. A board is a number from 1 to 9, at 10.77.0.N. A disk is a file in that directory.

here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
tools=$here/../../../target/tools/usr
export PATH=/usr/sbin:/usr/bin:/sbin:/bin:$tools/sbin:$tools/bin HOME=$PWD

make_root() {
    local program applet
    cp -R "$here/../../../board/common/root" root
    mkdir -p root/{bin,sbin,usr,proc,sys,dev,host,run,data,boot}
    ln -s ../bin ../sbin root/usr/
    for program in /bin/{busybox,udevadm,rsync,addpart,partx} /sbin/{e2fsck,mke2fs,sfdisk}; do
        cp "$(type -P "${program##*/}")" "root$program"
    done
    ldd root/{bin,sbin}/* "$ROUNDEL" 2>/dev/null | grep -oP '\s\K/\S+(?= \()' | sort -u | xargs cp --parents -t root
    while read -r applet; do ln -s busybox "root/bin/$applet"; done <"$here/../../../board/common/applets"
    # A discard zeroes a loop device, which would hide blocks that were not overwritten.
    # shellcheck disable=SC2016
    echo 'fstrim() { echo "$1" >>/dev/discarded; false; }' >>root/lib/roundel/medium-erase.sh
    touch root/bin/roundel
    printf '%s\n' BOARD=lab VERSION=0.1.0 COMMIT=0 BUILT=0 KERNEL=0 >root/etc/roundel-release
    # The host's kernel need not know partition tables, and makes no device nodes in the chroot.
    mv root/sbin/sfdisk root/bin/
    ln -s sfdisk root/sbin/addpart
    install /dev/stdin root/sbin/sfdisk <<'WRAPPER'
#!/bin/sh
disk=$(echo "$@" | grep -o 'loop[0-9]*')
"/bin/${0##*/}" "$@" || exit
[ "${0##*/}" = addpart ] || partx -u "/dev/$disk"
rm -f "/dev/${disk}p1" && cp -a "/host/${disk}p1" /dev/
WRAPPER
    sed -i 's,/sys/block/nvme\*,/sys/block/loop*,' root/lib/roundel/medium-inventory.sh
    # A board sees only its own disks in /sys/block and /dev.
    cat >root/boot.sh <<'BOOT'
mkdir -p /run/log /run/roundel
mkfifo -m 622 /run/roundel/medium.fifo /run/roundel/control.fifo
: >/run/roundel/problem
. /lib/roundel/medium-disk
[ ! -e $marker ] || { bar; : >/run/medium.awaited; }
/lib/roundel/medium &
[ ! -e /network.sh ] || . /network.sh
while [ ! -e /dev/off ]; do /lib/roundel/supervise; cat /run/log/roundel >/dev/log; done &
until [ -e /dev/off ]; do sleep 0.2; done
/etc/init.d/stop
BOOT
}

# flash BOARD: gives it a new card with the ring's key. If the file cardBOARD exists, it is the data partition.
flash() {
    rm -rf "$1/data"
    if [ -e "card$1" ]; then
        mke2fs -q -F -t ext4 -b 4096 -J size=16 -m 1 -i 65536 "card$1" 256M
        mkdir -p "$1/data" && mount -o loop "card$1" "$1/data"
    fi
    mkdir -p "$1"/{data/roundel,boot,block,dev/shm}
    cp cluster.key "$1/data/roundel/"
    chown -R 100:100 "$1/data/roundel"
    printf 'name = "pi%s"\non_terminate = "stop"\ntombstone_age_s = 30\n' "$1" >"$1/boot/roundel.toml"
    [ ! -e "/run/netns/$1" ] || return 0
    ln -s /host/{null,urandom,zero} "$1/dev/"
    echo 'mmcblk0 mmcblk0p a' >"$1/dev/.roundel-card"
    ip netns add "$1"
    ip link add "pi$1" master lan up type veth peer name eth0 netns "$1"
    ip -n "$1" -b - <<<$'link set lo up\nlink set eth0 up\n'"addr add 10.77.0.$1/24 dev eth0"
}

power_on() {
    rm -f "$1/dev/off"
    # shellcheck disable=SC2016
    ip netns exec "$1" unshare -mpuf --kill-child sh -ec '
        mount -t proc proc root/proc; mount -t sysfs sys root/sys; mount -t tmpfs -o mode=755 run root/run
        for place in data boot dev; do mount --bind $0/$place root/$place; done
        mount --bind $0/block root/sys/block; mount --bind /dev root/host; mount --bind "$1" root/bin/roundel
        mount -t tmpfs -o size=192m shm root/dev/shm
        exec env -i PATH=/sbin:/bin /usr/sbin/chroot root sh /boot.sh' "$1" "$ROUNDEL" >>"$1/log" 2>&1 &
    echo $! >"$1/pid"
}

power_off() {
    touch "$1/dev/off"
    tail -s 0.2 --pid="$(cat "$1/pid")" -f /dev/null
}

cut_power() {
    kill -KILL "$(cat "$1/pid")"
    wait "$(cat "$1/pid")" || true
}

# inside BOARD COMMAND...: runs a command on a board.
inside() {
    nsenter -t "$(tr -d ' ' <"/proc/$(cat "$1/pid")/task/$(cat "$1/pid")/children")" -m -p -n -r -w "${@:2}"
}

# plug BOARD DISK: creates a blank disk if necessary. If DISK.faults exists, see bad_sectors.py.
plug() {
    local file=$2 device
    [ -e "$2" ] || truncate -s 600M "$2"
    if [ -e "$2.faults" ]; then
        file=$(mktemp -d fuse.XXXX)/disk
        /usr/bin/python3 "$here/bad_sectors.py" "$PWD/$2" "${file%/*}" >>fuse.log 2>&1 &
        eventually test -e "$file"
    fi
    device=$(losetup --find --partscan --show "$file")
    partx -a "$device" 2>/dev/null || true
    # The device is released when this process ends.
    { sleep 3600 <&3 >/dev/null 2>&1 & } 3<"$device"
    echo "${device##*/} $!" >"$2.loop"
    losetup -d "$device"
    cp -a "$device"{,p1} "$1/dev/" 2>/dev/null || true
    ln -s "/sys/devices/virtual/block/${device##*/}" "$1/block/"
}

# pull BOARD DISK
pull() {
    local device holder
    read -r device holder <"$2.loop"
    rm -f "$1/block/$device" "$1/dev/$device"{,p1}
    kill "$holder"
}

# on BOARD ARGUMENT...: runs the owner's command from another host.
on() {
    ROUNDEL_NODE=10.77.0.$1:38400 "$ROUNDEL" "${@:2}" --key cluster.key
}

eventually() {
    local end=$((SECONDS + ${PATIENCE_S:-120}))
    until "$@" >said 2>&1; do
        [ $SECONDS -lt $end ] || { echo "in vain: $*: $(cat said)" >&2 && return 1; }
        sleep 0.5
    done
}

# storage BOARD FILTER: queries the page's list of disks with jq.
storage() {
    local machine
    machine=$(on "$1" call get_machine) && jq -cer ".storage | $2" <<<"$machine" && return
    echo "$machine" >&2 && return 1
}

# says BOARD PATTERN: whether its status matches.
says() {
    on "$1" status 2>&1 | tee /dev/stderr | grep -E "$2"
}

# press BOARD BUTTON DISK PATTERN: erases the disk, or uses or deletes its first old store, as the page does.
# Then waits for an outcome that matches.
press() {
    local device method=$2_old_store params='.old_stores[0] // empty | {store: .id}'
    read -r device _ <"$3.loop"
    [ "$2" != erase ] || method=erase_disk params='{disk: .id, name}'
    eventually storage "$1" ".disks[] | select(.name == \"Disk-$device\") | $params"
    eventually on "$1" call "$method" "$(cat said)"
    eventually storage "$1" ".task | .state != \"running\" and (.text | test(\"$4\"))"
}

mkdir -p /run/netns
mount -t tmpfs netns /run/netns
ip -b - <<<$'link set lo up\nlink add lan up type bridge\naddr add 10.77.0.100/24 dev lan'
install -m 600 <(printf 'roundel-key-1 0 %064d\n' 1) cluster.key
make_root
