//! Checks the tree against the tables of the format, and collects the faults.
//!
//! This covers everything that depends on a single value. Rules for several values are in [`cross`](super::cross_checks). The
//! tree's depth is bounded, so recursion is safe.

mod free;

use super::excerpt::excerpt;
use super::fault::{Faults, found};
use super::mistake;
use super::path::Path;
use super::rule::Rule;
use super::shape::{Key, List, Parameters, Plugin, Shape, Table, UnknownPlugins};
use super::suggest::nearest;
use super::tree::{Content, Entry, Node, Position, Scalar};

pub use self::free::{is_reserved_variable, variable_name};

/// A value with its path, and the position to report if something is missing in it.
struct LocatedValue<'a> {
    node: &'a Node,
    path: Path,
    /// The position of its key; a mapping itself starts at its first key.
    key: Position,
}

impl<'a> LocatedValue<'a> {
    fn entry(&self, entry: &'a Entry) -> Self {
        Self {
            node: &entry.value,
            path: self.path.key(&entry.key),
            key: entry.place,
        }
    }
}

/// Checks the whole document.
pub(super) fn check(root: &Node, table: &'static Table, faults: &mut Faults) {
    let spot = LocatedValue {
        node: root,
        path: Path::root(),
        key: Position::START,
    };
    Checker { faults }.map(&spot, table);
}

struct Checker<'faults> {
    faults: &'faults mut Faults,
}

impl Checker<'_> {
    fn shape(&mut self, spot: &LocatedValue<'_>, shape: &'static Shape) {
        if self.faults.is_full() {
            return;
        }
        match shape {
            Shape::Map(table) => self.map(spot, table),
            Shape::OneOrList(list) if spot.node.text().is_some() => self.shape(spot, &list.of),
            Shape::List(list) | Shape::OneOrList(list) => self.list(spot, list),
            Shape::Plugin(plugin) => self.plugin(spot, plugin),
            Shape::Free | Shape::Parameters => self.free_map(spot),
            Shape::Variables => self.variables(spot),
            Shape::Text(rule) => self.text(spot, rule),
            Shape::OptionalText(_) if spot.node.is_null() => {}
            Shape::OptionalText(rule) => self.text(spot, rule),
            Shape::Whole { least, most } => self.whole(spot, *least, *most),
            Shape::Boolean => {
                if spot.node.scalar().and_then(Scalar::boolean).is_none() {
                    self.unexpected(spot, "true or false");
                }
            }
            Shape::Word(words) => self.word(spot, words),
        }
    }

    fn unexpected(&mut self, spot: &LocatedValue<'_>, expected: &str) {
        let odd = odd_character(spot.node);
        let message = format!("found {}{odd}; expected {expected}", found(spot.node));
        self.faults.push(spot.node.place, &spot.path, message);
    }

    /// Reports a value that should be a mapping, with a hint if the intended text is recognizable.
    fn no_mapping(&mut self, spot: &LocatedValue<'_>, expected: &str) {
        let hint = spot.node.text().and_then(mistake::instead_of_a_mapping);
        match hint {
            Some(hint) => {
                let message = format!("found {}: {hint}", found(spot.node));
                self.faults.push(spot.node.place, &spot.path, message);
            }
            None => self.unexpected(spot, expected),
        }
    }

    fn map(&mut self, spot: &LocatedValue<'_>, table: &'static Table) {
        if !matches!(spot.node.content, Content::Map(_)) {
            return self.no_mapping(spot, &format!("a mapping with {}", list_keys(table)));
        }
        let mut meant = Vec::new();
        for entry in spot.node.entries() {
            match table.key(&entry.key) {
                Some(key) => self.known_key(&spot.entry(entry), key),
                None => meant.extend(self.unknown_key(&spot.entry(entry), &entry.key, table)),
            }
        }
        self.require(spot, table, &meant);
    }

    fn known_key(&mut self, spot: &LocatedValue<'_>, key: &'static Key) {
        if let Some(reason) = key.without_effect
            && says_something(spot.node)
        {
            self.faults.notice(spot.key, &spot.path, reason);
        }
        self.shape(spot, &key.shape);
    }

    /// Returns the key that was probably meant.
    fn unknown_key(
        &mut self,
        spot: &LocatedValue<'_>,
        found: &str,
        table: &Table,
    ) -> Option<&'static str> {
        if self.faults.is_full() {
            return None;
        }
        let meant = nearest(found, table.names());
        let odd = mistake::odd_character(found).map(|odd| format!(": {odd}"));
        let message = format!(
            "unknown key {}{}{} (allowed here: {})",
            excerpt(found),
            odd.unwrap_or_default(),
            did_you_mean(meant),
            list_keys(table)
        );
        self.faults.push(spot.key, &spot.path, message);
        meant
    }

    /// A misspelled key is reported once, not also as missing.
    fn require(&mut self, spot: &LocatedValue<'_>, table: &'static Table, meant: &[&str]) {
        for key in table.keys.iter().filter(|key| key.required) {
            let is_there = |name| spot.node.entry(name).is_some() || meant.contains(&name);
            if !is_there(key.name) && !key.unless.is_some_and(is_there) {
                let unless = key
                    .unless
                    .map(|other| format!(" unless there is a `{other}`"));
                let message = format!(
                    "`{}` is missing, and it is required{}",
                    key.name,
                    unless.unwrap_or_default()
                );
                self.faults
                    .push(spot.key, &spot.path.key(key.name), message);
            }
        }
    }

    fn list(&mut self, spot: &LocatedValue<'_>, list: &'static List) {
        let Content::List(items) = &spot.node.content else {
            let one = spot
                .node
                .text()
                .filter(|_| matches!(list.of, Shape::Text(_)));
            let expected = match one {
                Some(text) => format!("a list, such as {}", excerpt(&format!("[{text}]"))),
                None => "a list, whose entries start with a hyphen and a space".to_owned(),
            };
            return self.unexpected(spot, &expected);
        };
        if items.len() < list.least {
            self.unexpected(spot, "a list with at least one entry");
        }
        if items.len() > list.most {
            let message = format!(
                "a list of {} entries; at most {} are allowed",
                items.len(),
                list.most
            );
            self.faults.push(spot.node.place, &spot.path, message);
            return;
        }
        for (index, item) in items.iter().enumerate() {
            let item = LocatedValue {
                node: item,
                path: spot.path.index(index),
                key: item.place,
            };
            self.shape(&item, &list.of);
        }
    }

    fn plugin(&mut self, spot: &LocatedValue<'_>, plugin: &'static Plugin) {
        let table = plugin.table;
        let Content::Map(entries) = &spot.node.content else {
            return self.no_mapping(spot, &format!("a mapping with {}", list_keys(table)));
        };
        let name = spot.node.get("plugin");
        let is_none =
            plugin.others == UnknownPlugins::KeptOrNone && name.is_some_and(Node::is_null);
        let known = name.and_then(Node::text).and_then(|name| plugin.find(name));
        let mut meant = Vec::new();
        for entry in entries {
            let inner = spot.entry(entry);
            match (table.key(&entry.key), known) {
                (None, _) => meant.extend(self.unknown_key(&inner, &entry.key, table)),
                (Some(key), _) if is_none && key.name == "plugin" => {}
                (Some(key), Some(known)) if matches!(key.shape, Shape::Parameters) => {
                    self.parameters(&inner, &known.parameters);
                }
                (Some(key), _) => self.known_key(&inner, key),
            }
        }
        if is_none {
            return;
        }
        self.require(spot, table, &meant);
        match known {
            Some(_) if meant.contains(&"parameters") => {}
            Some(known) => self.require_parameters(spot, &known.parameters),
            None => self.unknown_plugin(spot, plugin),
        }
    }

    fn parameters(&mut self, spot: &LocatedValue<'_>, parameters: &Parameters) {
        match parameters {
            Parameters::Table(table) => self.map(spot, table),
            Parameters::Free => self.free_map(spot),
        }
    }

    /// If `parameters` itself is missing, reports the parameters that the plugin requires.
    fn require_parameters(&mut self, spot: &LocatedValue<'_>, parameters: &Parameters) {
        let Parameters::Table(table) = parameters else {
            return;
        };
        if spot.node.entry("parameters").is_some() {
            return;
        }
        let path = spot.path.key("parameters");
        for key in table.keys.iter().filter(|key| key.required) {
            let message = format!(
                "`parameters` is missing, and the plugin needs `{}` in it",
                key.name
            );
            self.faults.push(spot.key, &path.key(key.name), message);
        }
    }

    fn unknown_plugin(&mut self, spot: &LocatedValue<'_>, plugin: &Plugin) {
        let Some(entry) = spot.node.entry("plugin") else {
            return;
        };
        let Some(name) = entry.value.text() else {
            return;
        };
        // Invalid names have already been reported.
        if plugin.others != UnknownPlugins::Refused
            || (super::rule::PLUGIN_NAME.check)(name).is_err()
        {
            return;
        }
        let offered = plugin.known.iter().map(|known| known.name);
        let meant = did_you_mean(nearest(name, offered.clone()));
        let message = format!(
            "unknown plugin {}{meant} (allowed here: {})",
            excerpt(name),
            offered.collect::<Vec<_>>().join(", ")
        );
        self.faults
            .push(entry.value.place, &spot.path.key("plugin"), message);
    }

    fn text(&mut self, spot: &LocatedValue<'_>, rule: &Rule) {
        let Some(text) = spot.node.text() else {
            return self.unexpected(spot, rule.expected);
        };
        if !self.is_clean(text, spot.node.place, &spot.path) {
            return;
        }
        if let Err(reason) = (rule.check)(text) {
            let expected = rule.expected;
            let explained = match reason.as_str() {
                "" => format!("; expected {expected}"),
                question if question.ends_with('?') => {
                    format!("; {question} (expected {expected})")
                }
                reason => format!(": {reason}; expected {expected}"),
            };
            let odd = odd_character(spot.node);
            let message = format!("found {}{odd}{explained}", found(spot.node));
            self.faults.push(spot.node.place, &spot.path, message);
        }
    }

    fn whole(&mut self, spot: &LocatedValue<'_>, least: u64, most: u64) {
        let number = spot.node.text().and_then(whole_number);
        if number.is_none_or(|number| !(least..=most).contains(&number)) {
            let expected = if least == most {
                format!("{least}")
            } else {
                format!("a whole number from {least} to {most}")
            };
            self.unexpected(spot, &expected);
        }
    }

    fn word(&mut self, spot: &LocatedValue<'_>, words: &[&'static str]) {
        let text = spot.node.text();
        if text.is_some_and(|text| words.contains(&text)) {
            return;
        }
        let meant = text.and_then(|text| nearest(text, words.iter().copied()));
        let meant = did_you_mean(meant);
        let message = format!(
            "found {}{meant} (allowed here: {})",
            found(spot.node),
            words.join(", ")
        );
        self.faults.push(spot.node.place, &spot.path, message);
    }

    /// Rejects control characters: none is safe in arguments, variables and logs alike.
    fn is_clean(&mut self, text: &str, place: Position, path: &Path) -> bool {
        let control =
            |character: &char| character.is_control() && !matches!(character, '\n' | '\t');
        let Some(character) = text.chars().find(control) else {
            return true;
        };
        let message = format!(
            "the text contains the control character U+{:04X}; only line breaks and tabs are allowed",
            u32::from(character)
        );
        self.faults.push(place, path, message);
        false
    }
}

/// Names a character in a text that is not what it looks like.
fn odd_character(node: &Node) -> String {
    let odd = node.text().and_then(mistake::odd_character);
    odd.map(|odd| format!(" ({odd})")).unwrap_or_default()
}

/// False for values without any effect: null, 0, and anything empty.
fn says_something(node: &Node) -> bool {
    match &node.content {
        Content::List(items) => !items.is_empty(),
        Content::Map(entries) => !entries.is_empty(),
        Content::Scalar(scalar) => !scalar.is_null() && scalar.text != "0",
    }
}

/// The word that was probably meant, as a question to append to a message.
pub(super) fn did_you_mean(word: Option<&str>) -> String {
    word.map(|word| format!("; did you mean `{word}`?"))
        .unwrap_or_default()
}

fn list_keys(table: &Table) -> String {
    table.names().collect::<Vec<_>>().join(", ")
}

/// Decimal digits without a leading zero, which older versions of YAML read as octal.
pub(super) fn whole_number(text: &str) -> Option<u64> {
    let digits = text.strip_prefix('+').unwrap_or(text);
    let is_decimal = digits.bytes().all(|byte| byte.is_ascii_digit());
    let is_plain = digits == "0" || !digits.starts_with('0');
    (is_decimal && is_plain)
        .then(|| digits.parse().ok())
        .flatten()
}
