//! The formats of generated secrets.

use std::str::FromStr;

use derive_more::Display;

/// The shortest and the longest length. Templates ask for up to 756 bytes, for the key file of a MongoDB.
const ALLOWED_LENGTHS: std::ops::RangeInclusive<usize> = 1..=1024;

const BASE64: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
const HEX_DIGITS: &[u8] = b"0123456789abcdef";

/// The format of a generated secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display)]
pub enum SecretFormat {
    /// This many letters and digits.
    #[display("alphanumeric:{_0}")]
    Alphanumeric(usize),
    /// This many lower-case letters, which are valid in any user name.
    #[display("letters:{_0}")]
    Letters(usize),
    /// This many hexadecimal digits.
    #[display("hex:{_0}")]
    Hex(usize),
    /// This many bytes, in Base64.
    #[display("base64:{_0}")]
    Base64(usize),
    /// A random UUID.
    #[display("uuid")]
    Uuid,
}

impl SecretFormat {
    /// The formats, for messages.
    pub const EXPECTED: &str = "alphanumeric:N, letters:N, hex:N, base64:N or uuid, with N up to 1024";

    /// A secret in this format. `random` returns a number below its argument, or none if it fails.
    pub fn generate(self, mut random: impl FnMut(usize) -> Option<usize>) -> Option<String> {
        let mut text = |alphabet: &[u8], length: usize| {
            (0..length)
                .map(|_| alphabet.get(random(alphabet.len())?).copied().map(char::from))
                .collect::<Option<String>>()
        };

        match self {
            Self::Alphanumeric(length) => text(BASE64.get(..62)?, length),
            Self::Letters(length) => text(BASE64.get(26..52)?, length),
            Self::Hex(length) => text(HEX_DIGITS, length),
            Self::Base64(bytes) => {
                // The unused bits of the last character must be zero.
                let end = match bytes % 3 {
                    0 => String::new(),
                    1 => text(BASE64, 1)? + &text(b"AQgw", 1)? + "==",
                    _ => text(BASE64, 2)? + &text(b"AEIMQUYcgkosw048", 1)? + "=",
                };
                Some(text(BASE64, (bytes / 3).saturating_mul(4))? + &end)
            }
            Self::Uuid => Some(format!(
                "{}-{}-4{}-{}{}-{}",
                text(HEX_DIGITS, 8)?,
                text(HEX_DIGITS, 4)?,
                text(HEX_DIGITS, 3)?,
                text(b"89ab", 1)?,
                text(HEX_DIGITS, 3)?,
                text(HEX_DIGITS, 12)?
            )),
        }
    }
}

impl FromStr for SecretFormat {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let text = text.to_ascii_lowercase();
        let (kind, length) = text.split_once(':').unwrap_or((&text, "32"));
        let length = length.trim().parse::<usize>().ok().filter(|length| ALLOWED_LENGTHS.contains(length)).ok_or(())?;

        match kind {
            "alphanumeric" => Ok(Self::Alphanumeric(length)),
            "letters" => Ok(Self::Letters(length)),
            "hex" => Ok(Self::Hex(length)),
            "base64" => Ok(Self::Base64(length)),
            "uuid" => Ok(Self::Uuid),
            _ => Err(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_have_their_format() {
        for (format, expected) in [
            ("alphanumeric:3", "999"),
            ("letters:2", "zz"),
            ("hex:4", "ffff"),
            ("base64:3", "////"),
            ("base64:4", "/////w=="),
            ("base64:2", "//8="),
            ("uuid", "ffffffff-ffff-4fff-bfff-ffffffffffff"),
        ] {
            let parsed: SecretFormat = format.parse().unwrap();

            let secret = parsed.generate(|limit| limit.checked_sub(1));

            assert_eq!(secret.as_deref(), Some(expected));
            assert_eq!(parsed.to_string(), format);
        }

        assert!("hex:0".parse::<SecretFormat>().is_err());
    }
}
