# The initramfs: BusyBox, the modules that reach the disk, and `init`, which picks the root.

make_initramfs() {
    initramfs=$work/initramfs
    mkdir -p "$initramfs"
    (cd "$initramfs" && mkdir -p bin proc sys dev mnt root)
    install -m 755 "$work/packages/busybox-static/bin/busybox" "$initramfs/bin/busybox"
    file_systems="squashfs vfat nls_cp437 nls_ascii"
    # shellcheck disable=SC2086
    take_modules "$initramfs" $file_systems $MODULES_BOOT $MODULES_DISK
    # BusyBox ignores soft dependencies, so the lists name every module.
    # shellcheck disable=SC2086
    module_files $MODULES_BOOT $file_systems | sed 's,.*/,,; s/\.ko.*//' >"$initramfs/modules"
    # shellcheck disable=SC2086
    module_files $MODULES_DISK | sed 's,.*/,,; s/\.ko.*//' >"$initramfs/modules-disk"
    install -m 755 board/common/initramfs/init "$initramfs/init"
    for script in slot boot-report usb-disk; do
        install -m 755 "board/common/root/lib/roundel/$script" "$initramfs/bin/"
    done
    find "$initramfs" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
    (cd "$initramfs" && find . | sort | cpio -o -H newc --reproducible --quiet -R 0:0) |
        xz --check=crc32 --lzma2=dict=1MiB -T1 >"$work/initrd.xz"
}
