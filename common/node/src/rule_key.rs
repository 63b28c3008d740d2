//! The key that pacemakers and routers share, for the passwords and cookies of visitors.
//!
//! It is derived from a secret that routers get with the certificates. So it is encrypted on their disks, and neither
//! the replicated state nor the routing table is enough to guess a password.

use aws_lc_rs::{constant_time, hmac};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use common::id::ApplicationId;
use common::secret::Secret;
use common::time::Timestamp;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Signs and verifies. `Debug` does not show the key.
#[derive(Clone, Debug)]
pub struct RuleKey(hmac::Key);

/// A user's session at an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VisitorSession {
    /// The application.
    pub application: ApplicationId,
    /// The name of the user.
    pub user: String,
    /// The `login` of the application's guard when the session began.
    pub login: u64,
    /// The end of the session.
    pub expires: Timestamp,
}

/// The purpose of a signed value. The value is valid for no other purpose.
#[derive(Clone, Copy, Debug, Serialize)]
pub enum SignedFor<'a> {
    /// The password of this user.
    Password(&'a str),
    /// A session on its way from the console to this origin, for the browser with this state.
    Ticket(&'a str, &'a str),
    /// A session in a link to this origin, for any client.
    Link(&'a str),
    /// A session in a cookie of this origin.
    Session(&'a str),
    /// A session in a cookie of this origin, which ends with the password that has this signature.
    PasswordSession(&'a str, &'a str),
    /// The instance that a visitor stays with.
    Instance,
}

impl RuleKey {
    /// Derives the key.
    pub fn new(secret: &Secret) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, format!("rules {}", secret.reveal()).as_bytes()))
    }

    /// The signature of a string.
    pub fn signature(&self, purpose: SignedFor<'_>, text: &str) -> String {
        URL_SAFE_NO_PAD.encode(hmac::sign(&self.0, &json(&(purpose, text))))
    }

    /// Compares a signature in constant time.
    pub fn verifies(&self, purpose: SignedFor<'_>, text: &str, signature: &str) -> bool {
        constant_time::verify_slices_are_equal(self.signature(purpose, text).as_bytes(), signature.as_bytes()).is_ok()
    }

    /// A value with its signature, in characters that URLs and cookies allow.
    pub fn sign(&self, purpose: SignedFor<'_>, value: &impl Serialize) -> String {
        let text = URL_SAFE_NO_PAD.encode(json(value));
        format!("{text}.{}", self.signature(purpose, &text))
    }

    /// The value in a result of [`sign`](Self::sign); none if it was signed for another purpose, or not at all.
    pub fn read<T: DeserializeOwned>(&self, purpose: SignedFor<'_>, signed: &str) -> Option<T> {
        let (text, _) = signed.split_once('.').filter(|(text, signature)| self.verifies(purpose, text, signature))?;
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()
    }
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("texts and numbers can be written as JSON")
}
