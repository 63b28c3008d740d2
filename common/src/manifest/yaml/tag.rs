//! YAML's own tags, such as `!!str`. Application-specific tags have no meaning in a manifest.

use granit_parser::{ScalarStyle, Tag};

use super::super::excerpt::excerpt;

/// What a tag says about a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CoreTag {
    /// No tag: how a scalar is written determines its type.
    None,
    /// Text, however it is written.
    Text,
    /// A number, a boolean, or null, however it is written; or a collection.
    Other,
}

impl CoreTag {
    /// Reads a tag.
    ///
    /// # Errors
    /// Why the tag is not one of YAML's own.
    pub(super) fn read(tag: Option<&Tag>) -> Result<Self, String> {
        let Some(tag) = tag else {
            return Ok(Self::None);
        };
        match tag.core_suffix() {
            Some("str") => Ok(Self::Text),
            Some(_) => Ok(Self::Other),
            // A lone `!` means that the scalar is text.
            None if tag.original() == "!" => Ok(Self::Text),
            None if tag.original() == "!!merge" => Ok(Self::Other),
            None => Err(format!(
                "the tag {} is unknown; only YAML's own tags, such as `!!str`, are allowed, and text that begins with \
                 `!` must be in quotation marks",
                excerpt(&tag.original())
            )),
        }
    }

    /// True if the type of a scalar depends on its text.
    pub(super) fn is_plain(self, style: ScalarStyle) -> bool {
        match self {
            Self::None => matches!(style, ScalarStyle::Plain { .. }),
            Self::Text => false,
            Self::Other => true,
        }
    }
}
