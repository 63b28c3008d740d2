//! Packages that consist of parts, so that a changed file costs only its part.
//!
//! Each part is an ordinary archive with a run of the package's entries. The package itself is only their list, and has
//! no bytes of its own.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::{Digest, Hasher, PackageReference};

/// The most parts of a package. The state has the list of each kept release, so larger packages get larger parts.
pub const PARTS_MAX: usize = 1_000;

/// The parts of a package.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PartList {
    /// The archives, in the order in which they are unpacked. No path may be in two of them.
    pub parts: Vec<PackageReference>,
}

impl PartList {
    /// The package of these parts. Its size is their sum.
    pub fn reference(&self) -> PackageReference {
        let mut hasher = Hasher::default();
        for part in &self.parts {
            hasher.update(format!("{} {}\n", part.digest, part.size).as_bytes());
        }

        let size = self.parts.iter().map(|part| part.size).fold(0, u64::saturating_add);
        PackageReference { digest: Digest::of_list(&hasher.finish()), size }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(contents: &[&str]) -> PartList {
        let part = |text: &&str| PackageReference { digest: Digest::of(text.as_bytes()), size: text.len() as u64 };
        PartList { parts: contents.iter().map(part).collect() }
    }

    #[test]
    fn digest_of_a_list_is_recognized_and_depends_on_the_order() {
        let package = list(&["code", "libraries"]).reference();

        assert!(package.digest.is_list());
        assert_eq!(package.digest.as_str().parse(), Ok(package.digest.clone()));
        assert_eq!(package.size, 13);
        assert_ne!(package, list(&["libraries", "code"]).reference());
    }

    #[test]
    fn archive_with_the_text_of_a_list_is_not_that_list() {
        let list = list(&["code"]);

        let archive = Digest::of(format!("{} 4\n", Digest::of(b"code")).as_bytes());

        assert!(!archive.is_list());
        assert_ne!(archive, list.reference().digest);
    }
}
