#!/bin/bash
# Runs the case that the argument names: the card's scripts with simulated SMART data, kernel messages
# and USB adapters.
set -eEu
trap 'echo "failed in line $LINENO of ${FUNCNAME[*]}: $BASH_COMMAND" >&2' ERR
# shellcheck source=tests/disk/pi/lab.sh
. "$(dirname "$0")/lab.sh"
cd root
mkdir -p proc/self sys/block/sda
ln -s /bin/busybox proc/self/exe
touch dev/null kernel.log
install /dev/stdin sbin/smartctl <<'SMARTCTL'
#!/bin/sh
[ "$2" = sat ] || exit 1
echo "$*" >>/calls
# Like some adapters, this one always reports that its disk sleeps.
case $* in *'-n standby'*) echo 'Device is in SLEEP mode, exit(2)' && exit 2 ;; esac
cat /smart
grep -q ^Serial /smart || exit 2
SMARTCTL

# boot [COMMANDS]: prints the problems of a board that boots from sda. `at SECONDS SECTORS` lets time pass.
boot() {
    # shellcheck disable=SC2016
    chroot . /bin/sh -c '. /lib/roundel/medium-health.sh
        card=sda
        storage_state() { echo working; }
        dmesg() { cat /kernel.log; }
        at() { now=$1; echo "0 0 0 0 0 0 $2 0" >/sys/block/sda/stat; watch_health; }
        eval "$0"; health_problems' "${1:-at 0 1}" 2>/dev/null
}

# sata SERIAL ASSESSMENT REALLOCATED PENDING
sata() {
    cat >smart <<OUTPUT
Serial Number:    $1
SMART overall-health self-assessment test result: $2
ID# ATTRIBUTE_NAME          FLAG     VALUE WORST THRESH TYPE      UPDATED  WHEN_FAILED RAW_VALUE
  5 Reallocated_Sector_Ct   0x0033   100   100   010    Pre-fail  Always       -       $3
197 Current_Pending_Sector  0x0012   100   100   000    Old_age   Always       -       $4
OUTPUT
    boot
}

# nvme SERIAL ASSESSMENT WARNING ERRORS
nvme() {
    cat >smart <<OUTPUT
Serial Number:                      $1
SMART overall-health self-assessment test result: $2
Critical Warning:                   $3
Media and Data Integrity Errors:    $4
OUTPUT
    boot
}

# Runs `health` for an hour beside a daemon that does not answer as a board.
watch_silent_daemon() {
    : >run/kills
    echo booting >run/led
    # shellcheck disable=SC2016
    chroot . /bin/sh -c 'time=0
        cut() { echo $time; }
        sleep() { time=$((time + 100)) && [ $time -le 3600 ] || exit 0; }
        kill_daemon() { echo >>/run/kills; }
        alias start-stop-daemon=kill_daemon
        . /lib/roundel/health'
    echo "$(cat run/heartbeat run/led | xargs) $(wc -l <run/kills)"
}

long_erasure_keeps_the_watchdog_fed() {
    mknod dev/watchdog c 1 3
    [ "$(watch_silent_daemon)" = 'never fault 3' ]
    touch run/erased
    [ "$(watch_silent_daemon)" = '3600 booting 0' ]
}

smart_reports_wear_only() {
    [ -z "$(sata A PASSED 8 2)$(sata A PASSED '8 (0 3)' 0)" ]
    echo 'Read Device Identity failed: scsi error unsupported scsi opcode' >smart
    [ -z "$(boot)" ]
    grep unknown run/smart
    sata A PASSED 16 0 | grep '^.disk_worn. the disk is wearing out.*reallocated.*Erase and use'
    [ -z "$(sata B PASSED 20 0)" ]
    sata B PASSED 20 1 | grep unreadable
    sata B PASSED 20 0 | grep unreadable
    sata F PASSED 0 240 | grep 'many unreadable'
    sata C FAILED! 0 0 | grep assessment
    [ -z "$(nvme D FAILED! 0x02 999)" ]
    nvme D PASSED 0x00 1,000 | grep unreadable
    nvme E FAILED! 0x04 0 | grep assessment
}

smart_is_read_daily_and_wakes_no_disk() {
    echo 'Serial Number: A' >smart
    boot 'at 0 1; at 86000 2; at 87000 2'
    [ "$(wc -l <calls)" = 1 ]
    rm calls
    boot 'at 0 1; at 100 2; at 87000 3'
    [ "$(wc -l <calls)" = 2 ]
}

undervoltage_is_a_problem() {
    echo '[   12.345678] hwmon hwmon1: Undervoltage detected!' >kernel.log
    boot | grep 'official power supply'
}

# driver_of PROTOCOL ALTERNATIVE OPTION: prints the quirks during the probe, or the module that is loaded.
driver_of() {
    echo "$1" >sys/adapter/interface/bInterfaceProtocol
    printf '\x09\x04\0\0\x02\x08\x06%b\0' "\\x$1" "\\x$2" >sys/adapter/descriptors
    echo "quiet $3" >proc/cmdline
    : >sys/bus/usb/drivers_probe
    # shellcheck disable=SC2016
    chroot . /bin/sh -c 'modprobe() { echo "$*"; }
        echo() { if [ "$1" = 2-1:1.0 ]; then cat $quirks; else command echo "$@"; fi; }
        . /lib/roundel/usb-disk'
    cat sys/bus/usb/drivers_probe
}

uas_is_used_only_on_request_or_without_alternative() {
    mkdir -p sys/{adapter/interface,bus/usb/devices,module/usb_storage/parameters}
    ln -s /sys/adapter/interface sys/bus/usb/devices/2-1:1.0
    echo 08 >sys/adapter/interface/bInterfaceClass
    echo 152d >sys/adapter/idVendor
    echo 0578 >sys/adapter/idProduct
    echo 152d:0578:t >sys/module/usb_storage/parameters/quirks
    [ "$(driver_of 50 62 '')" = 152d:0578:ut,152d:0578:t ]
    grep -x 152d:0578:t sys/module/usb_storage/parameters/quirks
    [ "$(driver_of 50 62 roundel.uas=on)" = $'usb-storage\nuas' ]
    [ "$(driver_of 62 62 usb-storage.quirks=1:2:t)" = $'usb-storage quirks=1:2:t\nuas' ]
    [ -z "$(driver_of 50 50 '')" ]
}

"$@"
