"""Reads a compiled device tree (Devicetree Specification 0.4), and finds a node's suppliers."""

import re
import struct
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

BEGIN_NODE, END_NODE, PROPERTY = 1, 2, 3

# The properties that list suppliers, each with the supplier's property that counts the arguments
# after a phandle. These are the bindings in Linux's drivers/of/property.c, except for the maps and
# `interrupts`, which have other layouts.
LISTS = {
    "access-controllers": "#access-controller-cells",
    "clocks": "#clock-cells",
    "dmas": "#dma-cells",
    "(?!.*,nr-gpios)(.*-)?gpios?": "#gpio-cells",
    "hwlocks": "#hwlock-cells",
    "interconnects": "#interconnect-cells",
    "interrupts-extended": "#interrupt-cells",
    "io-backends": "#io-backend-cells",
    "io-channels": "#io-channel-cells",
    "iommus": "#iommu-cells",
    "mboxes": "#mbox-cells",
    "msi-parent": "#msi-cells",
    "nvmem-cells": "#nvmem-cell-cells",
    "phys": "#phy-cells",
    "power-domains": "#power-domain-cells",
    "pses": "#pse-cells",
    "pwms": "#pwm-cells",
    "resets": "#reset-cells",
    r".*-supply|pinctrl-\d+|backlight|extcon|interrupt-parent|leds|panel": "",
    "post-init-providers|power-supplies|remote-endpoint|wakeup-parent": "",
    # Drivers look these up themselves, and wait for them just the same.
    "assigned-clocks|assigned-clock-parents": "#clock-cells",
    "firmware|i2c-bus|mmc-pwrseq|phy-handle|usb-phy": "",
}


@dataclass(eq=False)
class Node:
    """A node with its raw properties."""

    name: str
    parent: "Node | None"
    properties: dict[str, bytes] = field(default_factory=dict)

    def path(self) -> str:
        """Returns the full path, which is empty for the root."""
        return f"{self.parent.path()}/{self.name}" if self.parent else ""

    def strings(self, name: str) -> list[str]:
        """Returns a list of strings, which is empty if the property is missing."""
        return self.properties.get(name, b"").decode().split("\0")[:-1]

    def cells(self, name: str) -> list[int]:
        """Returns a list of 32-bit numbers, which is empty if the property is missing."""
        return [cell for (cell,) in struct.iter_unpack(">I", self.properties.get(name, b""))]

    def cell(self, name: str) -> int:
        """Returns one number, or 0 if the property is missing."""
        return (self.cells(name) or [0])[0]

    def is_enabled(self) -> bool:
        """Returns whether the node and all its ancestors are enabled."""
        is_okay = self.strings("status") in ([], ["okay"], ["ok"])
        return is_okay and (self.parent is None or self.parent.is_enabled())


def read(file: Path) -> list[Node]:
    """Returns every node, each before its children."""
    blob = file.read_bytes()
    at, strings = struct.unpack_from(">II", blob, 8)
    end = at + struct.unpack_from(">I", blob, 36)[0]

    def text(start: int) -> str:
        return blob[start : blob.index(0, start)].decode()

    nodes: list[Node] = []
    node: Node | None = None
    while at < end:
        (token,) = struct.unpack_from(">I", blob, at)
        at += 4
        if token == BEGIN_NODE:
            node = Node(text(at), node)
            nodes.append(node)
            at += len(node.name) // 4 * 4 + 4
        elif token == END_NODE and node:
            node = node.parent
        elif token == PROPERTY and node:
            length, name = struct.unpack_from(">II", blob, at)
            node.properties[text(strings + name)] = blob[at + 8 : at + 8 + length]
            at += 8 + (length + 3) // 4 * 4
    return nodes


def suppliers(node: Node, by_phandle: dict[int, Node]) -> Iterator[Node]:
    """Yields the nodes that must have a driver before this one is probed.

    The parent is one of them, which also covers an inherited `interrupt-parent`.
    """

    def entries(name: str, cells_before: int, *counts_after: str) -> Iterator[Node]:
        cells, at = node.cells(name), cells_before
        while at < len(cells):
            # Phandle 0 is an empty entry.
            if supplier := by_phandle.get(cells[at]):
                yield supplier
                at += sum(map(supplier.cell, counts_after))
            at += 1 + cells_before

    if node.parent:
        yield node.parent
    for name in node.properties:
        for pattern, count in LISTS.items():
            if re.fullmatch(pattern, name) and "gpio-hog" not in node.properties:
                yield from entries(name, 0, count)
    for name in ("iommu-map", "msi-map"):
        yield from (by_phandle[phandle] for phandle in node.cells(name)[1::4])
    specifier = ("#address-cells", "#interrupt-cells")
    yield from entries("interrupt-map", sum(map(node.cell, specifier)), *specifier)
