//! Parses hostnames as users type or copy them.

use std::net::IpAddr;

use common::id::HostPattern;
use reqwest::Url;

/// A hostname or wildcard. The text may have a scheme, capital letters, a trailing dot, or non-ASCII letters.
pub fn read(text: &str) -> Option<HostPattern> {
    let text = text.trim();
    let wildcard_base = text.strip_prefix("*.");
    let bare = wildcard_base.unwrap_or(text);
    let url = if bare.contains("://") { Url::parse(bare) } else { Url::parse(&format!("http://{bare}")) };
    let url = url.ok()?;

    let host = url.host_str()?.trim_end_matches('.');
    let name =
        if wildcard_base.is_some() { HostPattern::parse(&format!("*.{host}")) } else { HostPattern::parse(host) };
    name.ok().filter(|name| name.as_str().parse::<IpAddr>().is_err())
}
