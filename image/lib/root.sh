# The root: BusyBox, udevd, the tools of ext4, the modules of the board and roundel; one squashfs.

# Programs of packages that the root has; their libraries are found by what they name.
root_programs="udev:bin/udevadm e2fsprogs:sbin/e2fsck e2fsprogs:sbin/mke2fs e2fsprogs:sbin/resize2fs
rdate:usr/sbin/rdate fdisk:sbin/sfdisk rsync:usr/bin/rsync util-linux:usr/bin/addpart
smartmontools:usr/sbin/smartctl"

# Copies a package's file, following what it links to.
take() {
    install -D -m "${3:-755}" "$work/packages/$1/$2" "$root/$2"
}

# The library a program names, from whatever package has it.
take_libraries() {
    todo=$1
    while [ -n "$todo" ]; do
        next=
        for file in $todo; do
            for library in $(readelf -d "$file" 2>/dev/null | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p'); do
                [ -e "$root/lib/$library" ] && continue
                found=$(find "$work/packages" -name "$library" -not -path '*/debug/*' | sort | head -1)
                [ -n "$found" ] || fail "$file needs $library, and no package has it"
                install -D -m 755 "$(readlink -f "$found")" "$root/lib/$library"
                next="$next $root/lib/$library"
            done
        done
        todo=$next
    done
}

# Unpacks every module of the kernel, and adds those that the device trees need to the meta's lists.
prepare_modules() {
    # depmod decompresses thousands of modules, so the models of one kernel share its result.
    from=$top/$unpacked/modules-$(grep '^linux-' "$work/packages.list" | sha256sum | cut -c1-64)
    if [ ! -d "$from" ]; then
        mkdir -p "$work/modules/lib"
        cp -al "$kernel_tree/lib/modules" "$work/modules/lib/"
        depmod -b "$work/modules" "$kernel"
        mv -T "$work/modules" "$from" || [ -d "$from" ]
    fi
    MODULES_DISK="xhci-pci usb-storage uas sd_mod nvme"
    [ -n "$DTBS" ] || return 0
    trees=
    for tree in $DTBS; do
        file=$kernel_tree/usr/lib/linux-image-$kernel/$tree
        [ -e "$file" ] || fail "the kernel $kernel has no device tree $tree"
        for symbol in ${DTB_SYMBOLS:-}; do
            # An earlier kernel is for updates, which contain no tree.
            [ -n "$pinned" ] || fdtget "$file" /__symbols__ "$symbol" >/dev/null ||
                fail "the device tree $tree lacks the symbol $symbol, which the boot firmware needs"
        done
        [ -z "${ACT_LED:-}" ] || add_led "$file"
        trees="$trees $file"
    done
    MODULES_BOOT="$(drivers BOOT) ${MODULES_BOOT:-}"
    MODULES_DISK=$(drivers DISK)
    MODULES="$(drivers ROOT) ${MODULES:-}"
    # No device tree describes what owners plug in, so these groups are taken whole. Nor does one
    # describe the undervoltage sensor, which not every kernel has.
    groups=$(cd "$from/lib/modules/$kernel/kernel/drivers" &&
        find net/usb net/phy usb/storage ata/ahci.ko* -name '*.ko*' && find hwmon -name 'raspberrypi-hwmon.ko*')
    # After Linux 6.1, the Wi-Fi driver requests a module for the chip's vendor at run time.
    [ -z "${WIFI_MODULES:-}" ] || groups="$groups
$(find "$from" -name 'brcmfmac-*.ko*' | sort)"
    MODULES="$MODULES $(echo "$groups" | sed 's,.*/,,; s/\.ko.*//')"
}

drivers() {
    # shellcheck disable=SC2086
    python3 image/lib/drivers.py list "$1" "$from" $trees
}

# Describes the activity LED in the device tree $1, unless the kernel's tree has LEDs.
add_led() {
    ! fdtget "$1" /leds compatible >/dev/null 2>&1 || return 0
    cp "$1" "$1.own" && mv "$1.own" "$1"
    chip=$(fdtget "$1" "${ACT_LED%% *}" phandle)
    fdtput -p -t s "$1" /leds/led-act label ACT
    fdtput -t s "$1" /leds compatible gpio-leds
    # shellcheck disable=SC2086
    fdtput "$1" /leds/led-act gpios "$chip" ${ACT_LED#* }
}

# Prints the files of these modules in loading order, with their hard and soft dependencies.
module_files() {
    needs=$(modprobe -C /dev/null -d "$from" -S "$kernel" --show-depends --all "$@") ||
        fail "the kernel $kernel lacks the module named above; see the board's meta"
    echo "$needs" | awk '$1 == "insmod" && !seen[$2]++ { print $2 }'
}

# The modules of these names and what they need, below $1.
take_modules() {
    to=$1
    shift
    files=$(module_files "$@")
    for path in $files; do
        # As they are, whatever the kernel's package did: what holds them is compressed.
        case $path in
        *.xz)
            file=$to/${path#"$from"/}
            mkdir -p "${file%/*}"
            xz -dc "$path" >"${file%.xz}"
            ;;
        *) install -D -m 644 "$path" "$to/${path#"$from"/}" ;;
        esac
    done
    for list in modules.order modules.builtin modules.builtin.modinfo; do
        install -D -m 644 "$from/lib/modules/$kernel/$list" "$to/lib/modules/$kernel/$list"
    done
    depmod -b "$to" "$kernel"
}

# Modules that every board has.
common_modules="tcp_bbr tcp_diag ext4 squashfs overlay vfat nls_cp437 nls_ascii nls_iso8859-1 sd_mod"
# iwd uses the kernel's cryptography.
iwd_modules="algif_hash algif_skcipher ecb cmac des_generic sha512"

make_root() {
    root=$work/root
    mkdir -p "$root"
    (cd "$root" && mkdir -p bin sbin lib etc proc sys dev run tmp var boot data usr/lib root)
    ln -s ../bin "$root/usr/bin"
    ln -s ../sbin "$root/usr/sbin"
    ln -s ../run "$root/var/run"
    ln -s ../run/log "$root/var/log"
    take busybox-static bin/busybox
    for applet in $(busybox_applets); do
        [ -e "$root/bin/$applet" ] || ln -s busybox "$root/bin/$applet"
    done
    # By these names the kernel and init ask for them.
    for applet in init modprobe reboot poweroff; do
        ln -s ../bin/busybox "$root/sbin/$applet"
    done
    for entry in $root_programs; do
        take "${entry%%:*}" "${entry#*:}"
    done
    [ -z "${WIFI_MODULES:-}" ] || take_wifi
    take_libraries "$(find "$root/bin/udevadm" "$root/bin/rsync" "$root/sbin" -type f)"
    # The loader, by the name that programs carry.
    loader=$(readelf -l "$root/bin/udevadm" | sed -n 's/.*interpreter: \(.*\)]/\1/p')
    install -D -m 755 "$(readlink -f "$(find "$work/packages/libc6" -name "$(basename "$loader")" |
        head -1)")" "$root/lib/$(basename "$loader")"
    mkdir -p "$root/lib/systemd"
    ln -s ../../bin/udevadm "$root/lib/systemd/systemd-udevd"
    udev_rules
    # shellcheck disable=SC2086
    take_modules "$root" $common_modules $MODULES_BOOT $MODULES_DISK $MODULES \
        ${WIFI_MODULES:+$WIFI_MODULES $iwd_modules}
    for overlay in board/common/root "$directory/root"; do
        [ -d "$overlay" ] && cp -R "$overlay/." "$root/"
    done
    [ -z "$sign" ] || signing_key
    if [ -n "$publisher" ]; then
        mkdir -p "$root/etc/roundel"
        openssl pkey -pubin -in "$publisher" -pubout -out "$root/etc/roundel/publisher.pub"
    fi
    cat >"$root/etc/roundel-release" <<RELEASE
BOARD=$board
VERSION=$version
COMMIT=$(git rev-parse HEAD)
BUILT=$SOURCE_DATE_EPOCH
KERNEL=$kernel
RELEASE
    await_binary
    install -D -m 755 "$binary" "$root/bin/roundel"
    find "$root" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
    # Some 2 MB more than with xz, and read several times as fast: that is seconds of each start.
    mksquashfs "$root" "$work/root.squashfs" -comp zstd -Xcompression-level 19 -b 256K -all-root \
        -noappend -no-xattrs -no-progress -quiet >&2
}

# What joins a wireless network, and what its chip runs.
take_wifi() {
    take wpasupplicant sbin/wpa_supplicant
    take iw sbin/iw
    install -m 755 "$work/packages/iwd/usr/libexec/iwd" "$work/packages/dbus-daemon/usr/bin/dbus-daemon" \
        "$work/packages/wpasupplicant/usr/bin/wpa_passphrase" "$root/sbin/"
    # The rules of radio, signed by the key that Debian's kernel knows.
    for file in regulatory.db regulatory.db.p7s; do
        found=$(find "$work/packages/wireless-regdb" -name "$file-debian")
        [ -n "$found" ] || fail "the package wireless-regdb has no $file-debian"
        install -D -m 644 "$found" "$root/lib/firmware/$file"
    done
    for pattern in $WIFI_FIRMWARE; do
        files=$(cd "$work/packages" && find . -path "*/lib/firmware/$pattern" ! -type d ! -name '* *')
        [ -n "$files" ] || fail "no package has the firmware $pattern"
        for file in $files; do
            mkdir -p "$root/lib/firmware/$(dirname "${file#*/lib/firmware/}")"
            # What it links to may be anywhere in the package.
            cp -L "$work/packages/$file" "$root/lib/firmware/${file#*/lib/firmware/}"
        done
    done
}

# Rules of udev that name devices, and roundel's own.
udev_rules() {
    rules=$root/lib/udev/rules.d
    mkdir -p "$rules"
    for rule in 50-udev-default 60-block 60-persistent-storage 60-serial 75-net-description \
        80-drivers; do
        install -m 644 "$work/packages/udev/lib/udev/rules.d/$rule.rules" "$rules/"
    done
    for rule in udev/*.rules; do
        [ -e "$rule" ] && install -m 644 "$rule" "$rules/"
    done
    return 0
}

# The programs that BusyBox of this package is; the machine's own BusyBox of Debian is the same.
busybox_applets() {
    cat board/common/applets
}
