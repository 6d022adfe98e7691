"""PyPI's etcd3gw, over the JSON gateway. It uses one endpoint and repeats no call."""

import queue
from contextlib import ExitStack

import environment as env
from environment import equal
from etcd3gw.client import Etcd3Client
from etcd3gw.watch import Watcher


def connect(to: env.Endpoint) -> Etcd3Client:
    client = Etcd3Client(to.host, to.port, to.scheme, env.CERTIFICATES, timeout=env.TIMEOUT_S)
    # Otherwise the host's proxy and certificate settings would override those of the session.
    client.session.trust_env = False
    if env.TOKEN:
        login = {"name": "anyone", "password": env.TOKEN}
        answer = client.post(client.get_url("/auth/authenticate"), json=login)
        client.session.headers["Authorization"] = answer["token"]
    return client


def main(cleanup: ExitStack) -> None:
    client, rival = (connect(to) for to in env.FOLLOWERS)
    events: queue.Queue = queue.Queue()

    def next_event() -> tuple[str, bytes | None]:
        event = events.get(timeout=env.TIMEOUT_S)
        return event.get("type", "PUT"), event["kv"].get("value")

    equal(client.create("gw/a", "1"), True)
    equal(client.create("gw/a", "9"), False)
    [(_, metadata)] = client.get("gw/a", metadata=True)
    watcher = Watcher(client, "gw/a", events.put, start_revision=int(metadata["mod_revision"]))
    cleanup.callback(watcher.stop)
    equal(client.replace("gw/a", "1", "2"), True)
    equal([next_event(), next_event()], [("PUT", b"1"), ("PUT", b"2")])
    lease = client.lease(60)
    client.put("gw/leased", "x", lease=lease)
    lock = client.lock("gw", ttl=60)
    equal(lock.acquire(), True)
    equal(len(client.members()), 3)
    term = int(client.status()["header"]["raft_term"])

    env.wait_for_kill()

    client.put("gw/a", "3")
    equal([value for value, _ in rival.get_prefix("gw/", sort_order="descend")], [b"x", b"3"])
    # Patroni refuses a server whose term falls.
    assert int(rival.status()["header"]["raft_term"]) >= term
    equal(lease.refresh(), 60)
    equal(lease.keys(), [b"gw/leased"])
    equal(lease.revoke(), True)
    equal(rival.get("gw/leased"), [])
    equal(client.delete("gw/a"), True)
    equal([next_event(), next_event()], [("PUT", b"3"), ("DELETE", None)])
    equal(rival.lock("gw").acquire(), False)
    equal(lock.release(), True)
    equal(rival.lock("gw").acquire(), True)


# The interpreter cannot exit while a thread reads a watch.
with ExitStack() as stack:
    main(stack)
