#!/bin/sh
# usage: tests/debian13.sh NAME PACKAGE...
# Unpacks packages of Debian 13 into target/NAME/root, without their dependencies. Nothing is
# installed: apt runs with a source list and an index of its own below target/NAME.
set -eu

cd "$(dirname "$0")/.."
top=$PWD/target/$1
shift
[ ! -d "$top/root" ] || exit 0

# The mirror that this machine uses, if its index is there; else Debian's own.
# shellcheck disable=SC2016
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' 'Created-By: Packages' | head -n 1)
keys=/usr/share/keyrings/debian-archive-keyring.gpg
[ -r "$keys" ] || { echo "tests/debian13.sh: install debian-archive-keyring" >&2; exit 1; }

work=$top/work
rm -rf "$work"
mkdir -p "$work/lists/partial" "$work/empty"
: >"$work/status"
echo "deb [signed-by=$keys] ${mirror:-http://deb.debian.org/debian} trixie main" >"$work/sources.list"

# Proxies and other settings of this machine still apply; its hooks do not run.
cat >"$work/apt.conf" <<CONF
Dir::Etc::sourcelist "$work/sources.list";
Dir::Etc::sourceparts "$work/empty";
Dir::State::lists "$work/lists";
Dir::State::status "$work/status";
Dir::Cache "$work";
Acquire::Languages "none";
Acquire::Retries "3";
APT::Sandbox::User "root";
#clear APT::Update;
#clear Acquire::IndexTargets::deb::DEP-11;
CONF

cd "$work"
apt-get -q -c apt.conf update --error-on=any
apt-get -q -c apt.conf download "$@"
for package in ./*.deb; do
    dpkg-deb -x "$package" root
done
mv root "$top/root"
cd "$top"
rm -rf "$work"
