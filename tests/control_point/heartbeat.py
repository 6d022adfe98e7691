"""libzmq sockets with heartbeats or probes. Prints the ids that each gets results for, as JSON.

usage: heartbeat.py ENDPOINT SINCE, where SINCE is the JSON of an earlier watch's `since`.
"""

import json
import sys
from concurrent.futures import ThreadPoolExecutor

import zmq

Call = tuple[str, object]

# Without an answer to its heartbeat a socket hangs up after 2.2 s, long before the watch ends.
HEARTBEAT = {"heartbeat_ivl": 200, "heartbeat_timeout": 2000}
PROBE = {"probe_router": 1}


def answered(to: str, kind: int, options: dict[str, int], calls: list[Call]) -> list[object]:
    """Send all calls at once. Return the id of each result, or the error in its place."""
    ids: list[object] = []
    with zmq.Context.instance().socket(kind) as socket:
        for name, value in {"linger": 0, **options}.items():
            setattr(socket, name, value)
        socket.connect(to)
        for number, (method, params) in enumerate(calls):
            socket.send_json({"jsonrpc": "2.0", "id": number, "method": method, "params": params})
        while len(ids) < len(calls) and socket.poll(20_000):
            answer = socket.recv_json()
            ids.append(answer.get("error", answer["id"]))
    return ids


def main(to: str, since: str) -> None:
    watch = ("watch_items", {"prefix": "strong/", "since": json.loads(since), "wait_s": 4})
    echo = ("echo", [1])
    cases = {
        "REQ": (zmq.REQ, HEARTBEAT, [watch]),
        "DEALER": (zmq.DEALER, HEARTBEAT, [watch]),
        "pipelined": (zmq.DEALER, HEARTBEAT, [watch] + 3 * [echo]),
        "beyond the read-ahead": (zmq.DEALER, HEARTBEAT, [watch] + 199 * [echo]),
        "large": (zmq.DEALER, HEARTBEAT, [watch, ("echo", ["x" * 100_000])]),
        "probing DEALER": (zmq.DEALER, PROBE, 2 * [echo]),
        "probing REQ": (zmq.REQ, PROBE, [echo]),
    }
    with ThreadPoolExecutor(len(cases)) as pool:
        results = pool.map(lambda case: answered(to, *case), cases.values())
        print(json.dumps(dict(zip(cases, results, strict=True))))


main(*sys.argv[1:])
