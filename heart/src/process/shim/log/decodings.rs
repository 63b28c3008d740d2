//! The ways to read output: as a terminal shows it, and with the escapes of JSON and URLs resolved.
//!
//! A secret may contain quotes, umlauts or slashes, which loggers escape, and a program may print a color code in the
//! middle of it. Each reading knows where its bytes are in the output.

use std::ops::Range;

use anstream::adapter::StripBytes;

/// How many levels of JSON within JSON to resolve, such as the body of a request in a structured log.
const JSON_DEPTH: usize = 2;

/// The output, read in one way.
#[derive(Debug, Default)]
pub(super) struct Decoding {
    pub(super) bytes: Vec<u8>,
    /// The offset in the output at which each of these bytes ends.
    ends: Vec<usize>,
    /// How much of the output has been read. An incomplete escape begins here.
    pub(super) read: usize,
}

/// Decodes the start of the input. Returns the number of bytes consumed, or `None` if the input is incomplete.
type Decode = fn(&[u8], &mut Vec<u8>) -> Option<usize>;

impl Decoding {
    /// All different readings of `output`.
    pub(super) fn all_of(output: &[u8]) -> Vec<Self> {
        let mut decodings = vec![Self::without_control_codes(output)];
        let decoders = std::iter::repeat_n((&b"\\"[..], unescape_json as Decode), JSON_DEPTH)
            .chain([(&b"%+"[..], unquote as Decode)]);
        for (marks, decode) in decoders {
            if let Some(decoded) = decodings.last().and_then(|last| last.decoded(marks, decode)) {
                decodings.push(decoded);
            }
        }
        decodings
    }

    /// The range in the output from which these bytes come.
    pub(super) fn origin(&self, bytes: Range<usize>) -> Range<usize> {
        self.start(bytes.start)..self.start(bytes.end)
    }

    /// The offset in the output at which a byte begins: right after the previous one.
    pub(super) fn start(&self, at: usize) -> usize {
        at.checked_sub(1).and_then(|previous| self.ends.get(previous)).copied().unwrap_or_default()
    }

    fn without_control_codes(output: &[u8]) -> Self {
        let is_code = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
        if !output.iter().any(is_code) {
            return Self { bytes: output.to_vec(), ends: (1..=output.len()).collect(), read: output.len() };
        }

        let mut decoding = Self::default();
        let mut stripper = StripBytes::new();
        for printed in stripper.strip_next(output) {
            // Both pointers are in the same output.
            let start = printed.as_ptr().addr() - output.as_ptr().addr();
            decoding.bytes.extend_from_slice(printed);
            decoding.ends.extend(start + 1..=start + printed.len());
        }

        // If a control code is incomplete, the letter `x` becomes part of it.
        let is_complete = stripper.strip_next(b"x").next().is_some();
        decoding.read = if is_complete { output.len() } else { decoding.start(decoding.bytes.len()) };
        decoding
    }

    /// This reading with its escapes resolved, which begin with `marks`; none if it has no escapes.
    fn decoded(&self, marks: &[u8], decode: Decode) -> Option<Self> {
        if !self.bytes.iter().any(|byte| marks.contains(byte)) {
            return None;
        }

        let mut next = Self { read: self.read, ..Self::default() };
        let mut at = 0;
        while at < self.bytes.len() {
            let Some(length) = decode(&self.bytes[at..], &mut next.bytes) else {
                next.read = self.start(at);
                break;
            };
            // If an escape gives several bytes, all of them end where it ends, so it is masked completely or not at
            // all.
            let end = self.start(at + length);
            next.ends.resize(next.bytes.len(), end);
            at += length;
        }

        let has_changed = next.read != self.read || next.bytes != self.bytes;
        has_changed.then_some(next)
    }
}

/// Parses exactly `count` hexadecimal digits.
fn parse_hexadecimal(digits: &[u8], count: usize) -> Result<u32, MissingDigits> {
    let digits = &digits[..digits.len().min(count)];
    let value = digits.iter().try_fold(0, |value, digit| Some(value * 16 + char::from(*digit).to_digit(16)?));
    match value {
        Some(value) if digits.len() == count => Ok(value),
        Some(_) => Err(MissingDigits::NotArrived),
        None => Err(MissingDigits::NotANumber),
    }
}

enum MissingDigits {
    /// The text ends before the last digit.
    NotArrived,
    /// A character is not a hexadecimal digit.
    NotANumber,
}

/// Resolves JSON: `\"`, `\/`, `\\`, and `\u00fc`, which occurs in pairs for characters such as emoji.
fn unescape_json(text: &[u8], output: &mut Vec<u8>) -> Option<usize> {
    let unit = |text: &[u8]| match text {
        [b'\\', b'u', digits @ ..] => parse_hexadecimal(digits, 4),
        [] | [b'\\'] => Err(MissingDigits::NotArrived),
        _ => Err(MissingDigits::NotANumber),
    };

    match (text, unit(text)) {
        (_, Ok(first)) => {
            let is_surrogate = (0xd800..0xdc00).contains(&first);
            let second = match unit(&text[6..]) {
                Err(MissingDigits::NotArrived) if is_surrogate => return None,
                Ok(second) if is_surrogate && (0xdc00..0xe000).contains(&second) => Some(second),
                _ => None,
            };
            let code = second.map_or(first, |second| 0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00));
            let letter = char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER);
            output.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
            Some(if second.is_some() { 12 } else { 6 })
        }
        ([b'\\', ..], Err(MissingDigits::NotArrived)) => None,
        ([b'\\', sign, ..], _) if sign.is_ascii_punctuation() => {
            output.push(*sign);
            Some(2)
        }
        _ => {
            output.extend(text.first());
            Some(1)
        }
    }
}

/// Resolves URLs and forms: `%2F` and `+`.
pub(super) fn unquote(text: &[u8], output: &mut Vec<u8>) -> Option<usize> {
    let (byte, length) = match text {
        [b'%', digits @ ..] => match parse_hexadecimal(digits, 2) {
            Ok(value) => (u8::try_from(value).unwrap_or_default(), 3),
            Err(MissingDigits::NotArrived) => return None,
            Err(MissingDigits::NotANumber) => (b'%', 1),
        },
        [b'+', ..] => (b' ', 1),
        [byte, ..] => (*byte, 1),
        [] => return None,
    };
    output.push(byte);
    Some(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decodings(output: &str) -> Vec<String> {
        Decoding::all_of(output.as_bytes())
            .iter()
            .map(|decoding| String::from_utf8_lossy(&decoding.bytes).into_owned())
            .collect()
    }

    #[test]
    fn escapes_produce_every_distinct_decoding() {
        assert_eq!(decodings("a b"), ["a b"]);
        assert_eq!(decodings("a\u{1b}[31mb"), ["ab"]);
        assert_eq!(decodings("%2fa%zz+"), ["%2fa%zz+", "/a%zz "]);
        assert_eq!(decodings(r#"\"\u00FC\/\ud83d\udd11\n"#), [r#"\"\u00FC\/\ud83d\udd11\n"#, "\"ü/🔑\\n"]);
        assert_eq!(decodings(r#"\\\""#), [r#"\\\""#, r#"\""#, "\""]);
    }

    #[test]
    fn incomplete_escape_is_not_consumed() {
        for output in ["a\u{1b}[3", "a\\", "a\\u00f", "a\\ud83d\\u", "a%2", "a%"] {
            let decodings = Decoding::all_of(output.as_bytes());
            assert_eq!(decodings.last().unwrap().read, 1, "{output:?}");
            assert_eq!(decodings.last().unwrap().bytes, b"a", "{output:?}");
        }
    }
}
