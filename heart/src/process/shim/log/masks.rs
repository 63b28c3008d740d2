//! Finds secrets in output. Time and memory grow only linearly with their length.
//!
//! Long secrets are searched in pieces. So a secret of a hundred thousand equal characters costs no more than any
//! other, and a part of a key is masked too.

use std::collections::BTreeSet;
use std::ops::Range;

use aho_corasick::{AhoCorasick, AhoCorasickKind};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use super::decodings::{Decoding, unquote};

/// The longest piece. It limits how much output is held back until it is clear whether a secret has begun.
const CHUNK_MAX_BYTES: usize = 64;
/// The lengths of secrets that are also searched in Base64. Shorter secrets would be found in any picture. Longer
/// secrets are not passwords, which `Authorization: Basic` contains in this form.
const IN_BASE64_BYTES: std::ops::RangeInclusive<usize> = 6..=1024;

/// The strings to search for.
pub(crate) struct Masks {
    finder: AhoCorasick,
    /// Sorted.
    chunks: Vec<Vec<u8>>,
    longest: usize,
}

// Does not show the secrets.
common::debug_fields!(Masks);

impl Masks {
    /// The masks for these secrets; none without secrets. This takes a while for long secrets.
    pub(crate) fn of<'a>(secrets: impl IntoIterator<Item = &'a String>) -> Option<Self> {
        let mut chunks = BTreeSet::new();
        for secret in secrets {
            for text in forms_of(secret.as_bytes()) {
                chunks.extend(chunks_of(&text).map(<[u8]>::to_vec));
            }
        }
        let chunks = Vec::from_iter(chunks);
        let longest = chunks.iter().map(Vec::len).max()?;

        // The default kind needs quadratic time and memory.
        let finder = AhoCorasick::builder().kind(Some(AhoCorasickKind::ContiguousNFA)).build(&chunks).ok()?;
        Some(Self { finder, chunks, longest })
    }

    /// The ranges of the output that contain secrets.
    pub(super) fn find(&self, decoding: &Decoding) -> Vec<Range<usize>> {
        let mut parts: Vec<Range<usize>> = Vec::new();
        for occurrence in self.finder.find_overlapping_iter(&decoding.bytes) {
            let part = decoding.origin(occurrence.range());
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
    pub(super) fn partial_match_at(&self, decoding: &Decoding) -> usize {
        let length = decoding.bytes.len();
        let mut offsets = (length + 1).saturating_sub(self.longest)..length;
        let is_prefix = |offset: &usize| {
            let rest = &decoding.bytes[*offset..];
            let next = self.chunks.partition_point(|chunk| chunk.as_slice() <= rest);
            self.chunks.get(next).is_some_and(|chunk| chunk.starts_with(rest))
        };
        offsets.find(is_prefix).map_or(decoding.read, |offset| decoding.start(offset))
    }
}

/// The forms in which a secret may be printed.
fn forms_of(secret: &[u8]) -> Vec<Vec<u8>> {
    let mut forms = vec![secret.to_vec()];

    // A URL contains a password in encoded form, but programs may print the decoded password.
    let mut decoded = Vec::new();
    let mut rest = secret;
    while let Some(length) = unquote(rest, &mut decoded) {
        rest = &rest[length..];
    }
    decoded.extend_from_slice(rest);
    forms.push(decoded);

    if IN_BASE64_BYTES.contains(&secret.len()) {
        // The encoding depends on the text before the secret, because three bytes become four characters.
        forms.extend((0..3).map(|bytes_before| {
            let text = [&[0; 2][..bytes_before], secret].concat();
            let mut encoded = STANDARD_NO_PAD.encode(&text).into_bytes();
            if text.len() % 3 != 0 {
                encoded.pop();
            }
            encoded.split_off((bytes_before * 4).div_ceil(3))
        }));
    }
    forms
}

/// Splits `text` into chunks of equal length, which may overlap.
fn chunks_of(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let count = text.len().div_ceil(CHUNK_MAX_BYTES);
    let length = text.len().div_ceil(count.max(1));
    (0..count).map(move |number| {
        let mut start = (number * length).min(text.len() - length);
        let end = start + length;
        // Pieces start with a whole character, because output is never held back from the middle of a character.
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
        assert!(masks.chunks.len() < 4, "{}", masks.chunks.len());

        let digest = |number: u32| common::digest::Digest::of(&number.to_le_bytes()).to_string();
        let random: String = (0..1_600).map(digest).collect();
        let masks = Masks::of([&random]).unwrap();
        let bytes = masks.finder.memory_usage();
        assert!(bytes < 40 * random.len(), "{bytes}");
    }

    #[test]
    fn chunks_cover_the_whole_text_and_none_is_too_short() {
        for length in [1, 63, 64, 65, 129, 6_401] {
            let text = "abcdefg".repeat(1_000).into_bytes();
            let text = &text[..length];
            let mut end = 0;
            for chunk in chunks_of(text) {
                let start = chunk.as_ptr().addr() - text.as_ptr().addr();
                assert!(start <= end, "{length}: a gap at {end}");
                assert!(chunk.len() <= CHUNK_MAX_BYTES && chunk.len() * 3 > length.min(64));
                end = start + chunk.len();
            }
            assert_eq!(end, length);
        }
    }
}
