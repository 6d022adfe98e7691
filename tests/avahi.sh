#!/bin/sh
# Unpacks Avahi into target/avahi, for tests/control_point/conflict.rs. The package is not
# installed, because that would start a responder on this machine's real network.
set -eu

cd "$(dirname "$0")/.."
[ ! -d target/avahi ] || exit 0

rm -rf target/avahi.work
mkdir -p target/avahi.work
cd target/avahi.work
download() {
    apt-get -q -o APT::Sandbox::User=root download \
        avahi-daemon libavahi-common3 libavahi-core7 libdaemon0
}
download || { apt-get -q update && download; }
for package in ./*.deb; do
    dpkg-deb -x "$package" root
done
mv root ../avahi
cd ..
rm -rf avahi.work
