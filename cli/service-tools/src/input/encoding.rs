//! Decodes text from other systems into UTF-8 with `\n` at the end of lines.

use std::io::{self, Cursor, Read};

/// The most that is decoded at once; an even number.
const CHUNK_BYTES: u64 = 64 * 1024;
const UTF_8_BOM: &[u8] = b"\xef\xbb\xbf";
/// How SQL may begin if lines end with `\r` only.
const COMMENT_PREFIXES: [&[u8]; 3] = [b"--", b"/*", b"#"];

/// Returns a decoder for a file with this beginning.
pub(super) fn decode(head: &[u8], mut file: Box<dyn Read + Send>) -> io::Result<Box<dyn Read + Send>> {
    let is_big_endian = match head {
        [0xfe, 0xff, ..] => Some(true),
        [0xff, 0xfe, ..] => Some(false),
        // Without a byte order mark: SQL begins with an ASCII character.
        [0, 1..=0x7f, ..] => Some(true),
        [1..=0x7f, 0, ..] => Some(false),
        _ => None,
    };
    if let Some(is_big_endian) = is_big_endian {
        return Ok(Box::new(Utf16 { file, is_big_endian, surrogate: None, text: Cursor::default() }));
    }

    let mut text = head;
    if let Some(rest) = text.strip_prefix(UTF_8_BOM) {
        file.read_exact(&mut [0; UTF_8_BOM.len()])?;
        text = rest;
    }

    let begins_with_comment = COMMENT_PREFIXES.iter().any(|marker| text.starts_with(marker));
    if begins_with_comment && text.contains(&b'\r') && !text.contains(&b'\n') {
        return Ok(Box::new(CarriageReturns(file)));
    }
    Ok(file)
}

/// Text whose lines end with `\r`, as on old Macs.
struct CarriageReturns<R>(R);

impl<R: Read> Read for CarriageReturns<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        for byte in &mut buffer[..count] {
            if *byte == b'\r' {
                *byte = b'\n';
            }
        }
        Ok(count)
    }
}

/// UTF-16, as written by PowerShell's `>`, or by Notepad as "Unicode".
struct Utf16<R> {
    file: R,
    is_big_endian: bool,
    /// The first half of a character whose second half comes with the next chunk.
    surrogate: Option<u16>,
    text: Cursor<Vec<u8>>,
}

impl<R: Read> Utf16<R> {
    /// Decodes the next chunk; an empty result means the end.
    fn decode(&mut self) -> io::Result<String> {
        let mut bytes = Vec::new();
        self.file.by_ref().take(CHUNK_BYTES).read_to_end(&mut bytes)?;

        let units = bytes.chunks(2).map(|unit| match *unit {
            [first, second] if self.is_big_endian => u16::from_be_bytes([first, second]),
            [first, second] => u16::from_le_bytes([first, second]),
            // A single byte at the end is invalid, like this value.
            _ => 0xdc00,
        });
        let mut units: Vec<u16> = self.surrogate.take().into_iter().chain(units).collect();

        let is_high_surrogate = |unit: &u16| (0xd800..0xdc00).contains(unit);
        if !bytes.is_empty() && units.last().is_some_and(is_high_surrogate) {
            self.surrogate = units.pop();
        }

        let text = String::from_utf16(&units).map_err(|_| io::Error::other("it begins like UTF-16, but is not"))?;
        if is_misread(&text) {
            return Err(io::Error::other(
                "PowerShell has changed letters such as `ü` when it wrote this file. \
                 Make the dump again, not with `>`, but with `pg_dump --file=FILE` or `mysqldump --result-file=FILE`",
            ));
        }

        Ok(text)
    }
}

/// True if a program's UTF-8 was taken for the character set of the Windows console, where `ü` becomes `├╝`. The sign
/// `├` also appears in drawings, but there a line or a space follows it.
fn is_misread(text: &str) -> bool {
    text.match_indices('├').any(|(at, sign)| {
        let Some(next) = text[at + sign.len()..].chars().next() else { return false };
        let is_non_ascii_letter = next.is_alphanumeric() && !next.is_ascii();
        is_non_ascii_letter || ('╔'..='╬').contains(&next)
    })
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.text.read(buffer)?;
        if count > 0 || buffer.is_empty() {
            return Ok(count);
        }

        let text = self.decode()?;
        // The byte order mark is not part of the text.
        let text = text.trim_start_matches('\u{feff}');
        self.text = Cursor::new(text.as_bytes().to_vec());
        self.text.read(buffer)
    }
}
