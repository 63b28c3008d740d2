//! Values that YAML misinterprets because they are not in quotation marks.

use granit_parser::ErrorKind;

use super::super::excerpt::advice;
use super::super::tree::Position;
use super::{Line, Mistake};
use crate::text::is_alphanumeric_or;

/// Characters that cannot start an unquoted string.
const SPECIAL_CHARACTERS: [char; 14] = ['%', '@', '`', '*', '&', '!', '|', '>', '[', ']', '{', '}', ',', '#'];

/// A value and its key, as far as they are on the same line.
struct Value<'a> {
    column: u32,
    key: Option<&'a str>,
    text: &'a str,
}

/// The mistake in the value at which the parser stopped.
pub(super) fn find(line: &Line<'_>, stop: Position, kind: &ErrorKind) -> Option<Mistake> {
    let value = value_at(line, stop.column);
    if stop.column < value.column {
        return None;
    }

    let message = match reason(value.text, kind)? {
        Reason::Comma => "YAML has no comma at the end of a line; remove it".to_owned(),
        Reason::Anchor(name) => format!(
            "`*{name}` refers to `&{name}`, which does not appear above; \
             text that begins with `*` must be in quotation marks"
        ),
        Reason::Quotes(cause, text) => {
            let quoted = quoted(text);
            let corrected = match value.key {
                Some(key) => format!("{key}: {quoted}"),
                None => quoted,
            };
            format!("{cause}; write {}", advice(&corrected))
        }
    };

    Some(line.mistake_at(value.column, message))
}

enum Reason<'a> {
    /// A comma at the end of the line, as in JSON.
    Comma,
    /// An alias whose anchor is missing.
    Anchor(&'a str),
    /// Text that needs other quotation marks, and the reason.
    Quotes(String, &'a str),
}

fn reason<'a>(text: &'a str, kind: &ErrorKind) -> Option<Reason<'a>> {
    let first = text.chars().next()?;
    if ['"', '\''].contains(&first) {
        return in_quotes(text, first);
    }
    if let Some(name) = text.strip_prefix('*')
        && matches!(kind, ErrorKind::UnknownAnchor)
        && is_alphanumeric_or(name, "_-")
    {
        return Some(Reason::Anchor(name));
    }

    let is_special = SPECIAL_CHARACTERS.contains(&first) || text.starts_with("- ") || text.starts_with("? ");
    // A list or a mapping that ends together with the text is probably intentional.
    let is_collection = ['[', '{'].contains(&first) && text.ends_with([']', '}']);
    let reason = if is_special && !is_collection {
        format!("text that begins with `{first}` must be in quotation marks")
    } else if text.contains(": ") || text.ends_with(':') {
        "text with a colon before a space must be in quotation marks".to_owned()
    } else if text.contains('\t') {
        "text with a tab must be in quotation marks".to_owned()
    } else {
        return None;
    };
    Some(Reason::Quotes(reason, text))
}

/// The syntax error in a string that starts with a quotation mark.
fn in_quotes(text: &str, mark: char) -> Option<Reason<'_>> {
    let (inner, after) = text.strip_prefix(mark)?.split_once(mark)?;
    match after.trim() {
        "," => Some(Reason::Comma),
        "" if mark == '"' && inner.contains('\\') => {
            let reason = "a backslash in double quotation marks must be doubled";
            Some(Reason::Quotes(reason.to_owned(), inner))
        }
        "" => None,
        _ => {
            let reason = "the quotation marks must enclose the whole text";
            Some(Reason::Quotes(reason.to_owned(), text))
        }
    }
}

/// `text` in quotation marks, so that YAML reads it back unchanged.
fn quoted(text: &str) -> String {
    if text.contains(['"', '\\']) { format!("'{}'", text.replace('\'', "''")) } else { format!("\"{text}\"") }
}

/// The value at a column: the rest of the line, or the part between commas and brackets.
fn value_at<'a>(line: &Line<'a>, stop: u32) -> Value<'a> {
    let characters_before = usize::try_from(stop.saturating_sub(line.column)).unwrap_or_default();
    let nesting = Nesting::of(line.text.chars().take(characters_before));
    let (start, text) = if nesting.open.is_empty() {
        line.entry()
    } else {
        let part = line
            .text
            .char_indices()
            .nth(nesting.part)
            .and_then(|(offset, _)| line.text.get(offset..))
            .unwrap_or_default()
            .trim_start();
        let skipped = line.text.chars().count().saturating_sub(part.chars().count());
        let end = part.find([',', ']', '}']).unwrap_or(part.len());
        (line.column_after(skipped), part.get(..end).unwrap_or(part))
    };

    let text = text.split(" #").next().unwrap_or(text).trim_end();
    let (key, value) = match text.split_once(": ") {
        Some((key, value)) => (Some(key), value.trim_start()),
        None => match text.strip_suffix(':') {
            Some(key) => (Some(key), ""),
            None => (None, text),
        },
    };

    let skipped = text.chars().count().saturating_sub(value.chars().count());
    let skipped = u32::try_from(skipped).unwrap_or(u32::MAX);
    Value { column: start.saturating_add(skipped), key, text: value }
}

/// A quotation mark or bracket that has been opened.
pub(super) struct OpenMark {
    /// The number of characters before the mark.
    pub(super) offset: usize,
    pub(super) character: char,
}

/// The last quotation mark or bracket that is opened but not closed in a line.
pub(super) fn find_unclosed(text: &str) -> Option<OpenMark> {
    Nesting::of(text.chars()).open.pop()
}

/// The quotation marks and brackets that are still open at the end of a string.
#[derive(Default)]
struct Nesting {
    open: Vec<OpenMark>,
    /// The number of characters before the innermost part between commas.
    part: usize,
}

impl Nesting {
    fn of(text: impl Iterator<Item = char>) -> Self {
        let mut nesting = Self::default();
        // Quotation marks and opening brackets are special only at the beginning of a value.
        let mut at_start = true;
        for (offset, character) in text.enumerate() {
            let open_mark = nesting.open.last().map(|mark| mark.character);
            if let Some(mark @ ('"' | '\'')) = open_mark {
                if character == mark {
                    nesting.open.pop();
                }
                at_start = false;
                continue;
            }

            match character {
                ' ' | '\t' => {}
                '"' | '\'' if at_start => nesting.open.push(OpenMark { offset, character }),
                '[' | '{' if at_start => {
                    nesting.open.push(OpenMark { offset, character });
                    nesting.part = offset.saturating_add(1);
                }
                ']' | '}' => {
                    nesting.open.pop();
                    at_start = false;
                }
                ',' if !nesting.open.is_empty() => {
                    nesting.part = offset.saturating_add(1);
                    at_start = true;
                }
                ':' => at_start = true,
                '-' if offset == 0 => {}
                _ => at_start = false,
            }
        }

        nesting
    }
}
