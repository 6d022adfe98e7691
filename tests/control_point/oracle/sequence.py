"""Sequences of etcd calls that do not depend on one server's revisions and lease ids.

They avoid the deliberate differences, which `deliberate.py` covers.
"""

import random
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

Fields = dict[str, Any]
# A method of etcd's API or an action of `Comparison`, and its request.
Step = tuple[str, Fields]

STEPS_PER_SEQUENCE = 30
# etcd's sort keeps the order of equal elements only up to 12 of them.
KEYS_PER_SEQUENCE_MAX = 8
LEASE_TTL_S = 600
EVERYTHING: Fields = {"key": b"\0", "range_end": b"\0"}

KEYS = [
    key.encode()
    for key in [
        *("a", "a\0", "a/", "a/b", "a/c", "a0", "ab", "b", "c", "/", "/a//b/", "..", " ", "\0"),
        *("a\n", "%2F", '"', "\x7f", "é", "\uffff", "\U0010ffff", "lock/a", "script/a", "strong/a"),
        "k" * 1017,
    ]
]
RANGE_ENDS = [b"\0", b"\0", b"\0\0", b"\xff", b"\xff\xff", b"a\xff", b"\xc3", b"b", b"z" * 2000]
VALUES = [
    *(b"", b"a", b"b", b"ab", b"1", b"1.0", b"01", b"-0", b"1e999", b" 1", b"1\n", b"10", b"9"),
    *(b"null", b"true", b'"a"', b'""', b'"', b"\\", b'"\\ud800"', b"[", b"[1, 2]", b"\0", b"\n"),
    *(b'{"b":1,"a":2,"a":3}', b'{ "a" : "\\u00e9" }', b'{"$binary":"AA=="}', b"\xef\xbb\xbf1"),
    *(b"\xff", b"\xc3", b"\xed\xa0\x80", "é\u2028".encode(), b"[" * 200 + b"]" * 200, b"x" * 3000),
]
# Both servers generate rising ids that lie between the last two, so the order of ids is equal.
LEASE_IDS = [-(2**63), -1, 1, 7, 2**63 - 1]
REVISION_FILTERS = {
    "min_mod_revision": 1,
    "min_create_revision": 1,
    "max_mod_revision": -1,
    "max_create_revision": -1,
}
# In the order of the enum `CompareTarget`.
COMPARE_TARGETS = ["version", "create_revision", "mod_revision", "value", "lease"]


@dataclass(frozen=True)
class Revision:
    """The revision of an earlier change of the sequence, plus `offset`. 0 is the latest change."""

    age: int
    offset: int = 0


@dataclass(frozen=True)
class Header:
    """The revision in the latest header, plus `offset`. In a ring it need not be a change's."""

    offset: int = 0


@dataclass(frozen=True)
class Lease:
    """The id of an earlier grant of the sequence. 0 is the latest grant."""

    age: int


COMPACTED = 1
FUTURE = Header(1_000_000)


def requests(operation: Fields, kind: str) -> Iterator[Fields]:
    """Yields the requests of one kind in an operation, at any depth."""
    if kind in operation:
        yield operation[kind]
    for branch in ("success", "failure"):
        for nested in operation.get("request_txn", {}).get(branch, []):
            yield from requests(nested, kind)


def is_overlooked(putting: Fields, deleting: Fields) -> bool:
    """Whether etcd may overlook that one operation puts a key that the other deletes.

    It misses ranges without an end and deletes in a later nested Txn, and can then crash.
    """
    are_nested = "request_txn" in putting and "request_txn" in deleting
    for put in requests(putting, "request_put"):
        for delete in requests(deleting, "request_delete_range"):
            key, start = put["key"], delete["key"]
            end = delete.get("range_end") or start + b"\0"
            if start <= key and (end == b"\0" or are_nested and key < end):
                return True
    return False


class Generator:
    """Draws requests on a few keys and values, so that they often meet."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.keys = self.random.sample(KEYS, self.random.randint(3, KEYS_PER_SEQUENCE_MAX))
        self.values = self.random.sample(VALUES, 4)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def flags(self, **probabilities: float) -> Fields:
        return {name: True for name, chance in probabilities.items() if self.chance(chance)}

    def key(self) -> bytes:
        return b"" if self.chance(0.005) else self.random.choice(self.keys)

    def span(self) -> Fields:
        """Returns a key, a prefix, all keys, or a range that may be empty or inverted."""
        key = self.key()
        prefix = key[:1] or b"a"
        return self.random.choice(
            [
                {"key": key},
                {"key": key},
                {"key": prefix, "range_end": bytes([prefix[0] + 1])},
                {"key": key, "range_end": self.key()},
                {"key": key, "range_end": self.random.choice(RANGE_ENDS)},
                {"key": key + self.random.choice([b"\0", b"\xff"]), "range_end": b"\0"},
                dict(EVERYTHING),
                dict(EVERYTHING),
            ]
        )

    def revision(self, *offsets: int) -> Revision:
        return Revision(int(self.random.expovariate(0.3)), self.random.choice([0, *offsets]))

    def lease(self) -> Lease | int:
        if self.chance(0.1):
            return self.random.choice([0, *LEASE_IDS])
        return Lease(int(self.random.expovariate(1)))

    def range(self) -> Fields:
        request = self.span() | self.flags(serializable=0.1, keys_only=0.15, count_only=0.1)
        if self.chance(0.4):
            request["limit"] = self.random.choice([1, 1, 2, 3, -1, 2**63 - 1])
        if self.chance(0.5):
            request["sort_order"] = self.random.randrange(3)
            request["sort_target"] = self.random.randrange(5)
            if request["sort_target"] and "limit" in request:
                request["sort_order"] = self.random.randint(1, 2)
        if self.chance(0.3):
            request["revision"] = self.revision(-1)
        elif self.chance(0.08):
            request["revision"] = self.random.choice([Header(), FUTURE, COMPACTED, -1])
        for name, offset in REVISION_FILTERS.items():
            if self.chance(0.1):
                odd = self.random.choice([FUTURE, 1, -1])
                request[name] = odd if self.chance(0.15) else self.revision(offset)
        return request

    def put(self) -> Fields:
        request = {"key": self.key()} | self.flags(prev_kv=0.4, ignore_value=0.1, ignore_lease=0.1)
        if self.chance(0.1 if "ignore_value" in request else 1):
            request["value"] = self.random.choice(self.values)
        if self.chance(0.1 if "ignore_lease" in request else 0.3):
            request["lease"] = self.lease()
        return request

    def delete(self) -> Fields:
        return (self.span() if self.chance(0.5) else {"key": self.key()}) | self.flags(prev_kv=0.5)

    def compare(self) -> Fields:
        operands = {
            "version": self.random.choice([0, 1, 1, 2, 3, -1]),
            "create_revision": self.random.choice([0, self.revision(), self.revision(), -1]),
            "mod_revision": self.random.choice([0, self.revision(), self.revision(), FUTURE]),
            "value": self.random.choice(self.values),
            "lease": self.random.choice([0, self.lease()]),
        }
        target = self.random.randrange(len(COMPARE_TARGETS))
        # The operand of another target counts as zero.
        name = self.random.choice(COMPARE_TARGETS) if self.chance(0.05) else COMPARE_TARGETS[target]
        span = self.span() if self.chance(0.4) else {"key": self.key()}
        return span | {"result": self.random.randrange(4), "target": target, name: operands[name]}

    def operation(self, depth: int) -> Fields:
        kind = self.random.random()
        if kind < 0.005:
            return {}
        if kind < 0.2 and depth < 4:
            return {"request_txn": self.txn(depth + 1)}
        if kind < 0.5:
            return {"request_range": self.range()}
        if kind < 0.65:
            return {"request_delete_range": self.delete()}
        return {"request_put": self.put()}

    def txn(self, depth: int = 1) -> Fields:
        count = self.random.choice
        return {
            "compare": [self.compare() for _ in range(count([0, 1, 1, 1, 2]))],
            "success": self.branch(count([0, 1, 2, 2, 3, 4]), depth),
            "failure": self.branch(count([0, 1, 1, 2]), depth),
        }

    def branch(self, length: int, depth: int) -> list[Fields]:
        operations: list[Fields] = []
        for _ in range(length):
            new = self.operation(depth)
            if not any(is_overlooked(old, new) or is_overlooked(new, old) for old in operations):
                operations.append(new)
        return operations

    def grant(self) -> Fields:
        ttl = 9_000_000_001 if self.chance(0.05) else LEASE_TTL_S + self.random.randrange(100)
        return {"TTL": ttl, "ID": self.random.choice(LEASE_IDS) if self.chance(0.5) else 0}

    def watch(self) -> Fields:
        request = self.span() | self.flags(prev_kv=0.5, progress_notify=0.1, fragment=0.1)
        if self.chance(0.4):
            request["start_revision"] = self.revision(1)
        elif self.chance(0.3):
            request["start_revision"] = self.random.choice([Header(1), FUTURE, COMPACTED])
            if request["start_revision"] == COMPACTED:
                # A ring cancels such a watch only if it has missed a change of its own keys.
                request |= EVERYTHING
        if self.chance(0.3):
            request["filters"] = self.random.choice([[0], [1], [0, 1], [1, 1], [9]])
        if self.chance(0.25):
            request["watch_id"] = self.random.randint(1, 3)
        return request

    def outermost_txn(self) -> Fields:
        operation = {"request_txn": self.txn()}
        writes = [*requests(operation, "request_put"), *requests(operation, "request_delete_range")]
        for read in requests(operation, "request_range"):
            if writes or read.get("revision") == -1:
                read.pop("revision", None)
        return operation["request_txn"]

    def fill(self) -> Fields:
        """Returns a Txn that puts most keys, so that ranges have something to filter and sort."""
        keys = self.random.sample(self.keys, len(self.keys) * 3 // 4)
        pairs = [{"key": key, "value": self.random.choice(self.values)} for key in keys]
        return {"success": [{"request_put": pair} for pair in pairs]}

    def step(self) -> Step:
        choices = [
            (20, "Put", self.put),
            (5, "Txn", self.fill),
            (20, "Range", self.range),
            (22, "Txn", self.outermost_txn),
            (5, "DeleteRange", self.delete),
            (4, "LeaseGrant", self.grant),
            (2, "LeaseRevoke", lambda: {"ID": self.lease()}),
            (4, "LeaseTimeToLive", lambda: {"ID": self.lease()} | self.flags(keys=0.7)),
            (2, "LeaseKeepAlive", lambda: {"ID": self.lease()}),
            (1, "LeaseLeases", dict),
            (8, "watch", self.watch),
            (1, "cancel", lambda: {"watch_id": self.random.randrange(4)}),
        ]
        [(_, name, request)] = self.random.choices(choices, [choice[0] for choice in choices])
        fields = request()
        if name == "Put" and "ignore_value" in fields and "lease" in fields:
            # If both the key and the lease are missing, etcd's Put and Txn name different errors.
            return "Txn", {"success": [{"request_put": fields}]}
        return name, fields


def seeded(seed: int) -> Iterator[Step]:
    """Yields random calls, after a change and a grant to which they can refer."""
    generator = Generator(seed)
    yield "Txn", generator.fill()
    yield "LeaseGrant", {"TTL": LEASE_TTL_S}
    for _ in range(STEPS_PER_SEQUENCE):
        yield generator.step()


def puts(numbers: range, **fields: Any) -> list[Fields]:
    """Returns operations that put distinct keys, whose values have another order."""
    pairs = [(b"%04d" % number, b"%d" % (number * 7919 % 10007)) for number in numbers]
    return [{"request_put": {"key": key, "value": value} | fields} for key, value in pairs]


def many_keys() -> Iterator[Step]:
    """Yields calls on more keys and events than one message between boards holds."""
    yield "LeaseGrant", {"TTL": LEASE_TTL_S}
    yield "watch", EVERYTHING | {"prev_kv": True}
    for first in range(0, 1280, 128):
        yield "Txn", {"success": puts(range(first, first + 128), lease=Lease(0))}
    yield "Range", EVERYTHING | {"sort_target": 4, "sort_order": 2, "limit": 1100}
    yield "LeaseTimeToLive", {"ID": Lease(0), "keys": True}
    yield "LeaseRevoke", {"ID": Lease(0)}
    yield "Range", EVERYTHING | {"revision": Revision(1), "keys_only": True}
    yield "watch", EVERYTHING | {"start_revision": Revision(1)}


def large_values() -> Iterator[Step]:
    """Yields calls whose responses take several messages between boards."""
    yield "watch", EVERYTHING | {"prev_kv": True}
    for number in range(8):
        value = bytes([b"x\xff\n"[number % 3]]) * (60_000 if number % 3 == 2 else 200_000 + number)
        yield "Put", {"key": b"%d" % (number * 3 % 8), "value": value}
    yield "Put", {"key": b"0", "value": b"small", "prev_kv": True}
    yield "Range", EVERYTHING | {"sort_target": 3, "sort_order": 2}
    yield "Range", EVERYTHING | {"revision": Revision(1), "limit": 7}
    yield "watch", EVERYTHING | {"start_revision": Revision(8)}
    yield "DeleteRange", EVERYTHING


def limits() -> Iterator[Step]:
    """Yields requests at and beyond the limits that both servers have."""
    compare = {"key": b"a"}
    for count in (128, 129):
        yield "Txn", {"success": puts(range(count))}
        yield "Txn", {"compare": [compare] * count}
    yield "Txn", {"compare": [compare] * 128, "success": puts(range(128))}
    yield "Txn", {"success": puts(range(128)), "failure": puts(range(128))}
    for count in (127, 128):
        yield "Txn", {"success": [{"request_txn": {"success": puts(range(count))}}]}
    yield "Put", {"key": b"a", "value": b"x" * 1_600_000}
    yield "Range", EVERYTHING | {"revision": 2**63 - 1}
    yield "Compact", {"revision": FUTURE}
    yield "Range", {"key": b"\xff"}
    yield "Range", {"key": b"k" * 2000}
    yield "DeleteRange", {"key": b"\xff"}
    yield "watch", {"key": b"\xff"}


def expiry() -> Iterator[Step]:
    """Yields calls around the end of a lease, and of the shortest ones."""
    yield "watch", EVERYTHING | {"prev_kv": True}
    for ttl in (-1, 0, 1):
        yield "LeaseGrant", {"TTL": ttl}
    yield "LeaseGrant", {"TTL": 4}
    yield "Txn", {"success": puts(range(3), lease=Lease(0))}
    yield "wait_until_empty", {}
    yield "LeaseTimeToLive", {"ID": Lease(0), "keys": True}
    yield "LeaseKeepAlive", {"ID": Lease(0)}
    yield "LeaseLeases", {}


WRITTEN = {steps.__name__: steps for steps in (limits, many_keys, large_values, expiry)}
