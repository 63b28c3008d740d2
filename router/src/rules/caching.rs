//! Keeps a response out of shared caches. The application does not know that the router has restricted access, or has
//! added a cookie.

use http::header::CACHE_CONTROL;
use http::{HeaderMap, HeaderValue};

/// The headers that CDNs and nginx prefer to `Cache-Control`.
const PROXY_HEADERS: [&str; 4] =
    ["cdn-cache-control", "cloudflare-cdn-cache-control", "surrogate-control", "x-accel-expires"];

/// Removes what allows shared caches to store a response. Browsers cache the response as before.
pub(crate) fn make_private(response: &mut HeaderMap) {
    for name in PROXY_HEADERS {
        response.remove(name);
    }

    let is_kept = |directive: &&str| {
        let name = directive.split('=').next().unwrap_or_default();
        !["public", "private", "s-maxage"].iter().any(|replaced| replaced.eq_ignore_ascii_case(name))
    };
    let directives = response
        .get_all(CACHE_CONTROL)
        .iter()
        .filter_map(|line| line.to_str().ok())
        .flat_map(|line| line.split(','))
        .map(str::trim)
        .filter(is_kept);
    let line = Vec::from_iter(std::iter::once("private").chain(directives)).join(", ");
    response.insert(CACHE_CONTROL, HeaderValue::try_from(line).expect("joining valid values gives a valid value"));
}
