//! The sender of a request, according to the router.

use std::net::IpAddr;

use common::network::{VISITOR_HEADER, forwarded_address};
use http::header::CONNECTION;
use http::{HeaderMap, Method, Request, Uri};

use super::path::RequestPath;

/// The address of a request's sender, and the request without its body.
#[derive(Clone, Copy, Debug)]
pub(super) struct Visitor<'a> {
    pub(super) address: IpAddr,
    pub(super) method: &'a Method,
    pub(super) uri: &'a Uri,
    pub(super) headers: &'a HeaderMap,
}

impl<'a> Visitor<'a> {
    /// The sender of a request that arrived from `client`, which is usually a router.
    pub(super) fn of<Body>(request: &'a Request<Body>, client: IpAddr) -> Self {
        Self {
            address: forwarded_for(request.headers()).unwrap_or(client),
            method: request.method(),
            uri: request.uri(),
            headers: request.headers(),
        }
    }

    /// The decoded path of the request.
    pub(super) fn path(&self) -> String {
        let raw = self.uri.path();
        let Some(path) = RequestPath::parse(raw) else {
            return raw.to_owned();
        };
        let end = if path.is_directory && !path.names.is_empty() { "/" } else { "" };
        format!("/{}{end}", path.names.join("/"))
    }
}

/// The router appends an address behind a proxy only if it trusts the proxy. The last address is then the proxy's, and
/// the address before it is the visitor's, unless the router names another address in `VISITOR_HEADER`.
fn forwarded_for(headers: &HeaderMap) -> Option<IpAddr> {
    if headers.get(CONNECTION).is_some_and(|names| names == VISITOR_HEADER) {
        return forwarded_address(headers.get(VISITOR_HEADER)?.to_str().ok()?);
    }

    let list = headers.get("x-forwarded-for")?.to_str().ok()?;
    let mut addresses = list.rsplit(',').map(str::trim);
    let last = addresses.next();
    forwarded_address(addresses.next().or(last)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_address_comes_from_the_nearest_trusted_proxy() {
        let visitor = |list: &str| {
            let mut headers = HeaderMap::new();
            headers.insert("x-forwarded-for", list.parse().unwrap());
            forwarded_for(&headers).unwrap().to_string()
        };

        assert_eq!(visitor("192.0.2.1"), "192.0.2.1");
        assert_eq!(visitor("203.0.113.9, 192.0.2.1, 10.0.0.1"), "192.0.2.1");
    }

    #[test]
    fn only_the_router_can_set_the_client_address() {
        let mut headers = HeaderMap::new();
        headers.insert("x-forwarded-for", "192.0.2.7, 10.0.0.1, 10.0.0.2".parse().unwrap());
        headers.insert(VISITOR_HEADER, "192.0.2.7".parse().unwrap());
        assert_eq!(forwarded_for(&headers).unwrap().to_string(), "10.0.0.1");

        headers.insert(CONNECTION, VISITOR_HEADER.parse().unwrap());

        assert_eq!(forwarded_for(&headers).unwrap().to_string(), "192.0.2.7");
    }
}
