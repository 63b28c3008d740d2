//! Masks secrets in a stream of output, even if they are split between reads.

use std::iter::once;
use std::ops::Range;
use std::sync::Arc;

use common::secret::MASK;

use super::decodings::Decoding;
use super::masks::Masks;

/// The most output to hold back: more than one piece of a secret needs, including escapes. This limits the wait for a
/// program that prints color codes without end.
const PENDING_MAX_BYTES: usize = 16 << 10;

/// Masks secrets in a stream.
#[derive(Debug)]
pub(crate) struct Masker {
    masks: Arc<Masks>,
    /// Output that may be the beginning of a secret.
    pending: Vec<u8>,
    /// How much of `pending` belongs to a secret that has already been masked.
    covered_bytes: usize,
    /// True if the output ends with a mask.
    is_masked: bool,
}

impl Masker {
    /// The state at the beginning of a stream.
    pub(crate) fn new(masks: Arc<Masks>) -> Self {
        Self { masks, pending: Vec::new(), covered_bytes: 0, is_masked: false }
    }

    /// Takes the next bytes of the stream, and appends to `output` what is certainly not the beginning of a secret.
    pub(crate) fn push(&mut self, bytes: &[u8], output: &mut Vec<u8>) {
        self.pending.extend_from_slice(bytes);
        let decodings = Decoding::all_of(&self.pending);
        let partial_start =
            decodings.iter().map(|decoding| self.masks.partial_match_at(decoding)).min().unwrap_or_default();
        let end = partial_start.max(self.pending.len().saturating_sub(PENDING_MAX_BYTES));
        self.emit(&decodings, end, output);
    }

    /// Appends the rest of the output at the end of the stream.
    pub(crate) fn finish(&mut self, output: &mut Vec<u8>) {
        let decodings = Decoding::all_of(&self.pending);
        self.emit(&decodings, self.pending.len(), output);
    }

    /// Appends the held output up to `end`, with secrets masked.
    fn emit(&mut self, decodings: &[Decoding], end: usize, output: &mut Vec<u8>) {
        let mut secrets: Vec<Range<usize>> = decodings
            .iter()
            .flat_map(|decoding| self.masks.find(decoding))
            .chain(once(0..self.covered_bytes))
            .collect();
        secrets.retain(|secret| secret.start < end);
        secrets.sort_unstable_by_key(|secret| secret.start);

        let mut emitted = 0;
        for secret in secrets {
            if secret.start > emitted {
                output.extend_from_slice(&self.pending[emitted..secret.start]);
                self.is_masked = false;
            }
            if secret.end > emitted && !self.is_masked {
                output.extend_from_slice(MASK.as_bytes());
                self.is_masked = true;
            }
            emitted = emitted.max(secret.end);
        }

        if end > emitted {
            output.extend_from_slice(&self.pending[emitted..end]);
            self.is_masked = false;
        }

        self.covered_bytes = emitted.max(self.covered_bytes).saturating_sub(end);
        self.pending.drain(..end);
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use proptest::prelude::*;

    use super::*;

    fn masked(secrets: &[&str], parts: &[&[u8]]) -> String {
        let secrets: Vec<String> = secrets.iter().map(|text| (*text).to_owned()).collect();
        let mut masker = Masker::new(Arc::new(Masks::of(&secrets).unwrap()));
        let mut output = Vec::new();
        for part in parts {
            masker.push(part, &mut output);
        }
        masker.finish(&mut output);
        String::from_utf8(output).unwrap()
    }

    #[test]
    fn secrets_are_masked_however_they_arrive() {
        assert_eq!(masked(&["sesame"], &[b"open ses", b"ame!"]), "open •••!");
        assert_eq!(masked(&["abc", "abcdef"], &[b"abc", b"def"]), "•••");
        assert_eq!(masked(&["abc", "abcdef"], &[b"abc", b"dex"]), "•••dex");
        assert_eq!(masked(&["aab"], &[b"aaa", b"ab"]), "aa•••");
        // The last letter of this secret may also be the first of another secret.
        assert_eq!(masked(&["aba"], &[b"aba", b"", b"c"]), "•••c");
        assert!(Masks::of(&[]).is_none());
    }

    #[test]
    fn secrets_are_masked_however_they_are_written() {
        let secret = "pä\"ss/w\\rd 4%1+🔑";
        for (written, output) in [
            ("as it is: pä\"ss/w\\rd 4%1+🔑.", "as it is: •••."),
            ("a colour: pä\"s\u{1b}[1;31ms/w\\rd 4%1+🔑\u{1b}[0m.", "a colour: •••\u{1b}[0m."),
            (r#"{"python": "p\u00e4\"ss/w\\rd 4%1+\ud83d\udd11"}"#, r#"{"python": "•••"}"#),
            (r#"{"php": "p\u00E4\"ss\/w\\rd 4%1+\uD83D\uDD11"}"#, r#"{"php": "•••"}"#),
            (r#"{"body": "{\"a\": \"pä\\\"ss/w\\\\rd 4%1+🔑\"}"}"#, r#"{"body": "{\"a\": \"•••\"}"}"#),
            ("/?a=p%C3%A4%22ss%2fw%5Crd+4%251%2B%F0%9F%94%91&b=1", "/?a=•••&b=1"),
        ] {
            assert_eq!(masked(&[secret], &[written.as_bytes()]), output);
            let bytes: Vec<&[u8]> = written.as_bytes().chunks(1).collect();
            assert_eq!(masked(&[secret], &bytes), output, "byte by byte");
        }
    }

    #[test]
    fn passwords_are_masked_in_base64() {
        for user in ["a", "ab", "abc"] {
            let login = STANDARD.encode(format!("{user}:open-sesame"));
            let output = masked(&["open-sesame"], &[login.as_bytes()]);

            let rest = output.replace("•••", "");
            assert!(login.starts_with(&rest[..2]), "{output}");
            assert!(output.contains("•••") && rest.len() <= 10, "{output}");
        }
    }

    #[test]
    fn a_long_secret_is_one_mask_and_its_parts_are_masked_too() {
        let key: String = (0..200).map(|number| format!("{number:x}")).collect();
        let line = format!("<{key}> <{}>", &key[100..300]);
        let output = masked(&[&key], &line.as_bytes().chunks(7).collect::<Vec<_>>());

        assert!(output.starts_with("<•••> <"), "{output}");
        assert!(output.contains("•••") && output.len() < 150, "{output}");
    }

    #[test]
    fn complete_line_is_emitted_without_waiting_for_the_next() {
        let masks = Masks::of(&["sesame".to_owned()]).unwrap();
        let mut masker = Masker::new(Arc::new(masks));
        let mut output = Vec::new();

        masker.push(b"\x1b[32mready\x1b[0m\r\n", &mut output);

        assert_eq!(output, b"\x1b[32mready\x1b[0m\r\n");

        masker.push(&b"\x1b[0m".repeat(PENDING_MAX_BYTES), &mut output);
        masker.push(b"s", &mut output);
        masker.push(&b"\x1b[0m".repeat(PENDING_MAX_BYTES), &mut output);
        assert!(masker.pending.len() <= PENDING_MAX_BYTES);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]
        #[test]
        fn output_is_the_same_however_the_input_is_split(
            text in "[ab%6\\\\]{0,40}",
            cuts in prop::collection::vec(0_usize..40, 0..5),
        ) {
            let secrets = ["aba", "bbabb", "aaaa"];
            let mut cuts: Vec<usize> = cuts.into_iter().map(|cut| cut.min(text.len())).collect();
            cuts.extend([0, text.len()]);
            cuts.sort_unstable();
            let parts: Vec<&[u8]> = cuts.windows(2).map(|cut| &text.as_bytes()[cut[0]..cut[1]]).collect();

            let unsplit = masked(&secrets, &[text.as_bytes()]);
            prop_assert_eq!(&masked(&secrets, &parts), &unsplit);
            prop_assert!(!unsplit.contains("aaaa"));
        }
    }
}
