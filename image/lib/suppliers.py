"""Names the kernel modules that a board's device tree asks for beside those of its meta: a controller
waits for ever for the regulator, clock or GPIO chip it is supplied by when that has no driver."""

import argparse
import re
import subprocess
import sys
from pathlib import Path

# Properties that name suppliers, and what tells how many numbers follow each name.
CELLS = {
    "clocks": "#clock-cells",
    "dmas": "#dma-cells",
    "iommus": "#iommu-cells",
    "mboxes": "#mbox-cells",
    "phys": "#phy-cells",
    "power-domains": "#power-domain-cells",
    "resets": "#reset-cells",
}
ONE_EACH = re.compile(r".*-supply|pinctrl-\d+|usb-phy|mmc-pwrseq|phy-handle|i2c-bus")
GPIOS = re.compile(r"(.*-)?gpios?")


class Node:
    """A node of the tree: its properties as text, and the node it is in."""

    def __init__(self, parent: "Node | None") -> None:
        self.parent = parent
        self.properties: dict[str, str] = {}

    def strings(self, name: str) -> list[str]:
        """A property that is text: dtc writes several as "a", "b" or as "a\\0b"."""
        quoted = re.findall(r'"([^"]*)"', self.properties.get(name, ""))
        return [each for text in quoted for each in text.split("\\0")]

    def numbers(self, name: str) -> list[int]:
        """A property that is numbers of 32 bits."""
        return [int(each, 0) for each in re.findall(r"0x[0-9a-f]+", self.properties.get(name, ""))]

    def is_used(self) -> bool:
        """Whether neither it nor what it is in is switched off."""
        status = self.strings("status")
        return status in ([], ["okay"], ["ok"]) and (self.parent is None or self.parent.is_used())


def read(tree: Path) -> list[Node]:
    """Every node of a compiled device tree, by the text that dtc makes of it."""
    command = ["dtc", "-q", "-I", "dtb", "-O", "dts", tree]
    text = subprocess.run(command, stdout=subprocess.PIPE, check=True, text=True).stdout
    nodes, at = [], None
    for line in map(str.strip, text.splitlines()):
        if line.endswith("{"):
            at = Node(at)
            nodes.append(at)
        elif line == "};" and at:
            at = at.parent
        elif at and "=" in line:
            name, value = line.removesuffix(";").split("=", 1)
            at.properties[name.strip()] = value
    return nodes


def suppliers(node: Node, by_phandle: dict[int, Node]) -> list[Node]:
    """The nodes that a node waits for: what it is in, and what its properties name."""
    found = [node.parent] if node.parent else []
    for name in node.properties:
        cells = CELLS.get(name)
        if GPIOS.fullmatch(name):
            cells = "#gpio-cells"
        if not cells and not ONE_EACH.fullmatch(name):
            continue
        numbers = node.numbers(name)
        while numbers:
            supplier = by_phandle.get(numbers.pop(0))
            if not supplier:
                continue
            found.append(supplier)
            if cells:
                del numbers[: (supplier.numbers(cells) or [0])[0]]
    return found


def read_drivers(modules: Path) -> dict[str, set[str]]:
    """The modules that are files, by what they drive; of those in the kernel nothing is needed."""
    drivers: dict[str, set[str]] = {}
    for line in (modules / "modules.alias").read_text(encoding="utf-8").splitlines():
        # Some lines end with "C*": whatever else the node is compatible with.
        found = re.fullmatch(r"alias of:N\*T\*C(.*?)(?:C\*)? (\S+)", line)
        if found:
            drivers.setdefault(found[1], set()).add(found[2])
    return drivers


def needed(tree: Path, drivers: dict[str, set[str]], wanted: set[str]) -> set[str]:
    """What drives the suppliers, and theirs, of the nodes that the wanted modules drive."""
    nodes = read(tree)
    by_phandle = {each.numbers("phandle")[0]: each for each in nodes if each.numbers("phandle")}

    def modules_of(node: Node) -> set[str]:
        return {module for name in node.strings("compatible") for module in drivers.get(name, ())}

    todo = [each for each in nodes if each.is_used() and modules_of(each) & wanted]
    if not todo:
        sys.exit(f"suppliers.py: {tree.name} has no enabled device for {' '.join(sorted(wanted))}")
    found: set[str] = set()
    seen: set[int] = set()
    while todo:
        node = todo.pop()
        if id(node) not in seen:
            seen.add(id(node))
            found |= modules_of(node)
            todo += suppliers(node, by_phandle)
    return found - wanted


def main() -> None:
    """Prints the modules, in one line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("modules", type=Path, help="the kernel's folder of modules")
    parser.add_argument("wanted", type=str.split, help="modules of the board's meta")
    parser.add_argument("trees", type=Path, nargs="+", help="the board's device trees")
    given = parser.parse_args()
    drivers = read_drivers(given.modules)
    wanted = {each.replace("-", "_") for each in given.wanted}
    print(" ".join(sorted(set().union(*(needed(tree, drivers, wanted) for tree in given.trees)))))


main()
