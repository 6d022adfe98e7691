"""Signatures of deltas and batches: the section "Signatures" of docs/reference/decube.md."""

import base64
import hashlib
import json
import struct
from collections.abc import Mapping

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from text import encode, members

ECDSA = ec.ECDSA(hashes.SHA256())


def with_length(field: bytes) -> bytes:
    return struct.pack(">I", len(field)) + field


def signed_bytes(text: str) -> bytes:
    delta = json.loads(text)
    fields = [delta[name].encode() for name in ("node_id", "type", "key")]
    fields += [members(text)["data"].encode(), struct.pack(">Q", delta.get("timestamp", 0))]
    for name, number in sorted(delta.get("vector_clock", {}).items()):
        fields += [name.encode(), struct.pack(">Q", number)]
    return b"decube delta 1" + b"".join(map(with_length, fields))


def verify(text: str) -> str:
    """Returns the id of the node that signed a delta. Raises if the signature is wrong."""
    delta = json.loads(text)
    der, signature = (base64.b64decode(delta[name]) for name in ("public_key", "signature"))
    key = serialization.load_der_public_key(der)
    assert isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name == "secp256r1", key
    key.verify(signature, signed_bytes(text), ECDSA)
    node_id = hashlib.sha256(der).hexdigest()
    assert delta["node_id"] == node_id, f"{delta['node_id']} has the public key of {node_id}"
    return node_id


class Identity:
    """A new key pair, and the node id that follows from it."""

    def __init__(self) -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.public_key = self.key.public_key().public_bytes(
            serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
        )
        self.node_id = hashlib.sha256(self.public_key).hexdigest()

    def sign(self, delta: Mapping[str, object]) -> dict[str, object]:
        delta = {"node_id": self.node_id, **delta}
        return {**delta, **self.proof(signed_bytes(encode(delta)))}

    def batch(self, deltas: object) -> dict[str, object]:
        operations = encode(deltas)
        signed = b"decube batch 1" + with_length(operations.encode())
        return {"operations": operations, **self.proof(signed)}

    def proof(self, signed: bytes) -> dict[str, bytes]:
        return {"public_key": self.public_key, "signature": self.key.sign(signed, ECDSA)}
