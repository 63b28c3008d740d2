//! Tests of the header rules.

use proptest::prelude::*;

use super::*;

fn map(fields: &[(&str, &str)]) -> HeaderMap {
    fields
        .iter()
        .map(|(name, value)| (HeaderName::from_bytes(name.as_bytes()).unwrap(), HeaderValue::from_str(value).unwrap()))
        .collect()
}

fn forwarded(fields: &[(&str, &str)], is_trusted: bool) -> HeaderMap {
    let mut headers = map(fields);
    forward(&mut headers, is_trusted);
    headers
}

fn forward(headers: &mut HeaderMap, is_trusted: bool) -> HeaderValue {
    let origin = Origin {
        client: &HeaderValue::from_static("192.0.2.7"),
        host: &HeaderValue::from_static("App.example:4253"),
        port: &HeaderValue::from_static("4253"),
        scheme: "http",
        is_trusted,
    };
    forward_request(headers, &origin, || HeaderValue::from_static("made-here"))
}

fn check(headers: &HeaderMap, expected: &[(&str, &str)]) {
    for (name, value) in expected {
        let values: Vec<&str> = headers.get_all(*name).iter().map(|actual| actual.to_str().unwrap()).collect();
        assert_eq!(values, [*value], "{name}");
    }
}

#[test]
fn router_adds_forwarding_headers() {
    let headers = forwarded(&[("host", "App.example:4253"), ("accept", "*/*")], false);
    check(
        &headers,
        &[
            ("host", "App.example:4253"),
            ("accept", "*/*"),
            ("x-forwarded-for", "192.0.2.7"),
            ("x-forwarded-proto", "http"),
            ("x-forwarded-host", "App.example:4253"),
            ("x-forwarded-port", "4253"),
            ("x-request-id", "made-here"),
        ],
    );
    assert!(!headers.contains_key("via"));
}

#[test]
fn forwarding_headers_from_an_untrusted_client_are_replaced() {
    let headers = forwarded(
        &[
            ("x-forwarded-for", "10.0.0.1"),
            ("x-forwarded-for", "10.0.0.2"),
            ("x-forwarded-proto", "https"),
            ("x-forwarded-host", "bank.example"),
            ("x-forwarded-port", "443"),
            ("x-forwarded-prefix", "/admin"),
            ("x_forwarded_for", "10.0.0.1"),
            ("x-real-ip", "10.0.0.1"),
            ("forwarded", "for=10.0.0.1"),
            ("x-request-id", "theirs"),
            ("traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"),
        ],
        false,
    );
    check(
        &headers,
        &[
            ("x-forwarded-for", "192.0.2.7"),
            ("x-forwarded-proto", "http"),
            ("x-forwarded-host", "App.example:4253"),
            ("x-forwarded-port", "4253"),
            ("x-request-id", "made-here"),
            ("traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"),
        ],
    );
    for stripped in ["x-forwarded-prefix", "x_forwarded_for", "x-real-ip", "forwarded"] {
        assert!(!headers.contains_key(stripped), "{stripped}");
    }
}

#[test]
fn the_port_behind_a_proxy_matches_its_scheme() {
    for (host, port) in [("shop.test", "443"), ("shop.test:8443", "8443")] {
        let headers = forwarded(&[("x-forwarded-proto", "https"), ("x-forwarded-host", host)], true);

        assert_eq!(headers["x-forwarded-port"], port);
    }
}

#[test]
fn forwarding_headers_from_a_trusted_client_are_kept_and_extended() {
    let headers = forwarded(
        &[
            ("x-forwarded-for", "10.0.0.1"),
            ("x-forwarded-for", "10.0.0.2"),
            ("x-forwarded-proto", "https"),
            ("x-request-id", "theirs"),
        ],
        true,
    );
    check(
        &headers,
        &[
            ("x-forwarded-for", "10.0.0.1, 10.0.0.2, 192.0.2.7"),
            ("x-forwarded-proto", "https"),
            ("x-forwarded-host", "App.example:4253"),
            ("x-request-id", "theirs"),
        ],
    );
}

#[test]
fn hop_by_hop_headers_are_stripped() {
    let headers = forwarded(
        &[
            ("connection", "keep-alive, X-Secret"),
            ("connection", "x-forwarded-for,host , ,upgrade"),
            ("x-secret", "1"),
            ("keep-alive", "timeout=5"),
            ("proxy-connection", "keep-alive"),
            ("proxy-authorization", "Basic eA=="),
            ("te", "trailers"),
            ("trailer", "x-forwarded-for"),
            ("transfer-encoding", "chunked"),
            ("upgrade", "h2c"),
            ("expect", "100-continue"),
            ("authorization", "Bearer x"),
        ],
        false,
    );
    check(&headers, &[("authorization", "Bearer x"), ("host", "App.example:4253"), ("x-forwarded-for", "192.0.2.7")]);
    for stripped in [
        "connection",
        "x-secret",
        "keep-alive",
        "proxy-connection",
        "proxy-authorization",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
        "expect",
    ] {
        assert!(!headers.contains_key(stripped), "{stripped}");
    }
}

#[test]
fn upgrade_needs_the_connection_header_and_a_protocol_other_than_http() {
    let check = |connection: &str, protocols: &str, expected: Option<&str>| {
        let headers = map(&[("connection", connection), ("upgrade", protocols)]);
        let accepted = upgrade(&headers);
        let accepted = accepted.as_ref().map(|value| value.to_str().unwrap());
        assert_eq!(accepted, expected, "{connection}: {protocols}");
    };

    check("Upgrade", "WebSocket", Some("WebSocket"));
    check("keep-alive, upgrade", "tcp", Some("tcp"));
    check("upgrade", "h2c, websocket,  echo/2", Some("websocket, echo/2"));
    check("keep-alive", "websocket", None);
    for http in ["h2c", "H2", "HTTP/2.0", "TLS/1.2, HTTP/1.1", ""] {
        check("upgrade", http, None);
    }
    assert_eq!(upgrade(&map(&[("upgrade", "websocket")])), None);
}

#[test]
fn ambiguous_content_length_is_stripped_from_responses() {
    for fields in [&[("content-length", "5"), ("transfer-encoding", "chunked")][..], &[("content-length", "5, 5")]] {
        let mut headers = map(fields);
        forward_response(&mut headers);
        assert!(headers.is_empty(), "{headers:?}");
    }

    let mut headers = map(&[("content-length", "5")]);
    forward_response(&mut headers);
    check(&headers, &[("content-length", "5")]);
}

#[test]
fn only_plain_chunked_transfer_encoding_is_forwarded() {
    let check = |fields: &[(&str, &str)], expected: bool| {
        assert_eq!(has_plain_framing(&map(fields)), expected, "{fields:?}");
    };

    check(&[], true);
    check(&[("transfer-encoding", "Chunked")], true);
    check(&[("transfer-encoding", "gzip, chunked")], false);
    check(&[("transfer-encoding", "chunked, chunked")], false);
    check(&[("transfer-encoding", "gzip"), ("transfer-encoding", "chunked")], false);
}

fn field() -> impl Strategy<Value = (String, String)> {
    let name = prop_oneof![
        "[a-z][a-z_-]{0,12}",
        "(x|X)[-_](forwarded|FORWARDED)[-_](for|host|proto|port|ssl)",
        Just("connection".to_owned()),
        Just("x-request-id".to_owned()),
    ];
    let value = prop_oneof![
        "[ -~]{0,20}",
        "[a-z-]{1,10}(, ?[a-z-]{1,10}){0,3}",
        Just("x-forwarded-for, x-request-id, host".to_owned()),
    ];
    (name, value)
}

proptest! {
    #[test]
    fn untrusted_client_can_never_spoof_forwarding_headers(
        fields in proptest::collection::vec(field(), 0..12)
    ) {
        let mut headers: HeaderMap = fields
            .iter()
            .filter_map(|(name, value)| {
                Some((
                    HeaderName::from_bytes(name.as_bytes()).ok()?,
                    HeaderValue::from_str(value).ok()?,
                ))
            })
            .collect();
        forward(&mut headers, false);

        check(&headers, &[
            ("x-forwarded-for", "192.0.2.7"),
            ("x-forwarded-host", "App.example:4253"),
            ("x-request-id", "made-here"),
            ("host", "App.example:4253"),
        ]);
        prop_assert!(!headers.contains_key(CONNECTION));
        let forwarding_headers = headers.keys().filter(|name| is_forwarding(name)).count();
        prop_assert_eq!(forwarding_headers, 5);
    }
}

#[test]
fn cookie_headers_are_merged_in_order() {
    let mut headers = map(&[("accept", "*/*")]);
    for line in ["a=1", "b=2; c=3", "d=4"] {
        headers.append("cookie", HeaderValue::from_static(line));
    }
    forward(&mut headers, false);
    check(&headers, &[("cookie", "a=1; b=2; c=3; d=4")]);

    let headers = forwarded(&[("cookie", "a=1; b=2")], false);
    check(&headers, &[("cookie", "a=1; b=2")]);
}

#[test]
fn user_header_from_a_trusted_proxy_is_replaced_in_every_spelling() {
    let forged = |name| (HeaderName::from_static(name), HeaderValue::from_static("admin"));
    let mut headers = HeaderMap::from_iter(["x-forwarded-user", "x_forwarded-user"].map(forged));

    name_user(&mut headers, "customer");

    assert_eq!(headers.len(), 1);
    assert_eq!(headers["x-forwarded-user"], "customer");
}
