//! The tags `!reset` and `!override`, with which a compose file changes how it is merged with earlier files.

use std::rc::Rc;

use granit_parser::Tag;

use super::{Content, Entry, Node};

/// A tag that discards the earlier value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeTag {
    /// The key is removed.
    Reset,
    /// The tagged value replaces the earlier value, instead of being merged with it.
    Override,
}

impl MergeTag {
    pub(in crate::manifest) fn read(tag: &Tag) -> Option<Self> {
        match &*tag.original() {
            "!reset" => Some(Self::Reset),
            "!override" => Some(Self::Override),
            _ => None,
        }
    }
}

impl Node {
    /// This value without the keys that `later` tags. In a list, the item `NAME=value` has the key `NAME`.
    #[must_use]
    pub fn without_tagged(self: &Rc<Self>, later: &Self) -> Rc<Self> {
        self.without(later, &|value| value.merge_tag.is_some())
    }

    /// This value without its own keys that are reset.
    #[must_use]
    pub fn without_resets(self: &Rc<Self>) -> Rc<Self> {
        self.without(self, &|value| value.merge_tag == Some(MergeTag::Reset))
    }

    fn without(self: &Rc<Self>, later: &Self, discards: &dyn Fn(&Self) -> bool) -> Rc<Self> {
        if !later.has_merge_tag() {
            return Rc::clone(self);
        }

        let is_discarded = |key: &str| later.get(key).is_some_and(discards);
        match &self.content {
            Content::Scalar(_) => Rc::clone(self),
            Content::List(items) => {
                let name = |item: &Self| item.text()?.split('=').next().map(str::to_owned);
                let remaining = items.iter().filter(|item| !name(item).is_some_and(|name| is_discarded(&name)));
                self.with(Content::List(remaining.cloned().collect()))
            }
            Content::Map(entries) => {
                let remaining = entries.iter().filter(|entry| !is_discarded(&entry.key)).map(|entry| {
                    let value = match later.get(&entry.key) {
                        Some(later_value) => entry.value.without(later_value, discards),
                        None => Rc::clone(&entry.value),
                    };
                    Entry { value, ..entry.clone() }
                });
                self.with(Content::Map(remaining.collect()))
            }
        }
    }

    fn has_merge_tag(&self) -> bool {
        self.entries().iter().any(|entry| entry.value.merge_tag.is_some() || entry.value.has_merge_tag())
    }
}
