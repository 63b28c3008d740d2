//! Finds out whether the source of a release names the tables and columns that a migration has removed.
//!
//! An ORM derives the names in the database from other names in the code, so several spellings count. A needless match
//! costs the user an `--accept`, but a missed one lets a harmful release pass.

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
/// The endings of files that never query a database.
const IGNORED_ENDINGS: [&str; 12] =
    [".md", ".rst", ".txt", ".adoc", ".po", ".pot", ".css", ".scss", ".svg", ".map", ".min.js", ".lock"];
/// A larger file is data, not code.
const FILE_MAX_BYTES: u64 = 16 << 20;
/// The longest path in a result, which every pacemaker stores.
const PATH_MAX_CHARS: usize = 200;

/// Reads the names from standard input, searches the working directory, and prints each name that it has with its place.
pub(crate) fn run() -> Result<(), ToolError> {
    let search = || -> io::Result<()> {
        let names: Vec<SchemaName> = serde_json::from_reader(io::stdin().lock())?;
        Ok(serde_json::to_writer(io::stdout().lock(), &search(Path::new("."), names)?)?)
    };
    search().map_err(|error| ToolError::new("search the source", error.to_string()))
}

/// How well a file shows that a name is used. The user gets to see the best place.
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
    exact_table: Regex,
    /// The names that the table's model may have.
    model: Regex,
    column: Option<Regex>,
    best: Option<(MatchQuality, String)>,
}

fn search(root: &Path, names: Vec<SchemaName>) -> io::Result<Vec<(SchemaName, String)>> {
    let mut searches =
        names.into_iter().map(NameSearch::new).collect::<Result<Vec<_>, _>>().map_err(io::Error::other)?;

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
            if MIGRATION_NAMES.iter().any(|start| name.starts_with(start)) {
                continue;
            }

            let metadata = entry.metadata()?;
            let is_ignored = IGNORED_ENDINGS.iter().any(|ending| name.ends_with(ending));
            if metadata.is_dir() {
                pending.push(directory.join(entry.file_name()));
            } else if metadata.is_file() && metadata.len() <= FILE_MAX_BYTES && !is_ignored {
                files.push(directory.join(entry.file_name()));
            }
        }
    }

    files.sort();
    Ok(files)
}

impl NameSearch {
    fn new(name: SchemaName) -> Result<Self, regex::Error> {
        let table = name.table.rsplit('.').next().unwrap_or_default().to_owned();
        let column = name.column.as_deref().map(|column| pattern(&field_names(column))).transpose()?;
        Ok(Self {
            exact_table: pattern(&[words(&table)])?,
            model: pattern(&model_names(&table))?,
            name,
            table,
            column,
            best: None,
        })
    }

    fn read(&mut self, path: &Path, content: &[u8]) {
        let is_in_package = path.iter().any(|part| PACKAGE_DIRECTORIES.iter().any(|directory| part == *directory));
        let highest = if is_in_package { MatchQuality::InPackage } else { MatchQuality::Whole };
        let best = self.best.as_ref().map(|(quality, _)| *quality);
        if best >= Some(highest) || (is_in_package && !self.belongs_to_package(path, content)) {
            return;
        }

        let Some(found) = self.column.as_ref().unwrap_or(&self.model).find(content) else {
            return;
        };
        let quality = if self.model.is_match(content) { highest } else { highest.min(MatchQuality::OnlyColumn) };
        if Some(quality) > best {
            let line = memchr::memchr_iter(b'\n', &content[..found.start()]).count() + 1;
            self.best = Some((quality, format!("{:.PATH_MAX_CHARS$}:{line}", path.to_string_lossy())));
        }
    }

    /// True if a file of an installed package is about this table. Packages have every common word somewhere, so only a
    /// name with a prefix counts: `auth_user` belongs to a file that has that name, or to `User` in a directory `auth`.
    fn belongs_to_package(&self, path: &Path, content: &[u8]) -> bool {
        let mut prefixes = self.table.match_indices('_').map(|(end, _)| &self.table[..end]).peekable();
        if prefixes.peek().is_none() {
            return false;
        }

        let is_in_its_directory = prefixes.any(|prefix| path.iter().any(|part| part == prefix));
        if is_in_its_directory { self.model.is_match(content) } else { self.exact_table.is_match(content) }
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

/// The names of the model or the relation behind a table: the table's name without any prefix, also in the singular.
fn model_names(table: &str) -> Vec<Vec<String>> {
    let words = words(table);
    let Some((last, rest)) = words.split_last() else {
        return Vec::new();
    };

    let endings = [("", ""), ("s", ""), ("es", ""), ("ies", "y"), ("people", "person"), ("children", "child")];
    let forms =
        endings.iter().filter_map(|(plural, singular)| Some(format!("{}{singular}", last.strip_suffix(plural)?)));
    let forms = forms.filter(|form| !form.is_empty());
    forms
        .flat_map(|form| (0..=rest.len()).map(move |start| [&rest[start..], std::slice::from_ref(&form)].concat()))
        .collect()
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
            assert_eq!(place(name, &[("app/code", &format!("\r\n{code}"))]), "app/code:2", "{name}");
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
        let files = [("a.py", "note"), ("models.py", "class Order:\n    note"), ("z.py", "note")];

        assert_eq!(place("orders_order/note", &files), "models.py:2");
    }
}
