"""A Pyre peer that prints the messages it receives, and shouts when a whisper tells it to.

Usage: zre_peer.py NAME GROUP...
The whisper "shout TEXT" makes it shout TEXT in each of its groups, in order.
"""

import sys

from pyre import Pyre


def main(name: str, groups: list[str]) -> None:
    """Runs the peer until the process is killed."""
    peer = Pyre(name)
    for group in groups:
        peer.join(group)
    peer.start()
    while True:
        kind, _, _, *frames = peer.recv()
        if kind not in (b"JOIN", b"SHOUT", b"WHISPER"):
            continue
        print(b" ".join([kind, *frames]).decode(errors="replace"), flush=True)
        if kind == b"WHISPER" and frames[0].startswith(b"shout "):
            for group in groups:
                peer.shout(group, frames[0].removeprefix(b"shout "))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
