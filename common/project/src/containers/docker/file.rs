//! The instructions and variables of a `Dockerfile`, in the form that its translation needs.

use std::collections::BTreeMap;

use common::application::image::dockerfile;

/// An instruction, which may span several lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Instruction {
    /// The name in upper case, such as `RUN` or `ONBUILD RUN`.
    pub(super) name: String,
    /// Its flags and arguments, on one line.
    pub(super) rest: String,
    /// The line on which it begins.
    pub(super) line: usize,
    pub(super) has_here_document: bool,
}

/// All instructions, in order.
pub(super) fn read(text: &str) -> Vec<Instruction> {
    let all = dockerfile::parse(text);
    let named = all.iter().filter(|parsed| !parsed.name.is_empty());
    named.map(Instruction::from).collect()
}

impl From<&dockerfile::Instruction> for Instruction {
    fn from(parsed: &dockerfile::Instruction) -> Self {
        let rest = if parsed.name == "ENV" {
            // Its value may have spaces without quotes.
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
    fn instructions_are_found_where_a_build_finds_them() {
        let read = read("# escape=`\r\nRUN echo `\r\n 'a  b' <<N\r\nN\r\nENV A x  y\r\n");

        let read = Vec::from_iter(read.iter().map(|found| (&*found.name, &*found.rest)));
        assert_eq!(read, [("RUN", "echo 'a  b' <<N"), ("ENV", "A x  y")]);
    }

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
