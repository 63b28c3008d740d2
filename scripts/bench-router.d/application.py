"""A WSGI application that reads each upload, and answers `/BYTES` with that many bytes."""

BLOCK = bytes(50_000)


def application(environ, start_response):
    while environ["wsgi.input"].read(len(BLOCK)):
        pass

    length = int(environ["PATH_INFO"].strip("/") or 512)
    start_response("200 OK", [("Content-Length", str(length))])
    blocks, rest = divmod(length, len(BLOCK))
    return [BLOCK] * blocks + [BLOCK[:rest]]
