//! The paths of URLs: their encoding, and patterns that match them.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The characters that RFC 3986 does not allow in a segment of a path.
#[rustfmt::skip]
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b':').remove(b'@')
    .remove(b'!').remove(b'$').remove(b'&').remove(b'\'').remove(b'(').remove(b')')
    .remove(b'*').remove(b'+').remove(b',').remove(b';').remove(b'=');

/// Encodes a name for a URL.
pub fn encode(name: &str) -> String {
    utf8_percent_encode(name, ENCODED).to_string()
}

/// Encodes a value for the query of a URL, in which `&` and `+` have a meaning.
pub fn encode_query_value(value: &str) -> String {
    encode(value).replace('&', "%26").replace('+', "%2B")
}

/// Decodes a name of a URL; none if it is malformed or not UTF-8.
pub fn decode(part: &str) -> Option<String> {
    // The library keeps a `%` that is not followed by two digits.
    let begins_with_digits = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !part.split('%').skip(1).all(begins_with_digits) {
        return None;
    }

    Some(percent_decode_str(part).decode_utf8().ok()?.into_owned())
}

/// The names between the slashes of a path, decoded where that is possible.
pub fn names(path: &str) -> Vec<String> {
    path.split('/')
        .filter(|part| !part.is_empty())
        .map(|part| decode(part).unwrap_or_else(|| part.to_owned()))
        .collect()
}

/// True if no server could resolve a path to somewhere above its beginning, even by decoding twice or normalizing
/// Unicode.
pub fn is_unambiguous(path: &str) -> bool {
    let is_plain = |character: char| matches!(character, ' '..='~') && !"%\\;".contains(character);
    decode(path).is_some_and(|path| path.chars().all(is_plain) && !path.contains(".."))
}

/// A path in which `:name` matches any name, `*` matches the rest, and `*.js` matches any path with this ending.
#[derive(Debug)]
pub struct PathPattern(Vec<String>);

impl PathPattern {
    /// Parses a pattern.
    pub fn of(path: &str) -> Self {
        Self(names(path))
    }

    /// The values of the variable parts for a path, encoded as in URLs; none if it does not match.
    pub fn find(&self, names: &[String]) -> Option<Vec<(String, String)>> {
        let mut values = Vec::new();

        for (index, part) in self.0.iter().enumerate() {
            if part == "*" {
                let rest = names.get(index..)?.iter().map(|name| encode(name));
                values.push(("splat".to_owned(), rest.collect::<Vec<_>>().join("/")));
                return Some(values);
            }

            if let Some((start, end)) = part.split_once('*') {
                let rest = names.get(index..)?.join("/");
                let middle = rest.strip_prefix(start)?.strip_suffix(end)?.split('/').map(encode);
                values.push(("splat".to_owned(), middle.collect::<Vec<_>>().join("/")));
                return Some(values);
            }

            let name = names.get(index)?;
            match part.strip_prefix(':') {
                Some(variable) => values.push((variable.to_owned(), encode(name))),
                None if part == name => {}
                None => return None,
            }
        }

        (names.len() == self.0.len()).then_some(values)
    }
}
