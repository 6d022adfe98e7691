//! The Raspberry Pi images. QEMU does not emulate this hardware, so only their contents are
//! checked. `release.rs` builds and checks the image of the Raspberry Pi 4.

use std::fs;
use std::path::Path;

use crate::guest;

/// Size goal for an image that includes the Wi-Fi firmware.
const WIFI_BYTES_MAX: u64 = 64_000_000;

/// Builds and verifies the image of one model.
fn check_image(board: &str, drivers: &[&str]) {
    let out = tempfile::tempdir().expect("a directory");
    let password = out.path().join("password");
    fs::write(&password, "eight or more\n").expect("there is room");
    let network = format!("home:{}", password.display());
    let options: &[&str] = match board {
        "rpi2" => &[],
        _ => &["--wifi", &network, "--country", "DE"],
    };
    let image = guest::build(board, options, out.path());
    println!("{}", guest::verify(&image));
    check_contents(board, &image, drivers);
}

/// Checks the size of an image that was just built, and its initramfs. `drivers` are the modules
/// that the controllers depend on, according to the kernel's device tree.
pub fn check_contents(board: &str, image: &Path, drivers: &[&str]) {
    let bytes = fs::metadata(image).expect("the image exists").len();
    println!("{board}: {:.1} MB (goal 64)", bytes as f64 / 1e6);
    assert!(bytes <= WIFI_BYTES_MAX, "{board}: {bytes} bytes");
    let work = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/image/work");
    for file in [
        "boot/wifi.conf",
        "root/sbin/wpa_supplicant",
        "root/sbin/iwd",
    ] {
        let exists = work.join(board).join(file).exists();
        assert_eq!(exists, board != "rpi2", "{board}: {file}");
    }
    let list = work.join(board).join("initramfs/modules");
    let list = fs::read_to_string(list).expect("the build lists its modules");
    for driver in drivers {
        assert!(
            list.lines().any(|line| line.replace('-', "_") == *driver),
            "{driver}: {list}"
        );
    }
}

#[test]
#[ignore = "builds four images: ./tests/run --long"]
fn the_images_of_the_other_raspberry_pis_verify_and_are_small() {
    for board in ["rpi2", "rpi3", "zero2w"] {
        check_image(board, &[]);
    }
    check_image(
        "rpi5",
        &[
            "irq_bcm2712_mip",
            "fixed",
            "gpio_brcmstb",
            "pinctrl_brcmstb_bcm2712",
        ],
    );
}
