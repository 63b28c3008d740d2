//! Encrypts and decrypts the objects of a bucket, in the `age` format.

use std::io::{self, Read, Seek, Write};
use std::iter;
use std::sync::Arc;

use age::secrecy::{ExposeSecret as _, SecretString};
use age::stream::{StreamReader, StreamWriter};
use age::{DecryptError, Decryptor, Encryptor, scrypt, x25519};
use aws_lc_rs::digest::{SHA256, digest};
use bech32::{Bech32, Hrp};
use bytes::Bytes;
use common::secret::Secret;
use futures_util::stream::BoxStream;
use futures_util::{AsyncReadExt as _, StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;

use crate::auth::sealing::Sealer;

/// The size of the chunks that `age` authenticates.
const CHUNK_BYTES: usize = 64 * 1024;
/// The cost of scrypt: 128 MiB. By default, the library takes a second, and more memory than a small server has.
const WORK_FACTOR: u8 = 17;

/// The key of all encrypted objects of a cluster.
///
/// It is derived from the authority's key, so every pacemaker and every restored state has it, even a state from before
/// the encryption. It is an X25519 key, because the `age` of Debian 12 cannot read the newer post-quantum keys. Its
/// public half is never stored, so access to the bucket is not enough to write an object that decrypts.
pub(crate) struct BucketKey(x25519::Identity);

// Leaves out the key.
common::debug_fields!(BucketKey);

impl BucketKey {
    /// Derives the key. The derivation is a part of the format.
    pub(crate) fn of(sealer: &Sealer) -> Self {
        let seed = digest(&SHA256, sealer.password("the objects in buckets").reveal().as_bytes());
        let text = bech32::encode_upper::<Bech32>(Hrp::parse_unchecked("AGE-SECRET-KEY-"), seed.as_ref());
        Self(text.expect("a digest is short enough for Bech32").parse().expect("a digest has the length of a key"))
    }

    /// The key under a passphrase, as a file for `age --identity`. Blocks.
    pub(crate) fn lock(&self, passphrase: &Secret) -> io::Result<Vec<u8>> {
        // The passphrase is not normalized, because `age` takes it as it is typed.
        let mut recipient = scrypt::Recipient::new(SecretString::from(passphrase.reveal()));
        recipient.set_work_factor(WORK_FACTOR);
        age::encrypt(&recipient, self.identity_file().as_bytes()).map_err(io::Error::other)
    }

    /// True if the passphrase opens the file, and the file has this key. Blocks.
    pub(crate) fn is_locked_in(&self, file: &[u8], passphrase: &Secret) -> bool {
        let mut identity = scrypt::Identity::new(SecretString::from(passphrase.reveal()));
        identity.set_max_work_factor(WORK_FACTOR);
        age::decrypt(&identity, file).is_ok_and(|text| text == self.identity_file().as_bytes())
    }

    fn identity_file(&self) -> String {
        format!("{}\n", self.0.to_string().expose_secret())
    }

    /// Begins an encrypted object.
    pub(super) fn encrypt(&self) -> io::Result<Encryption> {
        let recipient = self.0.to_public();
        let recipient: &dyn age::Recipient = &recipient;
        let encryptor = Encryptor::with_recipients(iter::once(recipient)).map_err(io::Error::other)?;

        let output = Ciphertext::default();
        Ok(Encryption { writer: encryptor.wrap_output(output.clone())?, output })
    }

    /// The content of an encrypted object. No byte is passed on before its chunk is authenticated, and a changed or
    /// shortened object gives an error of the kind `InvalidData`.
    pub(super) async fn decrypt(
        &self,
        bytes: BoxStream<'static, io::Result<Bytes>>,
    ) -> io::Result<BoxStream<'static, io::Result<Bytes>>> {
        let decryptor = Decryptor::new_async_buffered(bytes.into_async_read()).await.map_err(header_error)?;
        let identity: &dyn age::Identity = &self.0;
        let reader = decryptor.decrypt_async(iter::once(identity)).map_err(header_error)?;

        let chunks = stream::try_unfold(reader, |mut reader| async move {
            let mut chunk = vec![0; CHUNK_BYTES];
            let length = reader.read(&mut chunk).await.map_err(read_error)?;
            chunk.truncate(length);
            Ok::<_, io::Error>((length > 0).then(|| (Bytes::from(chunk), reader)))
        });
        Ok(chunks.boxed())
    }

    /// Like `decrypt`, for a reader that jumps. Blocks.
    pub(super) fn decrypt_seekable<R: Read + Seek>(&self, object: R) -> io::Result<StreamReader<R>> {
        let identity: &dyn age::Identity = &self.0;
        Decryptor::new(object).and_then(|decryptor| decryptor.decrypt(iter::once(identity))).map_err(header_error)
    }
}

/// An object that is being encrypted.
pub(super) struct Encryption {
    writer: StreamWriter<Ciphertext>,
    output: Ciphertext,
}

impl Encryption {
    /// Adds content, and returns the encrypted bytes that are ready.
    pub(super) fn push(&mut self, content: &[u8]) -> io::Result<Bytes> {
        self.writer.write_all(content)?;
        Ok(self.output.take_bytes())
    }

    /// The last encrypted bytes.
    pub(super) fn finish(self) -> io::Result<Bytes> {
        Ok(self.writer.finish()?.take_bytes())
    }
}

/// The bytes that were encrypted and not sent yet. They are shared, because the library's writer hides its output.
#[derive(Clone, Default)]
struct Ciphertext(Arc<Mutex<Vec<u8>>>);

impl Ciphertext {
    fn take_bytes(&self) -> Bytes {
        Bytes::from(std::mem::take(&mut *self.0.lock()))
    }
}

impl Write for Ciphertext {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn header_error(error: DecryptError) -> io::Error {
    match error {
        DecryptError::Io(error) => read_error(error),
        _ => damaged(),
    }
}

/// Separates the library's complaints about the bytes from a failed download, which may succeed if it is repeated.
fn read_error(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => damaged(),
        _ => error,
    }
}

fn damaged() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the backup cannot be decrypted: it was changed or damaged in its bucket",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> BucketKey {
        BucketKey::of(&Sealer::new("a key"))
    }

    fn encrypt(content: &[u8]) -> Vec<u8> {
        let mut encryption = key().encrypt().unwrap();
        let mut object = Vec::new();
        for chunk in content.chunks(50_000) {
            object.extend(encryption.push(chunk).unwrap());
        }
        object.extend(encryption.finish().unwrap());
        object
    }

    async fn decrypt(key: &BucketKey, object: &[u8], end: Option<io::Error>) -> io::Result<Vec<u8>> {
        let chunks: Vec<_> = object.chunks(7_000).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
        let content = key.decrypt(stream::iter(chunks).chain(stream::iter(end.map(Err))).boxed()).await?;
        Ok(content.try_collect::<Vec<_>>().await?.concat())
    }

    #[test]
    fn derivation_never_changes() {
        let expected = "AGE-SECRET-KEY-1F6GCF0KH4YNCNXY54XV3RJVAU5E6E52UJJ3JPT6S0DC6AZU0UKWQWN54YE\n";

        assert_eq!(key().identity_file(), expected);
    }

    #[tokio::test]
    async fn objects_of_any_length_are_decrypted() {
        for length in [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 2 * CHUNK_BYTES] {
            let content = vec![b'x'; length];

            let object = encrypt(&content);

            assert!(!object.windows(16).any(|window| window == [b'x'; 16]));
            assert_eq!(decrypt(&key(), &object, None).await.unwrap(), content);
        }
    }

    #[tokio::test]
    async fn changed_shortened_and_foreign_objects_are_damaged() {
        let object = encrypt(&vec![b'x'; CHUNK_BYTES + 100]);
        let changed_at = |position: usize| {
            let mut changed = object.clone();
            changed[position] ^= 1;
            changed
        };
        // The last chunk has 100 bytes and a tag of 16.
        let without_last_chunk = object[..object.len() - 116].to_vec();
        let extended = [object.as_slice(), b"more".as_slice()].concat();

        for damaged in [changed_at(0), changed_at(40), changed_at(5_000), without_last_chunk, extended, Vec::new()] {
            assert_eq!(decrypt(&key(), &damaged, None).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
        let other_key = BucketKey::of(&Sealer::new("another key"));
        assert_eq!(decrypt(&other_key, &object, None).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    #[tokio::test]
    async fn failed_download_is_not_taken_for_damage() {
        let object = encrypt(&[b'x'; 2_000]);

        for length in [10, 1_000] {
            let error = decrypt(&key(), &object[..length], Some(io::Error::other("offline"))).await.unwrap_err();

            assert_eq!(error.to_string(), "offline");
        }
    }

    #[test]
    fn locked_key_opens_only_with_its_passphrase() {
        let passphrase = Secret::new("a long passphrase".to_owned());

        let file = key().lock(&passphrase).unwrap();

        assert!(key().is_locked_in(&file, &passphrase));
        assert!(!key().is_locked_in(&file, &Secret::new("another passphrase".to_owned())));
    }
}
