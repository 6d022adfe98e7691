"""Sends each kind of bad input, and checks the error and the state of the connection.

Nearly every case is a valid change of the key `target` with one defect. mod.rs checks that no
replica has changed.
"""

import contextlib
import json
import os
import socket
import struct
from collections.abc import Iterator

from peer import now_ns
from ring import BAD_FRAME, BAD_MEMBER, BOARDS, NOT_JSON, TOO_LARGE, equal, refused
from signature import Identity
from text import Raw, encode
from transport import (
    BATCH,
    DELTA,
    PAYLOAD_BYTES_MAX,
    RESULT,
    SYNC,
    Frames,
    Http,
    compress,
    frame,
)

BOARD = BOARDS[0]
STATUS = {NOT_JSON: 400, BAD_MEMBER: 400, TOO_LARGE: 413}
NOW = now_ns()
AHEAD = NOW + 6 * 60 * 10**9
IDENTITY = Identity()
PUT = {"type": "lww", "key": "target", "timestamp": NOW, "data": {"value": "changed"}}
PUT_TEXT = encode(PUT).encode()
LANE = {"actor": "a", "from": 0, "to": 5}
ENTRY = {"actor": "a", "number": 1, "name": "x"}


def merged(kind: str, *lanes: object, **data: object) -> dict[str, object]:
    return PUT | {"type": kind, "data": {"lanes": lanes, **data}}


def without(delta: dict[str, object], name: str) -> dict[str, object]:
    return {other: value for other, value in delta.items() if other != name}


def wrong_members() -> dict[str, object]:
    return {
        "an unknown type": PUT | {"type": "gcounter"},
        "an unknown member": PUT | {"ttl": 1},
        "no key": without(PUT, "key"),
        "no data": without(PUT, "data"),
        "an empty key": PUT | {"key": ""},
        "a long key": PUT | {"key": "k" * 1_025},
        "a strong key": PUT | {"key": "strong/target"},
        "a strong counter": merged("pncounter", LANE) | {"key": "strong/target"},
        "a value that is also removed": PUT | {"data": {"value": 1, "removed": True}},
        "bad base64": PUT | {"data": {"value_base64": "?"}},
        "a negative time": PUT | {"timestamp": -1},
        "a time of 2^64": PUT | {"timestamp": 2**64},
        "a time ahead": PUT | {"timestamp": AHEAD},
        "a lane born ahead": merged("pncounter", LANE | {"born": AHEAD, "last": AHEAD}),
        "a lane changed ahead": merged("pncounter", LANE | {"last": AHEAD}),
        "a field ahead": merged("lwwmap", LANE, entries=[ENTRY | {"value": 1, "timestamp": AHEAD}]),
        "a counter without a time": without(merged("pncounter", LANE), "timestamp"),
        "overlapping lanes": merged("pncounter", LANE, LANE | {"from": 5, "to": 9}),
        "a reversed lane": merged("pncounter", LANE | {"from": 6}),
        "a lane to 2^63": merged("pncounter", LANE | {"to": 2**63}),
        "a lane born at since": merged("pncounter", LANE, since=NOW),
        "a fraction": merged("pncounter", LANE | {"plus": 1.5}),
        "totals that overflow": PUT
        | {"type": "pncounter", "data": {"p": {"a": 2**64 - 1}, "n": {"a": 2**64 - 1}}},
        "a counter with an entry": merged("pncounter", LANE, entries=[ENTRY]),
        "an entry outside its lane": merged("orset", LANE, entries=[ENTRY | {"number": 6}]),
        "a number used twice": merged("orset", LANE, entries=[ENTRY, ENTRY | {"name": "y"}]),
        "an empty element": merged("orset", LANE, entries=[ENTRY | {"name": ""}]),
        "a field without a value": merged("lwwmap", LANE, entries=[ENTRY]),
    }


def wrong_signatures() -> dict[str, object]:
    signed = IDENTITY.sign(PUT | {"vector_clock": {"a": 1}})
    changes: dict[str, object] = {
        "key": "other",
        "type": "delta",
        "timestamp": NOW + 10**6,
        "vector_clock": {"a": 2},
        # The same JSON in other text.
        "data": Raw('{"value":"changed"}'),
        "signature": b"\x30\x00",
        "public_key": Identity().public_key,
    }
    return {f"another {name}": signed | {name: value} for name, value in changes.items()} | {
        "the id of another node": IDENTITY.sign(PUT | {"node_id": BOARD.node_id}),
        "a signature without its key": without(signed, "public_key"),
    }


def bad_deltas() -> Iterator[tuple[str, int, bytes]]:
    for what, delta in (wrong_members() | wrong_signatures()).items():
        yield what, BAD_MEMBER, encode(delta).encode()
    large = PUT | {"data": {"value": "v" * 512 * 1_024}}
    yield "a large value", TOO_LARGE, encode(large).encode()
    entries = [ENTRY | {"number": number, "name": f"{number:01000}"} for number in range(300)]
    large = merged("orset", LANE | {"to": 300}, entries=entries)
    yield "a large set", TOO_LARGE, encode(large).encode()
    yield "no text", NOT_JSON, b""
    yield "cut text", NOT_JSON, PUT_TEXT[:-1]
    yield "a repeated member", NOT_JSON, PUT_TEXT[:-1] + b', "key": "other"}'
    yield "a key that is not UTF-8", NOT_JSON, PUT_TEXT.replace(b"target", b"\xffo")
    yield "deep nesting", NOT_JSON, PUT_TEXT.replace(b'"changed"', b"[" * 10**5 + b"]" * 10**5)


def check_deltas(version: int) -> None:
    """Sends all bad deltas on one connection, alone and in a batch."""
    link = Frames(BOARD, version)
    batch = []
    for what, code, text in bad_deltas():
        link.send(DELTA, text)
        refused(what, code, link.receive, RESULT)
        if code != NOT_JSON:
            batch.append((code, Raw(text.decode())))
    result = json.loads(link.ask(BATCH, IDENTITY.batch(text for _, text in batch)))
    errors = [(error["index"], error["error"]["code"]) for error in result["errors"]]
    equal((result["applied"], errors), (0, list(enumerate(code for code, _ in batch))))
    refused("65 deltas", TOO_LARGE, link.ask, BATCH, {"operations": [PUT] * 65})
    forged = IDENTITY.batch([PUT, PUT]) | {"operations": [PUT]}
    refused("a wrong batch signature", BAD_MEMBER, link.ask, BATCH, forged)
    refused("a number as prefix", BAD_MEMBER, link.ask, SYNC, {"prefix": 1})
    equal(link.push([merged("pncounter", since=AHEAD)]), 0, "a delta without lanes")
    link.close()


def check_http() -> None:
    http = Http(BOARD)
    for what, code, text in bad_deltas():
        equal(refused(what, code, http.post, text).status, STATUS[code], what)
        if text:
            after_good = b"[" + PUT_TEXT + b"," + text + b"]"
            refused(f"a good delta and {what}", code, http.post, after_good)
    equal(refused("65 deltas", TOO_LARGE, http.push, [PUT] * 65).status, 413)
    for query in ("limit=0", "limit=1001", "limit=x"):
        error = refused(query, BAD_MEMBER, http.request, "GET", f"/crdt/delta?{query}")
        equal(error.status, 400, query)


def check_payloads() -> None:
    """Sends frames whose header is right. The connection stays open."""
    link = Frames(BOARD, 2)
    padded = PUT_TEXT + b" " * PAYLOAD_BYTES_MAX
    cases = [(f"type {kind}", BAD_FRAME, kind, b"\0" + PUT_TEXT) for kind in (4, 5, 3, 0x10, 0x1F)]
    cases += [
        ("no flag", BAD_FRAME, DELTA, b""),
        ("an unknown flag", BAD_FRAME, DELTA, b"\2" + PUT_TEXT),
        ("no inflated length", BAD_FRAME, DELTA, b"\1\0"),
        ("a cut block", BAD_FRAME, DELTA, compress(PUT_TEXT)[:-1]),
        ("a shorter block", BAD_FRAME, DELTA, compress(PUT_TEXT, len(PUT_TEXT) + 1)),
        ("a longer block", BAD_FRAME, DELTA, compress(padded, len(PUT_TEXT))),
        ("over 1 MiB inflated", TOO_LARGE, DELTA, compress(padded)),
        # Inflating this block would fail with another code, so the length is checked first.
        ("4 GiB inflated", TOO_LARGE, DELTA, struct.pack(">BI", 1, 2**32 - 1) + b"\xff"),
    ]
    # The answers come in order, also if the peer does not wait for them.
    link.socket.sendall(b"".join(frame(2, kind, payload) for _, _, kind, payload in cases))
    for what, code, _, _ in cases:
        refused(what, code, link.receive, RESULT)
    equal(link.push([]), 0)
    link.close()


def check_headers() -> None:
    """Sends frames after which the next one cannot be found. The board closes the connection."""
    good = frame(1, DELTA, PUT_TEXT)
    cases = {
        "a wrong checksum": good.replace(b"changed", b"chAnged") + good,
        "a wrong version": frame(3, DELTA, PUT_TEXT) + good,
        "a length above 1 MiB": frame(1, DELTA, b"", PAYLOAD_BYTES_MAX + 1) + good,
        "a length of 4 GiB": frame(1, DELTA, b"", 2**32 - 1) + good,
    }
    if "ROUNDEL_LONG" in os.environ:
        cases["a frame that stalls"] = good[:-1]
    for what, data in cases.items():
        link = Frames(BOARD, 1)
        equal(link.push([]), 0)
        link.socket.sendall(data)
        refused(what, BAD_FRAME, link.receive, RESULT)
        assert link.is_closed_by_board(), what
        link.close()
    # A board may answer these or not, but it must close the connection.
    for data in (good[:5], good[:-1], frame(3, DELTA, PUT_TEXT)):
        link = Frames(BOARD, 1)
        link.socket.sendall(data)
        # Both calls fail if the board has already reset the connection.
        with contextlib.suppress(OSError):
            link.socket.shutdown(socket.SHUT_WR)
        with contextlib.suppress(ConnectionResetError):
            assert b"applied" not in link.reader.read(), data
        link.close()


check_deltas(1)
check_deltas(2)
check_http()
check_payloads()
check_headers()
