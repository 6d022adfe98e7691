"""A verifier of council proofs that follows "The format of a proof" in docs/reference/council.md.

It shares no code with roundel, so it shows that the manual is complete.

    verify.py COUNCIL_ID PROOF...

Prints one line for each file, `valid` or `invalid: REASON`. Exits with 1 if any is invalid.
"""

import base64
import hashlib
import json
import re
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec


class InvalidProofError(Exception):
    """The proof is malformed, or does not prove its entry."""


def require(condition: bool, reason: str) -> None:
    if not condition:
        raise InvalidProofError(reason)


def members(value: Any, *names: str) -> list[Any]:
    """Returns the values of an object that has exactly these members."""
    require(isinstance(value, dict) and set(value) == set(names), f"expected the members {names}")
    return [value[name] for name in names]


def array(value: Any) -> list[Any]:
    require(isinstance(value, list), "expected an array")
    return list(value)


def text(value: Any) -> bytes:
    require(isinstance(value, str), "expected a string")
    return str(value).encode()


def unsigned(value: Any, size: int) -> bytes:
    """Encodes a number in `size` bytes, big-endian."""
    require(type(value) is int and 0 <= value < 256**size, f"expected a u{8 * size}")
    return int(value).to_bytes(size, "big")


def from_hex(value: Any) -> bytes:
    require(re.fullmatch(b"[0-9a-f]{64}", text(value)) is not None, "expected a hash")
    return bytes.fromhex(value)


def from_base64(value: Any) -> bytes:
    decoded = base64.b64decode(text(value), validate=True)
    require(base64.b64encode(decoded) == text(value), "expected canonical base64")
    return decoded


def sized(data: bytes) -> bytes:
    return unsigned(len(data), 4) + data


def sha256(*parts: bytes) -> bytes:
    return hashlib.sha256(b"".join(parts)).digest()


@dataclass(frozen=True)
class Seat:
    name: bytes
    keys: list[bytes]

    @staticmethod
    def parse(value: Any) -> "Seat":
        name, keys = members(value, "name", "keys")
        return Seat(text(name), [from_base64(key) for key in array(keys)])

    def encode(self) -> bytes:
        return sized(self.name) + unsigned(len(self.keys), 4) + b"".join(map(sized, self.keys))

    def has_signed(self, message: bytes, signature: bytes) -> bool:
        return any(is_signed(key, message, signature) for key in self.keys)


def is_signed(key: bytes, message: bytes, signature: bytes) -> bool:
    try:
        public = serialization.load_der_public_key(key)
        if not isinstance(public, ec.EllipticCurvePublicKey) or public.curve.name != "secp256r1":
            return False
        public.verify(signature, message, ec.ECDSA(hashes.SHA256()))
    except (InvalidSignature, UnsupportedAlgorithm, ValueError):
        return False
    return True


@dataclass(frozen=True)
class Block:
    height: int
    charter: bytes
    next_charter: bytes
    root: bytes
    hash: bytes

    @staticmethod
    def parse(value: Any) -> "Block":
        height, *rest = members(value, "height", "charter", "next_charter", "change", "root")
        charter, next_charter, change, root = map(from_hex, rest)
        digest = sha256(unsigned(height, 8), charter, next_charter, change, root)
        return Block(height, charter, next_charter, root, digest)


@dataclass(frozen=True)
class Charter:
    previous: bytes
    seats: list[Seat]

    @staticmethod
    def parse(value: Any) -> "Charter":
        previous, seats = members(value, "previous", "seats")
        charter = Charter(from_hex(previous), [Seat.parse(seat) for seat in array(seats)])
        names = [seat.name for seat in charter.seats]
        require(names == sorted(set(names)), "the seats are not in the order of their names")
        return charter

    def hash(self) -> bytes:
        return sha256(self.previous, unsigned(len(self.seats), 4), *map(Seat.encode, self.seats))

    def amend(self, seat: Seat) -> "Charter":
        seats = [other for other in self.seats if other.name != seat.name]
        if seat.keys:
            seats.append(seat)
        return Charter(self.hash(), sorted(seats, key=lambda it: it.name))

    def check_certificate(self, council: bytes, block: Block, certificate: Any) -> None:
        require(block.charter == self.hash(), "the block names another charter")
        round_number, votes = members(certificate, "round", "votes")
        require(3 * len(array(votes)) > 2 * len(self.seats), "too few votes")
        position = unsigned(block.height, 8) + unsigned(round_number, 4)
        message = b"roundel council 1" + council + b"\x03" + position + block.hash
        last = -1
        for vote in votes:
            seat, signature = members(vote, "seat", "signature")
            require(type(seat) is int and last < seat < len(self.seats), "a wrong seat in a vote")
            is_valid = self.seats[seat].has_signed(message, from_base64(signature))
            require(is_valid, "a wrong signature")
            last = seat


def leaf(entry: Any) -> bytes:
    key, by, version, is_json, value = members(
        entry, "key", "by", "version", "is_json", "value_base64"
    )
    require(isinstance(is_json, bool), "expected true or false")
    head = b"\x00\x00" + sized(text(key)) + sized(text(by)) + unsigned(version, 8)
    return sha256(head, bytes([is_json]), sized(from_base64(value)))


def root(entry: Any, path: Any) -> bytes:
    digest = leaf(entry)
    for step in array(path):
        if isinstance(step, dict) and "left" in step:
            digest = sha256(b"\x01", from_hex(*members(step, "left")), digest)
        else:
            digest = sha256(b"\x01", digest, from_hex(*members(step, "right")))
    return digest


def verify(proof: Any, council: bytes) -> None:
    """Raises InvalidProofError or ValueError unless the council has signed the proof's entry."""
    entry, path, last_block, last_certificate, charters = members(
        proof, "entry", "path", "block", "certificate", "charters"
    )
    first, amendments = members(charters, "first", "amendments")
    charter = Charter.parse(first)
    require(charter.hash() == council, "the proof is of another council")

    heights = []
    for amendment in array(amendments):
        seat, block, certificate = members(amendment, "seat", "block", "certificate")
        block = Block.parse(block)
        charter.check_certificate(council, block, certificate)
        charter = charter.amend(Seat.parse(seat))
        require(block.next_charter == charter.hash(), "the block has another amendment")
        heights.append(block.height)

    block = Block.parse(last_block)
    charter.check_certificate(council, block, last_certificate)
    heights.append(block.height)
    require(heights == sorted(set(heights)), "the heights are not ascending")
    require(root(entry, path) == block.root, "the entry is not in the block")


def unique_members(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    require(len(dict(pairs)) == len(pairs), "an object has a member twice")
    return dict(pairs)


def main(council: str, *files: str) -> int:
    status = 0
    for file in files:
        try:
            proof = json.loads(Path(file).read_bytes(), object_pairs_hook=unique_members)
            verify(proof, from_hex(council))
            print("valid")
        except (InvalidProofError, ValueError) as error:
            print(f"invalid: {error}")
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
