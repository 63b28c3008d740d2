//! The hostname in a `Host` header, in the form of the routing table's keys. Pure.
//!
//! Does not allocate: the lower-case name is written to a buffer on the stack.

use common::id::HOSTNAME_MAX_BYTES;

use crate::http::refusal::Refusal;

/// A hostname in lower case, without port and trailing dot.
#[derive(Clone)]
pub(crate) struct HostName {
    bytes: [u8; HOSTNAME_MAX_BYTES],
    length: usize,
}

impl HostName {
    /// Parses the value of a `Host` header.
    ///
    /// # Errors
    /// A name that is too long or not ASCII, and an IPv6 literal, have no route; anything that is not a name is
    /// a bad request.
    pub(crate) fn parse(value: &[u8]) -> Result<Self, Refusal> {
        if value.starts_with(b"[") {
            return Err(Refusal::NoRoute);
        }

        let name = without_port(value).ok_or(Refusal::BadHost)?;
        let name = name.strip_suffix(b".").unwrap_or(name);
        if name.is_empty() {
            return Err(Refusal::BadHost);
        }
        if name.len() > HOSTNAME_MAX_BYTES {
            return Err(Refusal::NoRoute);
        }

        let mut host = Self { bytes: [0; HOSTNAME_MAX_BYTES], length: name.len() };
        for (to, from) in host.bytes.iter_mut().zip(name) {
            match *from {
                b'-' | b'_' | b'.' => {}
                from if from.is_ascii_alphanumeric() => {}
                // Allowed in a host by RFC 3986, but not in an application's hostname.
                b'%' | b'~' | b'!' | b'$' | b'&'..=b',' | b';' | b'=' | 0x80.. => {
                    return Err(Refusal::NoRoute);
                }
                _ => return Err(Refusal::BadHost),
            }
            *to = from.to_ascii_lowercase();
        }

        Ok(host)
    }

    pub(crate) fn as_str(&self) -> &str {
        self.bytes.get(..self.length).and_then(|bytes| std::str::from_utf8(bytes).ok()).unwrap_or_default()
    }
}

/// Removes `:port`; `None` if the text after the colon is not a port.
fn without_port(value: &[u8]) -> Option<&[u8]> {
    let Some(colon) = value.iter().position(|byte| *byte == b':') else {
        return Some(value);
    };
    let (name, port) = value.split_at(colon);
    let is_port = port.len() <= ":65535".len() && port.iter().skip(1).all(u8::is_ascii_digit);
    is_port.then_some(name)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(value: &str, expected: Result<&str, Refusal>) {
        let host = HostName::parse(value.as_bytes());
        let found = host.as_ref().map(HostName::as_str).map_err(|refusal| *refusal);
        assert_eq!(found, expected, "{value}");
    }

    #[test]
    fn case_port_and_trailing_dot_do_not_matter() {
        check("example.com", Ok("example.com"));
        check("EXAMPLE.com:8080", Ok("example.com"));
        check("example.com.", Ok("example.com"));
        check("example.com.:80", Ok("example.com"));
        check("example.com:", Ok("example.com"));
        check("xn--bcher-kva.example", Ok("xn--bcher-kva.example"));
    }

    #[test]
    fn invalid_hostnames_are_rejected() {
        for bad in ["", ".", ":80", "a b", "a@b", "a.com:http", "a.com:80:80", "a.com/x"] {
            check(bad, Err(Refusal::BadHost));
        }
        for unknown in ["[::1]:80", "bücher.example", "a*b", &"a".repeat(8192)] {
            check(unknown, Err(Refusal::NoRoute));
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_yield_a_lowercase_hostname_or_none(
            bytes in proptest::collection::vec(any::<u8>(), 0..300)
        ) {
            if let Ok(host) = HostName::parse(&bytes) {
                let name = host.as_str();
                prop_assert!(!name.is_empty());
                prop_assert_eq!(name, name.to_ascii_lowercase());
            }
        }
    }
}
