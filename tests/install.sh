#!/bin/sh
# Lists or installs what the tests that need root are missing.
set -eu

usage() {
    cat <<'TEXT'
usage: tests/install.sh [--missing] [--image] [--long] [--log-writes]

Installs what the lab needs and this machine lacks: the Debian packages of tests/packages.txt, the
compiler for ARM, and below target/ the packages of tests/requirements.txt and tests/package-lock.json.
Needs Node.js 26, and root on Debian. Never removes a package, and upgrades one only if a new package
depends on that.

  --missing     install nothing, and print one line for each thing that is missing
  --image       add what building and booting the card image needs
  --long        add what the instruction counts and the mutants need
  --log-writes  add the kernel of tests/disk/log_writes.sh
TEXT
}

cd "$(dirname "$0")/.."
groups=lab lists= logs_writes=
for argument in "$@"; do
    case $argument in
    --help | -h) usage && exit 0 ;;
    --missing) lists=yes ;;
    --image | --long) groups="$groups|${argument#--}" ;;
    --log-writes) logs_writes=yes ;;
    *) usage >&2 && exit 2 ;;
    esac
done
export PATH="$PATH:/usr/sbin:/sbin:$PWD/target/tools/usr/bin:$PWD/target/tools/usr/sbin"

# Prints a line for each thing that is missing: the place in which it belongs, and its names.
missing() {
    grep -E "^($groups) " tests/packages.txt | while read -r _ proof place packages; do
        case $proof in
        */*) [ -e "$proof" ] ;;
        *) command -v "$proof" >/dev/null ;;
        esac || echo "$place $packages"
    done
    python3 -c 'import ensurepip' 2>/dev/null || echo system python3-venv
    [ -z "$logs_writes" ] || tests/disk/log_writes.sh --missing | sed -n 's/^./system &/p'
    image/cross.sh --missing
    [ -d target/glibc/root ] || echo "glibc libc6 of Debian 13"
    cmp -s tests/requirements.txt target/venv/requirements.txt ||
        echo "venv the PyPI packages of tests/requirements.txt"
    cmp -s tests/package-lock.json target/library/installed.json ||
        echo "library the npm packages of tests/package-lock.json"
}

# apt_install PACKAGE...
apt_install() {
    [ $# -eq 0 ] || apt-get install -q -y --no-install-recommends --no-remove "$@"
}

# unpack PLACE PACKAGE...: unpacks Debian packages into target/PLACE, and installs the libraries that
# they need. Of `a|b`, it takes the first package that exists.
unpack() {
    place=target/$1 work=target/$1.work
    shift
    rm -rf "$work"
    mkdir -p "$work/root/usr/bin" "$work/root/usr/sbin"
    # Debian 12 has some programs in /bin and /sbin, and Debian 13 has all in /usr.
    ln -s usr/bin usr/sbin "$work/root"
    libraries=
    for package in "$@"; do
        apt-cache show "${package%|*}" >/dev/null 2>&1 || package=${package#*|}
        (cd "$work" && apt-get -q -o APT::Sandbox::User=root download "${package%|*}")
    done
    for file in "$work"/*.deb; do
        dpkg-deb --fsys-tarfile "$file" | tar -x --keep-directory-symlink -C "$work/root"
        for library in $(dpkg-deb -f "$file" Depends | tr , '\n' | awk '$1 ~ /^lib/ { print $1 }'); do
            case " $* " in *" $library "*) continue ;; esac
            # Scripts and styles of web pages.
            case $library in libjs-*) continue ;; esac
            dpkg-query -W -f '${Status}' "$library" 2>/dev/null | grep -q 'ok installed' ||
                libraries="$libraries $library"
        done
    done
    apt_install $libraries
    mkdir -p "$place"
    cp -a "$work/root/." "$place"
    rm -rf "$work"
}

install_pypi() {
    python3 -m venv --clear target/venv
    pip="target/venv/bin/pip install --quiet --disable-pip-version-check --no-deps --no-compile"
    $pip -r tests/requirements.txt
    # Two versions of one library cannot be in one directory.
    $pip --upgrade --target target/jsonrpcclient4 jsonrpcclient==4.0.3
    cp tests/requirements.txt target/venv/
}

install_npm() {
    command -v npm >/dev/null || { echo "tests/install.sh: npm is missing: install Node.js 26" >&2 && exit 1; }
    mkdir -p target/library
    cp tests/package.json tests/package-lock.json target/library
    npm ci --loglevel=error --engine-strict --no-audit --no-fund --ignore-scripts --prefix target/library
    cp tests/package-lock.json target/library/installed.json
}

needs=$(missing)
[ -n "$needs" ] || exit 0
if [ -n "$lists" ]; then
    echo "$needs" | sed -n 's/^system //p' | xargs -r echo "Debian packages:"
    echo "$needs" | sed -n '/^system /!s|^\([^ ]*\) |in target/\1: |p'
    exit 0
fi

if [ "$(id -u)" -ne 0 ] || ! command -v apt-get >/dev/null; then
    echo "tests/install.sh: this needs root on Debian. --missing lists what it would install." >&2
    exit 1
fi
export DEBIAN_FRONTEND=noninteractive
echo "wireshark-common wireshark-common/install-setuid boolean false" | debconf-set-selections
apt-get update -q
apt_install $(echo "$needs" | sed -n 's/^system //p')
# Only one apt-get can install at a time, so the other downloads run beside it.
others=
trap wait EXIT
for place in $(echo "$needs" | cut -d ' ' -f 1); do
    case $place in
    cross) image/cross.sh --tools & ;;
    library) install_npm & ;;
    venv) install_pypi & ;;
    *) continue ;;
    esac
    others="$others $!"
done
echo "$needs" | while read -r place packages; do
    case $place in
    cross | library | system | venv) ;;
    glibc) tests/debian13.sh glibc libc6 ;;
    *) unpack "$place" $packages ;;
    esac </dev/null
done
for job in $others; do
    wait "$job"
done
