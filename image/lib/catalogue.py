"""Prints the catalogue of SD card images that Raspberry Pi Imager opens with `--repo`.

The format is doc/json-schema/os-list-schema.json in the repository raspberrypi/rpi-imager.
"""

import argparse
import hashlib
import json
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

BOARDS = Path(__file__).resolve().parents[2] / "board/raspberrypi"

# Imager shows an image when it shares a tag with the selected device. The official catalogue gives
# the Zero 2 W the tags of the Pi 3. Here it needs its own, because the two images differ.
TAGS = {
    "rpi2": "pi2-32bit",
    "rpi3": "pi3-64bit",
    "rpi4": "pi4-64bit",
    "rpi5": "pi5-64bit",
    "zero2w": "pizero2w-64bit",
}


@dataclass(frozen=True)
class Digest:
    """The size and SHA-256 of a file's contents."""

    size_bytes: int
    sha256: str


@dataclass(frozen=True)
class Release:
    """The release that the catalogue describes."""

    images: Path
    version: str
    date: str
    base_url: str


def extracted_digest(image: Path) -> Digest:
    """Decompresses an image and measures the bytes that Imager will write."""
    sha256, size_bytes = hashlib.sha256(), 0
    with subprocess.Popen(["xz", "-dcq", str(image)], stdout=subprocess.PIPE) as xz:
        assert xz.stdout is not None
        while block := xz.stdout.read(1 << 20):
            sha256.update(block)
            size_bytes += len(block)
    if xz.returncode != 0:
        sys.exit(f"catalogue.py: cannot decompress {image}; build it again")
    return Digest(size_bytes, sha256.hexdigest())


def title(model: str) -> str:
    """Returns the model's display name from its meta file."""
    meta = (BOARDS / model / "meta").read_text(encoding="utf-8")
    found = re.search(r'^TITLE="(.*)"', meta, re.MULTILINE)
    return found[1] if found else model


def device_entry(release: Release, model: str) -> dict[str, object]:
    """Returns the model's entry in Imager's list of devices."""
    return {
        "name": title(model),
        "description": f"Uses the roundel image {model}",
        "icon": f"{release.base_url}/roundel.svg",
        "tags": [TAGS[model]],
        "matching_type": "exclusive",
    }


def image_entry(release: Release, model: str) -> dict[str, object]:
    """Returns the model's entry in Imager's list of operating systems."""
    image = release.images / f"roundel-{model}-{release.version}.img.xz"
    extracted = extracted_digest(image)
    return {
        "name": f"roundel {release.version} for {title(model)}",
        "description": "A replicated store of keys and files. See README.txt on the SD card.",
        "icon": f"{release.base_url}/roundel.svg",
        "url": f"{release.base_url}/{image.name}",
        "release_date": release.date,
        "extract_size": extracted.size_bytes,
        "extract_sha256": extracted.sha256,
        "image_download_size": image.stat().st_size,
        "image_download_sha256": hashlib.sha256(image.read_bytes()).hexdigest(),
        "devices": [TAGS[model]],
        # The image would ignore Imager's OS customisation (user, Wi-Fi, SSH), so it is not offered.
        "init_format": "none",
    }


def main() -> None:
    """Prints the catalogue."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--images", type=Path, required=True, help="directory of the images")
    parser.add_argument("--version", required=True)
    parser.add_argument("--date", required=True, help="release date, YYYY-MM-DD")
    parser.add_argument("--base", required=True, help="URL or directory of the published files")
    parser.add_argument("models", nargs="+", choices=sorted(TAGS))
    given = parser.parse_args()
    base_url = Path(given.base).as_uri() if given.base.startswith("/") else given.base
    release = Release(given.images, given.version, given.date, base_url.rstrip("/"))
    catalogue = {
        "imager": {"devices": [device_entry(release, model) for model in given.models]},
        "os_list": [image_entry(release, model) for model in given.models],
    }
    print(json.dumps(catalogue, indent=2))


if __name__ == "__main__":
    main()
