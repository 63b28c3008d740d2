//! The address of a visitor who comes through a router. The router's node states the address, and proves that it is a
//! node. Other senders are not believed.
//!
//! The proof is not the node's certificate, which would give the request the node's rights, but a key that only nodes
//! can get.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use common::api::VISITOR;
use common::api::nodes::ApiProxyKey;
use common::digest::Digest;
use common::secret::Secret;
use http::{HeaderMap, HeaderValue};

use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::Call;
use crate::http::error::{ApiResult, Failure};

/// The headers in which routers describe a visitor's request.
const FORWARDED_HEADERS: [&str; 4] = ["x-forwarded-for", "x-forwarded-host", "x-forwarded-port", "x-forwarded-proto"];

/// Gives the request the visitor's address, or removes forged headers.
pub(crate) async fn middleware(State(api): State<Arc<Api>>, mut request: Request, next: Next) -> Response {
    let header = request.headers_mut().remove(VISITOR);
    let has_header = header.is_some();
    let visitor = header.and_then(|header| verified_ip(&header, &key(&api)));

    match visitor {
        Some(address) => {
            // The port does not matter.
            let sender = ConnectInfo(SocketAddr::new(address, 0));
            request.extensions_mut().insert(sender);
        }
        None => {
            for name in FORWARDED_HEADERS {
                request.headers_mut().remove(name);
            }
            if has_header {
                // With an unknown protocol, the console does not let anyone type a password.
                let unknown = HeaderValue::from_static("unknown");
                request.headers_mut().insert("x-forwarded-proto", unknown);
            }
        }
    }

    next.run(request).await
}

/// True for a request that came through a router.
pub(crate) fn is_proxied(headers: &HeaderMap) -> bool {
    headers.contains_key("x-forwarded-host")
}

/// Gives a node the key with which it proves that it is a node.
pub(crate) async fn proxy_key(api: Arc<Api>, call: Call) -> ApiResult<ApiProxyKey> {
    match call.caller {
        Caller::Node(_) | Caller::AnyNode => Ok(ApiProxyKey { key: key(&api) }),
        // With the key, an administrator could claim any address.
        Caller::User(_) | Caller::Nobody => Err(Failure::bad_request("node_needed", "Only nodes can get this key.")),
    }
}

fn key(api: &Api) -> Secret {
    api.context.sealer.password("the doors at routers")
}

/// The address in a header that has the key. Digests are compared, so that the duration reveals nothing.
fn verified_ip(header: &HeaderValue, key: &Secret) -> Option<IpAddr> {
    let (address, secret) = header.to_str().ok()?.split_once(' ')?;
    let has_key = Digest::of(secret.as_bytes()) == Digest::of(key.reveal().as_bytes());
    if !has_key {
        return None;
    }
    address.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_client_address_is_trusted_only_with_the_right_key() {
        let key = Secret::new("key".to_owned());
        for (header, visitor) in [
            ("192.0.2.7 key", Some("192.0.2.7")),
            ("2001:db8::7 key", Some("2001:db8::7")),
            ("192.0.2.7 other", None),
            ("192.0.2.7 ", None),
            ("192.0.2.7", None),
            ("somebody key", None),
        ] {
            let verified = verified_ip(&HeaderValue::from_static(header), &key);
            assert_eq!(verified, visitor.map(|address| address.parse().unwrap()), "{header}");
        }
    }
}
