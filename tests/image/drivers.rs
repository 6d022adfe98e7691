//! `image/lib/drivers.py`, on a small image that lacks one thing at a time.

use std::process::Command;

/// Builds the image from the properties in `$1`, applies the damage in `$2` and checks it.
const SCRIPT: &str = r#"
mkdir -p boot root/lib/modules/1
dtc -q -o boot/board.dtb - <<TREE
/dts-v1/;
/ { mmc {}; watchdog {}; firmware {}; usb {}; leds {}; thermal {};
    first: first { #clock-cells = <1>; #interrupt-cells = <2>; #address-cells = <1>; };
    it: supplier { compatible = "test,supplier"; #gpio-cells = <2>; #interrupt-cells = <1>; };
    bus { $1 ethernet { compatible = "test,built-in"; }; }; };
TREE
{ head -c 64 /dev/zero; printf test,built-in; head -c 128 /dev/zero; } >boot/vmlinuz
m=root/lib/modules/1
printf 'softdep=pre: mdio\0' >$m/supplier.ko
: >$m/mdio.ko
echo 'softdep supplier pre: mdio' >$m/modules.softdep
echo 'alias of:N*T*Ctest,supplier supplier' >$m/modules.alias
cp -r root initramfs
echo mdio supplier >initramfs/modules
eval "$2"
python3 -B "$0/image/lib/drivers.py" check boot initramfs root
"#;

fn faults(properties: &str, damage: &str) -> String {
    let directory = tempfile::tempdir().expect("a directory");
    let output = Command::new("sh")
        .args([
            "-euc",
            SCRIPT,
            env!("CARGO_MANIFEST_DIR"),
            properties,
            damage,
        ])
        .current_dir(&directory)
        .output()
        .expect("a shell runs");
    let faults = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.success(), faults.is_empty(), "{faults}");
    faults
}

#[test]
fn suppliers_are_followed_in_each_layout_of_property() {
    for properties in [
        "msi-parent = <&it>;",
        "interrupt-parent = <&it>;",
        "vmmc-supply = <&it>;",
        "reset-gpios = <0>, <&it 1 2>;",
        "clocks = <&first 7>, <&it>;",
        "iommu-map = <0 &first 0 1>, <1 &it 0 1>;",
        "#interrupt-cells = <1>; #address-cells = <1>; \
         interrupt-map = <0 1 &first 0 0 0>, <0 2 &it 0>;",
    ] {
        assert_eq!(faults(properties, ""), "", "{properties}");
        let found = faults(properties, "rm $m/supplier.ko");
        assert!(
            found.contains("test,supplier, which is neither"),
            "{properties}: {found}"
        );
    }
    // An argument that equals a phandle names no supplier.
    assert_eq!(faults("clocks = <&first &it>;", "rm $m/supplier.ko"), "");
}

#[test]
fn each_missing_part_is_named() {
    let radio = "fdtput -ts boot/board.dtb / compatible raspberrypi,400
        fdtput -pts boot/board.dtb /wifi compatible brcm,bcm4329-fmac";
    for (damage, fault) in [
        ("rm $m/modules.softdep", "modules.softdep lacks"),
        ("rm $m/mdio.ko", "supplier needs the module mdio"),
        (
            "mv initramfs/modules initramfs/modules-disk",
            "does not load in time",
        ),
        (
            "echo test,built-in >boot/vmlinuz",
            "test,built-in, which is neither",
        ),
        ("fdtput -r boot/board.dtb /watchdog", "has no watchdog"),
        (radio, "brcmfmac43456-sdio.bin is missing"),
    ] {
        let found = faults("msi-parent = <&it>;", damage);
        assert!(found.contains(fault), "{damage}: {found}");
    }
}

#[test]
fn build_lists_the_suppliers_of_enabled_devices_only() {
    let list = "python3 -B $0/image/lib/drivers.py list BOOT root boot/board.dtb >&2; exit 1";
    assert_eq!(faults("vmmc-supply = <&it>;", list), "supplier\n");
    let disabled = "status = \"disabled\"; vmmc-supply = <&it>;";
    assert_eq!(faults(disabled, list), "\n");
}
