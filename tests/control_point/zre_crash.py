"""A ZRE peer on a fixed port that sends Zyre's ELECT and LEADER, whispers a call, and crashes.

usage: zre_crash.py BOARD_ENDPOINT. Prints the answer. The frames follow ZeroMQ RFC 36, and Zyre's
zre_msg.xml for the two messages of elections, which pyre does not have.
"""

import os
import struct
import sys
import uuid

import zmq

HELLO, WHISPER, ELECT, LEADER = 1, 2, 8, 9
PORT = 49_152
CALL = b'{"jsonrpc":"2.0","id":1,"method":"echo","params":["elected"]}'


def short(text: str) -> bytes:
    """Encode a string with a length of one byte."""
    return bytes([len(text)]) + text.encode()


def main(board: str) -> None:
    me = uuid.uuid4()
    context = zmq.Context()
    inbox = context.socket(zmq.ROUTER)
    inbox.rcvtimeo = 20_000
    inbox.bind(f"tcp://*:{PORT}")
    outbox = context.socket(zmq.DEALER)
    outbox.identity = b"\x01" + me.bytes
    outbox.connect(board)
    empty_list, status = bytes(4), bytes(1)
    hello = short(f"tcp://peer:{PORT}") + empty_list + status + short("crasher") + empty_list
    vote = short("boards") + short(me.hex.upper())
    messages = [(HELLO, hello, []), (ELECT, vote, []), (LEADER, vote, []), (WHISPER, b"", [CALL])]
    for sequence, (kind, fields, content) in enumerate(messages, start=1):
        head = b"\xaa\xa1" + struct.pack(">BBH", kind, 2, sequence)
        outbox.send_multipart([head + fields, *content])
    for _ in range(4):
        _, first, *content = inbox.recv_multipart()
        if first[2] == WHISPER:
            print(content[0].decode(), flush=True)
            break
    os._exit(0)


main(sys.argv[1])
