"""An HTTP server and an SMTP server that append what they receive to `received`, one JSON object per line.

Arguments: the address to listen on, and a directory. The ports are written to `ports` there. While the directory has a
file `closed`, requests are refused with 503. There are two more SMTP servers, with STARTTLS and with TLS, which
require a login. They use `certificate.pem` and `key.pem` in the directory.
"""
import asyncio, email, email.policy, json, logging, os, ssl, sys, threading, warnings
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from aiosmtpd.smtp import SMTP, AuthResult

address = sys.argv[1]
os.chdir(sys.argv[2])
# aiosmtpd complains about handshakes that are meant to fail, and about the login on the server with TLS.
logging.disable(logging.ERROR)
warnings.filterwarnings("ignore", "Requiring AUTH")


def note(**entry):
    with open("received", "a") as file:
        file.write(json.dumps(entry) + "\n")


class Webhooks(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        is_closed = os.path.exists("closed")
        if not is_closed:
            note(to=self.path, id=self.headers.get("Idempotency-Key", ""), body=body)
        self.send_response(503 if is_closed else 200)
        self.end_headers()

    def do_GET(self):
        note(to=self.path, id="", body="")
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


class Mail:
    async def handle_RCPT(self, _server, session, envelope, recipient, _options):
        if session.host_name in ("[127.0.0.1]", "localhost"):
            return "421 greet with a fully qualified name"
        if recipient.startswith("nobody@"):
            return "550 not known to ldap.internal"
        envelope.rcpt_tos.append(recipient)
        return "250 OK"

    async def handle_DATA(self, _server, _session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        note(to=envelope.rcpt_tos[0], id=mail["Message-ID"], body=f"{mail['Subject']}\n{mail.get_content()}")
        return "250 OK"


def check_login(_server, _session, _envelope, _mechanism, login):
    return AuthResult(success=(login.login, login.password) == (b"pm", b"s3cret"), handled=False)


async def serve_mail(tls=None, **options):
    loop = asyncio.get_running_loop()
    return await loop.create_server(lambda: SMTP(Mail(), hostname="test", **options), address, 0, ssl=tls)


def port_of(server):
    return server.sockets[0].getsockname()[1]


async def main():
    http = ThreadingHTTPServer((address, 0), Webhooks)
    threading.Thread(target=http.serve_forever, daemon=True).start()
    smtp = await serve_mail()
    ports = [http.server_port, port_of(smtp)]
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("certificate.pem", "key.pem")
    login = dict(auth_required=True, authenticator=check_login)
    ports.append(port_of(await serve_mail(tls_context=tls, require_starttls=True, **login)))
    # aiosmtpd does not notice TLS that it has not started itself.
    ports.append(port_of(await serve_mail(tls, auth_require_tls=False, **login)))
    with open("ports", "w") as file:
        json.dump(ports, file)
    await smtp.serve_forever()


asyncio.run(main())
