//! The types that describe the format of a manifest.
//!
//! The tables in [`format`](super::format) consist of these types. The checks and the JSON Schema both use the
//! tables, so they always agree about keys.

use std::ops::RangeInclusive;

use super::rule::Rule;

/// A mapping with known keys.
#[derive(Debug)]
pub(super) struct Table(pub(super) &'static [Key]);

impl Table {
    /// The keys, in the order in which messages and the schema list them.
    pub(super) fn keys(&self) -> impl Iterator<Item = &'static Key> + use<> {
        self.0.iter()
    }

    /// The description of the key `name`.
    pub(super) fn key(&self, name: &str) -> Option<&'static Key> {
        self.keys().find(|key| key.name == name)
    }

    /// The names of all keys.
    pub(super) fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.keys().map(|key| key.name)
    }
}

/// A key of a [`Table`].
#[derive(Debug)]
pub(super) struct Key {
    pub(super) name: &'static str,
    /// The description that editors show.
    pub(super) summary: &'static str,
    pub(super) shape: Shape,
    pub(super) required: bool,
    /// The key that may replace a required one.
    pub(super) unless: Option<&'static str>,
    /// The reason why the key has no effect in this release; none if it has an effect.
    pub(super) without_effect: Option<&'static str>,
}

impl Key {
    /// A required key.
    pub(super) const fn required(name: &'static str, summary: &'static str, shape: Shape) -> Self {
        Self { name, summary, shape, required: true, unless: None, without_effect: None }
    }

    /// An optional key.
    pub(super) const fn optional(name: &'static str, summary: &'static str, shape: Shape) -> Self {
        Self { required: false, ..Self::required(name, summary, shape) }
    }

    /// Lets another key replace this required one.
    pub(super) const fn unless(mut self, other: &'static str) -> Self {
        self.unless = Some(other);
        self
    }

    /// Marks the key as having no effect in this release, with the reason.
    pub(super) const fn without_effect(mut self, reason: &'static str) -> Self {
        self.without_effect = Some(reason);
        self
    }
}

/// The type of a value.
#[derive(Debug)]
pub(super) enum Shape {
    /// A mapping with known keys.
    Map(&'static Table),
    /// A list.
    List(&'static List),
    /// A list, or its only entry.
    OneOrList(&'static List),
    /// A mapping that names a plugin, which determines the parameters.
    Plugin(&'static Plugin),
    /// The parameters of a plugin, which are checked together with its name.
    Parameters,
    /// Text that follows a rule. Numbers are read as the text that was written.
    Text(&'static Rule),
    /// Text that follows a rule, or null.
    OptionalText(&'static Rule),
    /// A whole number.
    Whole(RangeInclusive<u64>),
    /// True or false.
    Boolean,
    /// One of several words.
    Word(&'static [&'static str]),
    /// A mapping with arbitrary values.
    Free,
    /// A mapping from variables to their values.
    Variables,
    /// A mapping with other rules for its keys and values.
    Pairs(&'static Pairs),
}

/// The rules of a mapping whose keys the user chooses.
#[derive(Debug)]
pub(super) struct Pairs {
    /// Checks a key. An error completes "the name … ".
    pub(super) name: fn(&str) -> Result<(), &'static str>,
    pub(super) value: &'static Rule,
}

/// A list: the shape of its entries, and the bounds of its length.
#[derive(Debug)]
pub(super) struct List {
    pub(super) item_shape: Shape,
    pub(super) min: usize,
    pub(super) max: usize,
}

impl List {
    pub(super) const fn new(item_shape: Shape, lengths: RangeInclusive<usize>) -> Self {
        let min = *lengths.start();
        let max = *lengths.end();
        Self { item_shape, min, max }
    }
}

/// The part of a manifest where a plugin is named.
#[derive(Debug)]
pub(super) struct Plugin {
    /// The keys other than the parameters, which are [`Shape::Parameters`].
    pub(super) table: &'static Table,
    /// The plugins whose parameters are checked.
    pub(super) known: &'static [KnownPlugin],
    /// How to treat other plugins.
    pub(super) others: UnknownPlugins,
}

impl Plugin {
    /// The plugin with this name.
    pub(super) fn find(&self, name: &str) -> Option<&'static KnownPlugin> {
        self.known.iter().find(|plugin| plugin.name == name)
    }
}

/// A plugin of this release.
#[derive(Debug)]
pub(super) struct KnownPlugin {
    pub(super) name: &'static str,
    pub(super) parameters: Parameters,
}

impl KnownPlugin {
    /// A plugin that accepts only the parameters in `table`.
    pub(super) const fn new(name: &'static str, table: &'static Table) -> Self {
        let parameters = Parameters::Table(table);
        Self { name, parameters }
    }
}

/// The parameters of a plugin.
#[derive(Debug)]
pub(super) enum Parameters {
    /// Only these parameters.
    Table(&'static Table),
    /// Any parameters.
    Free,
}

/// How to treat a plugin that is not in the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnknownPlugins {
    /// Report it as a fault.
    Refused,
    /// Accept it. Whether a node offers it is only known when the application is deployed.
    Kept,
    /// Accept it. `plugin: null` means no plugin.
    KeptOrNone,
}
