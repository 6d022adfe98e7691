"""A sync covers 65,536 keys and refuses one more. HTTP has no such limit."""

from peer import Peer
from ring import BOARDS, TOO_LARGE, connect, equal, refused
from text import encode

SYNC_KEYS_MAX = 65_536

first, second = BOARDS
writer = Peer("many/")
for number in range(SYNC_KEYS_MAX):
    writer.put(f"fits/{number}", encode(number))
writer.put("one more", encode(0))
equal(writer.push(connect("1.1", first)), SYNC_KEYS_MAX + 1)

reader = Peer("many/fits/")
listing = reader.pull(connect("1.1", first))
assert listing is not None
equal((len(reader.values()), reader.root()), (SYNC_KEYS_MAX, listing.root))

reader = Peer("many/")
refused("too many keys", TOO_LARGE, reader.pull, connect("1.1", second))
reader.pull(connect("http", second))
equal(reader.values(), writer.values())
