"""Runs curl with the signature that curl 7.75 to 7.85 makes for `--aws-sigv4`.

Those versions sign the host without its port, no `x-amz-content-sha256`, and the hash of
`--data-binary`, which is that of no bytes for any other request.

usage: old_curl.py CURL ARGUMENT...
"""

import hashlib
import hmac
import os
import sys
import time
from pathlib import Path
from urllib.parse import urlsplit


def option(arguments: list[str], name: str, default: str) -> str:
    return arguments[arguments.index(name) + 1] if name in arguments else default


def signature_options(arguments: list[str], login: str) -> list[str]:
    settings = dict(line.split(" = ") for line in Path(login).read_text().splitlines())
    access_key, secret = settings["user"].split(":")
    url, now = urlsplit(arguments[-1]), time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    body = Path(option(arguments, "--data-binary", "@/dev/null")[1:]).read_bytes()
    fields = {"content-type": "text/plain"} if "Content-Type: text/plain" in arguments else {}
    fields |= {"host": str(url.hostname), "x-amz-date": now}
    names, scope = ";".join(fields), f"{now[:8]}/roundel/s3/aws4_request"
    method = option(arguments, "-X", "PUT" if "-T" in arguments else "GET")
    lines = [f"{name}:{value}" for name, value in fields.items()]
    request = "\n".join([method, url.path, "", *lines, "", names, hashlib.sha256(body).hexdigest()])
    text = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
    key = f"AWS4{secret}".encode()
    for part in [*scope.split("/"), text]:
        key = hmac.digest(key, part.encode(), "sha256")
    credentials = f"Credential={access_key}/{scope}, SignedHeaders={names}, Signature={key.hex()}"
    return ["-H", f"Authorization: AWS4-HMAC-SHA256 {credentials}", "-H", f"X-Amz-Date: {now}"]


def main(arguments: list[str]) -> None:
    if "-K" in arguments:
        at = arguments.index("-K")
        arguments[at : at + 2] = signature_options(arguments, arguments[at + 1])
    os.execv(arguments[0], arguments)


main(sys.argv[1:])
