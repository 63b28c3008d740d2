//! Parses single values as people type them, in flags, variables and `paasmaker.yml` alike.
//!
//! Errors say what was found and what is allowed, in the user's words.

use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::builder::{PathBufValueParser, TypedValueParser};
use common::id::{HostPattern, InstanceId, JobId, NodeId, NumberError, RunId, VersionNumber};
use common::node::Role;
use common::time::Span;

/// Parses a port number.
pub fn port(text: &str) -> Result<u16, String> {
    text.trim().parse().map_err(|_| format!("`{text}` is not a port number (0 to 65535)"))
}

pub(crate) fn count(text: &str) -> Result<u32, String> {
    text.trim().parse().map_err(|_| format!("`{text}` is not a whole number, such as 20"))
}

/// An IP address; IPv6 may be in brackets.
pub fn address(text: &str) -> Result<IpAddr, String> {
    let bare = text.trim().trim_start_matches('[').trim_end_matches(']');
    bare.parse().map_err(|_| format!("`{text}` is not an IP address, such as 10.0.0.1 or fd00::1"))
}

/// A hostname or wildcard as it is typed or copied: with a scheme, capitals, a final dot, or letters beyond ASCII.
pub(crate) fn hostname(text: &str) -> Result<HostPattern, String> {
    node::hostname::read(text)
        .ok_or_else(|| format!("`{text}` is not a hostname, such as example.com or *.example.com"))
}

/// Yes or no, in any of the usual words.
pub fn boolean(text: &str) -> Result<bool, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(format!("`{text}` is neither true nor false")),
    }
}

/// A release as `r3`, or `3`.
pub(crate) fn release(text: &str) -> Result<VersionNumber, NumberError> {
    parse_prefixed(text, &["r", "R", "v", "V", "version:"])
}

/// A job as `7`, or `job:7`.
pub(crate) fn job(text: &str) -> Result<JobId, NumberError> {
    parse_prefixed(text, &["job:"])
}

/// An instance as `12`, or `instance:12`.
pub(crate) fn instance(text: &str) -> Result<InstanceId, NumberError> {
    parse_prefixed(text, &["instance:"])
}

/// A run of a cron as `5`, or `run:5`.
pub(crate) fn run(text: &str) -> Result<RunId, NumberError> {
    parse_prefixed(text, &["run:"])
}

/// A number, with or without the prefix that other commands and messages give it.
fn parse_prefixed<T: FromStr<Err = NumberError>>(text: &str, prefixes: &[&str]) -> Result<T, NumberError> {
    let text = text.trim();
    if let Some(number) = prefixes.iter().find_map(|prefix| text.strip_prefix(prefix)?.parse().ok()) {
        return Ok(number);
    }
    // The error quotes the whole input.
    text.parse()
}

/// A node as people type it: its number or its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NodeArgument {
    /// `4`, or `node:4`.
    Number(NodeId),
    /// Anything else.
    Name(String),
}

pub(crate) fn node(text: &str) -> Result<NodeArgument, String> {
    match parse_prefixed(text, &["node:"]) {
        Ok(number) => Ok(NodeArgument::Number(number)),
        Err(_) if text.trim().is_empty() => Err("expected the number or name of a node".to_owned()),
        Err(_) => Ok(NodeArgument::Name(text.trim().to_owned())),
    }
}

/// The path that means standard input or output.
pub const STANDARD_STREAM: &str = "-";

/// A file or directory. Expands `~/`: a shell leaves it alone in `--data-dir=~/pm`, and `paasmaker.yml` has no shell.
pub fn path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| expand_tilde(path, std::env::var_os("HOME").map(PathBuf::from)))
}

fn expand_tilde(path: PathBuf, home: Option<PathBuf>) -> Result<PathBuf, String> {
    let Some(first) = path.iter().next().and_then(|first| first.to_str()) else {
        return Ok(path);
    };
    if !first.starts_with('~') {
        return Ok(path);
    }

    let whole_path = path.display();
    let home = home.filter(|home| home.is_absolute());
    match (first, home) {
        ("~", Some(home)) => Ok(home.join(path.iter().skip(1).collect::<PathBuf>())),
        ("~", None) => Err(format!(
            "cannot resolve `~`, because the variable HOME does not name your home directory: \
             write {whole_path} as a path that starts with `/`"
        )),
        _ => Err(format!(
            "`{first}` could be the home directory of another user: \
             write {whole_path} as a path that starts with `/`, or ./{whole_path} for a directory with that name"
        )),
    }
}

/// Parses the role of a node.
pub fn role(text: &str) -> Result<Role, String> {
    match text.trim() {
        "pacemaker" => Ok(Role::Pacemaker),
        "heart" => Ok(Role::Heart),
        "router" => Ok(Role::Router),
        other => Err(format!("`{other}` is not a role: the roles are pacemaker, heart and router")),
    }
}

/// A duration, written `30s`, `5m`, `1h` or `7d`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time(pub Span);

impl FromStr for Time {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let not_a_duration = || format!("`{text}` is not a duration, such as 30s, 5m, 1h or 7d");
        let unit = text.chars().next_back().ok_or_else(not_a_duration)?;
        let unit_seconds: u64 = match unit {
            's' => 1,
            'm' => 60,
            'h' => 3600,
            'd' => 24 * 3600,
            _ => return Err(not_a_duration()),
        };

        let count: u64 = text[..text.len() - 1].parse().map_err(|_| not_a_duration())?;
        let seconds = count
            .checked_mul(unit_seconds)
            .filter(|seconds| *seconds > 0 && *seconds <= DURATION_MAX.as_secs())
            .ok_or_else(|| format!("`{text}` is not between 1s and 3650d"))?;
        Ok(Self(Span::seconds(seconds)))
    }
}

/// Ten years: nothing here needs to last longer, and sums with it fit everywhere.
const DURATION_MAX: Duration = Duration::from_secs(3650 * 24 * 3600);

/// Reads `KEY=VALUE`.
pub(crate) fn pair(text: &str) -> Result<(String, String), String> {
    text.split_once('=')
        .filter(|(key, _)| !key.is_empty())
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .ok_or_else(|| format!("`{text}` is not a pair such as KEY=VALUE"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_hostnames_and_urls_are_normalized() {
        for (text, name) in [
            ("example.com", "example.com"),
            (" Example.COM. ", "example.com"),
            ("https://Shop.example.com/cart?id=1", "shop.example.com"),
            ("example.com:8080", "example.com"),
            ("*.Example.com", "*.example.com"),
            ("bücher.example", "xn--bcher-kva.example"),
        ] {
            assert_eq!(hostname(text).unwrap().as_str(), name, "{text}");
        }
        for bad in ["", "*", "*.", "a b", "10.0.0.1", "[::1]", "a..b"] {
            assert!(hostname(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn ids_are_accepted_in_the_form_that_messages_print() {
        assert_eq!(release("v3"), Ok(VersionNumber(3)));
        assert_eq!(release("3"), Ok(VersionNumber(3)));
        assert_eq!(job("job:7"), Ok(JobId(7)));
        assert_eq!(instance("instance:12"), Ok(InstanceId(12)));
        assert_eq!(run("run:5"), Ok(RunId(5)));
        assert_eq!(node("node:4"), Ok(NodeArgument::Number(NodeId(4))));
        assert_eq!(node("web-1"), Ok(NodeArgument::Name("web-1".to_owned())));

        for bad in ["latest", "job:x", "v", "instance:7"] {
            let error = job(bad).unwrap_err();
            assert_eq!(error.found, bad);
        }
    }

    #[test]
    fn errors_quote_the_value_and_explain_what_is_allowed() {
        assert_eq!(port("4253"), Ok(4253));
        assert_eq!(address("[fd00::1]"), Ok("fd00::1".parse().unwrap()));
        assert_eq!(boolean("Yes"), Ok(true));
        for refused in [
            port("eighty").unwrap_err(),
            port("70000").unwrap_err(),
            count("-1").unwrap_err(),
            address("10.0.0").unwrap_err(),
            boolean("maybe").unwrap_err(),
        ] {
            assert!(refused.starts_with('`'), "{refused}");
            assert!(!refused.contains("invalid"), "{refused}");
        }
    }

    #[test]
    fn a_tilde_is_the_home_directory_and_never_a_name() {
        let home = || Some(PathBuf::from("/home/a"));
        let expand = |path: &str| expand_tilde(PathBuf::from(path), home());

        assert_eq!(expand("~/pm"), Ok(PathBuf::from("/home/a/pm")));
        assert_eq!(expand("~"), Ok(PathBuf::from("/home/a")));
        for plain in ["/srv/~", "./~/pm", "data", "a~"] {
            assert_eq!(expand(plain), Ok(PathBuf::from(plain)));
        }
        assert!(expand("~root/pm").unwrap_err().contains("starts with `/`"));
        assert!(expand_tilde(PathBuf::from("~/pm"), None).unwrap_err().contains("HOME"));
    }

    #[test]
    fn times_have_a_unit() {
        assert_eq!("90s".parse(), Ok(Time(Span::seconds(90))));
        assert_eq!("7d".parse(), Ok(Time(Span::seconds(7 * 24 * 3600))));
        for bad in ["", "5", "h", "-1s", "1.5h", "0s", "99999999d", "5é"] {
            assert!(bad.parse::<Time>().is_err(), "{bad}");
        }
    }
}
