"""Two proxies for what pebble cannot do alone.

The arguments are a mode, and the ports of pebble, its proxy, the router, and its proxy.

In the mode `hints`, the one before pebble adds renewal information, which asks to renew at once, and limits the
hostname `limited`. In the mode `limits`, it applies the weekly limits of Let's Encrypt, and writes down each order.
The one before the router redirects each request once, like a CDN that insists on HTTPS.
"""
import base64
import http.client
import http.server
import json
import ssl
import sys
import threading

PEBBLE, PEBBLE_FRONT, ROUTER, ROUTER_FRONT = map(int, sys.argv[2:])
MODE = sys.argv[1]
ORDERS = []


def exceeds_limits(payload: bytes) -> bool:
    """Counts an order: a domain gets 50 certificates, the same names get five, and each has at most 100 names."""
    names = sorted(identifier["value"] for identifier in json.loads(payload)["identifiers"])
    ORDERS.append(names)
    with open("orders", "a") as log:
        print(*names, file=log)
    return len(ORDERS) > 50 or ORDERS.count(names) > 5 or len(names) > 100


class Proxy(http.server.BaseHTTPRequestHandler):
    def reply(self, status, headers, body=b""):
        self.send_response(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def forward(self, connection, body=None):
        connection.request(self.command, self.path, body, dict(self.headers))
        response = connection.getresponse()
        return response.status, response.getheaders(), response.read()


class BeforeRouter(Proxy):
    def do_GET(self):
        if "?" not in self.path:
            return self.reply(301, [("Location", self.path + "?redirected")])
        self.reply(*self.forward(http.client.HTTPConnection("127.0.0.1", ROUTER)))


class BeforePebble(Proxy):
    def do_GET(self):
        sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        payload = base64.urlsafe_b64decode(json.loads(sent)["payload"] + "==") if sent else b""
        if b'"replaces"' in payload:
            open("replaces", "w").close()
        if self.path.startswith("/renewal/"):
            window = {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}
            return self.reply(200, [("Retry-After", "21600")], json.dumps({"suggestedWindow": window}).encode())
        if b"limited." in payload or (MODE == "limits" and b'"identifiers"' in payload and exceeds_limits(payload)):
            problem = {"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many", "status": 429}
            return self.reply(429, [("Retry-After", "600")], json.dumps(problem).encode())
        trust = ssl.create_default_context(cafile="ca.pem")
        trust.verify_flags &= ~ssl.VERIFY_X509_STRICT
        status, headers, body = self.forward(http.client.HTTPSConnection("127.0.0.1", PEBBLE, context=trust), sent)
        if self.path == "/dir" and MODE == "hints":
            body = json.dumps({**json.loads(body), "renewalInfo": f"https://127.0.0.1:{PEBBLE_FRONT}/renewal"}).encode()
        self.reply(status, headers, body)

    do_HEAD = do_POST = do_GET


plain = http.server.ThreadingHTTPServer(("127.0.0.1", ROUTER_FRONT), BeforeRouter)
threading.Thread(target=plain.serve_forever).start()
secure = http.server.ThreadingHTTPServer(("127.0.0.1", PEBBLE_FRONT), BeforePebble)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("cert.pem", "key.pem")
secure.socket = context.wrap_socket(secure.socket, server_side=True)
secure.serve_forever()
