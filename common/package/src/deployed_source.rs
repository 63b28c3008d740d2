//! Unpacks the source of a release on any system, so that `pm` can read its files.

use std::io::{self, Read};
use std::path::Path;

use crate::decompress::Decoder;

/// Unpacks the archives of a source, which follow each other in `archives`, into an existing directory.
///
/// A node has already accepted this source within its limits. Nothing is written outside of the directory.
///
/// # Errors
/// If the archives are damaged, or the files cannot be written.
pub fn unpack_deployed_source(archives: impl Read, directory: &Path) -> io::Result<()> {
    let mut archive = tar::Archive::new(Decoder::open(archives)?);
    // Each archive ends with blocks of zeros.
    archive.set_ignore_zeros(true);
    archive.unpack(directory)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn archive(path: &str, text: &str) -> Vec<u8> {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        let mut builder = tar::Builder::new(Vec::new());
        builder.append_data(&mut header, path, text.as_bytes()).unwrap();
        zstd::encode_all(builder.into_inner().unwrap().as_slice(), 0).unwrap()
    }

    #[test]
    fn source_in_parts_is_unpacked_whole() {
        let archives = [archive("Procfile", "web: serve"), archive("shop/wsgi.py", "application")].concat();
        let directory = tempfile::tempdir().unwrap();

        unpack_deployed_source(archives.as_slice(), directory.path()).unwrap();

        assert_eq!(fs::read_to_string(directory.path().join("Procfile")).unwrap(), "web: serve");
        assert_eq!(fs::read_to_string(directory.path().join("shop/wsgi.py")).unwrap(), "application");
    }
}
