//! The images of the Raspberry Pis: hardware that QEMU does not have, so what can be seen of them
//! here is what is in them.

use std::fs;
use std::path::Path;

use roundel_test_support::wait;

use crate::guest;

/// The goal for an image with the firmware of Wi-Fi.
const WIFI_BYTES_MAX: u64 = 64_000_000;

#[test]
fn the_images_of_the_raspberry_pis_are_whole_and_small() {
    if !wait::is_long() {
        println!("left out: five images; ./tests/run --long builds them");
        return;
    }
    let out = tempfile::tempdir().expect("a directory");
    let password = out.path().join("password");
    fs::write(&password, "eight or more\n").expect("there is room");
    let network = format!("home:{}", password.display());
    for (board, drivers) in [
        ("rpi2", &[][..]),
        ("rpi3", &[]),
        ("zero2w", &[]),
        ("rpi4", &["fixed", "gpio_regulator"]),
        (
            "rpi5",
            &["fixed", "gpio_brcmstb", "pinctrl_brcmstb_bcm2712"],
        ),
    ] {
        let options: &[&str] = match board {
            "rpi2" => &[],
            _ => &["--wifi", &network, "--country", "DE"],
        };
        let image = guest::build(board, options, out.path());
        println!("{}", guest::verify(&image));
        let bytes = fs::metadata(&image).expect("it is there").len();
        println!("{board}: {:.1} MB (goal 64)", bytes as f64 / 1e6);
        assert!(bytes <= WIFI_BYTES_MAX, "{board}: {bytes} bytes");
        // What the card's controller waits for, by the kernel's own device tree.
        let work = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/image/work");
        let list = work.join(board).join("initramfs/modules");
        let list = fs::read_to_string(list).expect("it was built");
        for driver in drivers {
            assert!(list.lines().any(|line| line == *driver), "{driver}: {list}");
        }
    }
}
