//! Keeps the traces of macOS out of a source, so that its package is the same as on Linux.
//!
//! The rules hold on every system, because directories and archives travel between systems.

use std::ffi::{CString, OsStr, OsString};
use std::os::fd::OwnedFd;

use icu_normalizer::ComposingNormalizerBorrowed;
use rustix::fs::{AtFlags, Stat, statat};

/// The beginning of the file `._NAME`, in which macOS keeps the extended attributes of `NAME`.
const APPLE_DOUBLE: [u8; 4] = [0x00, 0x05, 0x16, 0x07];

/// True for a file that macOS writes without being asked.
pub(super) fn is_metadata(name: &OsStr, first_bytes: impl FnOnce() -> Option<[u8; 4]>) -> bool {
    if name == ".DS_Store" {
        return true;
    }

    name.as_encoded_bytes().starts_with(b"._") && first_bytes() == Some(APPLE_DOUBLE)
}

/// Composes the accents in the names of a directory, as git does on a Mac.
pub(super) fn compose_all(names: &mut [OsString], inode: impl Fn(&str) -> Option<u64>) {
    for index in 0..names.len() {
        let name = names[index].to_str().and_then(|name| composed_spelling(name, &inode));
        // If the composed name is listed too, it is a hard link.
        if let Some(name) = name.map(OsString::from).filter(|name| !names.contains(name)) {
            names[index] = name;
        }
    }
}

/// Composes the accents in the target of a link, so that it still names its file.
pub(super) fn compose_target(parent: &OwnedFd, target: CString) -> CString {
    target
        .to_str()
        .ok()
        .and_then(|path| composed_spelling(path, |path| inode(parent, path)))
        .and_then(|path| CString::new(path).ok())
        .unwrap_or(target)
}

/// The spelling with composed accents, if it differs and names the same file. On Linux it names another file, so an
/// application there depends on the original spelling.
fn composed_spelling(path: &str, inode: impl Fn(&str) -> Option<u64>) -> Option<String> {
    let composed = ComposingNormalizerBorrowed::new_nfc().normalize(path);
    (composed != path && inode(&composed)? == inode(path)?).then(|| composed.into_owned())
}

pub(super) fn inode(parent: &OwnedFd, path: &str) -> Option<u64> {
    Some(statat(parent, path, AtFlags::SYMLINK_NOFOLLOW).ok()?.st_ino)
}

#[allow(clippy::useless_conversion, reason = "a mode has 16 bits on macOS")]
pub(super) fn mode(stat: &Stat) -> u32 {
    stat.st_mode.into()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use common::digest::Digest;

    use super::*;
    use crate::Contents;

    const COMPOSED: &str = "caf\u{e9}";
    const DECOMPOSED: &str = "cafe\u{301}";
    const ATTRIBUTES: &str = "\0\x05\x16\x07\0\x02\0\0";

    /// The digest of a source with these files, and with a link to the first.
    fn digest_of(files: &[(&str, &str)]) -> Digest {
        let directory = tempfile::tempdir().unwrap();
        for (name, content) in files {
            fs::write(directory.path().join(name), content).unwrap();
        }
        std::os::unix::fs::symlink(files[0].0, directory.path().join("link")).unwrap();

        let contents = Contents::from_source(directory.path()).unwrap();
        contents.pack(&directory.path().join("package"), &drop).unwrap().reference.digest
    }

    #[test]
    fn metadata_of_macos_does_not_change_the_digest() {
        let page = ("index.html", "hello");

        let clean = digest_of(&[page]);

        assert_eq!(digest_of(&[page, (".DS_Store", "view"), ("._index.html", ATTRIBUTES)]), clean);
        assert_ne!(digest_of(&[page, ("._notes", "the user's own file")]), clean);
    }

    #[test]
    fn results_of_builds_keep_the_metadata_of_macos() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(".DS_Store"), "view").unwrap();

        let contents = Contents::from_build(directory.path()).unwrap();

        assert!(contents.has(".DS_Store".as_ref()));
    }

    #[test]
    fn decomposed_accents_change_the_digest_only_where_they_name_another_file() {
        // `caff` sorts between the two spellings.
        let digests = [COMPOSED, DECOMPOSED].map(|name| digest_of(&[(name, "menu"), ("caff", "")]));

        assert_eq!(digests[0] == digests[1], cfg!(target_os = "macos"));
    }

    #[test]
    fn accents_are_composed_if_the_file_system_ignores_the_difference() {
        let mut names = [DECOMPOSED, "plain"].map(OsString::from);
        let mut hard_links = [DECOMPOSED, COMPOSED].map(OsString::from);

        compose_all(&mut names, |_| Some(1));
        compose_all(&mut hard_links, |_| Some(1));

        assert_eq!(names, [COMPOSED, "plain"]);
        assert_eq!(hard_links, [DECOMPOSED, COMPOSED]);
    }
}
