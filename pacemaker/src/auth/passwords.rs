//! Passwords: stored as argon2id hashes, and compared in the same time whether the user exists or not.

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher as _, PasswordVerifier as _};
use common::secret::Secret;
use icu_normalizer::ComposingNormalizerBorrowed;
use tokio::sync::Semaphore;

/// The most comparisons at once: each takes 19 MiB and a core for some hundredths of a second.
const CONCURRENCY: usize = 2;

/// The hash that is compared if the user does not exist.
const DUMMY_HASH: &str = "$argon2id$v=19$m=19456,t=2,p=1$c29tZSBzYWx0IGZvciBub2JvZHk$\
                       LURw4bHnsGmLwAvhJr4LIQf9PlRjsp8L3cSPxIZ3Hyk";

/// Hashes and compares passwords, a few at a time.
#[derive(Debug)]
pub(crate) struct Passwords {
    permits: Semaphore,
}

impl Default for Passwords {
    fn default() -> Self {
        Self { permits: Semaphore::new(CONCURRENCY) }
    }
}

/// A password could not be hashed: the machine has no memory or no random numbers left.
#[derive(Debug, thiserror::Error)]
#[error("could not hash a password ({0})")]
pub(crate) struct HashError(String);

impl Passwords {
    /// The hash to store for a password.
    pub(crate) async fn hash(&self, password: &Secret) -> Result<Secret, HashError> {
        let text = normalize(password);
        self.run_blocking(move || {
            let hash: Result<PasswordHash, _> = Argon2::default().hash_password(text.as_bytes());
            hash.map(|hash| Secret::new(hash.to_string())).map_err(|error| HashError(error.to_string()))
        })
        .await?
    }

    /// True if the password has this hash. Without a hash, it is false, but takes as long.
    pub(crate) async fn verify(&self, password: &Secret, hash: Option<&Secret>) -> Result<bool, HashError> {
        let text = normalize(password);
        let has_hash = hash.is_some();
        let hash = hash.map_or(DUMMY_HASH, Secret::reveal).to_owned();

        let is_match = self
            .run_blocking(move || {
                let hash = PasswordHash::new(&hash).map_err(|error| HashError(error.to_string()))?;
                Ok::<bool, HashError>(Argon2::default().verify_password(text.as_bytes(), &hash).is_ok())
            })
            .await??;

        Ok(is_match && has_hash)
    }

    async fn run_blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, HashError> {
        let _permit = self.permits.acquire().await.map_err(|error| HashError(error.to_string()))?;
        pacemaker_raft::thread::spawn_blocking(work).await.map_err(|error| HashError(error.to_string()))
    }
}

/// The password in Unicode's form NFKC, because keyboards encode the same letter in different ways.
pub(crate) fn normalize(password: &Secret) -> String {
    ComposingNormalizerBorrowed::new_nfkc().normalize(password.reveal()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(text: &str) -> Secret {
        Secret::new(text.to_owned())
    }

    #[tokio::test]
    async fn only_the_right_password_matches_in_any_unicode_normalization() {
        let passwords = Passwords::default();
        let hash = passwords.hash(&secret("Gr\u{fc}n ist Tee")).await.unwrap();

        assert!(hash.reveal().starts_with("$argon2id$"));
        for (password, stored_hash, expected) in [
            ("Gr\u{fc}n ist Tee", Some(&hash), true),
            ("Gru\u{308}n ist Tee", Some(&hash), true),
            ("gr\u{fc}n ist Tee", Some(&hash), false),
            ("Gr\u{fc}n ist Tee", None, false),
        ] {
            let is_valid = passwords.verify(&secret(password), stored_hash).await.unwrap();
            assert_eq!(is_valid, expected, "{password}");
        }
    }
}
