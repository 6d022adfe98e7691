"""The environment of the Python clients, which mod.rs describes."""

import os
import time
from collections.abc import Callable
from typing import NamedTuple
from urllib.parse import urlsplit

TIMEOUT_S = 60


class Endpoint(NamedTuple):
    scheme: str
    host: str
    port: int


def parse(url: str) -> Endpoint:
    parts = urlsplit(url)
    assert parts.hostname and parts.port, url
    return Endpoint(parts.scheme, parts.hostname, parts.port)


LEADER = parse(os.environ["LEADER"])
FOLLOWERS = [parse(url) for url in os.environ["FOLLOWERS"].split(",")]
TOKEN = os.environ.get("TOKEN")
CERTIFICATES = os.environ.get("CERTIFICATES")


def eventually(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.05)


def wait_for_kill() -> None:
    print("ready", flush=True)
    eventually("the leader is killed", lambda: os.path.exists(os.environ["KILLED"]))


def equal(found: object, expected: object) -> None:
    assert found == expected, f"expected {expected!r}, found {found!r}"
