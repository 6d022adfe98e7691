"""A sync covers 65,536 keys and refuses one more. HTTP has no such limit."""

from peer import Peer
from ring import BOARDS, TOO_LARGE, connect, equal, refused
from text import encode
from transport import BATCH_DELTAS_MAX

SYNC_KEYS_MAX = 65_536

first, second = BOARDS
writer, link = Peer("many/"), connect("1.1", first)
for number in range(SYNC_KEYS_MAX):
    writer.put(f"fits/{number}", encode(number))
    if len(writer.unsent) == BATCH_DELTAS_MAX:
        equal(writer.push(link), BATCH_DELTAS_MAX)
writer.put("one more", encode(0))
equal(writer.push(link), 1)

reader = Peer("many/fits/")
listing = reader.pull(connect("1.1", first))
assert listing is not None
equal((len(reader.values()), reader.root()), (SYNC_KEYS_MAX, listing.root))

reader = Peer("many/")
refused("too many keys", TOO_LARGE, reader.pull, connect("1.1", second))
reader.pull(connect("http", second))
equal(reader.values(), writer.values())
