"""`/write` stores data in three places. `/state` reports them, with the code and the settings."""
import http.server, json, os, pathlib, subprocess

requested = set()


def sql(statement):
    command = ["psql", os.environ["ORDERS"], "-qAtc", statement]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True).stdout.strip()


def read(name):
    return pathlib.Path(name).read_text() if os.path.exists(name) else None


class Shop(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        requested.add(self.path)
        state = {}
        if self.path == "/write":
            sql("create table if not exists orders as select 42")
            pathlib.Path("uploads/photo").write_text("photo")
            pathlib.Path("note.log").write_text("note")
        if self.path == "/state":
            state = {
                "code": read("code.txt"),
                "token": os.environ["TOKEN"],
                "order": sql("select * from orders"),
                "kept": read("uploads/photo"),
                "unkept": read("note.log"),
                "is_probed": "/up" in requested,
            }
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(state).encode())


http.server.ThreadingHTTPServer(("0.0.0.0", int(os.environ["PORT"])), Shop).serve_forever()
