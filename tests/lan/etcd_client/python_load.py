"""Bursts, large values, many streams and a full store. The arguments name the checks to run."""

import os
import queue
import sys

import environment as env
import etcd3
import grpc
from environment import equal
from etcd3 import etcdrpc as rpc

OPTIONS = [("grpc.max_receive_message_length", -1), ("grpc.use_local_subchannel_pool", 1)]


def connect(to):
    return etcd3.client(to.host, to.port, timeout=env.TIMEOUT_S, grpc_options=OPTIONS)


CLIENT = connect(env.FOLLOWERS[0])


def watch(client, prefix):
    requests = queue.Queue()
    create = rpc.WatchCreateRequest(key=prefix + b"/", range_end=prefix + b"0")
    requests.put(rpc.WatchRequest(create_request=create))
    responses = rpc.WatchStub(client.channel).Watch(iter(requests.get, None), env.TIMEOUT_S)
    assert next(responses).created
    return responses


def health(method):
    call = getattr(CLIENT.channel, "unary_unary" if method == "Check" else "unary_stream")
    return call(f"/grpc.health.v1.Health/{method}")(b"", env.TIMEOUT_S)


def burst():
    rounds = int(os.environ.get("ROUNDS", "4"))
    watchers = [(connect(to), queue.Queue()) for to in [env.LEADER, *env.FOLLOWERS]]
    for client, responses in watchers:
        client.add_watch_prefix_callback("burst/", responses.put, prev_kv=True)
    writer = connect(env.LEADER)
    for _ in range(rounds):
        puts = [rpc.PutRequest(key=b"burst/%d" % n, value=b"x" * 30_000) for n in range(100)]
        for call in [writer.kvstub.Put.future(put) for put in puts]:
            call.result()
    for client, responses in watchers:
        count = 0
        while count < 100 * rounds:
            count += len(responses.get(timeout=env.TIMEOUT_S).events)
        client.close()
    CLIENT.delete_prefix("burst/")


def other_keys():
    quiet = watch(CLIENT, b"quiet")
    for start in range(0, 5_000, 100):
        puts = [CLIENT.transactions.put(f"many/{start + n}", "") for n in range(100)]
        CLIENT.transaction([], puts, [])
    CLIENT.delete_prefix("many/")
    CLIENT.put("quiet/a", "1")
    equal(len(next(quiet).events), 1)
    quiet.cancel()


def many_streams():
    client = connect(env.FOLLOWERS[1])
    streams = [watch(client, b"idle") for _ in range(128)]
    try:
        streams.append(watch(client, b"idle"))
    except grpc.RpcError as error:
        equal(error.code(), grpc.StatusCode.UNAVAILABLE)
    client.put("idle/a", "1")
    equal({len(next(stream).events) for stream in streams}, {1})
    client.close()
    equal([health("Check"), next(health("Watch"))], [b"\x08\x01"] * 2)


def large_range():
    for number in range(27):
        CLIENT.put(f"large/{number}", "x" * 300_000)
    equal(sum(len(value) for value, _ in CLIENT.get_prefix("large/")), 27 * 300_000)


def full_store():
    size, number = 300_000, 0
    while size:
        try:
            number += 1
            CLIENT.put(f"large/more{number}", "x" * size)
        except grpc.RpcError as error:
            equal(error.code(), grpc.StatusCode.RESOURCE_EXHAUSTED)
            size //= 2
    assert sum(len(value) for value, _ in CLIENT.get_all()) > 8_300_000
    assert CLIENT.lock("a job with a name that has no room").acquire()
    equal(list(rpc.WatchStub(CLIENT.channel).Watch(iter([]), env.TIMEOUT_S)), [])


def cut_off():
    equal(len(list(CLIENT.members)), 3)
    env.eventually("the board is not serving", lambda: health("Check") == b"\x08\x02")
    equal(len(list(CLIENT.members)), 3)
    linearizable = CLIENT.channel.unary_unary("/etcdserverpb.Cluster/MemberList")
    equal(linearizable.future(b"\x08\x01").code(), grpc.StatusCode.UNAVAILABLE)


for name in sys.argv[1:]:
    globals()[name]()
