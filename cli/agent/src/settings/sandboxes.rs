//! The text forms of settings for sandboxes.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;

use common::application::Limits;
use common::manifest::quantity::{self, PIDS_MAX};
use derive_more::Display;
use serde::{Deserialize, Serialize};

/// An inclusive range of user IDs, written `FIRST-LAST`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(try_from = "String", into = "String")]
#[display("{}-{}", self.0.start(), self.0.end())]
pub struct UserRange(pub RangeInclusive<u32>);

impl FromStr for UserRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        /// Lower IDs belong to the machine's users and services.
        const MIN: u32 = 1000;
        let users = text.split_once('-').and_then(|(first, last)| {
            let first = first.trim().parse().ok()?;
            let last = last.trim().parse().ok()?;
            (first >= MIN && first < last && last < u32::MAX).then_some(first..=last)
        });
        users.map(Self).ok_or_else(|| {
            format!("`{text}` is not a range of user IDs of {MIN} or more, such as 1900000000-1999999999")
        })
    }
}

common::try_from_string!(UserRange);

impl From<UserRange> for String {
    fn from(range: UserRange) -> Self {
        range.to_string()
    }
}

/// A resource limit such as `memory=512M`, with the value written as in a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DefaultLimit(pub Limits, String);

impl FromStr for DefaultLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse_limit(text).map(|limits| Self(limits, text.to_owned())).ok_or_else(|| {
            format!("`{text}` is not a limit, such as memory=512M (from 1M to 16T), cpu=1.5, pids=256 or disk=2G")
        })
    }
}

/// The limits that have only the limit in `text`; none if the text is invalid.
fn parse_limit(text: &str) -> Option<Limits> {
    let (name, value) = text.split_once('=')?;
    let value = value.trim();

    let mut limits = Limits::default();
    match name.trim() {
        "memory" if quantity::is_memory(value) => limits.memory = Some(quantity::memory_bytes(value)?),
        "disk" if quantity::is_memory(value) => limits.disk = Some(quantity::memory_bytes(value)?),
        "cpu" if quantity::is_cpu(value) => limits.cpu_milli = quantity::cpu_milli(value),
        "pids" => limits.pids = Some(value.parse().ok().filter(|count| (1..=PIDS_MAX).contains(count))?),
        _ => return None,
    }
    Some(limits)
}

common::try_from_string!(DefaultLimit);

impl From<DefaultLimit> for String {
    fn from(limit: DefaultLimit) -> Self {
        limit.1
    }
}

/// A directory that applications can access, written `/path`, or `/path:ro` if it is read-only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct HostDirectory(pub heart::config::HostDirectory);

impl FromStr for HostDirectory {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let (path, is_writable) = match text.strip_suffix(":ro") {
            Some(path) => (path, false),
            None => (text, true),
        };
        let path = PathBuf::from(path);
        if !path.is_absolute() || path.components().count() < 2 {
            return Err(format!("`{text}` is not an absolute path, such as /srv/uploads or /srv/fonts:ro"));
        }
        Ok(Self(heart::config::HostDirectory { path, is_writable }))
    }
}

common::try_from_string!(HostDirectory);

impl From<HostDirectory> for String {
    fn from(HostDirectory(directory): HostDirectory) -> Self {
        let suffix = if directory.is_writable { "" } else { ":ro" };
        format!("{}{suffix}", directory.path.display())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sandbox_settings_round_trip_through_text() {
        for text in ["memory=512M", "cpu=0.5", "pids=10", "disk=2G"] {
            assert_eq!(String::from(text.parse::<DefaultLimit>().unwrap()), text);
        }
        for text in ["/srv/uploads", "/srv/fonts:ro"] {
            assert_eq!(String::from(text.parse::<HostDirectory>().unwrap()), text);
        }
        assert_eq!("1000-2000".parse::<UserRange>().unwrap().to_string(), "1000-2000");
    }

    #[test]
    fn invalid_sandbox_settings_are_refused() {
        for text in ["memory", "memory=5", "cpu=x", "pids=0", "time=5"] {
            assert!(text.parse::<DefaultLimit>().is_err(), "{text}");
        }
        for text in ["srv", "/", ""] {
            assert!(text.parse::<HostDirectory>().is_err(), "{text}");
        }
        for text in ["0-5", "2000-1000", "5"] {
            assert!(text.parse::<UserRange>().is_err(), "{text}");
        }
    }
}
