//! Checks the tree against the tables of the format, and collects the faults.
//!
//! This covers everything that depends on a single value. Rules for several values are in
//! [`cross`](super::cross_checks). The tree's depth is bounded, so recursion is safe.

mod free;

use super::excerpt::excerpt;
use super::fault::{Faults, describe_node};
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
    /// The position of the value's key; a mapping itself starts at its first key.
    key: Position,
}

impl<'a> LocatedValue<'a> {
    fn entry(&self, entry: &'a Entry) -> Self {
        Self { node: &entry.value, path: self.path.key(&entry.key), key: entry.position }
    }
}

/// Checks the whole document.
pub(super) fn check(root: &Node, table: &'static Table, faults: &mut Faults) {
    let located = LocatedValue { node: root, path: Path::root(), key: Position::START };
    Checker { faults }.check_map(&located, table);
}

struct Checker<'faults> {
    faults: &'faults mut Faults,
}

impl Checker<'_> {
    /// Adds a fault at the position of a value.
    fn report(&mut self, located: &LocatedValue<'_>, message: String) {
        self.faults.push(located.node.position, &located.path, message);
    }

    fn check_shape(&mut self, located: &LocatedValue<'_>, shape: &'static Shape) {
        if self.faults.is_full() {
            return;
        }

        match shape {
            Shape::Map(table) => self.check_map(located, table),
            Shape::OneOrList(list) if located.node.text().is_some() => {
                self.check_shape(located, &list.item_shape);
            }
            Shape::List(list) | Shape::OneOrList(list) => self.list(located, list),
            Shape::Plugin(plugin) => self.check_plugin(located, plugin),
            Shape::Free | Shape::Parameters => self.free_form_map(located),
            Shape::Variables => self.check_pairs(located, &free::VARIABLES),
            Shape::Pairs(pairs) => self.check_pairs(located, pairs),
            Shape::Text(rule) => self.check_text(located, rule),
            Shape::OptionalText(_) if located.node.is_null() => {}
            Shape::OptionalText(rule) => self.check_text(located, rule),
            Shape::Whole(range) => self.check_integer(located, *range.start(), *range.end()),
            Shape::Boolean => {
                if located.node.scalar().and_then(Scalar::boolean).is_none() {
                    self.report_unexpected(located, "true or false");
                }
            }
            Shape::Word(choices) => self.one_of(located, choices),
        }
    }

    fn report_unexpected(&mut self, located: &LocatedValue<'_>, expected: &str) {
        let hint = odd_character(located.node);
        let message = format!("found {}{hint}; expected {expected}", describe_node(located.node));
        self.report(located, message);
    }

    /// Reports a value that should be a mapping, with a hint if the intended text is recognizable.
    fn expected_mapping(&mut self, located: &LocatedValue<'_>, expected: &str) {
        match located.node.text().and_then(mistake::mapping_hint) {
            Some(hint) => {
                let message = format!("found {}: {hint}", describe_node(located.node));
                self.report(located, message);
            }
            None => self.report_unexpected(located, expected),
        }
    }

    fn check_map(&mut self, located: &LocatedValue<'_>, table: &'static Table) {
        if !matches!(located.node.content, Content::Map(_)) {
            return self.expected_mapping(located, &format!("a mapping with {}", list_keys(table)));
        }

        let mut suggested = Vec::new();
        for entry in located.node.entries() {
            match table.key(&entry.key) {
                Some(key) => self.known_key(&located.entry(entry), key),
                None => {
                    suggested.extend(self.unknown_key(&located.entry(entry), &entry.key, table));
                }
            }
        }

        self.report_missing_keys(located, table, &suggested);
    }

    fn known_key(&mut self, located: &LocatedValue<'_>, key: &'static Key) {
        if let Some(reason) = key.without_effect
            && has_effect(located.node)
        {
            self.faults.notice(located.key, &located.path, reason);
        }
        self.check_shape(located, &key.shape);
    }

    /// Reports an unknown key, and returns the key that was probably meant.
    fn unknown_key(&mut self, located: &LocatedValue<'_>, name: &str, table: &Table) -> Option<&'static str> {
        if self.faults.is_full() {
            return None;
        }

        let suggested = nearest(name, table.names());
        let hint = mistake::odd_character(name).map(|hint| format!(": {hint}"));
        let message = format!(
            "unknown key {}{}{} (allowed here: {})",
            excerpt(name),
            hint.unwrap_or_default(),
            did_you_mean(suggested),
            list_keys(table)
        );

        self.faults.push(located.key, &located.path, message);
        suggested
    }

    /// Reports the required keys that are missing. A misspelled key is reported once, not also as missing.
    fn report_missing_keys(&mut self, located: &LocatedValue<'_>, table: &'static Table, suggested: &[&str]) {
        for key in table.keys().filter(|key| key.required) {
            let is_present = |name| located.node.entry(name).is_some() || suggested.contains(&name);
            if !is_present(key.name) && !key.unless.is_some_and(is_present) {
                let unless = key.unless.map(|alternative| format!(" unless there is a `{alternative}`"));
                let message = format!("`{}` is missing, and it is required{}", key.name, unless.unwrap_or_default());
                self.faults.push(located.key, &located.path.key(key.name), message);
            }
        }
    }

    fn list(&mut self, located: &LocatedValue<'_>, list: &'static List) {
        let Content::List(items) = &located.node.content else {
            let expected = match (&list.item_shape, located.node.text()) {
                (Shape::Text(_), Some(text)) => format!("a list, such as {}", excerpt(&format!("[{text}]"))),
                _ => "a list, whose entries start with a hyphen and a space".to_owned(),
            };
            return self.report_unexpected(located, &expected);
        };

        if items.len() < list.min {
            self.report_unexpected(located, "a list with at least one entry");
        }
        if items.len() > list.max {
            let message = format!("a list of {} entries; at most {} are allowed", items.len(), list.max);
            self.report(located, message);
            return;
        }

        for (index, item) in items.iter().enumerate() {
            let item = LocatedValue { node: item, path: located.path.index(index), key: item.position };
            self.check_shape(&item, &list.item_shape);
        }
    }

    fn check_plugin(&mut self, located: &LocatedValue<'_>, plugin: &'static Plugin) {
        let table = plugin.table;
        let Content::Map(entries) = &located.node.content else {
            return self.expected_mapping(located, &format!("a mapping with {}", list_keys(table)));
        };

        let name = located.node.get("plugin");
        let has_no_plugin = plugin.others == UnknownPlugins::KeptOrNone && name.is_some_and(Node::is_null);
        let known_plugin = name.and_then(Node::text).and_then(|name| plugin.find(name));

        let mut suggested = Vec::new();
        for entry in entries {
            let inner = located.entry(entry);
            match (table.key(&entry.key), known_plugin) {
                (None, _) => suggested.extend(self.unknown_key(&inner, &entry.key, table)),
                (Some(key), _) if has_no_plugin && key.name == "plugin" => {}
                (Some(key), Some(known_plugin)) if matches!(key.shape, Shape::Parameters) => {
                    self.check_parameters(&inner, &known_plugin.parameters);
                }
                (Some(key), _) => self.known_key(&inner, key),
            }
        }

        if has_no_plugin {
            return;
        }
        self.report_missing_keys(located, table, &suggested);
        match known_plugin {
            Some(_) if suggested.contains(&"parameters") => {}
            Some(known_plugin) => self.require_parameters(located, &known_plugin.parameters),
            None => self.unknown_plugin(located, plugin),
        }
    }

    fn check_parameters(&mut self, located: &LocatedValue<'_>, parameters: &Parameters) {
        match parameters {
            Parameters::Table(table) => self.check_map(located, table),
            Parameters::Free => self.free_form_map(located),
        }
    }

    /// If `parameters` itself is missing, reports the parameters that the plugin requires.
    fn require_parameters(&mut self, located: &LocatedValue<'_>, parameters: &Parameters) {
        let Parameters::Table(table) = parameters else {
            return;
        };
        if located.node.entry("parameters").is_some() {
            return;
        }

        let path = located.path.key("parameters");
        for key in table.keys().filter(|key| key.required) {
            let message = format!("`parameters` is missing, and the plugin needs `{}` in it", key.name);
            self.faults.push(located.key, &path.key(key.name), message);
        }
    }

    fn unknown_plugin(&mut self, located: &LocatedValue<'_>, plugin: &Plugin) {
        let Some(entry) = located.node.entry("plugin") else {
            return;
        };
        let Some(name) = entry.value.text() else {
            return;
        };
        // Invalid names have already been reported.
        if plugin.others != UnknownPlugins::Refused || (super::rule::PLUGIN_NAME.check)(name).is_err() {
            return;
        }

        let known_names = plugin.known.iter().map(|known_plugin| known_plugin.name);
        let suggestion = did_you_mean(nearest(name, known_names.clone()));
        let message = format!(
            "unknown plugin {}{suggestion} (allowed here: {})",
            excerpt(name),
            known_names.collect::<Vec<_>>().join(", ")
        );
        self.faults.push(entry.value.position, &located.path.key("plugin"), message);
    }

    fn check_text(&mut self, located: &LocatedValue<'_>, rule: &Rule) {
        let Some(text) = located.node.text() else {
            return self.report_unexpected(located, rule.expected);
        };
        if !self.is_clean(text, located.node.position, &located.path) {
            return;
        }

        if let Err(reason) = (rule.check)(text) {
            let expected = rule.expected;
            let explanation = match reason.as_str() {
                "" => format!("; expected {expected}"),
                question if question.ends_with('?') => {
                    format!("; {question} (expected {expected})")
                }
                reason => format!(": {reason}; expected {expected}"),
            };
            let hint = odd_character(located.node);
            let message = format!("found {}{hint}{explanation}", describe_node(located.node));
            self.report(located, message);
        }
    }

    fn check_integer(&mut self, located: &LocatedValue<'_>, min: u64, max: u64) {
        let number = located.node.text().and_then(parse_integer);
        if number.is_none_or(|number| !(min..=max).contains(&number)) {
            let expected = if min == max { format!("{min}") } else { format!("a whole number from {min} to {max}") };
            self.report_unexpected(located, &expected);
        }
    }

    fn one_of(&mut self, located: &LocatedValue<'_>, choices: &[&'static str]) {
        let text = located.node.text();
        if text.is_some_and(|text| choices.contains(&text)) {
            return;
        }

        let suggestion = did_you_mean(text.and_then(|text| nearest(text, choices.iter().copied())));
        let message =
            format!("found {}{suggestion} (allowed here: {})", describe_node(located.node), choices.join(", "));
        self.report(located, message);
    }

    /// Rejects control characters: none is safe in arguments, variables and logs alike.
    fn is_clean(&mut self, text: &str, position: Position, path: &Path) -> bool {
        // Carriage returns are allowed in three places: health checks write HTTP requests, the files of images may be
        // from Windows, and entrypoints convert such files.
        let allows_carriage_return = || {
            let path = path.to_string();
            ["healthcheck.", "contents", "entrypoint"].iter().any(|key| path.contains(&format!(".parameters.{key}")))
        };
        let is_forbidden = |character: &char| match character {
            '\n' | '\t' => false,
            '\r' => !allows_carriage_return(),
            other => other.is_control(),
        };

        let Some(character) = text.chars().find(is_forbidden) else {
            return true;
        };

        let message = format!(
            "the text contains the control character U+{:04X}; only line breaks and tabs are allowed",
            u32::from(character)
        );
        self.faults.push(position, path, message);
        false
    }
}

/// A hint that identifies a lookalike character in the node's string; empty if there is none.
fn odd_character(node: &Node) -> String {
    node.text().and_then(mistake::odd_character).map(|hint| format!(" ({hint})")).unwrap_or_default()
}

/// False for values without any effect: null, 0, and anything empty.
fn has_effect(node: &Node) -> bool {
    match &node.content {
        Content::List(items) => !items.is_empty(),
        Content::Map(entries) => !entries.is_empty(),
        Content::Scalar(scalar) => !scalar.is_null() && scalar.text != "0",
    }
}

/// The word that was probably meant, as a question to append to a message.
pub(super) fn did_you_mean(word: Option<&str>) -> String {
    word.map(|word| format!("; did you mean `{word}`?")).unwrap_or_default()
}

fn list_keys(table: &Table) -> String {
    table.names().collect::<Vec<_>>().join(", ")
}

/// Decimal digits without a leading zero, which older versions of YAML read as octal.
pub(super) fn parse_integer(text: &str) -> Option<u64> {
    let digits = text.strip_prefix('+').unwrap_or(text);
    let is_decimal = digits.bytes().all(|byte| byte.is_ascii_digit());
    let is_plain = digits == "0" || !digits.starts_with('0');
    if is_decimal && is_plain { digits.parse().ok() } else { None }
}
