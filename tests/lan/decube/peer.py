"""A peer as docs/reference/decube.md describes it. It shares no code with the boards."""

import hashlib
import json
import time

from signature import Identity, verify, with_length
from state import Entry, Lane, Merged, State
from text import Raw, encode, members
from transport import BATCH_DELTAS_MAX, Listing, Transport

# The smallest step between two timestamps that a board can store, in nanoseconds.
TICK_NS = 15


def now_ns() -> int:
    """Returns the time in whole milliseconds, which a board stores unchanged."""
    return time.time_ns() // 10**6 * 10**6


class Peer:
    """A copy of the keys under a prefix. Its methods take keys without that prefix."""

    def __init__(self, prefix: str) -> None:
        self.prefix = prefix
        self.identity = Identity()
        self.actor = self.identity.node_id[:32]
        self.states: dict[str, State] = {}
        # For each key that has a value in the ring, the last version that a board has sent.
        self.versions: dict[str, str] = {}
        self.unsent: set[str] = set()
        # The number of the last change of each key. It outlives the key's removal.
        self.numbers: dict[str, int] = {}

    def state(self, key: str) -> State:
        return self.states.get(key, State())

    def values(self) -> dict[str, tuple[str, object]]:
        """Returns the type and the value of each key that has one."""
        states = self.states.items()
        return {key: (kind, state.value()) for key, state in states if (kind := state.kind())}

    def put(self, key: str, value: Raw | bytes | None) -> None:
        """Replaces the value of a key. None removes it."""
        self.states[key] = State(self.next_timestamp(key), value)
        self.unsent.add(key)

    def count(self, key: str, by: int) -> None:
        self.change(key, "pncounter", by=by)

    def add(self, key: str, element: str) -> None:
        self.change(key, "orset", name=element, value="")

    def discard(self, key: str, element: str) -> None:
        self.change(key, "orset", name=element)

    def set_field(self, key: str, name: str, value: object) -> None:
        self.change(key, "lwwmap", name=name, value=encode(value))

    def remove_field(self, key: str, name: str) -> None:
        self.change(key, "lwwmap", name=name)

    def next_timestamp(self, key: str) -> int:
        return max(now_ns(), self.state(key).latest() + TICK_NS)

    def change(
        self, key: str, kind: str, by: int = 0, name: str = "", value: str | None = None
    ) -> None:
        """Extends the peer's lane, drops the entries of `name`, and adds one if given a value."""
        state, now = self.state(key), self.next_timestamp(key)
        merged = state.merged.get(kind, Merged())
        born = max((lane.born for lane in merged.lanes), default=now)
        unused = Lane(self.actor, 0, 0, 0, 0, born, now)
        old = next((lane for lane in merged.lanes if lane.actor == self.actor), unused)
        number = self.numbers[key] = self.numbers.get(key, 0) + 1
        plus, minus = old.plus + max(by, 0), old.minus + max(-by, 0)
        lane = old._replace(to=number, plus=plus, minus=minus, last=now)
        entries = frozenset(entry for entry in merged.entries if entry.name != name)
        if value is not None:
            entries |= {Entry(self.actor, number, name, now if kind == "lwwmap" else 0, value)}
        merged = Merged(merged.lanes - {old} | {lane}, entries)
        self.states[key] = State(state.since, None, state.merged | {kind: merged})
        self.unsent.add(key)

    def unsent_deltas(self) -> list[dict[str, object]]:
        deltas = []
        for key in sorted(self.unsent):
            state = self.states[key]
            # The names are not in order, so the signature depends on sorting them.
            clock = {"peer": self.numbers.get(key, 0), "Ärger": 2**63 + 1, "another": 2}
            head = {"key": self.prefix + key, "timestamp": state.latest(), "vector_clock": clock}
            for kind, data in state.data_by_type().items():
                deltas.append(self.identity.sign(head | {"type": kind, "data": data}))
        return deltas

    def root(self) -> bytes:
        total = 0
        for key, version in self.versions.items():
            leaf = b"\0" + with_length((self.prefix + key).encode())
            leaf += bytes.fromhex(version.replace("-", ""))
            total += int.from_bytes(hashlib.sha256(leaf).digest()[:16], "big")
        return (total % 2**128).to_bytes(16, "big")

    def push(self, transport: Transport) -> int:
        """Sends the peer's changes, and returns how many deltas changed something."""
        deltas = self.unsent_deltas()
        starts = range(0, len(deltas), BATCH_DELTAS_MAX)
        applied = sum(transport.push(deltas[start : start + BATCH_DELTAS_MAX]) for start in starts)
        self.unsent.clear()
        return applied

    def pull(self, transport: Transport) -> Listing | None:
        """Joins the ring's deltas. Returns None if the Merkle roots were equal."""
        listing = transport.pull(self.prefix, self.root())
        if listing is None:
            return None
        unlisted = set() if listing.is_degraded else self.versions.keys() - self.unsent
        for text in listing.deltas:
            assert verify(text) == transport.board.node_id, "another node signed the delta"
            unlisted.discard(self.join(text))
        # The ring removed these keys, and has already collected their tombstones.
        for key in unlisted:
            del self.states[key], self.versions[key]
        return listing

    def join(self, text: str) -> str:
        """Joins a delta from a board, and returns its key."""
        delta = json.loads(text)
        assert delta["key"].startswith(self.prefix), delta["key"]
        key: str = delta["key"].removeprefix(self.prefix)
        received = State.parse(delta["type"], delta["timestamp"], members(text)["data"])
        self.states[key] = self.state(key).join(received)
        if received.kind():
            self.versions[key] = delta["data"]["version"]
        else:
            self.versions.pop(key, None)
        return key
