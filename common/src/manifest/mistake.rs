//! Finds the user's mistake behind a YAML syntax error.
//!
//! The parser's own messages are never shown. [`find`] examines the line where it stopped and the one above, which
//! often has the mistake, and says what to write instead.

mod value;

use granit_parser::ErrorKind;

use super::excerpt::advice;
use super::tree::Position;

/// Characters that look like a space, but are letters to YAML.
const NO_BREAK_SPACES: [char; 3] = ['\u{a0}', '\u{2007}', '\u{202f}'];

/// What to correct, and where.
#[derive(Debug)]
pub(super) struct Mistake {
    pub(super) position: Position,
    pub(super) message: String,
}

/// A line that is not empty, without its indentation.
#[derive(Clone, Copy, Debug)]
struct Line<'a> {
    number: u32,
    /// The column of its first character, from 1.
    column: u32,
    text: &'a str,
}

impl<'a> Line<'a> {
    fn new(number: u32, line: &'a str) -> Self {
        let text = line.trim_start();
        let indentation = line.chars().count().saturating_sub(text.chars().count());
        Self { number, column: u32::try_from(indentation).unwrap_or(u32::MAX).saturating_add(1), text: text.trim_end() }
    }

    fn mistake(&self, message: impl Into<String>) -> Mistake {
        self.mistake_at(self.column, message)
    }

    fn mistake_at(&self, column: u32, message: impl Into<String>) -> Mistake {
        Mistake { position: Position { line: self.number, column }, message: message.into() }
    }

    /// The column after the given number of characters of the text.
    fn column_after(&self, characters: usize) -> u32 {
        let characters = u32::try_from(characters).unwrap_or(u32::MAX);
        self.column.saturating_add(characters)
    }

    /// The text after the hyphen of a list entry, with its column; the line itself if it is not a list entry.
    fn entry(&self) -> (u32, &'a str) {
        let text = self.text.strip_prefix("- ").map_or(self.text, str::trim_start);
        let skipped = self.text.chars().count().saturating_sub(text.chars().count());
        (self.column_after(skipped), text)
    }
}

/// The mistake that made the parser stop at `stop`.
pub(super) fn find(text: &str, stop: Position, kind: &ErrorKind) -> Mistake {
    let lines: Vec<Line<'_>> = (1..)
        .zip(text.lines())
        .take_while(|(number, _)| *number <= stop.line)
        .map(|(number, line)| Line::new(number, line))
        .filter(|line| !line.text.is_empty() && !line.text.starts_with('#'))
        .collect();

    let mut upwards = lines.iter().rev();
    let Some(current) = upwards.next() else {
        return unknown_mistake(stop);
    };
    let above = upwards.next();

    lines
        .iter()
        .find_map(leftover)
        .or_else(|| unclosed_mark(&lines, kind))
        .or_else(|| value::find(current, stop, kind))
        .or_else(|| missing_space(current))
        .or_else(|| above.and_then(|above| missing_hyphen_space(above)))
        .or_else(|| missing_colon(current))
        .or_else(|| {
            let sibling = above.filter(|above| above.column == current.column)?;
            missing_space(sibling).or_else(|| missing_colon(sibling))
        })
        .or_else(|| wrong_indentation(&lines))
        .unwrap_or_else(|| unknown_mistake(stop))
}

fn unknown_mistake(position: Position) -> Mistake {
    Mistake {
        position,
        message: "check the quotation marks, brackets, colons and indentation here and on the line above".to_owned(),
    }
}

/// Text that was copied or merged into the file by accident.
fn leftover(line: &Line<'_>) -> Option<Mistake> {
    let message = if line.text.starts_with("```") {
        "this line comes from the page that the text was copied from; remove it"
    } else if ["<<<<<<<", "=======", ">>>>>>>"].iter().any(|mark| line.text.starts_with(mark)) {
        "this is a merge conflict; keep one of the two sides and remove git's markers"
    } else if line.text.starts_with("<!") || line.text.starts_with("<html") {
        "this is a web page"
    } else {
        return None;
    };
    Some(line.mistake(message))
}

/// A quotation mark or bracket that is opened on a line and not closed there.
fn unclosed_mark(lines: &[Line<'_>], kind: &ErrorKind) -> Option<Mistake> {
    let is_quote_error = matches!(
        kind,
        ErrorKind::UnclosedQuotedScalar
            | ErrorKind::InvalidQuotedScalarIndent
            | ErrorKind::DocumentIndicatorInQuotedScalar
    );
    let is_bracket_error = matches!(
        kind,
        ErrorKind::UnclosedFlowCollection { .. }
            | ErrorKind::UnexpectedEofFlowSequence
            | ErrorKind::UnexpectedEofFlowMapping
            | ErrorKind::UnexpectedEofImplicitFlowMapping
            | ErrorKind::ExpectedFlowMappingSeparator
            | ErrorKind::ExpectedFlowSequenceSeparator
            | ErrorKind::BlockEntryInFlowCollection
            | ErrorKind::InvalidColonPlacement
            | ErrorKind::InvalidFlowScalarIndent
            | ErrorKind::MismatchedFlowCollectionEnd { .. }
    );

    if !is_quote_error && !is_bracket_error {
        return None;
    }

    lines.iter().rev().find_map(|line| {
        let value::OpenMark { offset, character } = value::find_unclosed(line.text)?;
        let is_quotation_mark = ['"', '\''].contains(&character);
        if is_quotation_mark != is_quote_error {
            return None;
        }
        let message = format!("`{character}` is opened here and not closed");
        Some(line.mistake_at(line.column_after(offset), message))
    })
}

/// A colon without a space after it, as in `name:shop`.
fn missing_space(line: &Line<'_>) -> Option<Mistake> {
    let (column, text) = line.entry();
    let advice = space_after_colon(text)?;
    Some(line.mistake_at(column, advice))
}

/// What to write for a key whose colon is followed by the value without a space.
fn space_after_colon(text: &str) -> Option<String> {
    let (key, value) = text.split_once(':')?;
    let is_value = !value.is_empty() && !value.starts_with([' ', '\t', '/', ':']);
    if !is_key(key) || !is_value || text.contains(": ") {
        return None;
    }

    let reason = if value.starts_with(NO_BREAK_SPACES) {
        "a no-break space (U+00A0) follows the colon instead of an ordinary space"
    } else {
        "a space is missing after the colon"
    };
    let corrected = format!("{key}: {}", value.trim_start());
    Some(format!("{reason}; write {}", advice(&corrected)))
}

/// A list entry without a space after its hyphen, as in `-name: web`.
fn missing_hyphen_space(line: &Line<'_>) -> Option<Mistake> {
    let text = line.text.strip_prefix('-')?;
    let (key, _) = text.split_once(':')?;
    if !is_key(key) {
        return None;
    }

    let corrected = format!("- {text}");
    Some(line.mistake(format!("a space is missing after the hyphen; write {}", advice(&corrected))))
}

/// A line without a colon: `name shop`, `name = shop`, or text that is not indented far enough.
fn missing_colon(line: &Line<'_>) -> Option<Mistake> {
    let is_entry = line.text.starts_with('-') || line.text.starts_with(['[', ']', '{', '}']);
    if is_entry || line.text.contains(':') {
        return None;
    }

    let advice = colon_for_equals(line.text).unwrap_or_else(|| {
        "this line has no colon: write a key and its value as `name: value`, and indent the continuation of a value \
         more than its key"
            .to_owned()
    });
    Some(line.mistake(advice))
}

fn colon_for_equals(text: &str) -> Option<String> {
    let (key, value) = text.split_once('=')?;
    if !is_key(key.trim()) {
        return None;
    }

    let corrected = format!("{}: {}", key.trim(), value.trim());
    Some(format!("a colon is missing between the key and its value; write {}", advice(&corrected)))
}

fn is_key(text: &str) -> bool {
    let is_part = |character: char| character.is_ascii_alphanumeric() || "_-".contains(character);
    text.starts_with(|character: char| character.is_ascii_alphabetic()) && text.chars().all(is_part)
}

/// A line whose column matches none of the keys above it.
fn wrong_indentation(lines: &[Line<'_>]) -> Option<Mistake> {
    let (current, above) = lines.split_last()?;

    let mut columns: Vec<u32> = Vec::new();
    for line in above.iter().rev() {
        for column in [line.entry().0, line.column] {
            if columns.last().is_none_or(|innermost| column < *innermost) {
                columns.push(column);
            }
        }
    }

    if columns.is_empty() || columns.contains(&current.column) {
        return None;
    }

    columns.reverse();
    let numbers = columns.iter().map(u32::to_string).collect::<Vec<_>>();
    let noun = if columns.len() == 1 { "column" } else { "columns" };
    Some(current.mistake(format!(
        "this line begins in column {}, but the keys above that it could belong to begin in {noun} {}",
        current.column,
        numbers.join(", ")
    )))
}

/// Why a value is text although a mapping is expected, if the reason is recognizable.
pub(super) fn mapping_hint(text: &str) -> Option<String> {
    space_after_colon(text).or_else(|| colon_for_equals(text))
}

/// A look-alike character from a word processor, a web page or a foreign keyboard layout.
pub(super) fn odd_character(text: &str) -> Option<&'static str> {
    let is_curly = |character: char| "“”„‘’«»".contains(character);
    if text.contains(NO_BREAK_SPACES) {
        Some("it has a no-break space (U+00A0); use an ordinary space")
    } else if text.starts_with(is_curly) || text.ends_with(is_curly) {
        Some("its curly quotation marks are part of the text; use straight ones")
    } else if text.contains('：') {
        Some("it has a full-width colon; use an ordinary one")
    } else {
        None
    }
}
