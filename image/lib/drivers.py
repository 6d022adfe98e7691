"""Finds the drivers that a board's device trees need, and checks that an image has them.

`list` chooses from all modules of a kernel. `check` looks only at the finished image.
"""

import argparse
import lzma
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path

import device_tree
from device_tree import Node


class Stage(IntEnum):
    """The latest moment at which a module may be loaded."""

    # First thing in the initramfs. The kernel waits only ten seconds for a supplier.
    BOOT = 0
    # In the initramfs, if the image is not on an SD card.
    DISK = 1
    # By udev.
    ROOT = 2


# The devices that a board uses, by the end of their path without unit addresses. Every
# tree has one of each entry, so a renamed node does not pass unchecked.
DEVICES = {
    "pcie|mmc": Stage.BOOT,
    "watchdog": Stage.BOOT,
    "(rpi-)?firmware": Stage.BOOT,
    "usb": Stage.DISK,
    "ethernet|wifi": Stage.ROOT,
    "leds": Stage.ROOT,
    "thermal|rng|(rpi-)?firmware/clocks": Stage.ROOT,
}
USB_DISK = "usb_storage uas sd_mod"
# Modules for what a device's driver creates or finds on its bus, which no tree describes.
IMPLIED = {
    ".*-(sdhci|sdhost|emmc2)": (Stage.BOOT, "mmc_block"),
    "brcm,bcm2835-pm-wdt": (Stage.BOOT, "bcm2835_wdt"),
    "pci1de4,1": (Stage.BOOT, "rp1_pci"),
    "brcm,.*-pcie": (Stage.DISK, f"nvme xhci_pci {USB_DISK}"),
    "brcm,.*-usb": (Stage.DISK, USB_DISK),
    "snps,dwc3": (Stage.DISK, f"xhci_plat_hcd {USB_DISK}"),
    "brcm,.*-genet-v5|raspberrypi,rp1-gem": (Stage.ROOT, "broadcom"),
    "usb424,7800": (Stage.ROOT, "lan78xx microchip"),
    "usb424,ec00": (Stage.ROOT, "smsc95xx smsc"),
    "brcm,bcm4329-fmac": (Stage.ROOT, "brcmfmac"),
    "gpio-leds": (Stage.ROOT, "ledtrig_timer"),
    "raspberrypi,bcm2835-firmware": (Stage.ROOT, "raspberrypi_cpufreq cpufreq_dt"),
}
# Devices that are bound by their id on a bus. Hubs need no module, and IMPLIED has the others.
ENUMERATED = re.compile("usb424,(2514|9514|7800|ec00)|pci1de4,1|brcm,bcm4329-fmac")
# The Wi-Fi chip of each model, which the tree does not name.
RADIOS = {
    "3-model-b|model-zero-2-w": "43430",
    "3-model-[ab]-plus|[45]-model-b(-d0)?|4-compute-module": "43455",
    "400": "43456",
}


@dataclass(frozen=True)
class Need:
    """A driver for a node: the named module, or else one that matches the node's `compatible`."""

    node: Node
    stage: Stage
    module: str = ""


def module_name(path: str) -> str:
    """Returns the name by which the kernel knows a module's file or alias."""
    return Path(path).name.split(".ko")[0].replace("-", "_")


class Modules:
    """The modules below a root directory, and those that are built into their kernel."""

    def __init__(self, root: Path) -> None:
        (self.directory,) = root.glob("lib/modules/*")
        self.files = {module_name(file.name): file for file in self.directory.rglob("*.ko*")}
        self.built_in = set(map(module_name, self.text("modules.builtin").split()))
        self.aliases: dict[str, set[str]] = {}
        pairs = re.findall(r"(?m)^alias (\S+) (\S+)", self.text("modules.alias"))
        built_in = re.findall(r"(\w+)\.alias=([^\0]+)", self.text("modules.builtin.modinfo"))
        for alias, name in pairs + [pair[::-1] for pair in built_in]:
            if self.has(name):
                self.aliases.setdefault(alias, set()).add(name)

    def text(self, name: str) -> str:
        """Returns one of depmod's lists, which is empty if the file is missing."""
        file = self.directory / name
        return file.read_text(encoding="latin-1") if file.exists() else ""

    def has(self, name: str) -> bool:
        """Returns whether a module of this name is present or built in."""
        return name in self.files or name in self.built_in

    def drivers(self, need: Need) -> list[str]:
        """Returns the modules that meet a need."""
        if need.module:
            return [need.module] if self.has(need.module) else []
        aliases = [f"of:N*T*C{name}" for name in need.node.strings("compatible")]
        return sorted({name for alias in aliases for name in self.aliases.get(alias, ())})

    def dependency_faults(self) -> Iterator[str]:
        """Yields each hard or soft dependency that a module names and would not get."""
        for name, file in sorted(self.files.items()):
            content = file.read_bytes().decode("latin-1")
            needed = re.findall(r"depends=([\w,-]*)\0", content)
            for soft in re.findall(r"softdep=((?:pre|post):[^\0]*)", content):
                needed.append(re.sub("pre:|post:", "", soft))
                if f"softdep {name} {soft}" not in self.text("modules.softdep"):
                    yield f"modules.softdep lacks '{name} {soft}'"
            if "brcmfmac-%s" in content:
                # Newer kernels request the part for the chip's vendor at run time.
                needed.append("brcmfmac_wcc brcmfmac_cyw")
            for other in " ".join(needed).replace(",", " ").split():
                if not self.has(module_name(other)) and other not in self.aliases:
                    yield f"{name} needs the module {other}"


def devices(nodes: list[Node], kind: str) -> list[Node]:
    """Returns the enabled nodes for an entry of DEVICES."""
    paths = {node: re.sub("@[^/]*", "", node.path()) for node in nodes if node.is_enabled()}
    return [node for node, path in paths.items() if re.search(f"/({kind})$", path)]


def needs(nodes: list[Node]) -> Iterator[Need]:
    """Yields what the devices of a tree need, each supplier before its consumers."""
    by_phandle = {node.cell("phandle"): node for node in nodes if node.cell("phandle")}
    stages = {node: stage for kind, stage in DEVICES.items() for node in devices(nodes, kind)}
    seen: set[Node] = set()

    def visit(node: Node) -> Iterator[Need]:
        if node in seen or not node.is_enabled():
            return
        seen.add(node)
        for supplier in device_tree.suppliers(node, by_phandle):
            yield from visit(supplier)
        # The root's `compatible` names the model, not a device.
        names = node.strings("compatible") if node.parent else []
        if names and not ENUMERATED.fullmatch(names[0]):
            yield Need(node, stages.get(node, Stage.BOOT))
        for pattern, (stage, modules) in IMPLIED.items():
            if any(re.fullmatch(pattern, name) for name in names):
                yield from (Need(node, stage, module) for module in modules.split())
        # A child without a driver of its own, such as one LED, is part of its parent's device.
        for child in nodes:
            if names and child.parent is node and "compatible" not in child.properties:
                yield from visit(child)

    for device in stages:
        yield from visit(device)


def read_kernel(file: Path) -> bytes:
    """Returns a kernel's uncompressed image. On 32-bit ARM it is an xz stream inside the file."""
    content = file.read_bytes()
    for magic in re.finditer(b"\xfd7zXZ\0", content):
        try:
            return lzma.LZMADecompressor().decompress(content[magic.start() :])
        except lzma.LZMAError:
            continue
    return content


def is_built_in(need: Need, kernel: bytes) -> bool:
    """Returns whether the kernel has a `struct of_device_id` for the node.

    In Linux 6.1, no list names the devices of built-in drivers.
    """
    names = [] if need.module else need.node.strings("compatible")
    return any(bytes(64) + name.encode().ljust(128, b"\0") in kernel for name in names)


def firmware_faults(model: str, root: Path) -> Iterator[str]:
    """Yields the files that the Wi-Fi chip of a model lacks."""
    chips = [chip for it, chip in RADIOS.items() if re.fullmatch(f"raspberrypi,({it})", model)]
    if not chips:
        yield f"the Wi-Fi chip of {model} is unknown; add it to image/lib/drivers.py"
    for stem in (f"lib/firmware/brcm/brcmfmac{chip}-sdio" for chip in chips):
        for kind in ("bin", "clm_blob", "txt"):
            if not any((root / f"{stem}{own}.{kind}").is_file() for own in ("", f".{model}")):
                yield f"the firmware {stem}.{kind} is missing"


def faults(boot: Path, initramfs: Path, root: Path) -> Iterator[str]:
    """Yields each driver or firmware that an unpacked image lacks."""
    kernel, early, late = read_kernel(boot / "vmlinuz"), Modules(initramfs), Modules(root)
    yield from (f"initramfs: {fault}" for fault in early.dependency_faults())
    yield from (f"root: {fault}" for fault in late.dependency_faults())
    loaded_at = dict.fromkeys(early.built_in, Stage.BOOT)
    for stage, name in ((Stage.BOOT, "modules"), (Stage.DISK, "modules-disk")):
        for file in initramfs.glob(name):
            for module in file.read_text(encoding="ascii").split():
                loaded_at.setdefault(module_name(module), stage)
    for tree in sorted(boot.glob("*.dtb")):
        nodes = device_tree.read(tree)
        yield from (f"{tree.name} has no {kind}" for kind in DEVICES if not devices(nodes, kind))
        for need in needs(nodes):
            what = need.module or f"a driver for {need.node.strings('compatible')[0]}"
            fault = f"{tree.name}: {need.node.path()} needs {what}"
            stages = [loaded_at.get(module, Stage.ROOT) for module in early.drivers(need)]
            if need.module == "brcmfmac":
                yield from firmware_faults(nodes[0].strings("compatible")[0], root)
            if not late.drivers(need):
                if not is_built_in(need, kernel):
                    yield f"{fault}, which is neither built in nor in the root file system"
            elif min(stages, default=Stage.ROOT) > need.stage:
                yield f"{fault}, which the initramfs does not load in time"


def main() -> None:
    """Prints the modules of a stage, or the faults of an image."""
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    listing = commands.add_parser("list", help="print the modules of a stage, in loading order")
    listing.add_argument("stage", choices=[stage.name for stage in Stage])
    listing.add_argument("root", type=Path, help="a directory with all of lib/modules")
    listing.add_argument("trees", type=Path, nargs="+")
    check = commands.add_parser("check", help="print what an unpacked image lacks")
    for part in ("boot", "initramfs", "root"):
        check.add_argument(part, type=Path)
    given = parser.parse_args()
    if given.command == "check":
        sys.exit("\n".join(dict.fromkeys(faults(given.boot, given.initramfs, given.root))) or 0)
    modules = Modules(given.root)
    wanted = [need for tree in given.trees for need in needs(device_tree.read(tree))]
    wanted = [need for need in wanted if need.stage.name == given.stage]
    # A built-in PCIe controller is already waiting for its MSI controller.
    wanted.sort(key=lambda need: "msi-controller" not in need.node.properties)
    print(*dict.fromkeys(name for need in wanted for name in modules.drivers(need)))


if __name__ == "__main__":
    main()
