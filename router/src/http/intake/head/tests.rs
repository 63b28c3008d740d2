//! Tests of how heads are checked and replaced.

use proptest::prelude::*;

use super::*;

const LINES: &str = "host: one.test\r\naccept: */*\r\n\r\n";

fn check(line: &[u8], expected: Result<(&str, Option<&[u8]>), Refusal>) {
    let stream = [line, b"\r\n", LINES.as_bytes(), b"next"].concat();
    let parsed = match parse(&stream) {
        ParseOutcome::Plain(length) => {
            assert_eq!(length, stream.len() - 4);
            Ok((line.escape_ascii().to_string(), None))
        }
        ParseOutcome::Other(SubstituteHead { original: Some(OriginalHead::Refused(refusal)), .. }) => Err(refusal),
        ParseOutcome::Other(SubstituteHead { length, head, original }) => {
            assert_eq!(length, stream.len() - 4);
            let head = String::from_utf8(head).unwrap();
            let (line, lines) = head.split_once("\r\n").unwrap();
            assert_eq!(lines, LINES, "only the first line may change");
            let target = original.map(|original| match original {
                OriginalHead::Target(target) => target.to_vec(),
                OriginalHead::Refused(refusal) => panic!("{refusal:?}"),
            });
            Ok((line.to_owned(), target))
        }
        ParseOutcome::Partial => panic!("{}", line.escape_ascii()),
    };

    let expected = expected.map(|(line, target)| (line.to_owned(), target.map(<[u8]>::to_vec)));
    assert_eq!(parsed, expected, "{}", line.escape_ascii());
}

#[test]
fn head_that_hyper_accepts_is_left_unchanged() {
    for line in ["GET / HTTP/1.1", "GET /a?b=%20&c={}|[]^\\~ HTTP/1.0", "propfind /%zz/../ HTTP/1.1"] {
        check(line.as_bytes(), Ok((&line.replace('\\', "\\\\"), None)));
    }
}

#[test]
fn target_that_hyper_would_reject_is_percent_encoded() {
    check(b"GET /s?q=\"x\" HTTP/1.1", Ok(("GET /s?q=%22x%22 HTTP/1.1", Some(b"/s?q=\"x\""))));
    check(b"GET /caf\xe9#<x> HTTP/1.1", Ok(("GET /caf%E9%23%3Cx%3E HTTP/1.1", Some(b"/caf\xe9#<x>"))));
    check(b"GET http://one.test?`x HTTP/1.1", Ok(("GET http://one.test?%60x HTTP/1.1", Some(b"/?`x"))));
    check(b"OPTIONS * HTTP/1.1", Ok(("OPTIONS * HTTP/1.1", None)));
    check(b"GET / HTTP/1.7", Ok(("GET / HTTP/1.1", None)));
}

#[test]
fn malformed_head_is_rejected_with_a_specific_reason() {
    check(b"GET /a b HTTP/1.1", Err(Refusal::BadTarget));
    check(b"GET /a\x7f HTTP/1.1", Err(Refusal::BadTarget));
    check(b"GET one.test HTTP/1.1", Err(Refusal::BadTarget));
    check(b"GET http://a\"b/ HTTP/1.1", Err(Refusal::BadTarget));
    check(b"GET /", Err(Refusal::BadVersion));
    check(b"GET / HTTP/2.0", Err(Refusal::BadVersion));
    check(b"GET / http/1.1", Err(Refusal::BadRequest));
    check(b"GET", Err(Refusal::BadRequest));
    check(b"G\"T / HTTP/1.1", Err(Refusal::BadRequest));
}

#[test]
fn ambiguous_framing_is_rejected() {
    let check = |lines: &str, expected: Option<Refusal>| {
        for target in ["/", "/\""] {
            let head = format!("POST {target} HTTP/1.1\r\n{lines}\r\n\r\n");
            let actual = match parse(head.as_bytes()) {
                ParseOutcome::Other(SubstituteHead { original: Some(OriginalHead::Refused(refusal)), .. }) => {
                    Some(refusal)
                }
                ParseOutcome::Plain(_) | ParseOutcome::Other(_) => None,
                ParseOutcome::Partial => panic!("{head}"),
            };
            assert_eq!(actual, expected, "{head}");
        }
    };

    let length = Some(Refusal::BadLength);
    let coding = Some(Refusal::BadTransferCoding);
    check("content-length: 5", None);
    check("Content-Length: 5\r\ncontent-length: 5", None);
    check("content-length: 5\r\ntransfer-encoding: Chunked", None);
    for bad in ["", "+5", "-1", "0x5", "5, 5", "5 5", "9999999999999999999"] {
        check(&format!("content-length: {bad}"), length);
    }
    check("content-length: 5\r\ncontent-length: 05", length);

    for bad in ["", "gzip", "gzip, chunked", "chunked, chunked", "xchunked"] {
        check(&format!("transfer-encoding: {bad}"), coding);
    }
    let twice = "transfer-encoding: chunked\r\nTransfer-Encoding: chunked";
    check(twice, coding);
}

#[test]
fn partial_head_is_buffered_up_to_the_size_limit() {
    for prefix in [
        &b"G"[..],
        b"\r\n",
        b"\r",
        b"GET /caf\xe9",
        b"GET /\xe9 HTTP/1.1\r\nhost: one.",
        b"GET / HTTP/1.1\r\nhost: one.test\r\n",
    ] {
        assert_eq!(parse(prefix), ParseOutcome::Partial, "{}", prefix.escape_ascii());
    }

    let refusal = |bytes: Vec<u8>| match parse(&bytes) {
        ParseOutcome::Other(SubstituteHead { original: Some(OriginalHead::Refused(refusal)), .. }) => refusal,
        other => panic!("{other:?}"),
    };
    let long = vec![b'a'; HEAD_MAX_BYTES];
    assert_eq!(refusal([&b"GET /"[..], &long].concat()), Refusal::TargetTooLong);
    assert_eq!(refusal([&b"GET / HTTP/1.1\r\nx: "[..], &long].concat()), Refusal::HeadTooLarge);
    let many = "a:\r\n".repeat(LINES_MAX + 1);
    let many = format!("GET / HTTP/1.1\r\n{many}\r\n");
    assert_eq!(refusal(many.into_bytes()), Refusal::HeadTooLarge);
    assert_eq!(refusal(b"\x16\x03\x01".to_vec()), Refusal::BadRequest);
}

#[test]
fn end_of_the_head_is_detected_across_reads() {
    let head = b"GET / HTTP/1.1\r\na: b\r\n\r\n";
    for seen in 0..head.len() {
        assert!(may_have_ended(head, seen), "{seen}");
    }
    assert!(!may_have_ended(&head[..head.len() - 1], 1));
    assert!(may_have_ended(b"a\n\n", 2));
}

proptest! {
    #[test]
    fn hyper_accepts_every_head_passed_to_it(
        path in proptest::collection::vec(any::<u8>(), 0..30),
        rest in "[ -~]{0,20}",
    ) {
        let stream = [&b"GET /"[..], &path, b" HTTP/1.1\r\nx: ", rest.as_bytes(), b"\r\n\r\n"].concat();
        let head = match parse(&stream) {
            ParseOutcome::Partial => return Ok(()),
            ParseOutcome::Plain(length) => stream[..length].to_vec(),
            ParseOutcome::Other(replacement) => replacement.head,
        };
        let mut lines = [EMPTY_HEADER; 8];
        let mut request = Request::new(&mut lines);
        prop_assert_eq!(request.parse(&head), Ok(Status::Complete(head.len())));
        let path = request.path.unwrap();
        let uri = Uri::try_from(path).unwrap();
        prop_assert_eq!(uri.to_string(), path);
        prop_assert!(matches!(parse(&head), ParseOutcome::Plain(_)), "a stand-in has no stand-in");
    }
}
