//! How the router changes headers. Pure.
//!
//! Hop-by-hop fields are removed in both directions: the standard ones and those that `Connection` names. The router
//! sets `X-Forwarded-For`, `-Proto`, `-Host`, `-Port` and `X-Request-Id`. It removes a client's own forwarding fields
//! unless the client is trusted; then it extends the list of addresses and keeps the rest. Fields that differ only by
//! `_` instead of `-` are treated alike, because CGI-like servers cannot tell them apart. Several `Cookie` lines are
//! joined into one. `Host`, `traceparent` and everything else pass unchanged; no `Via` is added.

use std::net::IpAddr;

use http::header::{
    CONNECTION, CONTENT_LENGTH, COOKIE, Entry, HOST, HeaderMap, HeaderName, HeaderValue, TRANSFER_ENCODING, UPGRADE,
};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const VISITOR_HEADER_NAME: HeaderName = HeaderName::from_static(common::network::VISITOR_HEADER);
const FORWARDED_USER: HeaderName = HeaderName::from_static("x-forwarded-user");
/// The beginning of the path that the router has removed.
pub(crate) const FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
/// Identifies a request in all logs.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Longer request IDs of trusted clients are replaced.
const REQUEST_ID_MAX_BYTES: usize = 128;

/// What the router itself knows about a request's origin.
#[derive(Debug)]
pub(crate) struct Origin<'request> {
    /// The address of the peer.
    pub(crate) client: &'request HeaderValue,
    /// The host as the client wrote it.
    pub(crate) host: &'request HeaderValue,
    /// The port that the request arrived at.
    pub(crate) port: &'request HeaderValue,
    /// `http` or `https`.
    pub(crate) scheme: &'static str,
    /// Whether the router trusts the client's own forwarding fields.
    pub(crate) is_trusted: bool,
}

/// Turns a client's request headers into those for the backend; returns the request ID.
pub(crate) fn forward_request(
    headers: &mut HeaderMap,
    origin: &Origin<'_>,
    request_id: impl FnOnce() -> HeaderValue,
) -> HeaderValue {
    remove_connection(headers);
    // Without their announcement, trailers are not forwarded: some servers treat them like headers.
    remove_all(headers, |name| {
        let is_untrusted_claim = !origin.is_trusted && is_forwarding(name);
        is_hop_by_hop(name) || matches!(name.as_str(), "expect" | "trailer") || is_untrusted_claim
    });
    join_cookies(headers);

    // Hashing a name is slow, and only a trusted client's fields are left, so other clients need no lookup.
    let trusted_value = |name: HeaderName| if origin.is_trusted { headers.get(name) } else { None };
    let addresses = match trusted_value(FORWARDED_FOR) {
        Some(_) => extend_list(headers, origin.client),
        None => origin.client.clone(),
    };
    let id = trusted_value(REQUEST_ID).filter(|id| is_request_id(id)).cloned().unwrap_or_else(request_id);
    headers.insert(REQUEST_ID, id.clone());
    headers.insert(HOST, origin.host.clone());
    headers.insert(FORWARDED_FOR, addresses);

    // A proxy that names only its scheme does not listen on our port.
    let proxy_port = (origin.is_trusted && headers.contains_key(&FORWARDED_PROTO)).then(|| public_port(headers));
    let scheme = HeaderValue::from_static(origin.scheme);
    headers.entry(FORWARDED_PROTO).or_insert(scheme);
    headers.entry(FORWARDED_HOST).or_insert_with(|| origin.host.clone());
    headers.entry(FORWARDED_PORT).or_insert_with(|| proxy_port.unwrap_or_else(|| origin.port.clone()));

    id
}

/// Finds the visitor behind trusted proxies: the last address that is not trusted. Behind more than one proxy, the
/// backend cannot tell the visitor from the list, so this adds a header with the address. `headers` are those for the
/// backend.
pub(crate) fn find_and_forward_visitor(headers: &mut HeaderMap, is_trusted: impl Fn(IpAddr) -> bool) -> Option<IpAddr> {
    let mut visitor = None;
    // The last address is that of the nearest proxy.
    for (proxies, entry) in headers.get(&FORWARDED_FOR)?.as_bytes().rsplit(|byte| *byte == b',').enumerate().skip(1) {
        let Some(address) = std::str::from_utf8(entry).ok().and_then(common::network::forwarded_address) else {
            break;
        };
        visitor = Some((address, proxies));
        if !is_trusted(address) {
            break;
        }
    }

    let (address, proxies) = visitor?;
    if proxies > 1 {
        headers.insert(VISITOR_HEADER_NAME, HeaderValue::try_from(address.to_string()).ok()?);
        headers.insert(CONNECTION, VISITOR_HEADER_NAME.into());
    }
    Some(address)
}

/// Names the authenticated user. A trusted proxy may have passed on the same header from its client.
pub(crate) fn name_user(headers: &mut HeaderMap, user: &str) {
    remove_all(headers, |name| name_matches(Some(name.as_ref()), FORWARDED_USER.as_ref()));
    if !user.is_empty() {
        headers.extend(HeaderValue::try_from(user).map(|user| (FORWARDED_USER, user)));
    }
}

/// The port in the host that the visitor asked for, or else the default port of the scheme.
fn public_port(headers: &HeaderMap) -> HeaderValue {
    let host = headers.get(&FORWARDED_HOST).or_else(|| headers.get(HOST));
    let explicit_port = host.and_then(|host| host.to_str().ok()?.rsplit_once(':')?.1.parse::<u16>().ok());
    explicit_port.unwrap_or_else(|| if is_forwarded_https(headers) { 443 } else { 80 }).into()
}

/// True if the client says that the original request used HTTPS.
pub(crate) fn is_forwarded_https(headers: &HeaderMap) -> bool {
    let proto = headers.get(&FORWARDED_PROTO).map(HeaderValue::as_bytes);
    let first = proto.and_then(|proto| proto.split(|byte| *byte == b',').next());
    first.is_some_and(|scheme| scheme.trim_ascii().eq_ignore_ascii_case(b"https"))
}

/// Turns a backend's response headers into those for the client.
pub(crate) fn forward_response(headers: &mut HeaderMap) {
    // A length next to chunks is meaningless (RFC 9112, section 6.3). hyper also accepts `2, 2`; it sets the length
    // itself if the header is missing.
    let is_number = |length: &HeaderValue| length.as_bytes().iter().all(u8::is_ascii_digit);
    if headers.contains_key(TRANSFER_ENCODING) || !headers.get_all(CONTENT_LENGTH).iter().all(is_number) {
        headers.remove(CONTENT_LENGTH);
    }

    remove_connection(headers);
    remove_all(headers, is_hop_by_hop);
}

/// Asks the backend to switch to this protocol.
pub(crate) fn request_upgrade(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, protocol);
}

/// The protocols in `Upgrade`, if `Connection` names it: WebSocket or any other.
///
/// Only HTTP is excluded, in all its forms, with and without TLS: it would carry requests past every rule of this
/// router.
pub(crate) fn upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    if !headers.contains_key(UPGRADE) || !has_connection_option(headers, b"upgrade") {
        return None;
    }

    let is_http = |protocol: &&[u8]| {
        [&b"h2"[..], b"h3", b"http", b"tls"].iter().any(|http| {
            let prefix = protocol.get(..http.len());
            prefix.is_some_and(|prefix| prefix.eq_ignore_ascii_case(http))
        })
    };

    let protocols: Vec<&[u8]> =
        headers.get_all(UPGRADE).iter().flat_map(tokens).filter(|protocol| !is_http(protocol)).collect();
    let protocols = HeaderValue::from_bytes(&protocols.join(&b", "[..])).ok()?;
    (!protocols.is_empty()).then_some(protocols)
}

/// True if `Connection` contains `close`.
pub(crate) fn wants_close(headers: &HeaderMap) -> bool {
    has_connection_option(headers, b"close")
}

/// True if `Connection` contains this option, given in lower case.
pub(crate) fn has_connection_option(headers: &HeaderMap, option: &[u8]) -> bool {
    headers.get_all(CONNECTION).iter().flat_map(tokens).any(|token| token.eq_ignore_ascii_case(option))
}

/// True if the router can forward the body's framing: none, a length, or just `chunked`.
pub(crate) fn has_plain_framing(headers: &HeaderMap) -> bool {
    let mut codings = headers.get_all(TRANSFER_ENCODING).iter();
    match (codings.next(), codings.next()) {
        (None, _) => true,
        (Some(coding), None) => coding.as_bytes().eq_ignore_ascii_case(b"chunked"),
        (Some(_), Some(_)) => false,
    }
}

/// Removes `Connection`, and the fields that it names.
fn remove_connection(headers: &mut HeaderMap) {
    let Entry::Occupied(connection) = headers.entry(CONNECTION) else {
        return;
    };
    let named_fields: Vec<HeaderName> = connection
        .iter()
        .flat_map(tokens)
        .filter(|option| *option != b"keep-alive")
        .filter_map(|option| HeaderName::from_bytes(option).ok())
        .collect();

    connection.remove();
    for name in named_fields {
        headers.remove(name);
    }
}

/// Comparing the few names that a message has is cheaper than looking up all that it could have.
fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(
        name.as_str(),
        "keep-alive"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "proxy-connection"
            | "te"
            | "transfer-encoding"
            | "upgrade"
    )
}

/// HTTP/2 may split `Cookie` for compression; HTTP/1.1 requires one line (RFC 9113, section 8.2.3).
fn join_cookies(headers: &mut HeaderMap) {
    if headers.get_all(COOKIE).iter().nth(1).is_none() {
        return;
    }
    let lines: Vec<&[u8]> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    let joined = HeaderValue::from_bytes(&lines.join(&b"; "[..])).expect("joining valid values gives a valid value");
    headers.insert(COOKIE, joined);
}

fn remove_all(headers: &mut HeaderMap, is_unwanted: impl Fn(&HeaderName) -> bool) {
    let unwanted: Vec<HeaderName> = headers.keys().filter(|name| is_unwanted(name)).cloned().collect();
    for name in unwanted {
        headers.remove(name);
    }
}

/// True for a field in which proxies describe the client, also when spelled with underscores.
fn is_forwarding(name: &HeaderName) -> bool {
    let name = name.as_str().as_bytes();
    match name.first() {
        Some(b'x') => {
            name_matches(name.get(.."x-forwarded".len()), b"x-forwarded")
                || name_matches(Some(name), b"x-real-ip")
                || name_matches(Some(name), b"x-request-id")
        }
        Some(b'f') => name == b"forwarded",
        Some(_) | None => false,
    }
}

fn name_matches(name: Option<&[u8]>, expected: &[u8]) -> bool {
    name.is_some_and(|name| {
        name.len() == expected.len()
            && name
                .iter()
                .zip(expected)
                .all(|(actual, wanted)| actual == wanted || (*actual == b'_' && *wanted == b'-'))
    })
}

fn is_request_id(id: &HeaderValue) -> bool {
    !id.is_empty() && id.len() <= REQUEST_ID_MAX_BYTES && id.as_bytes().iter().all(u8::is_ascii_graphic)
}

/// The trusted client's list of addresses as one line, with its own address at the end.
fn extend_list(headers: &HeaderMap, client: &HeaderValue) -> HeaderValue {
    let mut list = Vec::new();
    for value in headers.get_all(FORWARDED_FOR) {
        list.extend_from_slice(value.as_bytes());
        list.extend_from_slice(b", ");
    }
    list.extend_from_slice(client.as_bytes());
    HeaderValue::from_bytes(&list).unwrap_or_else(|_| client.clone())
}

fn tokens(value: &HeaderValue) -> impl Iterator<Item = &[u8]> {
    value.as_bytes().split(|byte| *byte == b',').map(<[u8]>::trim_ascii).filter(|token| !token.is_empty())
}

#[cfg(test)]
mod tests;
