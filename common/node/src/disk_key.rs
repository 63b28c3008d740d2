//! Encrypts the secrets that a role keeps on disk to work without pacemakers, with a key that is also on that disk.
//!
//! This protects secrets in single files, such as those in a partial backup, but not from a reader of all files.

use std::path::Path;
use std::{fs, io};

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};

const KEY_BYTES: usize = 32;
/// The beginning of a sealed file. Files of the first release are JSON instead.
const MAGIC: &[u8] = b"paasmaker sealed 1\n";

/// The node's key for its own files.
pub struct DiskKey(RandomizedNonceKey);

// Leaves out the key.
common::debug_fields!(DiskKey);

impl DiskKey {
    /// Reads the key, or creates it. Blocks.
    ///
    /// # Errors
    /// If the file cannot be read or written.
    pub fn load(path: &Path) -> io::Result<Self> {
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => generate_key(path)?,
            bytes => bytes?,
        };

        RandomizedNonceKey::new(&AES_256_GCM, &bytes).map(Self).map_err(|_| {
            let message = format!("{} is not a key of {KEY_BYTES} bytes", path.display());
            io::Error::new(io::ErrorKind::InvalidData, message)
        })
    }

    /// Encrypts data so that only this node can read it.
    ///
    /// # Errors
    /// If the operating system provides no random numbers.
    pub fn seal(&self, text: &[u8]) -> io::Result<Vec<u8>> {
        let mut sealed = text.to_vec();
        let nonce = self
            .0
            .seal_in_place_append_tag(Aad::from(MAGIC), &mut sealed)
            .map_err(|_| io::Error::other("could not encrypt the data"))?;
        Ok([MAGIC, nonce.as_ref(), &sealed].concat())
    }

    /// Decrypts sealed data, and returns data that was never sealed as it is.
    ///
    /// # Errors
    /// If the data is damaged, or was sealed with another key.
    pub fn open(&self, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        if !bytes.starts_with(MAGIC) {
            return Ok(bytes);
        }

        let damaged = || {
            let message = "it is damaged, or sealed with another key";
            io::Error::new(io::ErrorKind::InvalidData, message)
        };

        let start = MAGIC.len() + NONCE_LEN;
        let nonce = bytes.get(MAGIC.len()..start).ok_or_else(damaged)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).map_err(|_| damaged())?;
        let sealed = bytes.get_mut(start..).ok_or_else(damaged)?;

        self.0.open_in_place(nonce, Aad::from(MAGIC), sealed).map(|text| text.to_vec()).map_err(|_| damaged())
    }
}

/// Creates a key. It is on disk before anything is sealed with it.
fn generate_key(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; KEY_BYTES];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    host::write_private(path, &bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_node_that_sealed_data_can_unseal_it() {
        let directory = tempfile::tempdir().unwrap();
        let key = DiskKey::load(&directory.path().join("key")).unwrap();
        let sealed = key.seal(b"open sesame").unwrap();
        assert!(!sealed.windows(6).any(|part| part == b"sesame"));

        let reloaded = DiskKey::load(&directory.path().join("key")).unwrap();
        assert_eq!(reloaded.open(sealed.clone()).unwrap(), b"open sesame");
        assert_eq!(reloaded.open(b"{}".to_vec()).unwrap(), b"{}");

        let other_key = DiskKey::load(&directory.path().join("other")).unwrap();
        assert!(other_key.open(sealed.clone()).is_err());
        assert!(reloaded.open(sealed[..40].to_vec()).is_err());
    }
}
