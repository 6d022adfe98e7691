"""A client of one server, which translates its revisions and lease ids in both directions."""

import bisect
import queue
import random
import threading
from collections.abc import Sequence
from typing import Any

import grpc
from etcd3.etcdrpc import rpc_pb2
from google.protobuf.message import Message
from sequence import EVERYTHING, FUTURE, Fields, Header, Lease, Revision

TIMEOUT_S = 20
METHODS = {
    method.name: method
    for service in rpc_pb2.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}
# Fields that are newer than the library's messages.
WATCH_ID_TAG = b"\x38"
FRAGMENT = b"\x40\x01"
PROGRESS_REQUEST = b"\x1a\x00"


class Difference(Exception):
    """The servers disagree, or one of them breaks a rule of the API."""


def path(method: str) -> str:
    return f"/{METHODS[method].containing_service.full_name}/{method}"


class WatchStream:
    """A call of Watch. Keeps the events of each watch apart, since their order is not defined."""

    def __init__(self, channel: grpc.Channel) -> None:
        self.requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self.responses: queue.SimpleQueue[bytes | grpc.RpcError] = queue.SimpleQueue()
        self.events: dict[int, list[Any]] = {}
        # For each watch, the revision up to which the server has declared its events complete.
        self.complete: dict[int, int] = {}
        self.call = channel.stream_stream(path("Watch"))(iter(self.requests.get, None))
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        try:
            for response in self.call:
                self.responses.put(response)
        except grpc.RpcError as error:
            self.responses.put(error)

    def receive(self) -> Any:
        try:
            received = self.responses.get(timeout=TIMEOUT_S)
        except queue.Empty:
            raise Difference("a response of the watch stream is missing") from None
        if not isinstance(received, bytes):
            raise Difference(f"the watch stream ended: {received}")
        response = rpc_pb2.WatchResponse.FromString(received)
        watch = response.watch_id
        if response.created:
            self.complete[watch] = 0
        elif response.events:
            if watch not in self.complete:
                raise Difference(f"watch {watch} has events before it is created")
            if response.events[0].kv.mod_revision <= self.complete[watch]:
                raise Difference(f"watch {watch} has an event that an earlier header covered")
            self.complete[watch] = response.header.revision
            self.events.setdefault(watch, []).extend(response.events)
        return response

    def exchange(self, request: bytes) -> Any:
        """Sends a request, and returns the next response without events."""
        self.requests.put(request)
        return self.receive_control()

    def receive_control(self) -> Any:
        while (response := self.receive()).events:
            pass
        return response

    def create(self, fields: Fields) -> Any:
        fields = dict(fields)
        newer = WATCH_ID_TAG + bytes([fields.pop("watch_id", 0)])
        newer += FRAGMENT if fields.pop("fragment", False) else b""
        request = rpc_pb2.WatchRequest(create_request=fields)
        request.create_request.MergeFromString(newer)
        return self.exchange(request.SerializeToString())

    def cancel(self, watch: int) -> Any:
        request = rpc_pb2.WatchRequest(cancel_request={"watch_id": watch})
        return self.exchange(request.SerializeToString())

    def wait_for_event(self, watch: int, revision: int) -> None:
        while self.complete[watch] < revision:
            if not (response := self.receive()).events:
                raise Difference(f"a response that nothing requested: {response}")

    def close(self) -> None:
        self.requests.put(None)
        self.call.cancel()


class Server:
    """An etcd server, or a ring of which each call reaches a random board."""

    def __init__(self, addresses: Sequence[str], is_etcd: bool = False) -> None:
        self.is_etcd = is_etcd
        options = [("grpc.enable_http_proxy", 0), ("grpc.initial_reconnect_backoff_ms", 100)]
        self.channels = [grpc.insecure_channel(address, options) for address in addresses]
        self.random = random.Random(0)
        # A field that is removed from all requests, to show that the comparison notices it.
        self.dropped_field = ""
        self.header_revision = 0
        # The revisions of this sequence's changes, and the ids of its grants.
        self.changes: list[int] = []
        self.grants: list[int] = []
        self.generated_ids: dict[int, str] = {}
        for channel in self.channels:
            grpc.channel_ready_future(channel).result(TIMEOUT_S)

    def reset(self, seed: str) -> None:
        """Removes all keys and leases, and opens a new watch stream."""
        self.random.seed(seed)
        dropped_field, self.dropped_field = self.dropped_field, ""
        for lease in self.call("LeaseLeases", {}).leases:
            self.call("LeaseRevoke", {"ID": lease.ID})
        self.call("DeleteRange", EVERYTHING)
        self.dropped_field = dropped_field
        self.changes, self.grants, self.generated_ids = [], [], {}
        self.stream = WatchStream(self.random.choice(self.channels))

    def call(self, method: str, fields: Fields) -> Any:
        """Returns the response, or raises `grpc.RpcError`."""
        types = METHODS[method].input_type.name, METHODS[method].output_type.name
        request_type, response_type = (getattr(rpc_pb2, name) for name in types)
        request = request_type(**self.resolve(fields)).SerializeToString()
        # A stream with one message in each direction is the same as a unary call on the wire.
        send = self.random.choice(self.channels).unary_unary(path(method))
        response = response_type.FromString(send(request, timeout=TIMEOUT_S))
        self.header_revision = response.header.revision
        if method == "LeaseGrant":
            self.grants.append(response.ID)
            if not fields.get("ID"):
                self.generated_ids[response.ID] = f"grant {len(self.grants)}"
        return response

    def resolve(self, value: Any) -> Any:
        """Replaces the placeholders in a request with this server's numbers."""
        match value:
            case dict():
                kept = (name for name in value if name != self.dropped_field)
                return {name: self.resolve(value[name]) for name in kept}
            case list():
                return [self.resolve(element) for element in value]
            case Revision(age, offset):
                return self.changes[-1 - age % len(self.changes)] + offset
            case Header(offset):
                return self.header_revision + offset
            case Lease(age):
                return self.grants[-1 - age % len(self.grants)]
        return value

    def describe(self, value: Any, name: str = "") -> Any:
        """Returns a response in a form that must be equal for all servers."""
        if isinstance(value, grpc.RpcError):
            return {"code": value.code().name, "text": value.details()}
        if isinstance(value, Message):
            return self.describe_message(value)
        if not isinstance(value, int | bytes | str):
            elements = [self.describe(element) for element in value]
            return sorted(elements, key=repr) if name in ("keys", "leases") else elements
        if name in ("create_revision", "mod_revision"):
            is_change = value in self.changes
            return f"change {self.changes.index(value) + 1}" if is_change else f"unknown {value}"
        if name == "revision" and value >= self.header_revision + FUTURE.offset // 2:
            return "in the future"
        if name == "revision":
            return f"after {bisect.bisect_right(self.changes, value)} changes"
        if name in ("ID", "lease"):
            return self.generated_ids.get(value, value)
        if name in ("cluster_id", "member_id", "raft_term", "compact_revision"):
            return "set"
        return value

    def describe_message(self, message: Any) -> Fields:
        fields = {field.name: self.describe(it, field.name) for field, it in message.ListFields()}
        if "grantedTTL" in fields and 0 <= message.grantedTTL - message.TTL < 60:
            fields["TTL"] = "nearly all"
        return fields
