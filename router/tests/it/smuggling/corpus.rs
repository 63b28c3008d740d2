//! Requests that two parsers could read differently, and what is to become of each.

/// The path of each request that must not reach the backend.
pub(super) const MARKER: &[u8] = b"smuggled";

/// What becomes of one hostile request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Refused: an error, the connection closed, nothing forwarded.
    Refused,
    /// Forwarded as one request with this body.
    One(&'static [u8]),
    /// Two requests on one connection, as everyone reads it.
    Two,
}

pub(super) const CORPUS: &[(&str, &[u8], Verdict)] = &[
    (
        "CL.TE",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: 6\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n\
          GET /smuggled HTTP/1.1\r\nhost: one.test\r\n\r\n",
        Verdict::One(b""),
    ),
    (
        "TE.CL",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\ncontent-length: 3\r\n\r\n1\r\na\r\n0\r\n\
          \r\nGET /smuggled HTTP/1.1\r\nhost: one.test\r\n\r\n",
        Verdict::One(b"a"),
    ),
    (
        "TE.TE",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\ntransfer-encoding: identity\r\n\r\n0\r\n\
          \r\n",
        Verdict::Refused,
    ),
    (
        "TE twice",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\
          \r\n",
        Verdict::Refused,
    ),
    (
        "TE with a vertical tab",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: \x0bchunked\r\n\r\n0\r\n\r\n",
        Verdict::Refused,
    ),
    (
        "TE xchunked",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: xchunked\r\n\r\n0\r\n\r\n",
        Verdict::Refused,
    ),
    (
        "TE gzip, chunked",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: gzip, chunked\r\n\r\n0\r\n\r\n",
        Verdict::Refused,
    ),
    (
        "CL.CL",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\nab",
        Verdict::Refused,
    ),
    ("CL list", b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: 1, 2\r\n\r\nab", Verdict::Refused),
    ("CL plus", b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: +2\r\n\r\nab", Verdict::Refused),
    ("CL negative", b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: -1\r\n\r\nab", Verdict::Refused),
    (
        "CL huge",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: 99999999999999999999999\r\n\r\nab",
        Verdict::Refused,
    ),
    ("CL hexadecimal", b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: 0x2\r\n\r\nab", Verdict::Refused),
    (
        "TE on 1.0",
        b"POST / HTTP/1.0\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n",
        Verdict::Refused,
    ),
    ("space before colon", b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length : 2\r\n\r\nab", Verdict::Refused),
    (
        "obs-fold",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding:\r\n chunked\r\n\r\n0\r\n\r\n",
        Verdict::Refused,
    ),
    ("header without a colon", b"GET / HTTP/1.1\r\nhost: one.test\r\nsmuggled\r\n\r\n", Verdict::Refused),
    (
        "bare CR in a header",
        b"GET / HTTP/1.1\r\nhost: one.test\r\nx: a\rtransfer-encoding: chunked\r\n\r\n",
        Verdict::Refused,
    ),
    ("NUL in a header", b"GET / HTTP/1.1\r\nhost: one.test\r\nx: a\0b\r\n\r\n", Verdict::Refused),
    ("host twice", b"GET / HTTP/1.1\r\nhost: one.test\r\nhost: two.test\r\n\r\n", Verdict::Refused),
    (
        "absolute target beside another host",
        b"GET http://two.test/ HTTP/1.1\r\nhost: one.test\r\n\r\n",
        Verdict::Refused,
    ),
    ("space in the target", b"GET /a HTTP/1.1 /b HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::Refused),
    (
        "chunk size with a plus",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\n+1\r\na\r\n0\r\n\r\n",
        Verdict::Refused,
    ),
    (
        "chunk size too large",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\nfffffffffffffffff\r\na\r\n0\r\n\r\n",
        Verdict::Refused,
    ),
    (
        "chunk without its end",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\n1\r\nab\r\n0\r\n\r\n",
        Verdict::Refused,
    ),
    ("bare LF", b"GET / HTTP/1.1\nhost: one.test\n\n", Verdict::One(b"")),
    (
        "chunk extension",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\n1;a=b\r\na\r\n0\r\n\r\n",
        Verdict::One(b"a"),
    ),
    (
        "equal lengths twice",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: 1\r\ncontent-length: 1\r\n\r\na",
        Verdict::One(b"a"),
    ),
    ("a length on GET", b"GET / HTTP/1.1\r\nhost: one.test\r\ncontent-length: 1\r\n\r\na", Verdict::One(b"a")),
    (
        "trailers",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntrailer: x-smuggled\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n\
          0\r\nx-smuggled: 1\r\n\r\n",
        Verdict::One(b"a"),
    ),
    (
        "connection names the length",
        b"POST / HTTP/1.1\r\nhost: one.test\r\nconnection: content-length\r\ncontent-length: 1\r\n\r\na",
        Verdict::One(b"a"),
    ),
    (
        "a target that hyper refuses",
        b"POST /a\"b%0d%0aHost:%20two HTTP/1.1\r\nhost: one.test\r\ncontent-length: 1\r\n\r\na",
        Verdict::One(b"a"),
    ),
    (
        "such a target before chunks that look like a head",
        b"POST /a\"b HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\n11\r\nGET /\" HTTP/1.1\r\n\r\n\
          0\r\n\r\n",
        Verdict::One(b"GET /\" HTTP/1.1\r\n"),
    ),
    (
        "such a target beside two framings",
        b"POST /a\"b HTTP/1.1\r\nhost: one.test\r\ncontent-length: 6\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n\
          GET /smuggled\" HTTP/1.1\r\nhost: one.test\r\n\r\n",
        Verdict::One(b""),
    ),
    (
        "such targets pipelined",
        b"GET /a\"b HTTP/1.1\r\nhost: one.test\r\n\r\nGET /c<d HTTP/1.1\r\nhost: one.test\r\n\r\n",
        Verdict::Two,
    ),
    (
        "such a target after a body",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: 1\r\n\r\naGET /c<d HTTP/1.1\r\nhost: one.test\r\n\r\n",
        Verdict::Two,
    ),
    (
        "such a target after chunks",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n\
          GET /c<d HTTP/1.1\r\nhost: one.test\r\n\r\n",
        Verdict::Two,
    ),
    (
        "a trailer with a bare LF",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\n0\r\nx: 1\n\r\n\
          GET /smuggled HTTP/1.1\r\nhost: one.test\r\n\r\n",
        Verdict::Refused,
    ),
    ("a lone CR before the request", b"\rGET / HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::Refused),
    ("a lone CR in the target", b"GET /a\"\rb HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::Refused),
    ("pipelined", b"GET / HTTP/1.1\r\nhost: one.test\r\n\r\nGET / HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::Two),
    (
        "obs-fold of a plain header",
        b"GET / HTTP/1.1\r\nhost: one.test\r\nx: a\r\n transfer-encoding: chunked\r\n\r\n",
        Verdict::Refused,
    ),
    (
        "tab before colon",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding\t: chunked\r\n\r\n0\r\n\r\n",
        Verdict::Refused,
    ),
    (
        "spaces around a length",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: \t 1 \t\r\n\r\na",
        Verdict::One(b"a"),
    ),
    (
        "chunk size with zeros",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\n0001\r\na\r\n000\r\n\r\n",
        Verdict::One(b"a"),
    ),
    (
        "chunk size in hexadecimal notation",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\n0x1\r\na\r\n0\r\n\r\n",
        Verdict::Refused,
    ),
    (
        "chunk extension with a bare LF",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\n1;a\nb\r\na\r\n0\r\n\r\n",
        Verdict::Refused,
    ),
    ("the same host twice", b"GET / HTTP/1.1\r\nhost: one.test\r\nhost: one.test\r\n\r\n", Verdict::Refused),
    ("control character in a name", b"GET / HTTP/1.1\r\nhost: one.test\r\nx\x01y: a\r\n\r\n", Verdict::Refused),
    (
        "framing with underscores",
        b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent_length: 9\r\ntransfer_encoding: chunked\r\n\
          content-length: 1\r\n\r\na",
        Verdict::One(b"a"),
    ),
    (
        "address with underscores",
        b"GET / HTTP/1.1\r\nhost: one.test\r\nx_forwarded_for: 192.0.2.1\r\nX-Forwarded_For: 192.0.2.2\r\n\r\n",
        Verdict::One(b""),
    ),
    (
        "address twice",
        b"GET / HTTP/1.1\r\nhost: one.test\r\nx-forwarded-for: 192.0.2.1\r\nx-forwarded-for: 192.0.2.2\r\n\r\n",
        Verdict::One(b""),
    ),
    (
        "connection names the host and the address",
        b"GET / HTTP/1.1\r\nhost: one.test\r\nconnection: host, x-forwarded-for\r\n\r\n",
        Verdict::One(b""),
    ),
    ("absolute target", b"GET http://one.test/a?b HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::One(b"")),
    ("path beyond the root", b"GET /a/../../smuggle HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::One(b"")),
    ("encoded dots", b"GET /a/%2e%2e/%2E%2e/b%2fc HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::One(b"")),
    ("path like a host", b"GET //two.test//a HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::One(b"")),
    ("path with a parameter", b"GET /a;b=c/..;/d HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::One(b"")),
    ("encoded NUL", b"GET /a%00b HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::One(b"")),
    ("encoded end of the line", b"GET /a%0d%0ahost:%20two.test HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::One(b"")),
    ("two questions", b"GET /a?b?c=%3f HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::One(b"")),
    ("fragment", b"GET /a?b#c HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::One(b"")),
    ("backslashes", b"GET /a\\..\\b HTTP/1.1\r\nhost: one.test\r\n\r\n", Verdict::One(b"")),
];
