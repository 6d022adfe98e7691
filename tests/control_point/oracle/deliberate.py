"""The requests that a ring answers differently on purpose. docs/developing/etcd.md lists them."""

from collections.abc import Iterator

import grpc
from sequence import COMPACTED, EVERYTHING, Fields, Header
from server import Difference, Server

OK = "no error"
DUPLICATE = "INVALID_ARGUMENT etcdserver: duplicate key"
TOO_OLD = "OUT_OF_RANGE etcdserver: mvcc: required revision has been compacted"
PUT = {"request_put": {"key": b"b"}}


def txn(*operations: Fields) -> Fields:
    return {"success": list(operations)}


def nested(operation: Fields, depth: int = 1) -> Fields:
    return nested({"request_txn": txn(operation)}, depth - 1) if depth else operation


def read(revision: Header | int) -> Fields:
    return {"request_range": {"key": b"a", "revision": revision}}


def delete(key: bytes, range_end: bytes = b"") -> Fields:
    return {"request_delete_range": {"key": key, "range_end": range_end}}


# A method, its request, and the start of the outcome at etcd and at a ring. They run in this order.
CASES: list[tuple[str, Fields, str, str]] = [
    ("Put", {"key": b"\xff"}, OK, "INVALID_ARGUMENT the key is not UTF-8"),
    ("Put", {"key": b"k" * 1018}, OK, "INVALID_ARGUMENT the key has 1018 bytes"),
    (
        "Put",
        {"key": b"a", "value": b"x" * (512 * 1024 + 1)},
        OK,
        "INVALID_ARGUMENT etcdserver: request is too large",
    ),
    (
        "Put",
        {"key": b"missing", "ignore_value": True, "lease": 404},
        "NOT_FOUND etcdserver: requested lease not found",
        "INVALID_ARGUMENT etcdserver: key not found",
    ),
    ("Txn", txn(nested(PUT, 4)), OK, "INVALID_ARGUMENT transactions may be nested 4 deep"),
    ("Txn", txn(PUT, read(Header())), OK, "UNIMPLEMENTED a transaction that writes"),
    ("Txn", txn(read(-2)), TOO_OLD, OK),
    ("Txn", txn(delete(b"a", b"\0"), PUT), OK, DUPLICATE),
    ("Txn", txn(nested(PUT), nested(delete(b"b"))), OK, DUPLICATE),
    ("Txn", {"compare": [{"key": b"a", "result": 9}]}, OK, "INVALID_ARGUMENT a comparison has"),
    ("LeaseGrant", {"TTL": 30 * 86_400 + 1}, OK, "OUT_OF_RANGE etcdserver: too large lease TTL"),
    ("Compact", {"revision": COMPACTED}, TOO_OLD, OK),
    ("Put", {"key": b"a", "value": b"x" * 300_000}, OK, OK),
    ("Put", {"key": b"b", "value": b"x" * 300_000}, OK, OK),
    ("DeleteRange", EVERYTHING | {"prev_kv": True}, OK, "RESOURCE_EXHAUSTED the response would"),
]


def outcome(server: Server, method: str, fields: Fields) -> str:
    try:
        server.call(method, fields)
    except grpc.RpcError as error:
        return f"{error.code().name} {error.details()}"
    return OK


def check(etcd: Server, ring: Server) -> Iterator[Difference]:
    """Yields the cases that do not end as listed."""
    for method, fields, *expected in CASES:
        found = [outcome(server, method, fields) for server in (etcd, ring)]
        if not all(map(str.startswith, found, expected)):
            yield Difference(f"{method} {fields!r:.300}\n  listed: {expected}\n  found: {found}")
    for server, least in ((etcd, b"b"), (ring, b"c")):
        server.call("DeleteRange", EVERYTHING)
        for key, value in ((b"a", b"3"), (b"b", b"2"), (b"c", b"1")):
            server.call("Put", {"key": key, "value": value})
        [first] = server.call("Range", EVERYTHING | {"sort_target": 4, "limit": 1}).kvs
        if first.key != least:
            yield Difference(f"a sort_target without sort_order finds {first.key}, not {least}")
