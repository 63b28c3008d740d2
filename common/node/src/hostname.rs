//! Parses hostnames as users type or copy them.

use std::net::IpAddr;

use common::id::HostPattern;
use reqwest::Url;

/// A hostname or wildcard. The text may have a scheme, capital letters, a trailing dot, or non-ASCII letters.
pub fn read(text: &str) -> Option<HostPattern> {
    let text = text.trim();
    let wildcard = text.strip_prefix("*.");
    let bare = wildcard.unwrap_or(text);
    let url = match bare.contains("://") {
        true => Url::parse(bare),
        false => Url::parse(&format!("http://{bare}")),
    };
    let url = url.ok()?;
    let host = url.host_str()?.trim_end_matches('.');
    let name = match wildcard {
        Some(_) => HostPattern::parse(&format!("*.{host}")),
        None => HostPattern::parse(host),
    };
    name.ok().filter(|name| name.as_str().parse::<IpAddr>().is_err())
}
