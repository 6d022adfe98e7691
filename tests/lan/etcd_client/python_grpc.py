"""PyPI's etcd3, over gRPC. It uses one endpoint and repeats no call."""

import queue
import socket

import environment as env
import etcd3
from environment import equal


def connect(to: env.Endpoint) -> etcd3.Etcd3Client:
    login = {"user": "anyone", "password": env.TOKEN} if env.TOKEN else {}
    return etcd3.client(to.host, to.port, ca_cert=env.CERTIFICATES, timeout=env.TIMEOUT_S, **login)


class Watch:
    """The events below py/, as (key, value, previous value)."""

    def __init__(self, client: etcd3.Etcd3Client, start_revision: int | None = None) -> None:
        self.responses: queue.Queue = queue.Queue()
        self.revision = 0
        client.add_watch_prefix_callback(
            "py/", self.responses.put, prev_kv=True, start_revision=start_revision
        )

    def take(self, count: int) -> list[tuple[bytes, bytes, bytes]]:
        events = []
        while len(events) < count:
            response = self.responses.get(timeout=env.TIMEOUT_S)
            if isinstance(response, Exception):
                raise response
            events += response.events
        self.revision = events[-1].mod_revision
        return [(event.key, event.value, event.prev_value) for event in events]


BYTES = bytes(range(256))
client, rival = (connect(to) for to in env.FOLLOWERS)
at_follower, at_leader = Watch(client), Watch(connect(env.LEADER))

client.put("py/a", "1")
equal(client.replace("py/a", "1", "2"), True)
equal(client.replace("py/a", "1", "9"), False)
lease = client.lease(60)
client.put("py/leased", BYTES, lease=lease)
for watch in at_follower, at_leader:
    equal(watch.take(3), [(b"py/a", b"1", b""), (b"py/a", b"2", b"1"), (b"py/leased", BYTES, b"")])
lock = client.lock("py")
equal(lock.acquire(), True)
equal(len(list(client.members)), 3)
# An election may have moved the leadership since the test chose the board to kill.
address = socket.gethostbyname(env.LEADER.host)
[killed] = (it.id for it in client.members if env.parse(it.client_urls[0]).host == address)

env.wait_for_kill()

client.put("py/a", "3")
value, metadata = rival.get("py/a")
equal((value, metadata.version), (b"3", 3))
assert client.status().leader.id != killed
equal(lease.refresh()[0].TTL, 60)
equal(list(lease.keys), [b"py/leased"])
lease.revoke()
client.put("py/short", "x", lease=client.lease(3))

# The watch at the follower goes on. The leader's is resumed at another board, and misses nothing.
for watch in at_follower, Watch(rival, at_leader.revision + 1):
    events = watch.take(4)
    equal(events[:2], [(b"py/a", b"3", b"2"), (b"py/leased", b"", BYTES)])
    equal(events[2:], [(b"py/short", b"x", b""), (b"py/short", b"", b"x")])

equal(rival.lock("py").acquire(timeout=0), False)
equal(lock.release(), True)
equal(rival.lock("py").acquire(), True)
