"""capture.py FILE ADDRESS...: writes the packets between these addresses to a file, which appears when it is ready."""

import socket
import sys

ALL_PROTOCOLS = 3
machines = {socket.inet_aton(address) for address in sys.argv[2:]}
packets = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ALL_PROTOCOLS))
packets.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
with open(sys.argv[1], "wb", buffering=0) as file:
    while True:
        packet, (interface, *_) = packets.recvfrom(1 << 17)
        if interface != "lo" and {packet[12:16], packet[16:20]} <= machines:
            file.write(packet)
