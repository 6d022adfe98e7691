#!/bin/sh
# systemd.sh PROGRAM ROOT: runs the package's unit under a systemd of its own, until it is killed.
# ROOT is a directory with the board's /etc and /var. That systemd knows no other service, and can
# write nowhere else. The caller has made a network namespace, and a control group in $CGROUP.
set -eu

program=$1 root=$2
if [ $$ != 1 ]; then
    echo $$ >"$CGROUP/cgroup.procs"
    exec unshare --pid --kill-child --mount --uts --ipc --cgroup sh "$0" "$@"
fi

unit=$(dirname "$0")/../../../board/common/systemd/roundel.service
install -D -m 644 "$unit" "$root/etc/units/roundel.service"
install -D "$program" "$root/package/bin/roundel"
mount --bind "$root" "$root"
cd "$root"
for target in sysinit basic; do
    printf '[Unit]\nDefaultDependencies=no\n' >etc/units/$target.target
done
mkdir -p usr proc sys dev run tmp var/tmp
for name in bin lib lib64 sbin; do
    ln -s usr/$name $name
done
mount -t overlay -o ro,lowerdir=package:/usr overlay usr
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty /dev/ptmx dev/
# There is no journal, so systemd and the board log to this script's stderr.
mkfifo dev/kmsg
printf '[Service]\nStandardOutput=file:/dev/kmsg\n' >etc/units/roundel.service.d/log.conf
pivot_root . tmp
cat 0<>/dev/kmsg >&2 &
umount --lazy /tmp
mount --make-rshared /
exec env -i container=test SYSTEMD_UNIT_PATH=/etc/units SYSTEMD_GENERATOR_PATH=/nonexistent \
    /lib/systemd/systemd --unit=roundel.service --log-target=kmsg
