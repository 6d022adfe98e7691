#!/bin/sh
# Installs what the tests need and is missing: Debian packages, and below target/ a foreign control point,
# JSON-RPC libraries, boto3, etcd's clients and a checker of accessibility, of PyPI and npm, and Debian 13's C library. With --log-writes also the kernel of tests/disk/log_writes.sh.
set -eu

cd "$(dirname "$0")/.."
missing=
while read -r program package; do
    command -v "$program" >/dev/null || missing="$missing $package"
done <<'LIST'
ip iproute2
nft nftables
conntrack conntrack
gssdp-discover gssdp-tools
gupnp-network-light gupnp-tools
xvfb-run xvfb
xauth xauth
tshark tshark
curl curl
jq jq
patch patch
strace strace
ethtool ethtool
systemd-analyze systemd
mkfs.ext4 e2fsprogs
chromium chromium
chromedriver chromium-driver
file file
openssl openssl
udevadm udev
qemu-system-aarch64 qemu-system-arm
qemu-aarch64 qemu-user
fdtput device-tree-compiler
dnsmasq dnsmasq-base
busybox busybox-static
depmod kmod
mksquashfs squashfs-tools
mkfs.vfat dosfstools
mkntfs ntfs-3g
sfdisk fdisk
mcopy mtools
cpio cpio
zstd zstd
xz xz-utils
bmaptool bmap-tools
buildah buildah
valgrind valgrind
npm npm
javac default-jdk-headless
restic restic
rclone rclone
s3cmd s3cmd
litmus litmus
cadaver cadaver
lftp lftp
keepalived keepalived
rsync rsync
etcdctl etcd-client
LIST
[ -e /usr/lib/python3/dist-packages/fusepy.py ] || missing="$missing python3-fusepy"
[ -e /usr/share/java/jeromq.jar ] || missing="$missing libjeromq-java"
if [ "${1:-}" = --log-writes ]; then
    missing="$missing $(tests/disk/log_writes.sh --missing)"
fi
if [ -n "${missing# }" ]; then
    export DEBIAN_FRONTEND=noninteractive
    echo "wireshark-common wireshark-common/install-setuid boolean false" |
        debconf-set-selections
    apt-get update -q
    # One word a package.
    # shellcheck disable=SC2086
    apt-get install -q -y --no-install-recommends $missing
fi

mkdir -p target
tests/glibc.sh
tests/avahi.sh
# Unpacked and not installed: its package would start a server on port 80.
if ! [ -x target/lighttpd/usr/sbin/lighttpd ]; then
    mkdir -p target/lighttpd
    apt-get update -q
    (cd target/lighttpd && apt-get download -q lighttpd && dpkg-deb -x lighttpd_*.deb .)
fi
if ! [ -x target/nginx/usr/sbin/nginx ]; then
    mkdir -p target/nginx
    apt-get update -q
    (cd target/nginx && apt-get download -q nginx && dpkg-deb -x nginx_*.deb .)
fi
# Debian 12 has promtool only in the package prometheus, which would also start a server.
if ! [ -x target/promtool/usr/bin/promtool ]; then
    mkdir -p target/promtool
    apt-get update -q
    (
        cd target/promtool
        apt-get download -q promtool 2>/dev/null || apt-get download -q prometheus
        dpkg-deb -x prom*.deb .
        rm prom*.deb
    )
fi
# Unpacked and not installed: its package would start a server on port 2379.
if ! [ -x target/etcd/usr/bin/etcd ]; then
    mkdir -p target/etcd
    apt-get update -q
    (cd target/etcd && apt-get download -q etcd-server && dpkg-deb -x etcd*.deb . && rm etcd*.deb)
fi
# Unpacked and not installed: its package would start a server that changes the firewall.
if ! [ -x target/miniupnpd/usr/sbin/miniupnpd ]; then
    mkdir -p target/miniupnpd
    apt-get update -q
    (cd target/miniupnpd && apt-get download -q miniupnpd-nftables && dpkg-deb -x mini*.deb .)
fi
if ! [ -x target/venv/bin/upnp-client ]; then
    python3 -m venv target/venv
    target/venv/bin/pip install --quiet async-upnp-client
fi
if ! target/venv/bin/python -c 'import zmq, pyre' 2>/dev/null; then
    target/venv/bin/pip install --quiet 'pyzmq==27.*' 'zeromq-pyre==0.3.*'
fi
if ! target/venv/bin/python -c 'import jinja2, yaml' 2>/dev/null; then
    target/venv/bin/pip install --quiet jinja2 pyyaml
fi
if ! target/venv/bin/python -c 'import boto3' 2>/dev/null; then
    # From 1.36 on, boto3 sends and verifies checksums by default.
    target/venv/bin/pip install --quiet 'boto3>=1.36'
fi
if ! cmp -s tests/requirements.txt target/venv/requirements.txt; then
    target/venv/bin/pip install --quiet -r tests/requirements.txt
    cp tests/requirements.txt target/venv/
fi
if ! [ -d target/axe/node_modules/axe-core ]; then
    npm install --silent --no-audit --no-fund --prefix target/axe axe-core
fi
if ! [ -d target/library/node_modules/ethers ]; then
    # Two versions of one library cannot be in one place.
    target/venv/bin/pip install --quiet 'jsonrpcclient<4' tinyrpc requests zeroconf
    target/venv/bin/pip install --quiet --no-deps --upgrade --target target/jsonrpcclient4 \
        'jsonrpcclient>=4'
    npm install --silent --no-audit --no-fund --prefix target/library jayson ethers
fi
if ! [ -d target/library/node_modules/@open-rpc/schema-utils-js ]; then
    npm install --silent --no-audit --no-fund --prefix target/library @open-rpc/schema-utils-js@2
fi
if ! [ -d target/library/node_modules/etcd3 ]; then
    npm install --silent --no-audit --no-fund --prefix target/library etcd3@1
fi
image/cross.sh --tools
