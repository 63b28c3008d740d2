//! Dotted paths such as `instances[0].crons[1].runspec`.

use derive_more::Display;

use super::excerpt::excerpt;
use crate::text::is_alphanumeric_or;

/// A position in the document, as shown to users.
#[derive(Clone, Debug, Display)]
pub(super) struct Path(String);

impl Path {
    /// The document itself: the empty path.
    pub(super) const fn root() -> Self {
        Self(String::new())
    }

    /// The value under `key`. Unusual keys are quoted: `env["a b"]`.
    pub(super) fn key(&self, key: &str) -> Self {
        let is_simple = !key.is_empty() && key.len() <= super::limits::LABEL_MAX_BYTES && is_alphanumeric_or(key, "_-");
        if !is_simple {
            return Self(format!("{}[{}]", self.0, excerpt(key)));
        }
        if self.0.is_empty() {
            return Self(key.to_owned());
        }
        Self(format!("{}.{key}", self.0))
    }

    /// The item at `index`, from 0.
    pub(super) fn index(&self, index: usize) -> Self {
        Self(format!("{}[{index}]", self.0))
    }
}
