//! The needs of a project that `pm` or its user must meet, because a manifest cannot express them.

use std::collections::{BTreeMap, BTreeSet};

use common::application::keep::KeptPath;

/// The needs of a project that its manifest cannot express.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// Secrets for which any random text will do, with its length.
    pub generated: BTreeMap<String, usize>,
    /// Variables without which the application cannot start, and that only its user knows. Each has the place that
    /// reads it.
    pub required: BTreeMap<String, String>,
    /// True if the project mentions SQLite, and has no other database and no kept database.
    pub may_create_database: bool,
    /// True if it has no database server, and its code cannot be searched, or only suggests a path of SQLite.
    pub hides_its_files: bool,
    /// True if the project has templates for pages, so that it should have a home page.
    pub has_pages: bool,
    /// True if the variable `SECRET_KEY` has a value, and replaces a key in the code.
    pub has_key_variable: bool,
    /// The kept paths and volumes that only patterns in the code suggest, without a slash at their ends.
    pub guessed_paths: BTreeSet<String>,
    /// The kept directories that a setting of the project declares as uploads, and that have no database.
    pub uploads: Vec<KeptPath>,
    /// The SQLite databases next to the code of an image. They can be kept, but a manifest cannot name them.
    pub image_databases: Vec<KeptPath>,
}
