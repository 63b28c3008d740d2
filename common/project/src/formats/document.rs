//! A file of another platform as a tree that records which of its values were used, for TOML, YAML and JSON alike.
//!
//! A path has dots between its keys, and leads through every item of a list. Finding a value does not use it; taking
//! its text does. So `unused` also has the values of the wrong type, and the values that a reader has rejected.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::repeat;
use std::rc::Rc;

use common::manifest::parse_foreign;
use common::manifest::tree::Node;
use serde_json::Value;
use toml::de::{DeTable, DeValue};

use crate::source::{DetectionError, Source};

/// The largest file: twice as much as fits into a manifest.
const FILE_MAX_BYTES: usize = 512 * 1024;
/// The most characters of a key that are kept: more than any valid name has.
const KEY_MAX: usize = 512;

/// The paths of the texts that identify an item of a list, best first. The empty path is the item's own text.
const ENTRY_NAMES: [&str; 7] = ["", "name", "key", "fromGroup", "path", "destination", "internal_port"];

/// Gives the place of an offset in a file.
type Locate<'a> = &'a dyn Fn(usize) -> String;

/// A JSON file, for finding the lines of its keys.
struct JsonFile<'a> {
    name: &'a str,
    /// The strings between the file's quotation marks, each with its line number.
    words: BTreeSet<(&'a str, u32)>,
}

/// A value with its key. A list is one declaration for each item, all with the list's key.
#[derive(Default)]
pub(crate) struct Declaration {
    pub(crate) key: String,
    /// The file and the line, as in `fly.toml:3`.
    pub(crate) place: String,
    pub(crate) children: Vec<Self>,
    /// True for an item of a list.
    pub(crate) is_item: bool,
    scalar: Option<String>,
    is_used: Cell<bool>,
}

/// A value that no reader has used.
pub(crate) struct UnusedValue<'a> {
    pub(crate) place: &'a str,
    pub(crate) path: String,
    /// The name of the item, if `path` is a list whose other items may have been used.
    pub(crate) entry: Option<&'a str>,
}

impl Declaration {
    /// Reads a file in the format of its extension. The error begins with the place of the fault.
    pub(crate) fn open(source: &Source<'_>, file: &str) -> Result<Self, DetectionError> {
        let text = limited_text(source, file)?;

        let mut top = Self::default();
        match file.rsplit('.').next() {
            Some("toml") => {
                let line_ends = Vec::from_iter(text.match_indices('\n').map(|(end, _)| end));
                let line = |offset| line_ends.partition_point(|end| *end < offset).saturating_add(1);
                let place = |offset| format!("{file}:{}", line(offset));
                let root = DeTable::parse(&text).map_err(|error| {
                    let offset = error.span().map_or(0, |span| span.start);
                    DetectionError(format!("{}: {}", place(offset), error.message()))
                })?;
                top.add_toml("", 0, &DeValue::Table(root.into_inner()), &place);
            }
            Some("json") => {
                let root = serde_json::from_str(&text)
                    .map_err(|error| DetectionError(format!("{file} is not valid JSON: {error}")))?;
                let lines = text.lines().zip(1..);
                let words = lines.flat_map(|(line, number)| line.split('"').zip(repeat(number)));
                top.add_json("", 1, &Value::Object(root), &JsonFile { name: file, words: words.collect() });
            }
            _ => top.add_yaml("", 1, &*parse_yaml(&text, file)?, file),
        }

        let root = top.children.pop().filter(|root| root.scalar.is_none());
        root.ok_or_else(|| DetectionError(format!("{file} has no keys")))
    }

    /// Merges a YAML file over this one: tables are merged key by key, and any other value replaces the earlier value.
    pub(crate) fn merge_yaml(&mut self, source: &Source<'_>, file: &str) -> Result<(), DetectionError> {
        let text = limited_text(source, file)?;
        let is_blank = |line: &str| line.is_empty() || line.starts_with('#') || line == "---";
        if !text.lines().map(str::trim).all(is_blank) {
            self.merge_table(&*parse_yaml(&text, file)?, file);
        }
        Ok(())
    }

    fn merge_table(&mut self, table: &Node, file: &str) {
        let mut entries: BTreeMap<&str, _> = table.entries().iter().map(|entry| (entry.key.as_str(), entry)).collect();
        self.children.retain_mut(|child| {
            let Some(entry) = entries.get(child.key.as_str()) else {
                return true;
            };

            let is_table = entry.value.scalar().is_none() && entry.value.items().is_empty();
            let are_tables = is_table && !child.is_item && child.scalar.is_none();
            if are_tables {
                child.merge_table(&entry.value, file);
                entries.remove(child.key.as_str());
            }
            are_tables
        });

        for entry in table.entries().iter().filter(|entry| entries.contains_key(entry.key.as_str())) {
            self.add_yaml(&entry.key, entry.position.line, &entry.value, file);
        }
    }

    fn new(key: &str, place: String, scalar: Option<&str>) -> Self {
        Self {
            // Each item of a list has a copy.
            key: key.chars().take(KEY_MAX).collect(),
            place,
            scalar: scalar.map(str::to_owned),
            ..Self::default()
        }
    }

    fn add_toml(&mut self, key: &str, end: usize, value: &DeValue<'_>, place: Locate<'_>) {
        let scalar = match value {
            DeValue::Array(items) if !items.is_empty() => {
                for item in items {
                    self.add_toml(key, item.span().end, item.get_ref(), place);
                    self.mark_item(key);
                }
                return;
            }
            DeValue::String(text) => Some(text.to_string()),
            DeValue::Integer(number) => Some(number.as_str().to_owned()),
            DeValue::Float(number) => Some(number.as_str().to_owned()),
            DeValue::Boolean(is_true) => Some(is_true.to_string()),
            DeValue::Datetime(time) => Some(time.to_string()),
            DeValue::Array(_) | DeValue::Table(_) => None,
        };

        let mut child = Self::new(key, place(end), scalar.as_deref());
        let mut entries = Vec::from_iter(value.as_table().into_iter().flatten());
        entries.sort_by_key(|(key, _)| key.span().start);
        for (key, value) in entries {
            child.add_toml(key.get_ref(), value.span().end, value.get_ref(), place);
        }
        self.children.push(child);
    }

    /// The parser reports no lines, so a key gets the first line that has it, from its parent's line on.
    fn add_json(&mut self, key: &str, line: u32, value: &Value, file: &JsonFile<'_>) {
        let scalar = match value {
            Value::Array(items) => {
                for item in items {
                    self.add_json(key, line, item, file);
                    self.mark_item(key);
                }
                return;
            }
            Value::String(text) => Some(text.clone()),
            Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
            Value::Null | Value::Object(_) => None,
        };

        let mut child = Self::new(key, format!("{}:{line}", file.name), scalar.as_deref());
        for (key, value) in value.as_object().into_iter().flatten() {
            let first_occurrence = file.words.range((key.as_str(), line)..(key.as_str(), u32::MAX)).next();
            let line = first_occurrence.map_or(line, |(_, line)| *line);
            child.add_json(key, line, value, file);
        }
        self.children.push(child);
    }

    /// An empty list stays as a declaration without a value, because an empty `ipAllowList` has a meaning.
    fn add_yaml(&mut self, key: &str, line: u32, node: &Node, file: &str) {
        for item in node.items() {
            self.add_yaml(key, item.position.line, item, file);
            self.mark_item(key);
        }
        if node.items().is_empty() && !node.is_null() {
            let mut child = Self::new(key, format!("{file}:{line}"), node.text());
            for entry in node.entries() {
                child.add_yaml(&entry.key, entry.position.line, &entry.value, file);
            }
            self.children.push(child);
        }
    }

    /// Marks the child that was just added for an item of the list `key`.
    fn mark_item(&mut self, key: &str) {
        if let Some(child) = self.children.last_mut() {
            child.is_item |= child.key == key;
        }
    }

    /// The declarations at a path, in which `*` matches any key. The empty path selects this declaration.
    pub(crate) fn all(&self, path: &str) -> Vec<&Self> {
        path.split_terminator('.').fold(vec![self], |parents, key| {
            let children = parents.into_iter().flat_map(|parent| &parent.children);
            children.filter(|child| key == "*" || child.key == key).collect()
        })
    }

    /// The first declaration at a path.
    pub(crate) fn get(&self, path: &str) -> Option<&Self> {
        self.all(path).first().copied()
    }

    /// Converts the first text at a path. The text counts as used if the conversion succeeds.
    pub(crate) fn read<'a, T>(&'a self, path: &str, convert: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        let declaration = self.get(path)?;
        let value = convert(declaration.scalar.as_deref()?)?;
        declaration.is_used.set(true);
        Some(value)
    }

    /// Uses the first text at a path.
    pub(crate) fn text(&self, path: &str) -> Option<&str> {
        self.read(path, Some)
    }

    /// Returns each string at a path with its declaration, and marks it as used.
    pub(crate) fn texts(&self, path: &str) -> impl Iterator<Item = (&Self, &str)> + use<'_> {
        self.all(path).into_iter().filter_map(|declaration| Some((declaration, declaration.text("")?)))
    }

    /// Marks whatever is at `paths` as used, so that it needs no notice. Spaces separate the paths.
    pub(crate) fn ignore(&self, paths: &str) {
        for declaration in paths.split(' ').flat_map(|path| self.all(path)) {
            declaration.is_used.set(true);
        }
    }

    /// The unused values. A table or a list of which nothing was used is named as a whole.
    pub(crate) fn unused(&self, prefix: &str) -> Vec<UnusedValue<'_>> {
        let is_used = |declaration: &Self| declaration.is_used.get();
        let used_keys: BTreeSet<&str> =
            self.children.iter().filter(|child| child.has(is_used)).map(|child| child.key.as_str()).collect();

        let mut unused = Vec::new();
        for child in self.children.iter().filter(|child| !child.is_used.get()) {
            let path = format!("{prefix}{:.80}", child.key);
            if child.has(is_used) {
                unused.extend(child.unused(&format!("{path}.")));
            } else if child.has(|inner| inner.scalar.is_some()) {
                let entry = used_keys.contains(child.key.as_str()).then(|| child.entry_name());
                unused.push(UnusedValue { place: &child.place, path, entry });
            }
        }

        unused.dedup_by(|next, previous| next.path == previous.path && next.entry == previous.entry);
        unused
    }

    /// The text by which a user recognizes an item of a list, or else the item's first key.
    fn entry_name(&self) -> &str {
        let name = ENTRY_NAMES.iter().find_map(|path| self.get(path)?.scalar.as_deref());
        name.or_else(|| Some(self.children.first()?.key.as_str())).unwrap_or_default()
    }

    fn has(&self, test: fn(&Self) -> bool) -> bool {
        test(self) || self.children.iter().any(|child| child.has(test))
    }
}

fn limited_text(source: &Source<'_>, file: &str) -> Result<String, DetectionError> {
    let text = source.text(file).ok_or_else(|| DetectionError(format!("{file} cannot be read")))?;
    if text.len() > FILE_MAX_BYTES {
        return Err(DetectionError(format!("{file} has over {FILE_MAX_BYTES} bytes")));
    }
    Ok(text)
}

fn parse_yaml(text: &str, file: &str) -> Result<Rc<Node>, DetectionError> {
    let (root, _) =
        parse_foreign(text).map_err(|fault| DetectionError(format!("{file}:{}: {}", fault.line, fault.message)))?;
    Ok(root)
}
