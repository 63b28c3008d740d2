//! The code of a project, without comments, for questions that its lists of packages cannot answer.
//!
//! Nothing is parsed or run. Patterns find what most projects write, and a conclusion needs a clear match.

mod path;

use common::manifest::runtime;
use common::pattern::pattern;
use regex::{Captures, Regex};

use crate::source::Source;

pub(crate) use path::PathError;

/// The most text that is read. Settings are near the top, which is read first.
const TOTAL_MAX_BYTES: usize = 8 * 1024 * 1024;
/// A larger file is generated.
const FILE_MAX_BYTES: usize = 256 * 1024;
/// A longer line is data, or minified.
const LINE_MAX_BYTES: usize = 500;
/// The most lines that are searched for the blocks around a statement.
const BLOCK_MAX_LINES: usize = 500;

/// A file with code.
#[derive(Debug)]
pub(crate) struct File {
    pub(crate) path: String,
    /// The text, in which comments have become empty lines.
    pub(crate) text: String,
    /// True if the application certainly loads the file when it starts.
    pub(crate) is_loaded: bool,
    /// The offset at which each line ends.
    line_ends: Vec<usize>,
}

/// The files that the application may run, beginning with the files at the top.
#[derive(Debug, Default)]
pub(crate) struct Code(pub(crate) Vec<File>);

/// A match in a file.
pub(crate) struct Match<'a> {
    pub(crate) file: &'a File,
    groups: Captures<'a>,
}

impl Code {
    /// Reads the files of a language.
    pub(crate) fn read(source: &Source<'_>, plugin: &str) -> Self {
        let wanted = match plugin {
            runtime::PYTHON => pattern!(r"\.py$"),
            runtime::NODE => {
                pattern!(r"\.([cm]?[jt]sx?|svelte|vue|astro|prisma)$|^bin/www$|config/(config|database)\.json$")
            }
            runtime::RUBY => pattern!(r"\.rb$|^config/database\.yml$"),
            runtime::PHP => pattern!(r"\.php$"),
            _ => return Self::default(),
        };
        let unwanted = pattern!(
            r"(^|/)(tests?|__tests__|e2e|cypress|spec|docs?|examples?|static|staticfiles|assets|dist|build|coverage|site-packages|migrations)/|^(public/.*js$|client/|frontend/)|[._](test|spec|d|min|example|sample)\.\w+$|(^|/)(test_|conftest|quicktest|smoketest|runtests|playwright|vitest|jest)[^/]*$"
        );

        let mut paths: Vec<&String> =
            source.paths.iter().filter(|path| wanted.is_match(path) && !unwanted.is_match(path)).collect();
        paths.sort_by_key(|path| path.matches('/').count());

        let mut bytes_left = TOTAL_MAX_BYTES;
        let files = paths
            .into_iter()
            .filter_map(|path| Some((path, source.text(path)?)))
            .map_while(|(path, text)| {
                bytes_left = bytes_left.checked_sub(text.len())?;
                Some((path, text))
            })
            .filter(|(_, text)| text.len() <= FILE_MAX_BYTES)
            .map(|(path, text)| File::new(path, &text));
        Self(files.collect())
    }

    /// All matches of a pattern.
    pub(crate) fn matches<'a>(&'a self, pattern: &'a Regex) -> impl Iterator<Item = Match<'a>> {
        self.0.iter().flat_map(|file| file.matches(pattern))
    }

    /// The first match of a pattern.
    pub(crate) fn find<'a>(&'a self, pattern: &'a Regex) -> Option<Match<'a>> {
        self.matches(pattern).next()
    }
}

impl File {
    pub(crate) fn new(path: &str, text: &str) -> Self {
        let block_comments = if path.ends_with(".py") {
            pattern!(r#"(?ms)^[ \t]*(""".*?"""|'''.*?''')"#)
        } else {
            pattern!(r"(?ms)^[ \t]*/\*.*?\*/")
        };
        let text =
            block_comments.replace_all(text, |comment: &Captures<'_>| "\n".repeat(comment[0].matches('\n').count()));

        let is_code = |line: &&str| {
            let start = line.trim_start();
            let is_attribute = path.ends_with(".php") && start.starts_with("#[");
            line.len() <= LINE_MAX_BYTES && (is_attribute || !start.starts_with('#')) && !start.starts_with("//")
        };
        let text: String = text
            .lines()
            .map(|line| Some(line).filter(is_code).unwrap_or_default())
            .flat_map(|line| [line, "\n"])
            .collect();

        Self {
            path: path.to_owned(),
            line_ends: text.match_indices('\n').map(|(offset, _)| offset).collect(),
            text,
            is_loaded: pattern!(r"^(\w+/){0,2}(settings|config|wsgi|asgi|app|main|database)\.py$").is_match(path),
        }
    }

    /// All matches of a pattern.
    pub(crate) fn matches<'a>(&'a self, pattern: &'a Regex) -> impl Iterator<Item = Match<'a>> {
        pattern.captures_iter(&self.text).map(|groups| Match { file: self, groups })
    }
}

impl<'a> Match<'a> {
    /// The text of a group; empty if it took no part.
    pub(crate) fn group(&self, number: usize) -> &'a str {
        self.groups.get(number).map_or("", |group| group.as_str())
    }

    /// The file and the line, as in `settings.py:12`.
    pub(crate) fn place(&self) -> String {
        let start = self.groups.get_match().start();
        let line = self.file.line_ends.partition_point(|end| *end < start);
        format!("{}:{}", self.file.path, line.saturating_add(1))
    }

    /// The text of the file after the match.
    pub(crate) fn after(&self) -> &'a str {
        self.file.text.split_at(self.groups.get_match().end()).1
    }

    /// The line in which the match begins.
    pub(crate) fn line(&self) -> &'a str {
        self.lines_up().next().unwrap_or_default()
    }

    /// The line in which the match begins, and then the lines above it.
    fn lines_up(&self) -> impl Iterator<Item = &'a str> {
        let start = self.groups.get_match().start();
        let (_, rest) = self.file.text.split_at(start);
        let end = rest.find('\n').unwrap_or_default();
        self.file.text.split_at(start.saturating_add(end)).0.rsplit('\n')
    }

    /// True if this Python code runs whenever its file is loaded: it is in no function, condition or `try`.
    pub(crate) fn is_unconditional(&self) -> bool {
        self.has_only_conditions(|_| false)
    }

    /// Like `is_unconditional`, but allows the conditions whose lines pass a test.
    pub(crate) fn has_only_conditions(&self, is_allowed: impl Fn(&str) -> bool) -> bool {
        let branch = pattern!(r"\b(def|if|elif|else|try|except|for|with|lambda|case|or|and)\b");
        let mut depth = usize::MAX;
        let lines = self.lines_up().take(BLOCK_MAX_LINES);
        // A signature can end in a line of its own.
        for line in lines.filter(|line| !matches!(line.trim_start().chars().next(), None | Some(')'))) {
            let indent = line.len().saturating_sub(line.trim_start().len());
            if indent < depth && branch.is_match(line) && !is_allowed(line) {
                return false;
            }
            depth = depth.min(indent);
            if depth == 0 {
                return true;
            }
        }
        false
    }
}

/// The text up to the end of the current expression: a closing bracket that it did not open, or one of `ends` outside
/// of brackets.
pub(crate) fn expression<'a>(text: &'a str, ends: &[char]) -> &'a str {
    let mut depth = 0_u32;
    let mut characters = text.char_indices().take(LINE_MAX_BYTES).peekable();
    while let Some((offset, character)) = characters.next() {
        let ends_expression = depth == 0 && (ends.contains(&character) || ")]}".contains(character));
        let is_end = ends_expression || characters.peek().is_none();
        match character {
            _ if is_end => return text.split_at(offset).0,
            '(' | '[' | '{' => depth = depth.saturating_add(1),
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    text
}

/// The contents of the string literals in an expression.
pub(crate) fn literals(expression: &str) -> impl Iterator<Item = &str> {
    pattern!(r#""[^"\n]*"|'[^'\n]*'|`[^`\n]*`"#)
        .find_iter(expression)
        .map(|literal| literal.as_str().trim_matches(['"', '\'', '`']))
}
