"""`slow_visitors.py PORT` keeps 50 slow uploads and 50 slow downloads going at a proxy, until one of them fails."""

import asyncio
import socket
import sys

VISITORS = 50
# A transfer has this many parts, and takes 40 seconds.
PARTS = 200
INTERVAL_SECONDS = 0.2
UPLOAD_PART_BYTES = 10_000
# The whole download is more than the sockets on its way can hold.
DOWNLOAD_PART_BYTES = 40_000


async def request(line, headers=""):
    """Sends a head over a connection that has the packet size of the internet."""
    connection = socket.socket()
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
    connection.connect(("127.0.0.1", int(sys.argv[1])))

    reader, writer = await asyncio.open_connection(sock=connection)
    writer.write(f"{line} HTTP/1.1\r\nHost: bench.test\r\n{headers}\r\n".encode())
    return reader, writer


async def expect_success(reader):
    head = await reader.readuntil(b"\r\n\r\n")
    if not head.startswith(b"HTTP/1.1 200"):
        sys.exit(f"a slow visitor got {head.decode()}")


async def upload(parts):
    reader, writer = await request("POST /", f"Content-Length: {parts * UPLOAD_PART_BYTES}\r\n")
    for _ in range(parts):
        await asyncio.sleep(INTERVAL_SECONDS)
        writer.write(bytes(UPLOAD_PART_BYTES))
    await expect_success(reader)
    writer.close()


async def download(parts):
    reader, writer = await request(f"GET /{parts * DOWNLOAD_PART_BYTES}")
    await expect_success(reader)
    for _ in range(parts):
        await asyncio.sleep(INTERVAL_SECONDS)
        await reader.readexactly(DOWNLOAD_PART_BYTES)
    writer.close()


async def visit(transfer, number):
    # The first transfers have different sizes, so that the later ones start at an even rate.
    await transfer(PARTS * (number + 1) // VISITORS)
    while True:
        await transfer(PARTS)


async def main():
    await asyncio.gather(*(visit(transfer, number) for transfer in (upload, download) for number in range(VISITORS)))


asyncio.run(main())
