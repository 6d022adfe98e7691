"""A peer and the ring change the same keys and sync in both directions.

Usage: check_sync.py http|1.0|1.1. A host may start one sync with each board in ten seconds, so each
of the three syncs uses another board.
"""

import json
import random
import sys
import time

from peer import Peer, now_ns
from ring import BAD_MEMBER, BOARDS, TOO_LARGE, UNAVAILABLE, Client, connect, equal, refused
from text import Raw, encode
from transport import SYNC, Frames, Http, Refused, Transport

NAME = sys.argv[1]
RANDOM_ROUNDS = 12
RANDOM_SEED = 1
# Parsing and serialising this text again would change it.
EXACT = Raw('{ "b":1.50,\t"a": "\\u00e4", "n": 18446744073709551617 }')
# Two such values exceed a page. Their keys need percent-encoding in `X-Next`.
LARGE = {f"large/{number} ä&+%?": str(number) * 150_000 for number in range(3)}


def sync(peer: Peer, transport: Transport, client: Client) -> int:
    """Syncs, checks that both sides agree, and returns the number of pages."""
    peer.push(transport)
    listing = peer.pull(transport)
    assert listing is not None and not listing.is_degraded, "the ring has changes to send"
    equal(peer.values(), client.values(), "the peer's values")
    if isinstance(transport, Frames):
        equal(peer.root(), listing.root, "the Merkle root")
        equal(transport.compressed_answers > 0, NAME == "1.1", "compression")
    return listing.pages


def first_sync(peer: Peer, client: Client, transport: Transport) -> None:
    client.call("add_count", "visits", by=5)
    client.call("add_count", "reset by ring", by=5)
    client.call("add_count", "reset by peer", by=5)
    client.call("add_elements", "guests", elements=["ann", "bob", "cy"])
    client.call("set_fields", "lamp", fields={"colour": "red", "level": 1})
    client.call("put", "ring/text", value=EXACT)
    client.call("put", "ring/bytes", value_base64=b"\xff\0")
    for key, value in LARGE.items():
        client.call("put", key, value=value)
    peer.count("visits", 100)
    peer.count("visits", -1)
    peer.add("guests", "dän")
    peer.set_field("lamp", "room", {"floor": None})
    peer.put("peer/text", EXACT)
    peer.put("peer/bytes", b"\0\xfe")
    peer.put("peer/null", encode(None))
    # More than one batch holds.
    for number in range(64):
        peer.put(f"many/{number}", encode(number))

    assert sync(peer, transport, client) > 1, "the large values need several pages"
    expected = {
        "visits": ("pncounter", 104),
        "guests": ("orset", ["ann", "bob", "cy", "dän"]),
        "lamp": ("lwwmap", {"colour": "red", "level": 1, "room": {"floor": None}}),
        "ring/bytes": ("lww", b"\xff\0"),
        "peer/bytes": ("lww", b"\0\xfe"),
        "peer/null": ("lww", None),
        "many/63": ("lww", 63),
    }
    equal({key: peer.values()[key] for key in expected}, expected)
    equal((peer.state("ring/text").plain, peer.state("peer/text").plain), (EXACT, EXACT))


def concurrent_changes(peer: Peer, client: Client, transport: Transport) -> None:
    # An add survives a remove that did not see it, on either side.
    client.call("remove_elements", "guests", elements=["ann", "dän"])
    client.call("add_elements", "guests", elements=["bob"])
    peer.add("guests", "ann")
    peer.discard("guests", "bob")
    peer.discard("guests", "cy")
    client.call("add_count", "visits", by=-4)
    peer.count("visits", 1_000)
    # A remove ends the changes to the old value, and a value that is created later survives.
    peer.count("reset by ring", 1)
    client.call("remove", "reset by ring")
    peer.put("reset by peer", None)
    peer.count("reset by peer", 2)
    client.call("add_count", "reset by peer", by=30)
    client.call("remove", "peer/bytes")
    peer.put("ring/bytes", None)
    # Of two types, clients see the set.
    client.call("add_count", "two types", by=1)
    peer.add("two types", "x")
    # The later write of a field wins. Timestamps have a resolution of a millisecond.
    peer.set_field("lamp", "colour", "blue")
    time.sleep(0.005)
    client.call("set_fields", "lamp", fields={"colour": "green", "level": 2})
    time.sleep(0.005)
    peer.set_field("lamp", "level", 3)
    peer.remove_field("lamp", "room")

    sync(peer, transport, client)
    expected = {
        "guests": ("orset", ["ann", "bob"]),
        "visits": ("pncounter", 1_100),
        "reset by ring": None,
        "reset by peer": ("pncounter", 2),
        "peer/bytes": None,
        "ring/bytes": None,
        "two types": ("orset", ["x"]),
        "lamp": ("lwwmap", {"colour": "green", "level": 3}),
    }
    equal({key: peer.values().get(key) for key in expected}, expected)
    equal(peer.state("two types").merged.keys(), {"orset", "pncounter"})


def late_deltas(peer: Peer, transport: Transport, old: list[Raw]) -> None:
    """Sends old deltas of a board again, in reverse order. They change nothing."""
    equal(transport.push(old[::-1]), 0, "late deltas")
    before = dict(peer.states), peer.root()
    listing = peer.pull(transport)
    equal((peer.states, peer.root()), before)
    if isinstance(transport, Frames):
        assert listing is None, "equal roots send nothing"
        refused("a second sync", UNAVAILABLE, peer.pull, transport)


def short_forms(client: Client, transport: Transport) -> None:
    """Sends the unsigned and abbreviated forms, one delta at a time."""
    now = now_ns()

    def push(kind: str, key: str, data: object, timestamp: int = now) -> int:
        head = {"type": kind, "key": client.prefix + key, "timestamp": timestamp}
        return transport.push([head | {"data": data}])

    totals = {"p": {"meter": 12, "door": 3}, "n": {"meter": 2}}
    equal([push("pncounter", "totals", totals) for _ in range(2)], [1, 0])
    equal(push("pncounter", "totals", {"p": {"meter": 14}, "n": {"meter": 2}}), 1)
    equal(push("pncounter", "totals", {"p": {"meter": 5}}), 0)
    lanes = [{"actor": "shed", "from": 0, "to": 2}]
    entries = [{"actor": "shed", "number": 2, "name": "porch"}]
    equal(push("orset", "defaults", {"lanes": lanes, "entries": entries}), 1)
    untimed = {"type": "delta", "data": {"key": client.prefix + "untimed", "value": [1]}}
    equal([transport.push([untimed]) for _ in range(2)], [1, 1])
    equal(push("lww", "untimed", {"value": "earlier"}, now - 60 * 10**9), 0)
    expected = {
        "totals": ("pncounter", 15),
        "defaults": ("orset", ["porch"]),
        "untimed": ("lww", [1]),
    }
    equal(client.values(), expected)
    equal(client.call("add_count", "totals", by=1)["value"], 16)


def full_set(client: Client, transport: Transport) -> None:
    """Sends two halves of a set that is too large as a whole, between two puts."""

    def delta(kind: str, key: str, data: object) -> dict[str, object]:
        return {"type": kind, "key": client.prefix + key, "timestamp": now_ns(), "data": data}

    def half(actor: str) -> dict[str, object]:
        entries = [{"actor": actor, "number": n, "name": f"{actor}{n:0999}"} for n in range(150)]
        lanes = [{"actor": actor, "from": 0, "to": 150}]
        return delta("orset", "set", {"lanes": lanes, "entries": entries})

    before, after = (delta("lww", key, {"value": 1}) for key in ("before", "after"))
    refused("a full set", TOO_LARGE, transport.push, [before, half("a"), half("b"), after])
    # A batch continues after a refused delta, and a POST stops there.
    values = client.values()
    equal(values.keys(), {"before", "set"} if NAME == "http" else {"before", "set", "after"})
    equal(values["set"], ("orset", [f"a{n:0999}" for n in range(150)]))


def key_larger_than_a_frame(prefix: str, link: Frames) -> None:
    """Builds a set whose JSON exceeds 1 MiB, although it is within the limit on disk."""
    for actor in "ab":
        entries = [{"actor": actor, "number": n, "name": f"{actor}{n}"} for n in range(7_500)]
        data = {"lanes": [{"actor": actor, "from": 0, "to": 7_500}], "entries": entries}
        link.push([{"type": "orset", "key": prefix + "a", "timestamp": now_ns(), "data": data}])
    link.push([{"type": "lww", "key": prefix + "b", "data": {"value": 1}}])
    request = {"prefix": prefix, "after": prefix}
    key = refused("a large key", TOO_LARGE, link.ask, SYNC, request).data["key"]
    rest = json.loads(link.ask(SYNC, request | {"after": key}))["deltas"]
    equal([delta["key"] for delta in rest], [prefix + "b"])
    (delta,) = map(json.loads, Http(link.board).pull(key).deltas)
    equal(len(delta["data"]["entries"]), 15_000)


def change_at_random(draw: random.Random, peer: Peer, client: Client) -> None:
    key, name, number = draw.choice("abc"), draw.choice("xyä"), draw.randint(-9, 9)
    # Each key has a usual type, and sometimes gets another.
    usual = {"a": (0, 0), "b": (1, 2), "c": (3, 4)}[key]
    choice = draw.choice(usual) if draw.random() < 0.8 else draw.randrange(7)
    changes: list[tuple[str, dict[str, object]]] = [
        ("add_count", {"by": number}),
        ("add_elements", {"elements": [name]}),
        ("remove_elements", {"elements": [name]}),
        ("set_fields", {"fields": {name: number}}),
        ("remove_fields", {"fields": [name]}),
        ("put", {"value": number}),
        ("remove", {}),
    ]
    if draw.random() < 0.5:
        method, params = changes[choice]
        try:
            client.call(method, key, **params)
        except Refused as error:
            equal(error.code, BAD_MEMBER, "only a key of another type is refused")
    elif choice == 0:
        peer.count(key, number)
    elif choice in (1, 2):
        (peer.add if choice == 1 else peer.discard)(key, name)
    elif choice == 3:
        peer.set_field(key, name, number)
    elif choice == 4:
        peer.remove_field(key, name)
    else:
        peer.put(key, encode(number) if choice == 5 else None)


def joins_agree(transport: Transport) -> None:
    """Lets the peer and the ring each join the same two states, and compares the results."""
    draw = random.Random(f"{RANDOM_SEED} {NAME}")
    peer, http = Peer(f"random {NAME}/"), Http(transport.board)
    for number in range(RANDOM_ROUNDS):
        for _ in range(8):
            change_at_random(draw, peer, Client(draw.choice(BOARDS), peer.prefix))
        own = peer.unsent_deltas()
        # A peer cannot know which of two puts with one timestamp wins, so such a put is not sent.
        tied = {key: state.since for key, state in peer.states.items() if not state.merged}
        listing = http.pull(peer.prefix)
        for delta in map(json.loads, listing.deltas):
            if tied.get(delta["key"].removeprefix(peer.prefix)) == delta["timestamp"]:
                own = [other for other in own if other["key"] != delta["key"]]
        peer.pull(http)
        peer.unsent.clear()
        if own:
            transport.push(own)
        reader = Peer(peer.prefix)
        reader.pull(http)
        equal(reader.states, peer.states, f"round {number}: the ring's join")
        equal(Client(transport.board, peer.prefix).values(), peer.values(), f"round {number}")


def main() -> None:
    first, second, third = BOARDS
    peer = Peer(f"sync {NAME}/")
    first_sync(peer, Client(second, peer.prefix), connect(NAME, first))
    old = [text for text in Http(first).pull(peer.prefix).deltas if "/many/" not in text]
    concurrent_changes(peer, Client(third, peer.prefix), connect(NAME, second))
    late_deltas(peer, connect(NAME, third), old)
    short_forms(Client(first, f"forms {NAME}/"), connect(NAME, second))
    full_set(Client(first, f"full {NAME}/"), connect(NAME, second))
    if NAME == "1.1":
        key_larger_than_a_frame("escapes/", Frames(first, 2))
    joins_agree(connect(NAME, third))


main()
