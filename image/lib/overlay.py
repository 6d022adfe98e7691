"""Makes the overlay that turns one compiled device tree into another, for a bootloader that loads the
first on both boards; and checks that it does."""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

import device_tree

Tree = dict[str, dict[str, bytes]]


def read(file: Path) -> Tree:
    """The properties of every node, by its path."""
    return {node.path() or "/": node.properties for node in device_tree.read(file)}


def overlay(before: Tree, after: Tree) -> str:
    """The overlay's source."""
    if before.keys() != after.keys():
        sys.exit(f"overlay.py: these nodes are in only one of the two trees: {sorted(before.keys() ^ after.keys())}")
    lines = ["/dts-v1/;", "/plugin/;", "", "/ {"]
    for number, (path, properties) in enumerate(
        (path, now) for path, now in after.items() if now != before[path]
    ):
        gone = before[path].keys() - properties.keys()
        if gone:
            sys.exit(f"overlay.py: an overlay cannot remove {sorted(gone)} from {path}")
        lines += [f"\tfragment@{number} {{", f'\t\ttarget-path = "{path}";', "\t\t__overlay__ {"]
        for name, value in properties.items():
            if (name, value) not in before[path].items():
                lines.append(f"\t\t\t{name} = [{value.hex()}];")
        lines += ["\t\t};", "\t};"]
    return "\n".join([*lines, "};", ""])


def main() -> None:
    """Writes the overlay."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("before", type=Path, help="the tree that is loaded")
    parser.add_argument("after", type=Path, help="the tree that is wanted")
    parser.add_argument("to", type=Path, help="the overlay to write")
    given = parser.parse_args()
    wanted = read(given.after)
    source = overlay(read(given.before), wanted).encode()
    compiler = ["dtc", "-q", "-@", "-I", "dts", "-O", "dtb", "-o", given.to, "-"]
    subprocess.run(compiler, input=source, check=True)
    with tempfile.NamedTemporaryFile() as made:
        apply = ["fdtoverlay", "-i", given.before, "-o", made.name, given.to]
        subprocess.run(apply, check=True)
        if read(Path(made.name)) != wanted:
            sys.exit(f"overlay.py: {given.to} does not turn {given.before} into {given.after}")


main()
