//! The paths of URLs: their encoding, and patterns that match them.

/// Encodes a name for a URL.
pub fn encode(name: &str) -> String {
    let mut encoded = String::new();
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    encoded
}

/// Decodes a name of a URL; none if it is malformed or not UTF-8.
pub fn decode(part: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(part.len());
    let mut rest = part.bytes();

    while let Some(byte) = rest.next() {
        if byte == b'%' {
            let high = char::from(rest.next()?).to_digit(16)?;
            let low = char::from(rest.next()?).to_digit(16)?;
            bytes.push(u8::try_from(high << 4 | low).ok()?);
        } else {
            bytes.push(byte);
        }
    }

    String::from_utf8(bytes).ok()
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
