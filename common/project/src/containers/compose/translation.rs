//! The state of the translation of a compose file. Each step adds its own methods.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::document::Document;
use super::scope::Scope;
use super::service::Site;
use super::templates::Template;
use crate::source::Source;

/// New templates, by service and variable.
pub(super) type Replacements = BTreeMap<(String, String), String>;

/// A compose file, and what has been decided about it.
pub(super) struct Translation<'a> {
    pub(super) source: &'a Source<'a>,
    pub(super) document: Document,
    pub(super) scope: Scope,
    pub(super) template: Template,
    /// True if all types share the application's variables, because an earlier `pm` deployed it.
    pub(super) shares_variables: bool,
    /// The services that do not become types.
    pub(super) left_out: Vec<String>,
    pub(super) replaced: Replacements,
    pub(super) sites: Vec<Site>,
    /// The warnings about variables that were written to the manifest as empty.
    pub(super) unset: RefCell<Vec<String>>,
}
