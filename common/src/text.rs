//! Decodes text files that people have saved.
//!
//! A file is UTF-8, unless a byte order mark says that it is UTF-16. Nothing is guessed, because a wrong guess would
//! deploy wrong characters.

use std::borrow::{Borrow, Cow};

use encoding_rs::{Encoding, UTF_8};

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

const UNDECODABLE: &str = "this line has a character that cannot be decoded, probably from an older code page \
     (Latin-1, Windows-1252); save the file as UTF-8";
const ZERO_BYTE: &str = "this is not text: it has a zero byte; save the file as UTF-8";

/// Decodes a file whose values are used, and converts `\r\n` to `\n`.
///
/// # Errors
/// The first line that cannot be decoded, or that has a zero byte.
pub fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    let text = text.replace("\r\n", "\n");

    let (culprit, message) = if is_malformed { (char::REPLACEMENT_CHARACTER, UNDECODABLE) } else { ('\0', ZERO_BYTE) };
    let Some((before, _)) = text.split_once(culprit) else {
        return Ok(text);
    };

    let last_line = before.rsplit('\n').next().unwrap_or_default();
    let position = |count: usize| u32::try_from(count.saturating_add(1)).unwrap_or(u32::MAX);
    Err(EncodingError {
        line: position(before.matches('\n').count()),
        column: position(last_line.chars().count()),
        message: message.to_owned(),
        readable: text,
    })
}

/// Decodes a file that is only searched, or whose comments may be in any encoding. What cannot be decoded becomes
/// [`char::REPLACEMENT_CHARACTER`].
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// True if a file begins with a byte order mark of UTF-16.
pub fn is_utf_16(bytes: &[u8]) -> bool {
    Encoding::for_bom(bytes).is_some_and(|(encoding, _)| encoding != UTF_8)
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
            ("UTF-16LE with a mark", units(&with_bom, u16::to_le_bytes)),
            ("UTF-16BE with a mark", units(&with_bom, u16::to_be_bytes)),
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
        assert_eq!(position(b"\xff\xfea\0\n\0b\0\0\xd8"), (2, 2, UNDECODABLE.to_owned()));
        assert_eq!(position(&units("a: b", u16::to_le_bytes)), (1, 2, ZERO_BYTE.to_owned()));
        assert_eq!(position(b"\xff\xfea\0b"), (1, 2, UNDECODABLE.to_owned()));
    }
}
