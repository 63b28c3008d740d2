"""An HTTP server and an SMTP server that append what they receive to `received`, one JSON object per line.

Arguments: the address to listen on, and a directory. The ports are written to `ports` there. While the directory has a
file `closed`, requests are refused with 503.
"""
import asyncio, email, email.policy, json, os, sys, threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from aiosmtpd.smtp import SMTP

address = sys.argv[1]
os.chdir(sys.argv[2])


def note(**entry):
    with open("received", "a") as file:
        file.write(json.dumps(entry) + "\n")


class Webhooks(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        is_closed = os.path.exists("closed")
        if not is_closed:
            note(to=self.path, id=self.headers["Idempotency-Key"], body=body)
        self.send_response(503 if is_closed else 200)
        self.end_headers()

    def log_message(self, *_):
        pass


class Mail:
    async def handle_DATA(self, _server, _session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        note(to=envelope.rcpt_tos[0], id=mail["Message-ID"], body=f"{mail['Subject']}\n{mail.get_content()}")
        return "250 OK"


async def main():
    http = ThreadingHTTPServer((address, 0), Webhooks)
    threading.Thread(target=http.serve_forever, daemon=True).start()
    smtp = await asyncio.get_running_loop().create_server(lambda: SMTP(Mail(), hostname="test"), address, 0)
    with open("ports", "w") as file:
        json.dump([http.server_port, smtp.sockets[0].getsockname()[1]], file)
    await smtp.serve_forever()


asyncio.run(main())
