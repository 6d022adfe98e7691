"""Sends the same calls to etcd and to a ring, and compares responses, errors and events.

Starts etcd on 127.0.0.1, so it needs a network namespace of its own. Deletes all strong keys of the
ring. Without BOARD it tests itself: two etcd servers must agree, and must differ whenever one of
them does not receive some field of the requests.
"""

import argparse
import contextlib
import itertools
import os
import platform
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any

import deliberate
import grpc
import sequence
from sequence import COMPACTED, EVERYTHING, FUTURE, Fields, Revision, Step
from server import PROGRESS_REQUEST, TIMEOUT_S, Difference, Server

MARKER = {"key": b"marker"}
MARKER_WATCH = 100
DROPPED_FIELDS = [
    *("range_end", "limit", "revision", "sort_order", "sort_target", "keys_only", "count_only"),
    *sequence.REVISION_FILTERS,
    *sequence.COMPARE_TARGETS,
    *("prev_kv", "ignore_value", "ignore_lease", "compare", "result", "target", "failure"),
    *("request_txn", "TTL", "ID", "keys", "start_revision", "filters", "watch_id"),
]


def first_difference(expected: Any, found: Any, where: str) -> str:
    """Names the innermost part in which two descriptions differ."""
    parts = []
    if isinstance(expected, dict) and isinstance(found, dict):
        if ("code" in expected) == ("code" in found):
            parts = [(name, expected.get(name), found.get(name)) for name in expected | found]
    elif isinstance(expected, list) and isinstance(found, list):
        parts = [(index, *pair) for index, pair in enumerate(zip(expected, found, strict=False))]
    for name, left, right in parts:
        if left != right:
            return first_difference(left, right, f"{where}.{name}")
    return f"{where}\n  etcd: {expected!r:.600}\n  ring: {found!r:.600}"


class Comparison:
    """Runs sequences on both servers, one step at a time."""

    def __init__(self, etcd: Server, ring: Server) -> None:
        self.etcd, self.ring = self.servers = etcd, ring
        self.counts: Counter[str] = Counter()
        # The request of each open watch, by its id.
        self.watches: dict[int, Fields] = {}
        # The history of etcd ends by Compact, and that of a ring by exceeding 10 MiB.
        for server in self.servers:
            for _ in range(23):
                server.call("Put", MARKER | {"value": b"x" * 500_000})
            server.call("Compact", {"revision": server.header_revision})

    def run(self, name: str, steps: Iterable[Step]) -> None:
        """Raises `Difference`, with the step that showed it."""
        self.watches.clear()
        for server in self.servers:
            server.reset(name)
        actions = {"watch": self.watch, "cancel": self.cancel, "wait_until_empty": self.wait}
        step: Step | str = ""
        try:
            for step in steps:
                method, fields = step
                actions[method](fields) if method in actions else self.call(method, fields)
            step = "the end"
            self.compare_events()
            self.call("Range", EVERYTHING)
        except Difference as difference:
            raise Difference(f"sequence {name}: {difference}\n  step: {step!r:.3000}") from None
        finally:
            for server in self.servers:
                server.stream.close()

    def compare(self, what: str, outcomes: list[Any]) -> None:
        expected, found = map(Server.describe, self.servers, outcomes)
        if expected != found:
            raise Difference(first_difference(expected, found, what))

    def call(self, method: str, fields: Fields) -> None:
        before = self.etcd.header_revision
        outcomes = []
        for server in self.servers:
            try:
                outcomes.append(server.call(method, fields))
            except grpc.RpcError as error:
                outcomes.append(error)
        # etcd's revision counts the changes. A ring's also rises with other entries of its log.
        if self.etcd.header_revision > before:
            for server in self.servers:
                server.changes.append(server.header_revision)
        self.compare(method, outcomes)
        failed = isinstance(outcomes[0], grpc.RpcError)
        self.counts[outcomes[0].details() if failed else method] += 1

    def watch(self, fields: Fields) -> None:
        created = self.create_watch(fields)
        self.counts[created.cancel_reason or "Watch"] += 1
        if created.canceled:
            return
        if fields.get("start_revision") != COMPACTED:
            self.watches[created.watch_id] = fields
            return
        ends = [server.stream.receive_control() for server in self.servers]
        for end in ends:
            # etcd leaves the revision out of this header.
            end.header.revision = 0
        self.compare("compacted", ends)
        # etcd keeps the id in use until the client cancels the watch.
        for server in self.servers:
            if server.is_etcd:
                server.stream.cancel(created.watch_id)

    def create_watch(self, fields: Fields) -> Any:
        responses = []
        for server in self.servers:
            request = server.resolve(fields)
            response = server.stream.create(request)
            start = request.get("start_revision")
            if server.is_etcd and start and not response.canceled:
                # A ring's header never names a revision whose events are still to come.
                response.header.revision = min(response.header.revision, start - 1)
            responses.append(response)
        self.compare("created", responses)
        return responses[0]

    def cancel(self, fields: Fields) -> None:
        watch = fields["watch_id"]
        if watch in self.watches:
            self.compare_events()
            del self.watches[watch]
            self.compare("canceled", [server.stream.cancel(watch) for server in self.servers])

    def wait(self, _: Fields) -> None:
        """Waits until an expired lease has taken all keys with it."""
        before = self.etcd.header_revision
        deadline = time.monotonic() + TIMEOUT_S
        for server in self.servers:
            while server.call("Range", EVERYTHING).count:
                if time.monotonic() > deadline:
                    raise Difference("the lease does not expire")
                time.sleep(0.05)
            server.changes.append(server.header_revision)
        assert self.etcd.header_revision == before + 1

    def compare_events(self) -> None:
        """Compares all events up to now.

        etcd 3.4 reports progress before old events are sent. But it serves all watches that are
        behind in one round, so an event that follows that round follows all earlier events.
        """
        self.call("Put", MARKER)
        self.create_watch(MARKER | {"start_revision": Revision(0), "watch_id": MARKER_WATCH})
        self.wait_for_marker()
        self.call("Put", MARKER)
        self.wait_for_marker()
        streams = [server.stream for server in self.servers]
        # Like newer etcd servers, a ring reports no progress while a watch starts in the future.
        if all(watch.get("start_revision") != FUTURE for watch in self.watches.values()):
            self.compare("progress", [stream.exchange(PROGRESS_REQUEST) for stream in streams])
        self.compare("canceled", [stream.cancel(MARKER_WATCH) for stream in streams])
        for watch in sorted(streams[0].events | streams[1].events):
            events = [stream.events.pop(watch, []) for stream in streams]
            self.compare(f"events of watch {watch}", events)
            self.counts["events"] += len(events[0])

    def wait_for_marker(self) -> None:
        for server in self.servers:
            server.stream.wait_for_event(MARKER_WATCH, server.changes[-1])


@contextlib.contextmanager
def started_etcd(program: str, port: int) -> Iterator[Server]:
    """Runs a cluster of one member, with its data in memory."""
    client, peer = (f"http://127.0.0.1:{number}" for number in (port, port + 1))
    with tempfile.TemporaryDirectory(dir="/dev/shm") as data:
        command = [
            *("setpriv", "--pdeathsig", "KILL", program),
            *("--data-dir", data, "--logger", "zap", "--log-level", "panic"),
            *("--listen-client-urls", client, "--advertise-client-urls", client),
            *("--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer),
            *("--initial-cluster", f"default={peer}"),
        ]
        # etcd 3.4 starts on ARM only with this variable.
        variables = {"ETCD_UNSUPPORTED_ARCH": "arm64"} if platform.machine() == "aarch64" else {}
        with subprocess.Popen(command, env=os.environ | variables) as process:
            try:
                yield Server([f"127.0.0.1:{port}"], is_etcd=True)
            finally:
                process.kill()


def differences(comparison: Comparison, names: Iterable[str]) -> Iterator[Difference]:
    """Runs the sequences with these names or seeds."""
    for name in names:
        try:
            written = sequence.WRITTEN.get(name)
            comparison.run(name, written() if written else sequence.seeded(int(name)))
        except Difference as difference:
            yield difference


def check_sensitivity(comparison: Comparison) -> None:
    for field in DROPPED_FIELDS:
        comparison.ring.dropped_field = field
        found = next(differences(comparison, map(str, range(200))), None)
        if found is None:
            sys.exit(f"the loss of {field} is not noticed")
        print(f"without {field}: {str(found).splitlines()[0]}", flush=True)
    # Otherwise a difference above could be a remnant of the one before it.
    comparison.ring.dropped_field = "serializable"
    for difference in differences(comparison, map(str, range(10))):
        sys.exit(f"a field without effect is noticed: {difference}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--etcd", required=True, help="the path of the program")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=20, help="the number of seeded sequences")
    parser.add_argument("--written", nargs="*", choices=sequence.WRITTEN, default=sequence.WRITTEN)
    parser.add_argument("boards", nargs="*", metavar="BOARD", help="ADDRESS:PORT")
    options = parser.parse_args()
    names = [*map(str, range(options.first, options.first + options.seeds)), *options.written]
    start = time.monotonic()
    with contextlib.ExitStack() as stack:
        etcd = stack.enter_context(started_etcd(options.etcd, 23790))
        if options.boards:
            comparison = Comparison(etcd, Server(options.boards))
        else:
            comparison = Comparison(etcd, stack.enter_context(started_etcd(options.etcd, 23792)))
        failed = 0
        known = deliberate.check(*comparison.servers) if options.boards else []
        for difference in itertools.chain(differences(comparison, names), known):
            print(difference, flush=True)
            failed += 1
        for what, count in comparison.counts.most_common():
            print(f"{count:8} {what}")
        print(f"{len(names)} sequences in {time.monotonic() - start:.0f} s, {failed} differ")
        if failed:
            sys.exit("ROUNDEL_FIRST_SEED=N ROUNDEL_SEEDS=1 repeats sequence N")
        if not options.boards:
            check_sensitivity(comparison)
    print("all sequences agree")


if __name__ == "__main__":
    main()
