//! The instructions and variables of a `Dockerfile`.

use std::collections::BTreeMap;

use common::application::image::dockerfile;
use common::launch::{self, LaunchError, quoted};

/// The most text that the references in one file may copy. A few lines that each double a value would fill the memory.
pub(crate) const COPIED_MAX_BYTES: usize = 1024 * 1024;

/// An instruction, which may span several lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Instruction {
    /// The name in upper case, such as `RUN` or `ONBUILD RUN`.
    pub(crate) name: String,
    /// The instruction's flags and arguments, on one line.
    pub(crate) rest: String,
    /// The line on which it begins.
    pub(crate) line: usize,
    pub(crate) has_here_document: bool,
}

/// All instructions, in order.
pub(crate) fn read(text: &str) -> Vec<Instruction> {
    dockerfile::parse(text).iter().filter(|parsed| !parsed.name.is_empty()).map(Instruction::from).collect()
}

impl From<&dockerfile::Instruction> for Instruction {
    fn from(parsed: &dockerfile::Instruction) -> Self {
        let rest = if parsed.name == "ENV" {
            // The instruction's value may have spaces without quotes.
            parsed.arguments.clone()
        } else {
            let flags = parsed.flags.iter().map(String::as_str);
            Vec::from_iter(flags.chain(dockerfile::words(&parsed.arguments))).join(" ")
        };
        Self {
            name: format!("{}{}", parsed.prefix, parsed.name),
            rest,
            line: parsed.line,
            has_here_document: !parsed.documents.is_empty(),
        }
    }
}

/// Like [`parse_variables`], but empty for an invalid line. The translation or the image's build reports that line.
pub(crate) fn variables(text: &str) -> Vec<(String, String)> {
    parse_variables(text).unwrap_or_default()
}

/// Parses `A=1 B="two words"`, or `A the rest of the line`.
pub(crate) fn parse_variables(text: &str) -> Result<Vec<(String, String)>, LaunchError> {
    let first = text.split_whitespace().next().unwrap_or_default();
    if !first.contains('=') {
        let pair = text.split_once(char::is_whitespace);
        return Ok(pair.map(|(name, value)| (name.to_owned(), value.trim().to_owned())).into_iter().collect());
    }

    let words = launch::arguments(&text.replace('%', "%%"), None)?;
    Ok(words
        .iter()
        .filter_map(|word| word.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect())
}

/// The values that `ARG` and `ENV` have set so far.
#[derive(Debug, Default)]
pub(crate) struct Variables {
    pub(crate) values: BTreeMap<String, String>,
    /// The text that references have asked for.
    copied_bytes: usize,
}

impl Variables {
    /// Replaces `$NAME`, `${NAME}` and `${NAME:-default}` with their values. Unknown variables are empty, as in Docker,
    /// and so are all variables past [`COPIED_MAX_BYTES`].
    pub(crate) fn expand(&mut self, text: &str) -> String {
        let mut expanded = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('$') {
            expanded.push_str(before);

            let reference = Reference::read(after);
            let value = self.values.get(reference.name).map_or(reference.default, String::as_str);
            self.copied_bytes = self.copied_bytes.saturating_add(value.len());
            if !self.is_past_limit() {
                expanded.push_str(value);
            }
            rest = reference.rest;
        }
        expanded + rest
    }

    /// True if a reference has been left empty because of [`COPIED_MAX_BYTES`].
    pub(crate) fn is_past_limit(&self) -> bool {
        self.copied_bytes > COPIED_MAX_BYTES
    }
}

/// The text after a `$`.
struct Reference<'a> {
    name: &'a str,
    default: &'a str,
    /// The text after the reference.
    rest: &'a str,
}

impl<'a> Reference<'a> {
    fn read(text: &'a str) -> Self {
        if let Some((inner, rest)) = text.strip_prefix('{').and_then(|inner| inner.split_once('}')) {
            let (name, default) = inner.split_once(":-").unwrap_or((inner, ""));
            return Self { name, default, rest };
        }
        let end = text.find(|character: char| !character.is_ascii_alphanumeric() && character != '_');
        let (name, rest) = end.and_then(|end| text.split_at_checked(end)).unwrap_or((text, ""));
        Self { name, default: "", rest }
    }
}

/// A command in either form: a list of words, or a line for a shell.
pub(crate) fn shell(text: &str) -> String {
    match serde_json::from_str::<Vec<String>>(text) {
        Ok(words) => words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" "),
        Err(_) => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instructions_are_found_where_a_build_finds_them() {
        let instructions = read("# escape=`\r\nRUN echo `\r\n 'a  b' <<N\r\nN\r\nENV A x  y\r\n");

        let parts = Vec::from_iter(instructions.iter().map(|instruction| (&*instruction.name, &*instruction.rest)));
        assert_eq!(parts, [("RUN", "echo 'a  b' <<N"), ("ENV", "A x  y")]);
    }

    #[test]
    fn backslash_continues_an_instruction_on_the_next_line() {
        let instructions = read("# no\nfrom python:3\nRUN a \\\n  # no\n  && b\n\nCMD x");

        let parts: Vec<_> =
            instructions.iter().map(|instruction| (&*instruction.name, &*instruction.rest, instruction.line)).collect();
        assert_eq!(parts, [("FROM", "python:3", 2), ("RUN", "a && b", 3), ("CMD", "x", 7)]);

        let expected = [("A".to_owned(), "1".to_owned()), ("B".to_owned(), "two words 5%".to_owned())];
        assert_eq!(variables("A=1 B=\"two words 5%\""), expected);

        let mut known_variables = Variables::default();
        known_variables.values.insert("A".to_owned(), "1".to_owned());
        assert_eq!(known_variables.expand("$A/${A}/${B:-2}/$B."), "1/1/2/.");
        assert_eq!(variables("B two words"), [("B".to_owned(), "two words".to_owned())]);
    }

    #[test]
    fn variables_with_an_open_quote_are_an_error() {
        assert_eq!(parse_variables("A=1 B='two"), Err(LaunchError::OpenQuote { quote: '\'' }));
    }
}
