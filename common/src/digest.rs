//! The name of a package: the SHA-256 of its bytes.

use std::str::FromStr;

use derive_more::{Display, Into};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// 64 lower-case hexadecimal characters: the SHA-256 of a package's bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[derive(Display, Into)]
pub struct Digest(String);

/// The end of the digest of a list of parts: "partsparts" in hexadecimal. Nobody can make an archive whose digest has
/// these 80 bits, so uploaded bytes never pass for a list, which would lead to the files of others.
const LIST_SUFFIX: &str = "70617274737061727473";

/// The text is not a digest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a digest is 64 lower-case hexadecimal characters (the SHA-256 of the package)")]
pub struct DigestError;

impl Digest {
    /// The digest of `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        let mut hasher = Hasher::default();
        hasher.update(bytes);
        hasher.finish()
    }

    /// The digest of a list of parts whose text has this digest.
    pub(crate) fn of_list(text: &Self) -> Self {
        let start: String = text.0.chars().take(text.0.len().saturating_sub(LIST_SUFFIX.len())).collect();
        Self(start + LIST_SUFFIX)
    }

    /// True if this names a [list of parts](crate::parts), and false if it names an archive.
    pub fn is_list(&self) -> bool {
        self.0.ends_with(LIST_SUFFIX)
    }

    /// The 64 hexadecimal characters.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Computes a [`Digest`] from bytes that arrive in pieces.
#[derive(Clone, Debug, Default)]
pub struct Hasher(Sha256);

impl Hasher {
    /// Adds the next piece.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The digest of all pieces so far.
    pub fn finish(self) -> Digest {
        use std::fmt::Write as _;
        let mut text = String::with_capacity(64);
        for byte in self.0.finalize() {
            write!(text, "{byte:02x}").expect("writing to a String cannot fail");
        }
        Digest(text)
    }
}

impl TryFrom<String> for Digest {
    type Error = DigestError;

    fn try_from(text: String) -> Result<Self, DigestError> {
        let is_digest =
            text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte));
        if is_digest { Ok(Self(text)) } else { Err(DigestError) }
    }
}

impl FromStr for Digest {
    type Err = DigestError;

    fn from_str(text: &str) -> Result<Self, DigestError> {
        Self::try_from(text.to_owned())
    }
}

/// A package that the cluster stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PackageReference {
    /// The digest, which names the package and verifies its bytes.
    pub digest: Digest,
    /// The length of the compressed package in bytes.
    pub size: u64,
}

impl PackageReference {
    /// The package of an instance that needs no files. Nothing is stored or fetched for it.
    pub fn empty() -> Self {
        Self { digest: Digest::of(&[]), size: 0 }
    }

    /// True for [`empty`](Self::empty).
    pub fn is_empty(&self) -> bool {
        self.size == 0
    }
}
