//! Decodes text files that people have saved.
//!
//! Editors save UTF-8 with and without a byte-order mark, UTF-16 in both byte orders, and lines that end in LF, CRLF
//! or CR. All of these are supported. Text in an older code page is refused with the line concerned, because a wrong
//! guess would deploy wrong characters.

use std::borrow::Borrow;
use std::str::from_utf8;

/// The bytes are not text. Includes the position to correct.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct EncodingError {
    /// The line, from 1.
    pub line: u32,
    /// The column in characters, from 1.
    pub column: u32,
    /// What was found there, and what to do.
    pub message: String,
    /// The text as far as it can be decoded, to show the line.
    pub readable: String,
}

/// The byte-order mark, which is not part of the text.
const BOM: char = '\u{feff}';

const CODE_PAGE: &str = "this line has a character that is not valid UTF-8, probably from an older code page \
     (Latin-1, Windows-1252); save the file as UTF-8";
const ZERO_BYTE: &str = "this is not text: it has a zero byte; save the file as UTF-8";
const BROKEN_UTF_16: &str = "this is UTF-16 with an incomplete character on this line; save the file as UTF-8";

/// Decodes a file, and converts its line endings to `\n`.
///
/// # Errors
/// The first line that cannot be decoded.
pub fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf_16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf_16(rest, u16::from_be_bytes)?,
        // Without a byte-order mark, the zero next to the first letter reveals the byte order.
        [1..=u8::MAX, 0, 1..=u8::MAX, ..] => utf_16(bytes, u16::from_le_bytes)?,
        [0, 1..=u8::MAX, 0, ..] => utf_16(bytes, u16::from_be_bytes)?,
        _ => match from_utf8(bytes) {
            Ok(text) => text.to_owned(),
            Err(error) => {
                let (before, _) = bytes.split_at(error.valid_up_to());
                let readable = String::from_utf8_lossy(bytes);
                return Err(encoding_error(&String::from_utf8_lossy(before), CODE_PAGE, &readable));
            }
        },
    };

    let text = unix_lines(text.trim_start_matches(BOM));
    match text.split_once('\0') {
        Some((before, _)) => Err(encoding_error(before, ZERO_BYTE, &text)),
        None => Ok(text),
    }
}

fn utf_16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (pairs, rest) = bytes.as_chunks();
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    if let Ok(text) = String::from_utf16(&units)
        && rest.is_empty()
    {
        return Ok(text);
    }

    let valid = char::decode_utf16(units.iter().copied()).map_while(Result::ok);
    let readable = String::from_utf16_lossy(&units);
    Err(encoding_error(&valid.collect::<String>(), BROKEN_UTF_16, &readable))
}

/// The fault at the end of the text `before`.
fn encoding_error(before: &str, message: &str, readable: &str) -> EncodingError {
    let before = unix_lines(before.trim_start_matches(BOM));
    let last_line = before.rsplit('\n').next().unwrap_or_default();
    let position = |count: usize| u32::try_from(count.saturating_add(1)).unwrap_or(u32::MAX);

    EncodingError {
        line: position(before.matches('\n').count()),
        column: position(last_line.chars().count()),
        message: message.to_owned(),
        readable: unix_lines(readable.trim_start_matches(BOM)),
    }
}

fn unix_lines(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// True if `text` has only ASCII letters, digits and characters of `others`. An empty text passes.
pub fn is_alphanumeric_or(text: &str, others: &str) -> bool {
    text.chars().all(|character| character.is_ascii_alphanumeric() || others.contains(character))
}

/// Quotes `word` for a shell, if necessary.
pub fn shell_word(word: &str) -> String {
    if !word.is_empty() && is_alphanumeric_or(word, "-_./:@%+,") {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Joins `items` with `separator`, or returns `fallback` if there are none.
pub fn join_or<T: Borrow<str>>(items: &[T], separator: &str, fallback: &str) -> String {
    if items.is_empty() { fallback.to_owned() } else { items.join(separator) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name: Grüße 漢 😀\nzone: a\n";

    fn units(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn common_encodings_and_line_endings_decode_to_the_same_text() {
        let with_bom = format!("\u{feff}{TEXT}");
        for (kind, bytes) in [
            ("UTF-8", TEXT.as_bytes().to_vec()),
            ("UTF-8 with a mark", with_bom.as_bytes().to_vec()),
            ("CRLF", TEXT.replace('\n', "\r\n").into_bytes()),
            ("CR", TEXT.replace('\n', "\r").into_bytes()),
            ("UTF-16LE with a mark", units(&with_bom, u16::to_le_bytes)),
            ("UTF-16BE with a mark", units(&with_bom, u16::to_be_bytes)),
            ("UTF-16LE", units(TEXT, u16::to_le_bytes)),
            ("UTF-16BE", units(TEXT, u16::to_be_bytes)),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(TEXT), "{kind}");
        }

        for empty in ["", "\u{feff}"] {
            assert_eq!(decode(empty.as_bytes()).as_deref(), Ok(""));
        }
        assert_eq!(decode(b"a").as_deref(), Ok("a"));
    }

    #[test]
    fn legacy_encoding_is_reported_with_its_position() {
        let fault = decode(b"a: \xc3\xbc\r\nb: x\r\nhi: Gr\xfc\xdfe\r\n").unwrap_err();

        assert_eq!((fault.line, fault.column), (3, 7));
        assert!(fault.message.contains("save the file as UTF-8"));
        assert_eq!(fault.readable.lines().nth(2), Some("hi: Gr\u{fffd}\u{fffd}e"));
    }

    #[test]
    fn undecodable_bytes_are_reported_with_their_position() {
        let position = |bytes: &[u8]| {
            let fault = decode(bytes).unwrap_err();
            (fault.line, fault.column, fault.message)
        };

        assert_eq!(position(b"PK\n\0\0"), (2, 1, ZERO_BYTE.to_owned()));
        assert_eq!(position(b"\xff\xfea\0\n\0b\0\0\xd8"), (2, 2, BROKEN_UTF_16.to_owned()));
        assert_eq!(position(b"\xff\xfea\0b"), (1, 2, BROKEN_UTF_16.to_owned()));
    }
}
