//! Tests of how a client's bytes are passed to hyper.

use proptest::prelude::*;

use super::*;
use crate::http::refusal::Refusal;

/// A stream, and what the handler reports after each of its heads.
struct Exchange {
    bytes: Vec<u8>,
    framings: Vec<BodyFraming>,
}

/// What hyper and the handler receive when the stream arrives in pieces of these lengths.
fn drive(exchange: &Exchange, chunk_sizes: &[usize]) -> (Vec<u8>, Vec<Option<OriginalHead>>) {
    let bypass = Bypass::default();
    let mut intake = Intake::http_1(Vec::new());
    let mut output = Vec::new();
    let mut originals = Vec::new();
    let mut framings = exchange.framings.iter();
    let mut rest = &exchange.bytes[..];
    let mut chunk_sizes = chunk_sizes.iter().cycle();

    loop {
        let mut space = [0; 24];
        let mut buffer = ReadBuf::new(&mut space);
        if !intake.drain_into(&mut buffer, &bypass).unwrap() {
            if rest.is_empty() || intake.is_finished() {
                return (output, originals);
            }
            let (chunk, after) = rest.split_at((*chunk_sizes.next().unwrap()).min(rest.len()));
            rest = after;
            intake.buffer(chunk);
            continue;
        }

        output.extend_from_slice(buffer.filled());
        // The handler is called as soon as hyper has a head.
        if intake.position == StreamPosition::AfterHead && intake.released_bytes == 0 {
            originals.push(bypass.take_original());
            bypass.set_framing(*framings.next().unwrap());
        }
    }
}

fn exchange() -> Exchange {
    let bytes = b"GET /1 HTTP/1.1\r\nhost: a\r\n\r\n\
        POST /\"2\" HTTP/1.1\r\ncontent-length: 22\r\n\r\nGET /\"no\" HTTP/1.1\r\n\r\n\
        POST /3 HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n\
        16\r\nGET /\"no\" HTTP/1.1\r\n\r\n\r\n0\r\nx: \"\r\n\r\n\
        GET /<4> HTTP/1.1\r\n\r\n";
    Exchange {
        bytes: bytes.to_vec(),
        framings: vec![BodyFraming::Length(0), BodyFraming::Length(22), BodyFraming::Chunks, BodyFraming::Length(0)],
    }
}

fn expected() -> (Vec<u8>, Vec<Option<OriginalHead>>) {
    let text = String::from_utf8(exchange().bytes).unwrap();
    let text = text.replace("/\"2\"", "/%222%22").replace("/<4>", "/%3C4%3E");
    let target = |text: &'static str| Some(OriginalHead::Target(text.into()));
    let originals = vec![None, target("/\"2\""), None, target("/<4>")];
    (text.into_bytes(), originals)
}

proptest! {
    #[test]
    fn heads_are_found_however_the_stream_is_cut(
        chunk_sizes in proptest::collection::vec(1_usize..60, 1..20)
    ) {
        prop_assert_eq!(drive(&exchange(), &chunk_sizes), expected());
    }
}

#[test]
fn body_is_never_mistaken_for_a_head() {
    let (output, _) = drive(&exchange(), &[usize::MAX]);
    assert_eq!(output, expected().0);
}

#[test]
fn parsing_is_suspended_while_an_upgrade_is_pending() {
    let bypass = Bypass::default();
    let mut intake = Intake::http_1(Vec::new());
    let head = b"GET / HTTP/1.1\r\nupgrade: x\r\n\r\n";
    assert_eq!(intake.pass(head, &bypass).unwrap(), head.len());
    bypass.set_framing(BodyFraming::Length(0));
    bypass.set_may_be_tunnel(true);

    for bytes in [&b"GET /\" HTTP/1.1\r\n\r\n"[..], b"\0\n\n"] {
        assert_eq!(intake.pass(bytes, &bypass).unwrap(), bytes.len());
    }
    assert!(!intake.has_unread_input(&bypass));
}

#[test]
fn a_bad_first_line_in_two_packets_is_refused() {
    let bypass = Bypass::default();
    let mut intake = Intake::http_1(Vec::new());
    assert_eq!(intake.pass(b"GET /", &bypass).unwrap(), 0);
    intake.buffer(b"\r\n");

    let mut buffer = [0; 64];
    assert!(intake.drain_into(&mut ReadBuf::new(&mut buffer), &bypass).unwrap());
    let refused = OriginalHead::Refused(Refusal::BadVersion);
    assert_eq!(bypass.take_original(), Some(refused));
}

#[test]
fn http_2_is_detected_by_its_preface() {
    assert_eq!(is_http2_preface(b""), None);
    assert_eq!(is_http2_preface(&HTTP2_PREFACE[..20]), None);
    assert_eq!(is_http2_preface(b"PRIZE"), Some(false));
    assert_eq!(is_http2_preface(&[HTTP2_PREFACE, b"\0"].concat()), Some(true));
}

#[test]
fn http_2_passes_untouched() {
    let bypass = Bypass::default();
    let bytes = [HTTP2_PREFACE, &b"\0\0\0"[..]].concat();
    let mut intake = Intake::http_2(bytes.clone());
    let mut space = [0; 64];
    let mut buffer = ReadBuf::new(&mut space);
    assert!(intake.drain_into(&mut buffer, &bypass).unwrap());
    assert_eq!(buffer.filled(), bytes);
    assert_eq!(intake.pass(b"\n\n", &bypass).unwrap(), 2);
}

#[test]
fn more_input_is_expected_until_the_body_is_complete() {
    let bypass = Bypass::default();
    let mut intake = Intake::http_1(Vec::new());
    let head = b"POST / HTTP/1.1\r\ncontent-length: 3\r\n\r\n";
    assert_eq!(intake.pass(head, &bypass).unwrap(), head.len());
    bypass.set_framing(BodyFraming::Length(3));
    assert!(intake.has_unread_input(&bypass));
    assert_eq!(intake.pass(b"abc", &bypass).unwrap(), 3);
    assert!(!intake.has_unread_input(&bypass));
}

#[test]
fn input_after_a_head_is_an_error_until_its_framing_is_known() {
    let bypass = Bypass::default();
    let mut intake = Intake::http_1(Vec::new());
    let head = b"GET / HTTP/1.1\r\n\r\n";
    assert_eq!(intake.pass(head, &bypass).unwrap(), head.len());
    assert!(intake.pass(head, &bypass).is_err());
}
