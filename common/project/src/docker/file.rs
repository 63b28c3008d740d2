//! Parses the instructions of a `Dockerfile`.

use std::collections::BTreeMap;

use crate::pattern::{capture, pattern};

/// An instruction, which may span several lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Instruction {
    /// The name in upper case.
    pub(super) name: String,
    pub(super) rest: String,
    /// The line on which it begins.
    pub(super) line: usize,
}

/// All instructions, in order.
pub(super) fn read(text: &str) -> Vec<Instruction> {
    let mut instructions: Vec<Instruction> = Vec::new();
    let mut is_continued = false;
    let mut delimiter = None;
    for (line, text) in (1..).zip(text.lines()) {
        let text = text.trim();
        if let Some(end) = delimiter.filter(|_| !is_continued) {
            delimiter = (end != text).then_some(end);
            // No translation knows this instruction, which stands for the lines of a here-document.
            instructions.extend(delimiter.is_none().then(|| Instruction {
                name: "<<".to_owned(),
                rest: String::new(),
                line,
            }));
            continue;
        }
        if text.is_empty() || text.starts_with('#') {
            continue;
        }
        delimiter = delimiter.or_else(|| capture(pattern!(r#"\s<<-?["']?([A-Za-z]\w*)"#), text));
        let (part, continues) = match text.strip_suffix('\\') {
            Some(part) => (part.trim_end(), true),
            None => (text, false),
        };
        match instructions.last_mut() {
            Some(before) if is_continued => {
                before.rest.push(' ');
                before.rest.push_str(part);
            }
            _ => {
                let (name, rest) = part.split_once([' ', '\t']).unwrap_or((part, ""));
                instructions.push(Instruction {
                    name: name.to_ascii_uppercase(),
                    rest: rest.trim().to_owned(),
                    line,
                });
            }
        }
        is_continued = continues;
    }
    instructions
}

/// `A=1 B="two words"`, or `A the rest of the line`.
pub(super) fn variables(text: &str) -> Vec<(String, String)> {
    let first = text.split_whitespace().next().unwrap_or_default();
    if !first.contains('=') {
        let pair = text.split_once(char::is_whitespace);
        return pair
            .map(|(name, value)| (name.to_owned(), value.trim().to_owned()))
            .into_iter()
            .collect();
    }
    let words = common::launch::arguments(&text.replace('%', "%%"), None).unwrap_or_default();
    let pairs = words.iter().filter_map(|word| word.split_once('='));
    pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Replaces `$NAME`, `${NAME}` and `${NAME:-default}` with their values. Unknown variables are empty, as in Docker.
pub(super) fn expand(text: &str, known: &BTreeMap<String, String>) -> String {
    let mut expanded = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('$') {
        expanded.push_str(before);
        let (name, default, next) = match after
            .strip_prefix('{')
            .and_then(|inner| inner.split_once('}'))
        {
            Some((inner, next)) => {
                let (name, default) = inner.split_once(":-").unwrap_or((inner, ""));
                (name, default, next)
            }
            None => {
                let end = after.find(|one: char| !one.is_ascii_alphanumeric() && one != '_');
                let (name, next) = after
                    .split_at_checked(end.unwrap_or(after.len()))
                    .unwrap_or((after, ""));
                (name, "", next)
            }
        };
        expanded.push_str(known.get(name).map_or(default, String::as_str));
        rest = next;
    }
    expanded + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backslash_continues_an_instruction_on_the_next_line() {
        let read = read("# no\nfrom python:3\nRUN a \\\n  # no\n  && b\n\nCMD x");

        let read: Vec<_> = read
            .iter()
            .map(|one| (&*one.name, &*one.rest, one.line))
            .collect();
        assert_eq!(
            read,
            [
                ("FROM", "python:3", 2),
                ("RUN", "a && b", 3),
                ("CMD", "x", 7)
            ]
        );
        let expected = [
            ("A".to_owned(), "1".to_owned()),
            ("B".to_owned(), "two words 5%".to_owned()),
        ];
        assert_eq!(variables("A=1 B=\"two words 5%\""), expected);
        let known = BTreeMap::from([("A".to_owned(), "1".to_owned())]);
        assert_eq!(expand("$A/${A}/${B:-2}/$B.", &known), "1/1/2/.");
        assert_eq!(
            variables("B two words"),
            [("B".to_owned(), "two words".to_owned())]
        );
    }
}
