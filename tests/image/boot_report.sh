#!/bin/bash
# usage: boot_report.sh IMAGE CASE, in an empty directory.
# Boots the image of aarch64-virt, and reads the report from its boot partition. The guest's network
# reaches nothing outside QEMU.
set -eEu
trap 'echo "failed in line $LINENO: $BASH_COMMAND"; report | head -n 40; tail -n 20 console' ERR
trap '[ -z "${qemu:-}" ] || power_off' EXIT

report() {
    mtype -i card@@4M ::/boot-report.txt
}

reports() {
    report | grep -E "$1"
}

eventually() {
    local end=$((SECONDS + ${PATIENCE_S:-180}))
    until "$@"; do
        [ $SECONDS -lt $end ] || return 1
        sleep 1
    done
}

# power_on [QEMU_OPTION...]: the guest's clock counts instructions, so a busy host causes no timeouts in it.
power_on() {
    : >console
    qemu-system-aarch64 -M virt -cpu cortex-a53 -m 512 -nographic -no-reboot -icount shift=0 \
        -kernel vmlinuz -initrd initrd -append "$(cat cmdline.txt)" \
        -drive if=none,id=card,format=raw,file=card -device virtio-blk-device,drive=card \
        -netdev user,id=lan,restrict=on -device virtio-net-device,netdev=lan "$@" <&3 >console 2>&1 &
    qemu=$!
}

power_off() {
    kill "$qemu" 2>/dev/null || true
    wait "$qemu" || true
    qemu=''
}

# prints COMMAND PATTERN: types on the serial console, and searches all of its output.
prints() {
    printf '\n%s\n' "$1" >&3
    sleep 5
    grep -aE -m 1 "$2" console
}

# zero START_MIB LENGTH_MIB
zero() {
    fallocate --punch-hole --offset "$1M" --length "$2M" card
}

unusable_slots() {
    zero 128 64
    power_on
    eventually reports 'FAILED: neither slot has a usable root'
}

kernel_panic() {
    mkdir -p root/{sbin,proc,sys,dev}
    install /dev/null root/sbin/init
    mksquashfs root slot -quiet -no-progress
    dd if=slot of=card bs=1M seek=128 conv=notrunc status=none
    power_on
    eventually grep 'Kernel panic' console
    report | grep ' s: ' | tail -n 1 | grep 'starting init from slot a'
    power_off
    power_on
    eventually reports 'previous attempt ended after: starting init'
}

unusable_data_partition() {
    zero 192 256
    power_on
    eventually reports '^\[data_partition_unusable] the data partition cannot be used'
}

ordinary_boots() {
    local key code
    key=$(printf '5a%.0s' {1..32})
    echo "roundel-key-1 1 $key" >cluster.key
    printf 'ssid=home\npassword=open sesame\n' >wifi.conf
    mcopy -i card@@4M cluster.key wifi.conf ::/
    power_on
    eventually reports 'the boot is complete'
    eventually prints 'grep /boot /proc/mounts' 'vfat ro,'
    power_off
    for part in 'model: linux' virtio_net 'inet 10\.0\.2\.15' 'vda4 /data' /run/led:; do reports "$part"; done
    code=$(mtype -i card@@4M ::/owner-code.txt | head -c 9)
    reports "$key|sesame|$code|code=" && false

    truncate -s 600M disk
    mke2fs -q -t ext4 -L ROUNDEL disk
    power_on -drive if=none,id=disk,format=raw,file=disk -device nvme,serial=1,drive=disk
    eventually grep 'ready name=' console
    eventually prints 'grep " s: " /run/roundel/boot-report.txt' 'the boot is complete'
    eventually prints 'stat -c mode=%a /run/roundel/boot-report.txt' mode=644
    eventually prints "awk '{ print \"writes=\" \$5 }' /sys/block/vda/vda1/stat" writes=0
    eventually prints 'cat /proc/consoles' '^tty1 '
    eventually prints 'cat /run/smart' 'nvme0n1.* 0 passed'
}

zstd -q -d --long=27 "$1" -o card
mcopy -i card@@4M ::/vmlinuz ::/initrd ::/cmdline.txt .
mkfifo keyboard
exec 3<>keyboard
reports 'Linux did not start'
"$2"
