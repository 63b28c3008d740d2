//! Time-based one-time codes (RFC 6238), with the parameters that every authenticator app supports.

use std::ops::RangeInclusive;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use common::time::Timestamp;
use data_encoding::BASE32_NOPAD;

/// The time for which each code is shown.
const STEP_MS: u64 = 30_000;
/// RFC 4226 requires 128 bits, and HMAC-SHA-1 gains nothing from more than one block.
const KEY_BYTES: RangeInclusive<usize> = 16..=64;

/// The key that an authenticator app shares with the cluster.
pub(crate) struct TotpKey(hmac::Key);

impl TotpKey {
    /// Reads a key in Base32; none if it is malformed, or too short or too long.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let bytes = BASE32_NOPAD.decode(text.as_bytes()).ok()?;
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &bytes);
        KEY_BYTES.contains(&bytes.len()).then_some(Self(key))
    }

    /// The time step of a code. The steps before and after the current one count too, because people need time to
    /// type and clocks differ.
    pub(crate) fn step_of(&self, code: &str, now: Timestamp) -> Option<u64> {
        // Apps show a space in the middle.
        let code: String = code.split_whitespace().collect();
        let current = now.0 / STEP_MS;
        (current.saturating_sub(1)..=current + 1)
            .rfind(|step| verify_slices_are_equal(self.code(*step).as_bytes(), code.as_bytes()).is_ok())
    }

    fn code(&self, step: u64) -> String {
        let tag = hmac::sign(&self.0, &step.to_be_bytes());
        let tag = tag.as_ref();
        let offset = usize::from(tag[tag.len() - 1] & 0x0f);
        let number = u32::from_be_bytes([tag[offset] & 0x7f, tag[offset + 1], tag[offset + 2], tag[offset + 3]]);
        format!("{:06}", number % 1_000_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rfc_test_key() -> TotpKey {
        TotpKey::parse(&BASE32_NOPAD.encode(b"12345678901234567890")).unwrap()
    }

    #[test]
    fn codes_are_the_last_six_digits_of_those_in_rfc_6238() {
        for (seconds, code) in [
            (59, "94287082"),
            (1_111_111_109, "07081804"),
            (1_111_111_111, "14050471"),
            (1_234_567_890, "89005924"),
            (2_000_000_000, "69279037"),
            (20_000_000_000, "65353130"),
        ] {
            let step = rfc_test_key().step_of(&code[2..], Timestamp(seconds * 1000));
            assert_eq!(step, Some(seconds / 30), "{code}");
        }
    }

    #[test]
    fn code_is_accepted_one_step_early_or_late() {
        let step = 1_234_567_890 / 30;
        let is_accepted = |code, step: u64| {
            let now = Timestamp(step * STEP_MS);
            rfc_test_key().step_of(code, now).is_some()
        };

        let nearby_steps = [step - 2, step - 1, step, step + 1, step + 2];
        let accepted = nearby_steps.map(|step| is_accepted("005 924", step));

        assert_eq!(accepted, [false, true, true, true, false]);
        for wrong in ["", "5924", "0059240", "005925"] {
            assert!(!is_accepted(wrong, step), "{wrong}");
        }
    }

    #[test]
    fn short_and_malformed_keys_are_refused() {
        for text in ["", "JBSWY3DPEHPK3PXP", &"1".repeat(32), &"A".repeat(112)] {
            assert!(TotpKey::parse(text).is_none(), "{text}");
        }
    }
}
