"""A peer of a private ring needs TLS and a token. Usage: check_token.py PEM READER WRITER."""

import ssl
import sys

from peer import Peer
from ring import BOARDS, NO_RIGHT, Client, connect, equal, refused
from transport import Http

plain = BOARDS[0]
secure = plain._replace(tls=ssl.create_default_context(cadata=sys.argv[1]))
reader, writer = (secure._replace(token=token) for token in sys.argv[2:])
client = Client(writer, "private/")
client.call("add_count", "visits", by=1)

peer = Peer(client.prefix)
peer.count("visits", 10)
peer.add("guests", "ann")
for name in ("http", "1.0", "1.1"):
    denied = {"no TLS": plain, "no token": secure, "a wrong token": secure._replace(token="wrong")}
    if name != "http":
        denied["a token without TLS"] = writer._replace(tls=None)
    for what, board in denied.items():
        refused(f"{name}: reading with {what}", NO_RIGHT, peer.pull, connect(name, board))
    for what, board in (denied | {"a token for reading": reader}).items():
        transport = connect(name, board)
        refused(f"{name}: a batch with {what}", NO_RIGHT, peer.push, transport)
        refused(f"{name}: a delta with {what}", NO_RIGHT, transport.push, peer.unsent_deltas()[:1])
equal(client.values(), {"visits": ("pncounter", 1)})

link = connect("1.1", writer)
equal(peer.push(link), 2)
peer.pull(connect("1.0", reader))
equal(peer.values(), {"visits": ("pncounter", 11), "guests": ("orset", ["ann"])})

# A token counts only for its own frame.
peer.count("visits", 100)
link.board = secure
refused("a later frame without the token", NO_RIGHT, peer.push, link)
equal(peer.push(Http(writer)), 1)
peer.pull(Http(reader))
equal(client.values(), peer.values())
equal(peer.values()["visits"], ("pncounter", 111))
