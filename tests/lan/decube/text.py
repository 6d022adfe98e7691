"""JSON that keeps its text. Signatures and values depend on the exact bytes that were sent."""

import base64
import json
from collections.abc import Iterable, Iterator, Mapping

DECODER = json.JSONDecoder()


class Raw(str):
    """JSON text that `encode` copies unchanged."""


def encode(value: object) -> Raw:
    if isinstance(value, Raw):
        return value
    if isinstance(value, bytes):
        return encode(base64.b64encode(value).decode())
    if isinstance(value, Mapping):
        pairs = (f"{encode(name)}: {encode(member)}" for name, member in value.items())
        return Raw("{" + ", ".join(pairs) + "}")
    if isinstance(value, Iterable) and not isinstance(value, str):
        return Raw("[" + ", ".join(map(encode, value)) + "]")
    return Raw(json.dumps(value, ensure_ascii=False))


def elements(text: str) -> Iterator[Raw]:
    """Yields the elements of an array, or the names and values of an object in turn."""
    text = text.strip()
    start = 1
    while start < len(text) - 1:
        if text[start] in " \t\r\n,:":
            start += 1
            continue
        _, end = DECODER.raw_decode(text, start)
        yield Raw(text[start:end])
        start = end


def members(text: str) -> dict[str, Raw]:
    parts = list(elements(text))
    return dict(zip(map(json.loads, parts[::2]), parts[1::2], strict=True))
