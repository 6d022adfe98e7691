"""Connections to a board: the sections "HTTP" and "Frames" of docs/reference/decube.md."""

import binascii
import http.client
import json
import socket
import ssl
import struct
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Any, BinaryIO, NamedTuple, Protocol
from urllib.parse import quote

import lz4.block  # type: ignore[import-untyped]
from signature import Identity
from text import Raw, elements, encode, members

DELTA, SYNC, SYNC_RESPONSE, BATCH, RESULT, ERROR = 0x01, 0x02, 0x03, 0x06, 0x16, 0x1F
PAYLOAD_BYTES_MAX = 1 << 20
BATCH_DELTAS_MAX = 64
TIMEOUT_S = 60


class Board(NamedTuple):
    """Where a board listens, and the credentials for it."""

    host: str
    port: int
    node_id: str
    tls: ssl.SSLContext | None = None
    token: str | None = None

    def connect(self) -> socket.socket:
        plain = socket.create_connection((self.host, self.port), TIMEOUT_S)
        return self.tls.wrap_socket(plain, server_hostname=self.host) if self.tls else plain


class Refused(Exception):
    """A board's error object. `status` is that of HTTP, or None for a frame."""

    def __init__(self, error: dict[str, Any], status: int | None = None) -> None:
        super().__init__(error, status)
        self.code: int = error["code"]
        self.data: dict[str, Any] = error.get("data", {})
        self.status = status


class Listing(NamedTuple):
    """The deltas of all keys under a prefix. `root` is None if the transport has none."""

    deltas: list[Raw]
    pages: int
    is_degraded: bool
    root: bytes | None = None


class Transport(Protocol):
    board: Board

    def push(self, deltas: Sequence[object]) -> int:
        """Sends up to 64 deltas, and returns how many changed something."""

    def pull(self, prefix: str, root: bytes) -> Listing | None:
        """Returns the ring's deltas, or None if the ring has this Merkle root."""


class Http:
    def __init__(self, board: Board) -> None:
        self.board = board

    def request(self, method: str, path: str, body: bytes | None = None) -> tuple[str, Any]:
        """Returns the body and the header fields of a successful response."""
        connection = http.client.HTTPConnection(self.board.host, self.board.port)
        connection.sock = self.board.connect()
        fields = {"Content-Type": "application/json"}
        if self.board.token:
            fields["Authorization"] = f"Bearer {self.board.token}"
        try:
            connection.request(method, path, body, fields)
            response = connection.getresponse()
            text = response.read().decode()
        finally:
            connection.close()
        if response.status != 200:
            raise Refused(json.loads(text)["error"], response.status)
        return text, response.headers

    def call(self, method: str, **params: object) -> Any:
        """Calls a JSON-RPC method, as an ordinary client does."""
        body = encode({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        response = json.loads(self.request("POST", "/rpc", body.encode())[0])
        if "error" in response:
            raise Refused(response["error"])
        return response["result"]

    def post(self, body: bytes) -> int:
        return int(json.loads(self.request("POST", "/crdt/delta", body)[0])["applied"])

    def push(self, deltas: Sequence[object]) -> int:
        return self.post(encode(deltas[0] if len(deltas) == 1 else deltas).encode())

    def pull(self, prefix: str, root: bytes = b"") -> Listing:
        deltas: list[Raw] = []
        after, pages, is_degraded = "", 0, False
        while True:
            text, fields = self.request("GET", f"/crdt/delta?prefix={quote(prefix)}{after}")
            deltas += elements(text)
            pages += 1
            is_degraded |= fields["X-Degraded"] == "true"
            if fields["X-Next"] is None:
                return Listing(deltas, pages, is_degraded)
            after = f"&after={fields['X-Next']}"


def frame(version: int, kind: int, payload: bytes, length: int | None = None) -> bytes:
    head = struct.pack(">BBI", version, kind, len(payload) if length is None else length)
    return head + struct.pack(">H", binascii.crc_hqx(head + payload, 0xFFFF)) + payload


def compress(text: bytes, length: int | None = None) -> bytes:
    """Returns a payload of version 0x02 with an LZ4 block."""
    block: bytes = lz4.block.compress(text, store_size=False)
    return struct.pack(">BI", 1, len(text) if length is None else length) + block


class Frames:
    """One connection. In version 0x02, batches are compressed and other frames are not."""

    def __init__(self, board: Board, version: int) -> None:
        self.board = board
        self.version = version
        self.identity = Identity()
        self.compressed_answers = 0

    @cached_property
    def socket(self) -> socket.socket:
        """Connects at the first use, because a board waits only 5 s for the first frame."""
        return self.board.connect()

    @cached_property
    def reader(self) -> BinaryIO:
        return self.socket.makefile("rb")

    def close(self) -> None:
        self.reader.close()
        self.socket.close()

    def is_closed_by_board(self) -> bool:
        try:
            return self.reader.read(1) == b""
        except ConnectionResetError:
            return True

    def receive(self, expected: int) -> str:
        head = self.reader.read(8)
        assert len(head) == 8, "the board closed the connection without an answer"
        version, kind, length = struct.unpack(">BBI", head[:6])
        assert version == self.version and length <= PAYLOAD_BYTES_MAX, head
        payload = self.reader.read(length)
        assert frame(version, kind, payload) == head + payload, "wrong length or checksum"
        if version == 2 and payload[0] == 1:
            (length,) = struct.unpack(">I", payload[1:5])
            assert length <= PAYLOAD_BYTES_MAX, length
            payload = lz4.block.decompress(payload[5:], uncompressed_size=length)
            assert len(payload) == length, "wrong inflated length"
            self.compressed_answers += 1
        elif version == 2:
            assert payload[0] == 0, f"unknown flag {payload[0]}"
            payload = payload[1:]
        if kind == ERROR:
            raise Refused(json.loads(payload))
        assert kind == expected, f"expected type {expected:#x}, found {kind:#x}"
        return payload.decode()

    def send(self, kind: int, text: bytes) -> None:
        if self.version == 2:
            text = compress(text) if kind == BATCH else b"\0" + text
        framed = frame(self.version, kind, text)
        self.socket.sendall(framed)

    def ask(self, kind: int, message: Mapping[str, object]) -> str:
        token = {"token": self.board.token} if self.board.token else {}
        self.send(kind, encode({**message, **token}).encode())
        return self.receive(SYNC_RESPONSE if kind == SYNC else RESULT)

    def push(self, deltas: Sequence[object]) -> int:
        if len(deltas) == 1:
            result = json.loads(self.ask(DELTA, members(encode(deltas[0]))))
        else:
            result = json.loads(self.ask(BATCH, self.identity.batch(deltas)))
        if result["errors"]:
            raise Refused(result["errors"][0]["error"])
        return int(result["applied"])

    def pull(self, prefix: str, root: bytes) -> Listing | None:
        request = {"node_id": self.identity.node_id, "prefix": prefix, "merkle_root": root}
        text = self.ask(SYNC, request)
        page = json.loads(text)
        ring_root = binascii.a2b_base64(page["merkle_root"])
        assert page["full_sync"] == (ring_root != root), page
        if not page["full_sync"]:
            assert page["deltas"] == [] and page["next"] is None, page
            return None
        deltas: list[Raw] = []
        pages, is_degraded = 0, False
        while True:
            deltas += elements(members(text)["deltas"])
            pages += 1
            is_degraded |= page["degraded"]
            if page["next"] is None:
                return Listing(deltas, pages, is_degraded, ring_root)
            text = self.ask(SYNC, request | {"after": page["next"]})
            page = json.loads(text)
