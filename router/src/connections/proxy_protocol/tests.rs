//! Tests of PROXY headers as load balancers write them, in pieces, and of lookalikes.

use proptest::prelude::*;

use super::*;

fn binary(command: u8, family: u8, rest: &[u8]) -> Vec<u8> {
    let length = u16::try_from(rest.len()).unwrap().to_be_bytes();
    [BINARY_SIGNATURE, &[command, family], &length, rest].concat()
}

const V4: &[u8] = &[192, 0, 2, 7, 192, 0, 2, 1, 0xc8, 0x22, 1, 0xbb];

/// Checks that the header is understood, also with data after it, and that every part of it is recognized as a start.
fn check(header: &[u8], client: Option<&str>) {
    let expected = ParseOutcome::Whole { length: header.len(), client: client.map(|client| client.parse().unwrap()) };
    assert_eq!(parse(header), expected);
    assert_eq!(parse(&[header, b"GET / HTTP/1.1\r\n"].concat()), expected);
    for length in 0..header.len() {
        assert_eq!(parse(&header[..length]), ParseOutcome::Partial, "{length}");
    }
}

#[test]
fn both_protocol_versions_carry_the_client_address() {
    check(b"PROXY TCP4 192.0.2.7 192.0.2.1 51234 443\r\n", Some("192.0.2.7:51234"));
    check(b"PROXY TCP6 2001:db8::7 2001:db8::1 51234 443\r\n", Some("[2001:db8::7]:51234"));
    check(&binary(0x21, 0x11, V4), Some("192.0.2.7:51234"));

    let with_tlv = [V4, &[0x04, 0, 3, 1, 2, 3]].concat();
    check(&binary(0x21, 0x11, &with_tlv), Some("192.0.2.7:51234"));

    let mut v6 = [0; 36];
    v6[..4].copy_from_slice(&[0x20, 1, 0x0d, 0xb8]);
    v6[15] = 7;
    v6[33] = 80;
    check(&binary(0x21, 0x21, &v6), Some("[2001:db8::7]:80"));
}

#[test]
fn header_without_a_client_address_is_accepted() {
    check(b"PROXY UNKNOWN\r\n", None);
    check(b"PROXY UNKNOWN ffff::1 ffff::2 1 2\r\n", None);
    check(&binary(0x20, 0x00, b""), None);
    check(&binary(0x20, 0x11, V4), None);
    check(&binary(0x21, 0x31, &[0; 216]), None);
}

#[test]
fn other_protocols_are_not_mistaken_for_a_proxy_header() {
    for start in [&b"GET / HTTP/1.1"[..], b"PROPFIND /", b"PRI * ", b"\x16\x03\x01", b"\r\nG"] {
        assert_eq!(parse(start), ParseOutcome::Absent);
    }
}

#[test]
fn malformed_headers_are_refused() {
    for bad in [
        "TCP4 192.0.2.7 192.0.2.1 51234\r\n",
        "TCP4 192.0.2.7 192.0.2.1 51234 443 1\r\n",
        "TCP4 192.0.2.7 192.0.2.1 +1 443\r\n",
        "TCP4 192.0.2.7 192.0.2.1 65536 443\r\n",
        "TCP4 2001:db8::7 2001:db8::1 1 2\r\n",
        "TCP6 192.0.2.7 192.0.2.1 1 2\r\n",
        "TCP4  192.0.2.7 192.0.2.1 1 2\r\n",
        "TCP4 192.0.2.7 192.0.2.1 1 2\n",
        "UDP4 192.0.2.7 192.0.2.1 1 2\r\n",
        "\r\n",
        &"x".repeat(200),
        &format!("UNKNOWN {}\r\n", "x".repeat(100)),
    ] {
        let line = format!("PROXY {bad}");
        assert_eq!(parse(line.as_bytes()), ParseOutcome::Malformed, "{line}");
    }

    for bad in [
        binary(0x11, 0x11, V4),
        binary(0x22, 0x11, V4),
        binary(0x21, 0x13, V4),
        binary(0x21, 0x41, V4),
        binary(0x21, 0x11, &V4[..11]),
        binary(0x21, 0x21, V4),
        binary(0x21, 0x11, &[0; HEADER_MAX_BYTES]),
    ] {
        assert_eq!(parse(&bad), ParseOutcome::Malformed, "{bad:?}");
    }
}

proptest! {
    #[test]
    fn parsed_header_length_never_exceeds_the_input(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
        for header in [[TEXT_SIGNATURE, &bytes].concat(), [BINARY_SIGNATURE, &bytes].concat(), bytes] {
            if let ParseOutcome::Whole { length, .. } = parse(&header) {
                prop_assert!(length <= header.len());
            }
        }
    }
}
