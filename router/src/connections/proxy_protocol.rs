//! Parses the header in which a load balancer sends its client's address (PROXY protocol, versions 1 and 2). Pure.
//!
//! It precedes everything else on a connection, including TLS. Version 1 is a line of text. Version 2 is binary and
//! may contain more about the connection, which is skipped.

use std::net::{IpAddr, SocketAddr};

/// The first bytes of version 1.
const TEXT_SIGNATURE: &[u8] = b"PROXY ";
/// The longest line of version 1 according to the protocol, including its end.
const LINE_MAX_BYTES: usize = 107;
/// The first bytes of version 2.
const BINARY_SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// The length of version 2's fixed part, before the addresses.
const FIXED_BYTES: usize = 16;
/// The longest header of version 2: enough for everything that load balancers are known to add, including a client's
/// certificate.
pub(crate) const HEADER_MAX_BYTES: usize = 4 * 1024;

/// The result of parsing the first bytes of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ParseOutcome {
    /// Possibly the start of a header.
    Partial,
    /// No header.
    Absent,
    /// A complete header of this length. `client` is `None` if the load balancer speaks for itself.
    Whole { length: usize, client: Option<SocketAddr> },
    /// Starts like a header, but is not one.
    Malformed,
}

/// Parses the first bytes of a connection.
pub(crate) fn parse(bytes: &[u8]) -> ParseOutcome {
    if let Some(line) = bytes.strip_prefix(TEXT_SIGNATURE) {
        return parse_text(line);
    }
    if bytes.starts_with(BINARY_SIGNATURE) {
        return parse_binary(bytes).unwrap_or(ParseOutcome::Malformed);
    }
    if TEXT_SIGNATURE.starts_with(bytes) || BINARY_SIGNATURE.starts_with(bytes) {
        ParseOutcome::Partial
    } else {
        ParseOutcome::Absent
    }
}

fn parse_text(rest: &[u8]) -> ParseOutcome {
    let Some(end) = rest.iter().position(|byte| *byte == b'\n') else {
        return if rest.len() + TEXT_SIGNATURE.len() < LINE_MAX_BYTES {
            ParseOutcome::Partial
        } else {
            ParseOutcome::Malformed
        };
    };

    let length = TEXT_SIGNATURE.len() + end + 1;
    if length > LINE_MAX_BYTES {
        return ParseOutcome::Malformed;
    }

    let line = rest[..end].strip_suffix(b"\r").and_then(|line| std::str::from_utf8(line).ok());
    match line.and_then(client_in_text) {
        Some(client) => ParseOutcome::Whole { length, client },
        None => ParseOutcome::Malformed,
    }
}

/// Parses `TCP4 192.0.2.7 192.0.2.1 51234 443`, or `UNKNOWN` with any text after it; `None` if it is neither.
fn client_in_text(line: &str) -> Option<Option<SocketAddr>> {
    let mut fields = line.split(' ');
    let is_v4 = match fields.next()? {
        "UNKNOWN" => return Some(None),
        "TCP4" => true,
        "TCP6" => false,
        _ => return None,
    };

    let mut next_address = || {
        let ip = fields.next()?.parse::<IpAddr>().ok()?;
        (ip.is_ipv4() == is_v4).then_some(ip)
    };
    let client = next_address()?;
    let _server = next_address()?;

    let mut next_port = || {
        let digits = fields.next()?;
        if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        digits.parse::<u16>().ok()
    };
    let client_port = next_port()?;
    let _server_port = next_port()?;

    if fields.next().is_some() {
        return None;
    }
    Some(Some(SocketAddr::new(client, client_port)))
}

/// Parses a header of version 2; `None` if it is malformed.
fn parse_binary(bytes: &[u8]) -> Option<ParseOutcome> {
    let Some((fixed, rest)) = bytes.split_first_chunk::<FIXED_BYTES>() else {
        return Some(ParseOutcome::Partial);
    };
    let [.., command, family, high, low] = *fixed;
    let length = usize::from(u16::from_be_bytes([high, low]));
    if FIXED_BYTES + length > HEADER_MAX_BYTES {
        return None;
    }

    let is_local = match command {
        0x20 => true,
        0x21 => false,
        _ => return None,
    };
    let Some(rest) = rest.get(..length) else {
        return Some(ParseOutcome::Partial);
    };

    let client = match family {
        _ if is_local => None,
        // Not an IP network, or unspecified.
        0x00 | 0x31 | 0x32 => None,
        0x11 | 0x12 => Some(client_in_binary::<4>(rest)?),
        0x21 | 0x22 => Some(client_in_binary::<16>(rest)?),
        _ => return None,
    };

    let length = FIXED_BYTES + length;
    Some(ParseOutcome::Whole { length, client })
}

/// Parses two addresses of `N` bytes each, then their ports; the client's comes first.
fn client_in_binary<const N: usize>(rest: &[u8]) -> Option<SocketAddr>
where
    IpAddr: From<[u8; N]>,
{
    let (client, rest) = rest.split_first_chunk::<N>()?;
    let (_server, rest) = rest.split_first_chunk::<N>()?;
    let ([high, low, ..], _) = rest.split_first_chunk::<4>()?;
    let port = u16::from_be_bytes([*high, *low]);
    Some(SocketAddr::new(IpAddr::from(*client), port))
}

#[cfg(test)]
mod tests;
