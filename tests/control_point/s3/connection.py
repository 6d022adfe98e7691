"""What the checks share: boto3 clients, requests that boto3 cannot send, and the entry point.

The environment has the variables of `roundel key s3`, and BOARD_URLS with the URL of each board.
"""

import http.client
import os
import random
import sys
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

import boto3
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import BotoCoreError, ClientError

MIB = 1024 * 1024
TIMEOUT_S = 60
BOARD_URLS = os.environ["BOARD_URLS"].split()
SIGNER = SigV4Auth(
    Credentials(os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]),
    "s3",
    os.environ["AWS_DEFAULT_REGION"],
)


def client(url: str | None = None) -> Any:
    """Returns a client with boto3's defaults, except for retries, which would hide failures."""
    config = Config(retries={"total_max_attempts": 1})
    return boto3.client("s3", endpoint_url=url, config=config)


def content(size: int, seed: int = 0) -> bytes:
    """Returns bytes that depend only on the arguments."""
    return random.Random(f"{size} {seed}").randbytes(size)


def read(s3: Any, bucket: str, key: str) -> bytes:
    return s3.get_object(Bucket=bucket, Key=key)["Body"].read()


def keys(s3: Any, bucket: str, operation: str = "list_objects_v2", **options: Any) -> list[str]:
    """Returns the keys on all pages of a listing."""
    pages = s3.get_paginator(operation).paginate(Bucket=bucket, **options)
    return [entry["Key"] for page in pages for entry in page.get("Contents", [])]


def outcome(call: Callable[..., Any], **parameters: Any) -> tuple[int, str]:
    """Returns the status of a call, and its error code if it has one."""
    try:
        response = call(**parameters)
    except ClientError as error:
        response = error.response
    return response["ResponseMetadata"]["HTTPStatusCode"], response.get("Error", {}).get("Code", "")


def expect(found: object, wanted: object) -> None:
    assert found == wanted, f"expected {wanted!r:.300}, found {found!r:.300}"


class Connection(http.client.HTTPConnection):
    """A connection on which the caller sends the body of a signed request itself."""

    def __init__(self, url: str = BOARD_URLS[0]) -> None:
        super().__init__(urlsplit(url).netloc, timeout=TIMEOUT_S)
        self.url = url

    def begin_put(
        self, target: str, length: int, headers: Mapping[str, str] | None = None
    ) -> AWSRequest:
        """Sends the head of a PUT, and returns the request with its signature."""
        fields = {"X-Amz-Content-SHA256": "UNSIGNED-PAYLOAD", **(headers or {})}
        request = AWSRequest("PUT", self.url + target, headers=fields)
        SIGNER.add_auth(request)
        self.putrequest("PUT", target)
        for name, value in [*request.headers.items(), ("Content-Length", str(length))]:
            self.putheader(name, value)
        self.endheaders()
        return request

    def finish(self, body: bytes) -> tuple[int, bytes]:
        """Sends the rest of the body, and returns the response's status and body."""
        self.send(body)
        response = self.getresponse()
        return response.status, response.read()


def run(checks: Sequence[Callable[[], None]]) -> None:
    """Runs the checks that the command line names, or else all. Exits with 1 if any fails."""
    by_name = {check.__name__: check for check in checks}
    failed = []
    for name in sys.argv[1:] or by_name:
        start = time.monotonic()
        try:
            by_name[name]()
            print(f"{name}: ok in {time.monotonic() - start:.1f} s")
        except (AssertionError, BotoCoreError, ClientError, OSError):
            traceback.print_exc()
            failed.append(name)
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)
