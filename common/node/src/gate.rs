//! Protects a role's own routes in a node's API: they are open to pacemakers, which present a certificate, and to
//! holders of a token whose hash is known. Other nodes have no access, because the output of an application is
//! confidential.

use std::sync::Arc;

use common::digest::Digest;
use reqwest::header::{AUTHORIZATION, HeaderMap};

use crate::tls::{PeerIdentity, wall_clock};

/// The access rule; clones share it.
#[derive(Clone, Debug)]
pub struct Gate {
    token_hashes: Arc<[String]>,
}

impl Gate {
    /// Accepts tokens with one of these SHA-256 hashes, in hexadecimal. Without a hash, only pacemakers have access.
    pub fn new(token_hashes: Vec<String>) -> Self {
        Self { token_hashes: token_hashes.into() }
    }

    /// True if a request is allowed; `peer` is the identity in its certificate.
    pub fn admits(&self, peer: Option<&PeerIdentity>, headers: &HeaderMap) -> bool {
        peer.is_some_and(|peer| peer.is_pacemaker_at(wall_clock())) || self.has_valid_token(headers)
    }

    /// Comparing hashes instead of tokens makes timing attacks useless.
    fn has_valid_token(&self, headers: &HeaderMap) -> bool {
        headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer ")).is_some_and(|token| {
            let hash = Digest::of(token.as_bytes());
            self.token_hashes.iter().any(|known_hash| known_hash == hash.as_str())
        })
    }
}

#[cfg(test)]
mod tests {
    use common::id::NodeId;
    use common::node::Role;
    use common::time::{Span, Timestamp};
    use reqwest::header::HeaderValue;

    use super::*;

    fn peer(role: Role, expires: Timestamp) -> PeerIdentity {
        PeerIdentity { cluster: "c1".to_owned(), node: NodeId(1), roles: [role].into(), expires }
    }

    #[test]
    fn only_pacemakers_and_known_tokens_are_admitted() {
        let gate = Gate::new(vec![Digest::of(b"known").to_string()]);
        let no_headers = HeaderMap::new();
        let with_bearer = |text: &str| {
            let value = HeaderValue::from_str(text).unwrap();
            HeaderMap::from_iter([(AUTHORIZATION, value)])
        };
        let later = wall_clock().after(Span::seconds(60));

        assert!(gate.admits(Some(&peer(Role::Pacemaker, later)), &no_headers));
        assert!(gate.admits(None, &with_bearer("Bearer known")));
        assert!(gate.admits(Some(&peer(Role::Heart, later)), &with_bearer("Bearer known")));

        assert!(!gate.admits(None, &no_headers));
        assert!(!gate.admits(Some(&peer(Role::Heart, later)), &no_headers));
        assert!(!gate.admits(Some(&peer(Role::Pacemaker, Timestamp(1))), &no_headers));
        for text in ["Bearer unknown", "Bearer ", "bearer known", "known", "Basic known"] {
            assert!(!gate.admits(None, &with_bearer(text)), "{text}");
        }
        assert!(!Gate::new(Vec::new()).admits(None, &with_bearer("Bearer ")));
    }
}
