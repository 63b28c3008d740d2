//! The commands and the health check of a service, as parameters of its image.

use common::application::image::interpolation::{Part, WORDS, names, parts};
use common::launch::quoted;
use common::manifest::tree::Node;
use common::secret::is_secret_name;
use serde_json::{Map, Value};

use super::scope::escape;
use super::service::Service;
use super::translation::Translation;
use crate::draft::{Draft, Keys};
use crate::source::DetectionError;

/// The characters around a reference while a command is split. Unicode leaves them to private use.
const OPENING_MARK: char = '\u{e000}';
const CLOSING_MARK: char = '\u{e001}';

/// Follows [`OPENING_MARK`] for a reference outside of quotation marks.
const UNQUOTED_MARK: char = '@';

/// The default of `start_timeout` for images, and its limit, in seconds.
const START_SECONDS: std::ops::RangeInclusive<u64> = 180..=3600;

impl Translation<'_> {
    /// Adds the parameters `launch_command`, `entrypoint` and `healthcheck`.
    pub(super) fn add_commands(
        &self,
        service: &Service,
        keys: &mut Keys,
        draft: &mut Draft,
    ) -> Result<(), DetectionError> {
        for (key, parameter) in [("command", "launch_command"), ("entrypoint", "entrypoint")] {
            let Some((layer, node)) = service.find(&[key]) else {
                continue;
            };
            let cause = format!("{}: `{key}` of `{}`", layer.place(node), service.name);
            let words = match node.text() {
                Some(text) => self.split(text, &cause, draft)?,
                None => self.words(node.items().iter().map(|word| &**word), &cause)?,
            };

            let command = launch_command(&words);
            if !command.is_empty() || key == "entrypoint" {
                keys.insert(parameter, command.into());
            }
        }
        self.add_health(service, keys)
    }

    fn add_health(&self, service: &Service, keys: &mut Keys) -> Result<(), DetectionError> {
        let text = |key| service.text(&["healthcheck", key], &self.scope);
        let cause = format!("{}: `healthcheck` of `{}`", service.cause, service.name);
        let via_shell = |line: &mut dyn Iterator<Item = &Node>| {
            let line = self.words(line, &cause)?;
            Ok([vec!["/bin/sh".to_owned(), "-c".to_owned()], line].concat())
        };

        let test = service.find(&["healthcheck", "test"]).map(|(_, node)| node);
        let mut items = test.map(Node::items).unwrap_or_default().iter().map(|item| &**item);
        let words = match items.next().and_then(Node::text) {
            _ if text("disable").as_deref() == Some("true") => Vec::new(),
            Some("CMD") => self.words(items, &cause)?,
            Some("CMD-SHELL") => via_shell(&mut items)?,
            Some(_) => Vec::new(),
            None if test.and_then(Node::text).is_some() => via_shell(&mut test.into_iter())?,
            None => return Ok(()),
        };

        let span = |key| text(key).as_deref().and_then(seconds);
        let retries = text("retries").and_then(|count| count.parse().ok()).map(|count: u64| count.clamp(1, 1000));
        let mut check = Map::from_iter([("command".to_owned(), launch_command(&words).into())]);
        for key in ["interval", "timeout"] {
            if let Some(seconds) = span(key) {
                check.insert(key.to_owned(), format!("{seconds}s").into());
            }
        }
        if let Some(count) = retries {
            check.insert("retries".to_owned(), count.into());
        }
        keys.insert("healthcheck", Value::Object(check));

        let checking_seconds = span("interval").unwrap_or(30).saturating_mul(retries.unwrap_or(3));
        let start_seconds = checking_seconds.saturating_add(span("start_period").unwrap_or_default());
        if start_seconds > *START_SECONDS.start() {
            keys.insert("start_timeout", format!("{}s", start_seconds.min(*START_SECONDS.end())).into());
        }
        Ok(())
    }

    /// The words of a command that is written as a list.
    fn words<'a>(&self, nodes: impl Iterator<Item = &'a Node>, cause: &str) -> Result<Vec<String>, DetectionError> {
        let word = |node: &Node| {
            let template = node.text().unwrap_or_default();
            if self.shares_variables { self.literal(template, cause) } else { Ok(self.scope.defer(template)) }
        };
        nodes.map(word).collect()
    }

    /// The words of a command that is written as one text. Compose fills in the text first, so the value of a reference
    /// outside of quotation marks is split too. Without a cluster to do that, such a value is filled in here.
    fn split(&self, template: &str, cause: &str, draft: &mut Draft) -> Result<Vec<String>, DetectionError> {
        // Without any words, the image's own command runs.
        let filled = self.scope.fill(template);
        let is_empty = filled.text.trim().is_empty() && filled.required.is_empty();
        if self.follows_settings() && is_empty && !names(template).iter().any(|name| self.scope.is_set(name)) {
            return Ok(Vec::new());
        }

        let mut text = String::new();
        let mut references = Vec::new();
        for part in parts(template) {
            match part {
                Part::Text(literal) => text.extend(literal.split([OPENING_MARK, CLOSING_MARK])),
                Part::Reference { name, modifier } => {
                    let reference = format!("${{{name}{modifier}}}");
                    if self.stays_reference(&reference) {
                        text.push_str(&format!("{OPENING_MARK}{}{CLOSING_MARK}", references.len()));
                        references.push(self.scope.defer(&reference));
                    } else {
                        text.push_str(&self.literal(&reference, cause)?);
                    }
                }
            }
        }

        let (words, operator) = split_words(&text)
            .ok_or_else(|| DetectionError(format!("{cause} has a quotation mark that is never closed")))?;
        if let Some(operator) = operator {
            draft.warn(format!("{cause} ends at `{operator}`, as in Docker: write `sh -c '…'` for a shell"));
        }

        let restore = |word: String| {
            let pieces = word.split(OPENING_MARK).map(|piece| match piece.split_once(CLOSING_MARK) {
                Some((marked, rest)) => {
                    let number = marked.trim_start_matches(UNQUOTED_MARK);
                    let reference = number
                        .parse()
                        .ok()
                        .and_then(|number: usize| references.get(number))
                        .cloned()
                        .unwrap_or_default();
                    let is_split = number != marked && self.follows_settings();
                    (if is_split { self.as_words(&reference) } else { reference }) + &escape(rest)
                }
                None => escape(piece),
            });
            if self.shares_variables { word.clone() } else { pieces.collect() }
        };
        Ok(words.into_iter().map(restore).collect())
    }

    /// Marks the references in a template whose values the cluster must split. A secret is always one word.
    fn as_words(&self, template: &str) -> String {
        parts(template)
            .map(|part| match part {
                Part::Text(text) => escape(text),
                Part::Reference { name, modifier } => {
                    let is_secret = is_secret_name(name) || self.scope.generated.contains_key(name);
                    format!("${{{name}{}{modifier}}}", if is_secret { "" } else { WORDS })
                }
            })
            .collect()
    }

    fn stays_reference(&self, reference: &str) -> bool {
        if self.shares_variables {
            return false;
        }

        let scope = &self.scope;
        let filled = scope.fill(reference);
        let is_word = !filled.text.is_empty()
            && !filled.text.contains(|character: char| character.is_whitespace() || "'\"\\;&|<>".contains(character));
        let is_setting = self.follows_settings() && !names(&scope.defer(reference)).is_empty();
        let is_unknown = |name: &String| scope.is_hidden(name) || (scope.is_set(name) && scope.value(name).is_none());
        let lacks_value = !filled.required.is_empty() || names(reference).iter().any(is_unknown);

        is_word || is_setting || lacks_value
    }
}

/// Splits a string as Compose does, which differs from a shell. Also returns the operator at which it stopped.
fn split_words(text: &str) -> Option<(Vec<String>, Option<char>)> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut closing = None;
    let mut characters = text.chars();

    while let Some(character) = characters.next() {
        let keeps_delimiter = matches!(closing, Some('`' | ')'));
        match (character, closing) {
            ('\\', _) if closing != Some('\'') => {
                word.get_or_insert_default().push(characters.next()?);
            }
            (_, Some(end)) if character == end && !keeps_delimiter => closing = None,
            (_, Some(end)) => {
                word.get_or_insert_default().push(character);
                if character == end {
                    closing = None;
                }
            }
            ('\'' | '"', None) => {
                word.get_or_insert_default();
                closing = Some(character);
            }
            (';' | '&' | '|' | '<' | '>', None) => {
                // The number in `2>` belongs to the operator.
                let is_descriptor =
                    |word: &String| character == '>' && word.starts_with(|first: char| first.is_ascii_digit());
                words.extend(word.filter(|word| !is_descriptor(word)));
                return Some((words, Some(character)));
            }
            (OPENING_MARK, None) => word.get_or_insert_default().extend([OPENING_MARK, UNQUOTED_MARK]),
            (' ' | '\t' | '\r' | '\n', None) => words.extend(word.take()),
            (_, None) => {
                word.get_or_insert_default().push(character);
                closing = [('`', '`'), ('(', ')')].iter().find(|(start, _)| *start == character).map(|(_, end)| *end);
            }
        }
    }

    words.extend(word);
    closing.is_none().then_some((words, None))
}

/// A launch command with these words; empty if there is no program.
fn launch_command(words: &[String]) -> String {
    if words.first().is_none_or(String::is_empty) {
        return String::new();
    }
    let words: Vec<String> = words.iter().map(|word| quoted(word)).collect();
    words.join(" ").replace('%', "%%")
}

/// Converts a duration such as `1m30s` to whole seconds, from one to an hour.
pub(crate) fn seconds(text: &str) -> Option<u64> {
    let mut seconds = 0_u64;
    // `ms` becomes `x`, so that each unit is a single letter.
    for part in text.replace("ms", "x").split_inclusive(|unit: char| unit.is_ascii_alphabetic()) {
        let (number, unit) = part.split_at_checked(part.len().checked_sub(1)?)?;
        let number: u64 = number.split('.').next()?.parse().ok()?;
        let part_seconds = match unit {
            "h" => number.saturating_mul(3600),
            "m" => number.saturating_mul(60),
            "s" => number,
            _ => number / 1000,
        };
        seconds = seconds.saturating_add(part_seconds);
    }
    Some(seconds.clamp(1, 3600))
}
