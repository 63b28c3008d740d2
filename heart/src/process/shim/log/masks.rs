//! Finds secrets in output. Time and memory grow only linearly with their length.
//!
//! Long secrets are searched in pieces. So a secret of a hundred thousand equal characters costs no more than any
//! other, and a part of a key is masked too.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

use aho_corasick::{AhoCorasick, AhoCorasickKind};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use super::decodings::{Decoding, unquote};

/// The longest piece. It limits how much output is held back until it is clear whether a secret has begun.
const PIECE_MAX_BYTES: usize = 64;
/// The lengths of secrets that are also searched in Base64. Shorter ones would be found in any picture. Longer ones
/// are not passwords, which `Authorization: Basic` contains in this form.
const IN_BASE64_BYTES: std::ops::RangeInclusive<usize> = 6..=1024;

/// The texts to search for.
pub(crate) struct Masks {
    finder: AhoCorasick,
    /// Sorted.
    pieces: Vec<Vec<u8>>,
    longest: usize,
}

/// Does not show the secrets.
impl fmt::Debug for Masks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Masks")
    }
}

impl Masks {
    /// The masks for these secrets; none if there are none. This takes a while for long ones.
    pub(crate) fn of<'a>(secrets: impl IntoIterator<Item = &'a String>) -> Option<Self> {
        let mut pieces = BTreeSet::new();
        for secret in secrets {
            for text in forms_of(secret.as_bytes()) {
                pieces.extend(pieces_of(&text).map(<[u8]>::to_vec));
            }
        }
        let pieces = Vec::from_iter(pieces);
        let longest = pieces.iter().map(Vec::len).max()?;
        // The default kind needs quadratic time and memory.
        let mut builder = AhoCorasick::builder();
        let builder = builder.kind(Some(AhoCorasickKind::ContiguousNFA));
        Some(Self {
            finder: builder.build(&pieces).ok()?,
            pieces,
            longest,
        })
    }

    /// The ranges of the output that contain secrets.
    pub(super) fn find(&self, reading: &Decoding) -> Vec<Range<usize>> {
        let mut parts: Vec<Range<usize>> = Vec::new();
        for found in self.finder.find_overlapping_iter(&reading.bytes) {
            let part = reading.origin(found.range());
            match parts.last_mut() {
                Some(last) if last.end >= part.start => {
                    *last = last.start.min(part.start)..part.end;
                }
                Some(_) | None => parts.push(part),
            }
        }
        parts
    }

    /// Where in the output an incomplete secret may begin.
    pub(super) fn beginning(&self, reading: &Decoding) -> usize {
        let length = reading.bytes.len();
        let mut places = (length + 1).saturating_sub(self.longest)..length;
        let begins = |place: &usize| {
            let rest = &reading.bytes[*place..];
            let next = self
                .pieces
                .partition_point(|piece| piece.as_slice() <= rest);
            let next = self.pieces.get(next);
            next.is_some_and(|piece| piece.starts_with(rest))
        };
        let place = places.find(begins);
        place.map_or(reading.read, |place| reading.start(place))
    }
}

/// The forms in which a secret may be printed.
fn forms_of(secret: &[u8]) -> Vec<Vec<u8>> {
    let mut forms = vec![secret.to_vec()];
    // A URL contains a password in encoded form, but programs may print the decoded one.
    let mut plain = Vec::new();
    let mut rest = secret;
    while let Some(length) = unquote(rest, &mut plain) {
        rest = &rest[length..];
    }
    plain.extend_from_slice(rest);
    forms.push(plain);
    if IN_BASE64_BYTES.contains(&secret.len()) {
        // The encoding depends on the text before the secret, because three bytes become four characters.
        forms.extend((0..3).map(|before| {
            let text = [&[0; 2][..before], secret].concat();
            let mut encoded = STANDARD_NO_PAD.encode(&text).into_bytes();
            if text.len() % 3 != 0 {
                encoded.pop();
            }
            encoded.split_off((before * 4).div_ceil(3))
        }));
    }
    forms
}

/// Splits a text into pieces of equal length, which may overlap.
fn pieces_of(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let count = text.len().div_ceil(PIECE_MAX_BYTES);
    let length = text.len().div_ceil(count.max(1));
    (0..count).map(move |number| {
        let mut start = (number * length).min(text.len() - length);
        let end = start + length;
        // Pieces start with a whole character, because output is never held back from the middle of one.
        while start > 0 && text[start] & 0xc0 == 0x80 {
            start -= 1;
        }
        &text[start..end]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_secret_costs_little_memory() {
        let equal = "x".repeat(100_000);
        let masks = Masks::of([&equal]).unwrap();
        assert!(masks.pieces.len() < 4, "{}", masks.pieces.len());

        let digest = |number: u32| common::digest::Digest::of(&number.to_le_bytes()).to_string();
        let random: String = (0..1_600).map(digest).collect();
        let masks = Masks::of([&random]).unwrap();
        let bytes = masks.finder.memory_usage();
        assert!(bytes < 40 * random.len(), "{bytes}");
    }

    #[test]
    fn pieces_cover_a_text_and_none_is_short() {
        for length in [1, 63, 64, 65, 129, 6_401] {
            let text = "abcdefg".repeat(1_000).into_bytes();
            let text = &text[..length];
            let mut end = 0;
            for piece in pieces_of(text) {
                let start = piece.as_ptr().addr() - text.as_ptr().addr();
                assert!(start <= end, "{length}: a gap at {end}");
                assert!(piece.len() <= PIECE_MAX_BYTES && piece.len() * 3 > length.min(64));
                end = start + piece.len();
            }
            assert_eq!(end, length);
        }
    }
}
