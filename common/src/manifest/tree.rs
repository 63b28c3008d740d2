//! The document as a tree in which every value and key has a position.
//!
//! The module `yaml` builds it in the first stage of reading: YAML events become [`Node`]s, within the limits on depth,
//! size, and aliases. The tree knows YAML, but not the format of a manifest. Nodes behind aliases are shared, not
//! copied, but count each time they are used.

pub(super) mod cost;
mod merge;

use std::rc::Rc;

pub use merge::MergeTag;

use cost::Cost;

/// A position in the document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The line, from 1.
    pub line: u32,
    /// The column in characters, from 1.
    pub column: u32,
}

impl Position {
    /// The first character of the document.
    pub(crate) const START: Self = Self { line: 1, column: 1 };
}

/// A value of the document.
#[derive(Debug)]
pub struct Node {
    /// The position of the value.
    pub position: Position,
    /// The tag with which a compose file discards the value that earlier files have at the same path.
    pub merge_tag: Option<MergeTag>,
    pub(crate) content: Content,
    pub(super) cost: Cost,
}

/// The content of a value.
#[derive(Debug)]
pub(crate) enum Content {
    Scalar(Scalar),
    List(Vec<Rc<Node>>),
    Map(Vec<Entry>),
}

/// A scalar as written. Its meaning depends on the type that is expected.
#[derive(Clone, Debug)]
pub struct Scalar {
    /// The text, without quotes.
    pub text: String,
    /// False if it was quoted, written as a block, or tagged as text. Then it is never null or a number where any
    /// value is allowed.
    pub plain: bool,
}

/// A key of a mapping, with its value. Keys are unique within a mapping.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The position of the key.
    pub position: Position,
    /// The value.
    pub value: Rc<Node>,
}

impl Node {
    /// A new value with this content, at the same position.
    pub(super) fn with(&self, content: Content) -> Rc<Self> {
        Rc::new(Self { position: self.position, merge_tag: self.merge_tag, content, cost: self.cost })
    }

    /// The entries of the list under a key, or the single text that was written instead of a list.
    pub fn one_or_more(&self, key: &str) -> impl Iterator<Item = &Self> + use<'_> {
        let value = self.get(key);
        let items = value.map(Self::items).unwrap_or_default().iter().map(|item| &**item);
        items.chain(value.filter(|value| value.text().is_some()))
    }

    /// The value under `key`, if this is a mapping that has it.
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.entry(key).map(|entry| &*entry.value)
    }

    /// The entry of `key`, if this is a mapping that has it.
    pub fn entry(&self, key: &str) -> Option<&Entry> {
        self.entries().iter().find(|entry| entry.key == key)
    }

    /// The entries of a mapping; empty for anything else.
    pub fn entries(&self) -> &[Entry] {
        match &self.content {
            Content::Map(entries) => entries,
            Content::Scalar(_) | Content::List(_) => &[],
        }
    }

    /// The items of a list; empty for anything else.
    pub fn items(&self) -> &[Rc<Self>] {
        match &self.content {
            Content::List(items) => items,
            Content::Scalar(_) | Content::Map(_) => &[],
        }
    }

    /// Returns the node's scalar, or `None` if the node is not a scalar.
    pub fn scalar(&self) -> Option<&Scalar> {
        match &self.content {
            Content::Scalar(scalar) => Some(scalar),
            Content::List(_) | Content::Map(_) => None,
        }
    }

    /// The text of a scalar that is not null.
    pub fn text(&self) -> Option<&str> {
        self.scalar().filter(|scalar| !scalar.is_null()).map(|scalar| scalar.text.as_str())
    }

    /// True for a scalar that means null.
    pub fn is_null(&self) -> bool {
        self.scalar().is_some_and(Scalar::is_null)
    }
}
