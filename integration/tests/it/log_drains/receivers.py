"""A syslog server and an HTTP server, both with TLS, that append what they receive to the files `syslog` and `http`.

The argument is a directory with `certificate.pem` and `key.pem`. The ports are written to `ports` there, and are used
again after a restart. `/moved` redirects, and `/invalid` rejects everything.
"""
import base64, json, os, socketserver, ssl, sys, threading
from http.server import BaseHTTPRequestHandler

os.chdir(sys.argv[1])
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("certificate.pem", "key.pem")


def note(name, data):
    with open(name, "ab", buffering=0) as file:
        file.write(data)


class Syslog(socketserver.StreamRequestHandler):
    def handle(self):
        while length := b"".join(iter(lambda: self.rfile.read(1).strip(), b"")):
            note("syslog", self.rfile.read(int(length)) + b"\n")


class Http(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        is_known = self.headers["Authorization"] == "Basic " + base64.b64encode(b"shop:s3cret@").decode()
        status = {"/moved": 307, "/invalid": 400}.get(self.path, 204 if is_known else 401)
        if status == 204:
            note("http", body)
        self.send_response(status)
        self.send_header("Location", "/")
        self.end_headers()

    def log_message(self, *_):
        pass


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True


ports = json.load(open("ports")) if os.path.exists("ports") else [0, 0]
servers = [Server(("127.0.0.1", port), handler) for port, handler in zip(ports, [Syslog, Http], strict=True)]
for server in servers:
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever).start()
with open("ports", "w") as file:
    json.dump([server.server_address[1] for server in servers], file)
threading.Event().wait()
