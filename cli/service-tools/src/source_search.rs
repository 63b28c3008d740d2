//! Finds out whether the source of a release names the tables and columns that a migration has removed.
//!
//! An ORM derives the names in the database from other names in the code, so several spellings count. A needless match
//! costs the user an `--accept`, but a missed one lets a harmful release pass.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use common::schema::SchemaName;
use regex::bytes::Regex;

use crate::error::ToolError;

/// The directories with installed packages.
const PACKAGE_DIRECTORIES: [&str; 4] = ["node_modules", "site-packages", "dist-packages", "vendor"];
/// The beginnings of the names of files and directories with migrations, which name everything that ever existed.
const MIGRATION_NAMES: [&str; 3] = ["migration", "migrate", "alembic"];
/// The endings of files and directories that never query a database.
const IGNORED_ENDINGS: [&str; 15] = [
    ".md",
    ".rst",
    ".txt",
    ".adoc",
    ".po",
    ".pot",
    ".css",
    ".scss",
    ".svg",
    ".map",
    ".min.js",
    ".lock",
    "license",
    ".dist-info",
    ".egg-info",
];
/// A larger file is data, not code.
const FILE_MAX_BYTES: u64 = 16 << 20;
/// The longest path in a result, which every pacemaker stores.
const PATH_MAX_CHARS: usize = 200;

/// Reads the names from standard input, searches the working directory, and prints the place of each name.
pub(crate) fn run() -> Result<(), ToolError> {
    let search = || -> io::Result<()> {
        let names: Vec<SchemaName> = serde_json::from_reader(io::stdin().lock())?;
        Ok(serde_json::to_writer(io::stdout().lock(), &search(Path::new("."), names)?)?)
    };
    search().map_err(|error| ToolError::new("search the source", error.to_string()))
}

/// The strength of a match. The verdict shows the file and line of the strongest match.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum MatchQuality {
    InPackage,
    OnlyColumn,
    Whole,
}

/// The search for one name.
struct NameSearch {
    name: SchemaName,
    /// The table's name without its schema.
    table: String,
    /// The table's name, also in the singular, and without a prefix that all tables have.
    model: Regex,
    /// The names that the table's model or relation may have in a directory that is named like its prefix.
    model_in_directory: Regex,
    column: Option<Regex>,
    best: Option<(MatchQuality, String)>,
}

fn search(root: &Path, names: Vec<SchemaName>) -> io::Result<Vec<(SchemaName, String)>> {
    let shared_words = shared_prefix(&names);
    let searches = names.into_iter().map(|name| NameSearch::new(name, shared_words));
    let mut searches = searches.collect::<Result<Vec<_>, _>>().map_err(io::Error::other)?;

    for path in source_files(root)? {
        let content = fs::read(root.join(&path))?;
        if memchr::memchr(0, &content).is_none() {
            searches.iter_mut().for_each(|search| search.read(&path, &content));
        }
    }
    Ok(searches.into_iter().filter_map(|search| Some((search.name, search.best?.1))).collect())
}

/// The files that may have code, except migrations. Links are not followed.
fn source_files(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut pending = vec![PathBuf::new()];
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(root.join(&directory))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().to_lowercase();
            let is_migration = MIGRATION_NAMES.iter().any(|start| name.starts_with(start));
            if is_migration || IGNORED_ENDINGS.iter().any(|ending| name.ends_with(ending)) {
                continue;
            }

            let metadata = entry.metadata()?;
            if metadata.is_dir() {
                pending.push(directory.join(entry.file_name()));
            } else if metadata.is_file() && metadata.len() <= FILE_MAX_BYTES {
                files.push(directory.join(entry.file_name()));
            }
        }
    }

    files.sort();
    Ok(files)
}

impl NameSearch {
    /// `shared_words` is the length of the prefix that all tables have.
    fn new(name: SchemaName, shared_words: usize) -> Result<Self, regex::Error> {
        let table = unqualified(&name).to_owned();
        let words = words(&table);
        Ok(Self {
            model: pattern(&model_names(&words, [0, shared_words]))?,
            model_in_directory: pattern(&model_names(&words, 0..words.len()))?,
            column: name.column.as_deref().map(|column| pattern(&field_names(column))).transpose()?,
            name,
            table,
            best: None,
        })
    }

    fn read(&mut self, path: &Path, content: &[u8]) {
        let is_in_package = path.iter().any(|part| PACKAGE_DIRECTORIES.iter().any(|directory| part == *directory));
        let highest = if is_in_package { MatchQuality::InPackage } else { MatchQuality::Whole };
        let best = self.best.as_ref().map(|(quality, _)| *quality);
        if best >= Some(highest) {
            return;
        }

        // Packages have every common word somewhere, so they count only for a table whose name has a prefix.
        let model = if self.is_in_own_directory(path) { &self.model_in_directory } else { &self.model };
        if is_in_package && !(self.table.contains('_') && model.is_match(content)) {
            return;
        }

        let Some(found) = self.column.as_ref().unwrap_or(model).find(content) else {
            return;
        };
        let quality = if model.is_match(content) { highest } else { MatchQuality::OnlyColumn };
        if Some(quality) > best {
            let line = memchr::memchr_iter(b'\n', &content[..found.start()]).count() + 1;
            self.best = Some((quality, format!("{:.PATH_MAX_CHARS$}:{line}", path.to_string_lossy())));
        }
    }

    /// True if a directory is named like a prefix of the table, as `auth` is for the model `User` of `auth_user`.
    fn is_in_own_directory(&self, path: &Path) -> bool {
        let mut prefixes = self.table.match_indices('_').map(|(end, _)| &self.table[..end]);
        prefixes.any(|prefix| path.iter().any(|part| part.eq_ignore_ascii_case(prefix)))
    }
}

/// The name of the table without its schema.
fn unqualified(name: &SchemaName) -> &str {
    name.table.rsplit('.').next().unwrap_or_default()
}

/// The number of words with which all tables begin, such as one for `wp_`. Code adds such a prefix at run time.
fn shared_prefix(names: &[SchemaName]) -> usize {
    let tables: BTreeSet<Vec<String>> = names.iter().map(|name| words(unqualified(name))).collect();
    match (tables.first(), tables.last()) {
        (Some(first), Some(last)) if first != last => first.iter().zip(last).take_while(|(a, b)| a == b).count(),
        _ => 0,
    }
}

/// The words of a name, such as `line` and `items` for `line_items` or `LineItems`.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut is_after_lowercase = false;
    for character in name.chars() {
        if character.is_uppercase() && is_after_lowercase {
            spaced.push(' ');
        }
        spaced.extend(character.to_lowercase());
        is_after_lowercase = character.is_lowercase();
    }
    spaced.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// The names of the field behind a column: `author_id` comes from `author`.
fn field_names(column: &str) -> Vec<Vec<String>> {
    let words = words(column);
    let relation = words.split_last().filter(|(last, rest)| *last == "id" && !rest.is_empty());
    let relation = relation.map(|(_, rest)| rest.to_vec());
    [words].into_iter().chain(relation).collect()
}

/// The names of the model behind a table: its words from each of these starts on, also in the singular.
fn model_names(words: &[String], starts: impl IntoIterator<Item = usize>) -> Vec<Vec<String>> {
    let endings = [("", ""), ("s", ""), ("es", ""), ("ies", "y"), ("people", "person"), ("children", "child")];

    let mut names = Vec::new();
    for (last, rest) in starts.into_iter().filter_map(|start| words.get(start..)?.split_last()) {
        let forms =
            endings.iter().filter_map(|(plural, singular)| Some(format!("{}{singular}", last.strip_suffix(plural)?)));
        names.extend(forms.filter(|form| !form.is_empty()).map(|form| [rest, &[form]].concat()));
    }
    names
}

/// A pattern for any of these names as a whole identifier, in any case, and with or without separators.
fn pattern(names: &[Vec<String>]) -> Result<Regex, regex::Error> {
    let alternatives: Vec<String> = names.iter().map(|words| words.join("[-_ ]{0,2}")).collect();
    Regex::new(&format!(r"(?-u:\b{{start-half}})_*(?i:{})(?-u:\b{{end-half}})", alternatives.join("|")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The place at which a source with these files names a table, or `table/column`; empty if it does not.
    fn place(name: &str, files: &[(&str, &str)]) -> String {
        let root = tempfile::tempdir().unwrap();
        for (path, content) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }

        let mut parts = name.split('/').map(str::to_owned);
        let name = SchemaName { table: parts.next().unwrap(), column: parts.next() };
        search(root.path(), vec![name]).unwrap().pop().map(|(_, place)| place).unwrap_or_default()
    }

    #[test]
    fn names_are_found_as_orms_spell_them() {
        for (name, code) in [
            ("orders_order/coupon", "coupon = models.CharField()"),
            ("orders_order/author_id", "author = models.ForeignKey(User)"),
            ("users/first_name", "firstName String"),
            ("User/firstName", "SELECT first_name"),
            ("orders_lineitem", "class LineItem(models.Model):"),
            ("orders_order_tags", "tags = models.ManyToManyField(Tag)"),
            ("billing.line_items", "class LineItem < ApplicationRecord"),
            ("categories", "class Category extends Model"),
            ("kunden/größe in cm", "SELECT \"Größe in cm\""),
        ] {
            assert_eq!(place(name, &[("orders/code", &format!("\r\n{code}"))]), "orders/code:2", "{name}");
        }
    }

    #[test]
    fn migrations_prose_binaries_and_longer_names_do_not_count() {
        let files = [
            ("orders/migrations/0001_initial.py", "coupon"),
            ("db/migrate/20260101_create_orders.rb", "coupon"),
            ("migration.sql", "coupon"),
            ("CHANGELOG.md", "coupon"),
            ("orders/models.pyc", "\0coupon"),
            ("orders/models.py", "coupon_code = has_coupon = None"),
        ];

        assert_eq!(place("orders_order/coupon", &files), "");
    }

    #[test]
    fn last_word_of_a_table_is_not_its_name_unless_all_tables_have_the_prefix() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("code"), "for id in db.prefix + events").unwrap();
        let found = |tables: [&str; 2]| {
            let names = tables.map(|table| SchemaName { table: table.to_owned(), column: None });
            Vec::from_iter(search(root.path(), names.to_vec()).unwrap().into_iter().map(|(name, _)| name.table))
        };

        assert!(found(["batch_events", "event_txn_id"]).is_empty());
        assert_eq!(found(["wp_events", "wp_posts"]), ["wp_events"]);
    }

    #[test]
    fn installed_package_counts_only_for_its_own_tables() {
        let files = [
            (".venv/lib/site-packages/django/contrib/auth/models.py", "class User: last_name"),
            (".venv/lib/site-packages/payments/api.py", "class Order: orders, coupon"),
        ];

        assert!(place("auth_user/last_name", &files).ends_with("auth/models.py:1"));
        assert_eq!([place("orders_order/coupon", &files), place("orders/coupon", &files)], ["", ""]);
    }

    #[test]
    fn file_that_also_names_the_table_is_preferred() {
        let files = [("a.py", "note"), ("orders/models.py", "class Order:\n    note"), ("z.py", "note")];

        assert_eq!(place("orders_order/note", &files), "orders/models.py:2");
    }
}
