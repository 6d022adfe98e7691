#!/bin/sh
# Runs Avahi on a host of the lab, with a /run and an /etc of its own. It announces the host name,
# and a web page of that name. usage: unshare --mount avahi.sh UNPACKED_PACKAGES
set -eu

root=$1
[ -n "$(ip netns identify)" ] || { echo "avahi.sh: not in a network namespace" >&2; exit 1; }
mount -t tmpfs tmpfs /run
mkdir /run/upper /run/work
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work /etc
grep -q ^avahi: /etc/passwd || echo avahi:x:64000:64000::/:/bin/false >>/etc/passwd
grep -q ^avahi: /etc/group || echo avahi:x:64000: >>/etc/group
rm -rf /etc/avahi
mkdir -p /etc/avahi/services
printf '[server]\nenable-dbus=no\nallow-interfaces=eth0\n' >/etc/avahi/avahi-daemon.conf
cat >/etc/avahi/services/page.service <<XML
<service-group>
  <name>$(uname -n)</name>
  <service><type>_http._tcp</type><port>8080</port></service>
</service-group>
XML
libraries=$(dirname "$root"/usr/lib/*/libavahi-core.so.7)
LD_LIBRARY_PATH=$libraries exec "$root/usr/sbin/avahi-daemon" --no-drop-root --no-chroot --no-rlimits
