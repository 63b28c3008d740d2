//! Evaluates `RewriteCond`, the conditions of a rewrite rule.

use http::HeaderMap;

use super::{Pattern, Request};

/// One condition.
#[derive(Debug)]
pub(super) struct Condition {
    text: Vec<Part>,
    test: Test,
    /// True if either this condition or the next must be met.
    is_alternative: bool,
}

/// A part of the text to test.
#[derive(Debug)]
enum Part {
    Text(String),
    /// The match of this group in the rule's pattern.
    Group(usize),
    Variable(String),
}

#[derive(Debug)]
enum Test {
    Matches(Pattern),
    Equals {
        text: String,
        is_negated: bool,
    },
    IsFile {
        is_negated: bool,
    },
    IsDirectory {
        is_negated: bool,
    },
    /// Never true, because links are followed, and treated like their targets.
    IsLink {
        is_negated: bool,
    },
    /// Cannot be evaluated. It is considered met, so that it never makes a file public.
    Unknown,
}

/// Whether a request meets all conditions, or at least one of each group of alternatives.
pub(super) fn are_met(conditions: &[Condition], groups: &[String], request: &Request<'_>) -> bool {
    conditions
        .split_inclusive(|condition| !condition.is_alternative)
        .all(|alternatives| alternatives.iter().any(|condition| condition.is_met(groups, request)))
}

impl Condition {
    pub(super) fn of(text: &str, test: &str, flags: &[&str]) -> Self {
        let parts = parts(text);
        let is_supported = parts.as_ref().is_some_and(|parts| {
            parts.iter().all(|part| match part {
                Part::Variable(name) => is_variable(name),
                Part::Text(_) | Part::Group(_) => true,
            })
        });

        Self {
            text: parts.unwrap_or_default(),
            test: if is_supported { Test::of(test, flags) } else { Test::Unknown },
            is_alternative: flags.iter().any(|flag| matches!(*flag, "or" | "ornext")),
        }
    }

    pub(super) fn is_unknown(&self) -> bool {
        matches!(self.test, Test::Unknown)
    }

    fn is_met(&self, groups: &[String], request: &Request<'_>) -> bool {
        let text: String = self
            .text
            .iter()
            .map(|part| match part {
                Part::Text(text) => text.clone(),
                Part::Group(number) => groups.get(*number).cloned().unwrap_or_default(),
                Part::Variable(name) => variable(name, request),
            })
            .collect();

        let is_file = || (request.is_file)(text.trim_start_matches('/'));
        match &self.test {
            Test::Matches(pattern) => pattern.find(&text).is_some(),
            Test::Equals { text: other, is_negated } => (text == *other) != *is_negated,
            Test::IsFile { is_negated } => (is_file() == Some(true)) != *is_negated,
            Test::IsDirectory { is_negated } => (is_file() == Some(false)) != *is_negated,
            Test::IsLink { is_negated } => *is_negated,
            Test::Unknown => true,
        }
    }
}

impl Test {
    fn of(text: &str, flags: &[&str]) -> Self {
        let (plain, is_negated) = match text.strip_prefix('!') {
            Some(plain) => (plain, true),
            None => (text, false),
        };
        match plain {
            "-f" | "-s" | "-F" => Self::IsFile { is_negated },
            "-d" => Self::IsDirectory { is_negated },
            "-l" | "-L" | "-h" => Self::IsLink { is_negated },
            _ if plain.starts_with(['-', '<', '>']) => Self::Unknown,
            _ => match plain.strip_prefix('=') {
                Some(text) => Self::Equals { text: text.trim_matches('"').to_owned(), is_negated },
                None => Pattern::of(text, flags).map_or(Self::Unknown, Self::Matches),
            },
        }
    }
}

/// Splits a string such as `%{REQUEST_URI}::$1`. Returns `None` if it references the previous condition.
fn parts(text: &str) -> Option<Vec<Part>> {
    let mut parts = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let next = rest.find(['%', '$']).unwrap_or(rest.len());
        let (before, after) = rest.split_at(next);
        parts.push(Part::Text(before.to_owned()));

        let mut characters = after.chars();
        rest = match (characters.next(), characters.next()) {
            (Some('%'), Some('{')) => {
                let (name, after) = after.split_at(2).1.split_once('}')?;
                parts.push(Part::Variable(name.to_ascii_uppercase()));
                after
            }
            (Some('$'), Some(digit)) if digit.is_ascii_digit() => {
                parts.push(Part::Group(digit.to_digit(10)? as usize));
                after.split_at(2).1
            }
            (Some('%'), Some(digit)) if digit.is_ascii_digit() => return None,
            (Some(sign), _) => {
                parts.push(Part::Text(sign.to_string()));
                after.split_at(1).1
            }
            (None, _) => "",
        };
    }
    Some(parts)
}

fn is_variable(name: &str) -> bool {
    const PLAIN: [&str; 14] = [
        "REQUEST_URI",
        "REQUEST_FILENAME",
        "SCRIPT_FILENAME",
        "DOCUMENT_ROOT",
        "QUERY_STRING",
        "REQUEST_METHOD",
        "REQUEST_SCHEME",
        "HTTPS",
        "SERVER_NAME",
        "SERVER_PORT",
        "REMOTE_ADDR",
        "REMOTE_HOST",
        "REMOTE_USER",
        "THE_REQUEST",
    ];
    let prefixes = ["HTTP_", "HTTP:", "ENV:"];
    PLAIN.contains(&name) || prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// The value of a variable for which [`is_variable`] is true.
fn variable(name: &str, request: &Request<'_>) -> String {
    let visitor = request.visitor;
    let header = |name: &str| header(visitor.headers, name);
    let is_https = header("x-forwarded-proto") == "https";
    match name {
        "REQUEST_URI" => request.uri.to_owned(),
        // Paths start at the document root, as if it were the root of the file system.
        "REQUEST_FILENAME" | "SCRIPT_FILENAME" => format!("/{}", request.path),
        "QUERY_STRING" => visitor.uri.query().unwrap_or_default().to_owned(),
        "REQUEST_METHOD" => visitor.method.to_string(),
        "REQUEST_SCHEME" => if is_https { "https" } else { "http" }.to_owned(),
        "HTTPS" => if is_https { "on" } else { "off" }.to_owned(),
        "SERVER_NAME" => header("host"),
        "SERVER_PORT" => header("x-forwarded-port"),
        "REMOTE_ADDR" => visitor.address.to_canonical().to_string(),
        "THE_REQUEST" => format!("{} {} HTTP/1.1", visitor.method, visitor.uri),
        _ => match name.get(..5) {
            Some("HTTP_") => header(&name.split_at(5).1.replace('_', "-")),
            Some("HTTP:") => header(name.split_at(5).1),
            _ => String::new(),
        },
    }
}

fn header(headers: &HeaderMap, name: &str) -> String {
    headers
        .get(name.to_ascii_lowercase())
        .map_or_else(String::new, |value| String::from_utf8_lossy(value.as_bytes()).into_owned())
}
