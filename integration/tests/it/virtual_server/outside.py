"""Usage: outside.py OWN_ADDRESS SERVER_ADDRESS

The name server of example.test, and the port that the checks of `pm up` connect to.
"""

import socket
import struct
import sys

TYPE_A = b"\0\1"
FOUND, UNKNOWN = 0x8580, 0x8583
HEADER_BYTES = 12

own, server = sys.argv[1:]
# The checks send nothing, so the kernel's queue is enough.
target = socket.create_server((own, 443))
names = socket.socket(type=socket.SOCK_DGRAM)
names.bind((own, 53))
while True:
    query, peer = names.recvfrom(1500)
    end = query.index(0, HEADER_BYTES)
    name, question = query[HEADER_BYTES:end].lower(), query[HEADER_BYTES : end + 5]
    is_known = name.endswith(b"\7example\4test")
    record = b""
    if is_known and question[-4:-2] == TYPE_A:
        address = socket.inet_aton(own if name.startswith(b"\7outside") else server)
        record = struct.pack(">3HIH", 0xC000 + HEADER_BYTES, 1, 1, 60, len(address)) + address
    header = query[:2] + struct.pack(">5H", FOUND if is_known else UNKNOWN, 1, bool(record), 0, 0)
    names.sendto(header + question + record, peer)
