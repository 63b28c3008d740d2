//! Sends only what has changed in the large documents that nodes follow: assignments, routing tables and certificates.
//!
//! ```text
//! node ── "I have the document with this basis" ──► pacemaker
//! node ◄── the changed parts, and the IDs of the others ── pacemaker      or the whole, after any doubt
//! ```
//! The pacemaker remembers nothing about its clients, so a lost response does no harm. A node that cannot complete a
//! document asks again without a basis.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::Generation;

/// The inputs of a document. Its text is `POSITION.CONTEXT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub struct Basis {
    /// The progress of the parts, such as the index of the log. A part with a later change must be sent again.
    pub position: u64,
    /// A hash of all other inputs. If it differs, every part may have changed.
    pub context: u64,
}

/// The relation of a document to the previous document.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Continuity {
    /// The basis to name in the next request; omitted if the pacemaker always sends the whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub basis: Option<Basis>,
    /// The basis of the document that has the missing parts; omitted in a whole document.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Basis>,
    /// The IDs of the missing parts, in ascending order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchanged: Vec<u64>,
}

/// The changes do not continue the document that the receiver has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the changes do not continue the previous version")]
pub struct Mismatch;

/// A document that may arrive without the parts that its receiver already has.
pub trait Followed: Sized {
    /// Its relation to the previous document.
    fn continuity(&self) -> &Continuity;

    /// Like [`continuity`](Self::continuity), for changing it.
    fn continuity_mut(&mut self) -> &mut Continuity;

    /// The term and the generation by which documents are ordered.
    fn position(&self) -> (u64, Generation);

    /// Adds the parts with these IDs from the previous document.
    ///
    /// # Errors
    /// If the previous document lacks one of them.
    fn add_unchanged(&mut self, previous: &Self, unchanged: &[u64]) -> Result<(), Mismatch>;

    /// True if no part is missing.
    fn is_whole(&self) -> bool {
        self.continuity().since.is_none()
    }

    /// The whole document.
    ///
    /// # Errors
    /// If parts are missing, and `previous` is not the document that has them.
    fn complete(mut self, previous: Option<&Self>) -> Result<Self, Mismatch> {
        let Some(since) = self.continuity_mut().since.take() else {
            return Ok(self);
        };
        let previous = previous.filter(|previous| previous.continuity().basis == Some(since)).ok_or(Mismatch)?;

        let unchanged = std::mem::take(&mut self.continuity_mut().unchanged);
        self.add_unchanged(previous, &unchanged)?;
        Ok(self)
    }
}

/// The newest whole document that a series of stored documents gives. Those that are older than an earlier one, or do
/// not continue it, are skipped: a crash or a full disk can leave both.
pub fn replay<T: Followed>(documents: impl IntoIterator<Item = T>) -> Option<T> {
    let mut newest: Option<T> = None;
    for document in documents {
        let is_older = newest.as_ref().is_some_and(|newest| document.position() < newest.position());
        if !is_older && let Ok(whole) = document.complete(newest.as_ref()) {
            newest = Some(whole);
        }
    }
    newest
}

impl Continuity {
    /// The beginning of a document with this basis, for a client that has the document with the basis `known`. It is
    /// whole unless the client's document is an earlier one of the same context.
    pub fn after(known: Option<Basis>, basis: Basis) -> Self {
        let since = known.filter(|known| known.context == basis.context && known.position <= basis.position);
        Self { basis: Some(basis), since, unchanged: Vec::new() }
    }

    /// True if the client has a part whose last change is at this position. The part is then listed as unchanged.
    pub fn leaves_out(&mut self, part: u64, changed: u64) -> bool {
        let is_known = self.since.is_some_and(|since| changed <= since.position);
        if is_known {
            self.unchanged.push(part);
        }
        is_known
    }
}

impl fmt::Display for Basis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.position, self.context)
    }
}

/// The text is not a basis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected the `basis` of an earlier response")]
pub struct BasisError;

impl FromStr for Basis {
    type Err = BasisError;

    fn from_str(text: &str) -> Result<Self, BasisError> {
        let (position, context) = text.split_once('.').ok_or(BasisError)?;
        let number = |digits: &str| digits.parse().map_err(|_| BasisError);
        Ok(Self { position: number(position)?, context: number(context)? })
    }
}

crate::try_from_string!(Basis);

impl From<Basis> for String {
    fn from(basis: Basis) -> Self {
        basis.to_string()
    }
}

/// A hash of some inputs, for [`Basis::context`].
///
/// # Panics
/// If the inputs have a map whose keys JSON cannot represent.
pub fn fingerprint(inputs: &impl Serialize) -> u64 {
    use sha2::Digest as _;

    let json = serde_json::to_vec(inputs).expect("the keys of maps are texts or numbers");
    sha2::Sha256::digest(json).first_chunk().copied().map_or(0, u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate::{Certificate, Certificates};
    use crate::secret::Secret;

    fn basis(position: u64) -> Basis {
        Basis { position, context: 7 }
    }

    /// The certificates with the numbers up to `last`, for a router that has those up to `known`.
    fn certificates(last: u64, known: Option<u64>) -> Certificates {
        let certificate = |number: u64| Certificate {
            number,
            names: [format!("{number}.test")].into(),
            chain: String::new(),
            key: Secret::default(),
        };
        let mut continuity = Continuity::after(known.map(basis), basis(last));
        let all = Vec::from_iter((1..=last).map(certificate));
        let checksum =
            Certificates::checksum_of(all.iter().map(|certificate| (certificate.number, &certificate.names)));
        let sent = all.into_iter().filter(|certificate| !continuity.leaves_out(certificate.number, certificate.number));
        let certificates = sent.map(Into::into).collect();

        Certificates { generation: Generation(last), certificates, checksum, continuity, ..Certificates::default() }
    }

    #[test]
    fn changes_complete_only_the_document_that_they_continue() {
        let changes = certificates(3, Some(2));

        assert_eq!(changes.certificates.len(), 1);
        assert_eq!(changes.clone().complete(Some(&certificates(2, None))), Ok(certificates(3, None)));
        assert_eq!(changes.clone().complete(Some(&certificates(1, None))), Err(Mismatch));
        assert_eq!(changes.complete(None), Err(Mismatch));
    }

    #[test]
    fn known_certificate_that_has_lost_a_name_is_noticed() {
        let mut previous = certificates(2, None);
        previous.certificates.first_mut().unwrap().names.insert("other.test".to_owned());

        assert_eq!(certificates(3, Some(2)).complete(Some(&previous)), Err(Mismatch));
    }

    #[test]
    fn client_with_another_context_or_a_later_document_gets_the_whole() {
        for known in [Basis { position: 1, context: 8 }, basis(3)] {
            assert_eq!(Continuity::after(Some(known), basis(2)).since, None);
        }
    }

    #[test]
    fn replay_skips_older_documents_and_changes_after_a_gap() {
        let stored = [(3, None), (2, None), (4, Some(3)), (6, Some(5)), (7, Some(6))];

        let newest = replay(stored.map(|(last, known)| certificates(last, known)));

        assert_eq!(newest, Some(certificates(4, None)));
    }
}
