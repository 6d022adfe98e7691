"""The ring under test, as its ordinary clients see it. mod.rs describes the environment."""

import base64
import os
from collections.abc import Callable
from typing import Any

from transport import Board, Frames, Http, Refused, Transport

NOT_JSON, BAD_FRAME, BAD_MEMBER = -32700, -32600, -32602
NO_RIGHT, UNAVAILABLE, TOO_LARGE = -32002, -32003, -32005


def parse_board(text: str) -> Board:
    node_id, address = text.split("@")
    host, port = address.split(":")
    return Board(host, int(port), node_id)


BOARDS = [parse_board(text) for text in os.environ["BOARDS"].split(",")]


def connect(name: str, board: Board) -> Transport:
    """Opens the transport `http`, or frames of version `1.0` or `1.1`."""
    return Http(board) if name == "http" else Frames(board, {"1.0": 1, "1.1": 2}[name])


class Client:
    """A JSON-RPC client of the keys under a prefix."""

    def __init__(self, board: Board, prefix: str) -> None:
        self.http = Http(board)
        self.prefix = prefix

    def call(self, method: str, key: str, **params: object) -> Any:
        return self.http.call(method, key=self.prefix + key, **params)

    def values(self) -> dict[str, tuple[str, object]]:
        """Returns the type and the value of each key."""
        values = {}
        after: dict[str, str] = {}
        while True:
            page = self.http.call("scan_items", prefix=self.prefix, **after)
            for item in page["items"]:
                value = item["value"] if "value" in item else base64.b64decode(item["value_base64"])
                values[item["key"].removeprefix(self.prefix)] = item.get("type", "lww"), value
            if page["next"] is None:
                return values
            after = {"after": page["next"]}


def equal(found: object, expected: object, what: str = "") -> None:
    if isinstance(found, dict) and isinstance(expected, dict):
        for key in found.keys() | expected.keys():
            equal(found.get(key, "nothing"), expected.get(key, "nothing"), f"{what} {key!r}")
    assert found == expected, f"{what}: expected {expected!r:.2000}, found {found!r:.2000}"


def refused(what: str, code: int, action: Callable[..., object], *arguments: object) -> Refused:
    """Runs an action that the board must refuse with this code and a reason."""
    try:
        result = action(*arguments)
    except Refused as error:
        print(f"{what}: {error}")
        equal(error.code, code, what)
        assert error.data.get("reason"), f"{what}: the error has no reason"
        return error
    raise AssertionError(f"{what}: not refused: {result!r:.2000}")
