//! Redirects of whole domains, and those in the manifest.

use common::rules::redirect::{Redirect, with_prefix, with_query};
use common::url_path::names;
use http::{Method, StatusCode, Uri};

/// The status of a permanent redirect that keeps the method and the body.
pub(crate) fn permanent(method: &Method) -> StatusCode {
    match *method {
        Method::GET | Method::HEAD => StatusCode::MOVED_PERMANENTLY,
        _ => StatusCode::PERMANENT_REDIRECT,
    }
}

/// Longer paths match no redirect, because each line may have to read the whole path.
const PATH_MAX_BYTES: usize = 4096;

/// The status and the target of the first line that matches a URL, for a type that is mounted at `prefix`.
pub(crate) fn find(redirects: &[Redirect], uri: &Uri, prefix: &str) -> Option<(StatusCode, String)> {
    if redirects.is_empty() || uri.path().len() > PATH_MAX_BYTES {
        return None;
    }

    let names = names(uri.path().strip_prefix(prefix)?);
    let (redirect, mut target) = redirects.iter().find_map(|line| Some((line, line.target(&names)?)))?;
    if redirect.ends_with_splat() && uri.path().ends_with('/') && !target.ends_with('/') {
        target.push('/');
    }
    Some((StatusCode::from_u16(redirect.status).ok()?, with_query(&with_prefix(prefix, &target), uri.query())))
}
