//! Join tokens, which an administrator enters on a new machine: the cluster's addresses, its fingerprint, and a
//! secret.
//!
//! ```text
//! 10.0.0.1:4250,10.0.0.2:4250/5f70…(64 hexadecimal digits)/8c2a…(the secret)
//! ```
//! The fingerprint is the SHA-256 of the certificate (DER) of the cluster's authority. A node checks it before it
//! sends the secret.

use std::fmt;
use std::str::FromStr;

use crate::digest::Digest;
use crate::text::is_alphanumeric_or;

/// The most addresses: more than the largest group of pacemakers, so that clusters can move.
const ENDPOINTS_MAX: usize = 16;
/// The longest address: a hostname and a port.
const ENDPOINT_MAX_BYTES: usize = 260;
/// The length of the secret in hexadecimal digits. The minimum is 16 bytes, and the maximum is more than the cluster
/// ever generates.
const SECRET_CHARACTERS: std::ops::RangeInclusive<usize> = 32..=128;

/// The parts of a join token.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The pacemakers as `host:port`; at least one.
    pub endpoints: Vec<String>,
    /// SHA-256 of the DER of the authority's certificate.
    pub fingerprint: Digest,
    /// The secret, which works once.
    pub secret: String,
}

// Leaves out the secret.
crate::debug_fields!(JoinToken, endpoints, fingerprint);

/// The text is not a join token. Messages never quote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinTokenError {
    /// It does not have three parts.
    #[error("a join token has three parts with `/` between them: addresses, fingerprint, secret; copy the whole token")]
    Parts,
    /// The addresses are not valid.
    #[error(
        "the first part of a join token lists 1 to {ENDPOINTS_MAX} addresses as `host:port`, with commas between them"
    )]
    Endpoints,
    /// The fingerprint is not valid.
    #[error("the second part of a join token is a fingerprint of 64 hexadecimal digits; copy the whole token")]
    Fingerprint,
    /// The secret is not valid.
    #[error("the third part of a join token is a secret of at least 32 letters and digits; copy the whole token")]
    Secret,
}

impl FromStr for JoinToken {
    type Err = JoinTokenError;

    fn from_str(text: &str) -> Result<Self, JoinTokenError> {
        let parts: Vec<&str> = text.trim().split('/').collect();
        let [endpoints, fingerprint, secret] = parts[..] else {
            return Err(JoinTokenError::Parts);
        };

        let endpoints: Vec<String> = endpoints.split(',').take(ENDPOINTS_MAX + 1).map(str::to_owned).collect();
        if endpoints.len() > ENDPOINTS_MAX || !endpoints.iter().all(|text| is_endpoint(text)) {
            return Err(JoinTokenError::Endpoints);
        }

        let fingerprint = fingerprint.parse::<Digest>().map_err(|_| JoinTokenError::Fingerprint)?;
        let is_alphanumeric = secret.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if !is_alphanumeric || !SECRET_CHARACTERS.contains(&secret.len()) {
            return Err(JoinTokenError::Secret);
        }

        Ok(Self { endpoints, fingerprint, secret: secret.to_owned() })
    }
}

/// The whole token, including the secret, for the client that requested it.
impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let endpoints = self.endpoints.join(",");
        write!(f, "{endpoints}/{}/{}", self.fingerprint, self.secret)
    }
}

fn is_endpoint(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else {
        return false;
    };
    let is_host = !host.is_empty() && is_alphanumeric_or(host, ".-_:[]");
    is_host && text.len() <= ENDPOINT_MAX_BYTES && port.parse::<u16>().is_ok_and(|port| port > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_token_round_trips_through_text() {
        let token = JoinToken {
            endpoints: vec!["10.0.0.1:4250".to_owned(), "[fd00::1]:4250".to_owned()],
            fingerprint: Digest::of(b"authority"),
            secret: "a1".repeat(16),
        };

        assert_eq!(token.to_string().parse(), Ok(token));
    }

    #[test]
    fn errors_name_the_invalid_part_without_revealing_it() {
        let good = format!("a:1/{}/{}", Digest::of(b"authority"), "s".repeat(32));
        assert!(good.parse::<JoinToken>().is_ok());

        for (text, error) in [
            ("a:1".to_owned(), JoinTokenError::Parts),
            (format!("{good}/"), JoinTokenError::Parts),
            (good.replace("a:1", "a"), JoinTokenError::Endpoints),
            (good.replace("a:1", "a:0"), JoinTokenError::Endpoints),
            (good.replace("a:1", "a:1,"), JoinTokenError::Endpoints),
            (good.replace("a:1", &"a:1,".repeat(20)), JoinTokenError::Endpoints),
            ("a:1/12/34".to_owned(), JoinTokenError::Fingerprint),
            (good[..good.len() - 1].to_owned(), JoinTokenError::Secret),
        ] {
            assert_eq!(text.parse::<JoinToken>(), Err(error), "{text}");
        }
    }
}
