//! Parses and writes `.env` files in the way that the libraries of many languages agree on.
//!
//! Where they differ, a `#` starts a comment only after a space, quoted values may span lines, and `${NAME}` is
//! replaced if the file has set it above.

use std::collections::BTreeMap;

use common::manifest::{is_reserved_variable, variable_name};
use common::settings::{VALUE_MAX_BYTES, VariableName};
use derive_more::Display;
use serde_json::Value;

/// The longest invalid name that a message repeats.
const SHOWN_NAME_MAX_BYTES: usize = 24;

/// The most text that the references of one file may copy: four times what an application can store.
const COPIED_MAX_BYTES: usize = 1024 * 1024;

/// The contents of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dotenv {
    /// The variables and their values.
    pub variables: BTreeMap<VariableName, String>,
    /// Variables that were skipped because Paasmaker sets them itself.
    pub reserved: BTreeMap<String, String>,
}

/// A line that cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, Display)]
#[display("line {line} {reason}")]
pub struct DotenvError {
    /// The line number, starting at 1.
    pub line: usize,
    /// The rest of the sentence "line N …".
    pub reason: String,
}

/// Why a value cannot be read. It is displayed as the rest of the sentence "line N …".
#[derive(Clone, Copy, Debug, Display)]
enum ValueError {
    #[display("starts a quoted text that has no end")]
    UnclosedQuote,
    #[display("has references that make its value larger than {} KiB", VALUE_MAX_BYTES >> 10)]
    TooLarge,
    #[display("has references that make the file larger than {} MiB", COPIED_MAX_BYTES >> 20)]
    TooManyCopies,
}

/// The variables of the lines that have been read, to which later lines may refer.
#[derive(Default)]
struct EarlierLines {
    variables: BTreeMap<String, String>,
    /// The text that references have copied so far.
    copied_bytes: usize,
}

impl EarlierLines {
    /// Expands the `$` at the start of `text`: appends the value of `${NAME}`, or else a literal `$`. Returns the
    /// number of bytes consumed.
    fn append_reference(&mut self, text: &str, value: &mut String) -> Result<usize, ValueError> {
        let variable = referenced_name(text).and_then(|name| self.variables.get_key_value(name));
        let Some((name, replacement)) = variable else {
            value.push('$');
            return Ok(1);
        };

        // A few lines that each double a value would fill the memory, so the limits apply before the copy.
        self.copied_bytes += replacement.len();
        if value.len() + replacement.len() > VALUE_MAX_BYTES {
            return Err(ValueError::TooLarge);
        }
        if self.copied_bytes > COPIED_MAX_BYTES {
            return Err(ValueError::TooManyCopies);
        }

        value.push_str(replacement);
        Ok("${}".len() + name.len())
    }
}

/// Parses the variables. If a name occurs several times, its last value wins.
///
/// # Errors
/// The first line that cannot be parsed.
pub fn parse(text: &str) -> Result<Dotenv, DotenvError> {
    let assignments = if text.trim_start().starts_with('{') { read_object(text)? } else { read_lines(text)? };

    let mut dotenv = Dotenv::default();
    for (name, value) in assignments {
        if let Ok(name) = name.parse() {
            dotenv.variables.insert(name, value);
        } else {
            dotenv.reserved.insert(name, value);
        }
    }

    Ok(dotenv)
}

/// The rest of the sentence "line N …", if a name is invalid.
fn name_fault(name: &str) -> Option<String> {
    let reason = match variable_name(name) {
        Err(_) if name.is_empty() => "has no name before the value".to_owned(),
        // This may be the next line of a key that lacks its quotes, which must not be printed.
        Err(_) if name.contains(['+', '/']) || name.len() > SHOWN_NAME_MAX_BYTES => {
            "has no variable name before the `=`".to_owned()
        }
        Err(reason) if !is_reserved_variable(name) => format!("sets `{name}`, which {reason}"),
        Ok(()) | Err(_) => return None,
    };
    Some(reason)
}

fn read_lines(text: &str) -> Result<BTreeMap<String, String>, DotenvError> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut earlier = EarlierLines::default();
    let mut rest = text.as_str();
    let mut line = 1;

    while !rest.is_empty() {
        let (first_line, after) = rest.split_once('\n').unwrap_or((rest, ""));
        let trimmed = first_line.trim();
        if trimmed.is_empty() || trimmed.starts_with('#') {
            rest = after;
            line += 1;
            continue;
        }

        let statement = first_line.trim_start();
        let statement = statement.strip_prefix("export ").unwrap_or(statement);
        let separator = statement
            .find(['=', ':'])
            .ok_or_else(|| DotenvError { line, reason: "has no `=` between a name and a value".to_owned() })?;
        let name = statement[..separator].trim();
        if let Some(reason) = name_fault(name) {
            return Err(DotenvError { line, reason });
        }

        // Parse the rest of the whole text, because a value may span several lines.
        let value_start = first_line.len() - statement.len() + separator + 1;
        let (value, value_length) = read_value(&rest[value_start..], &mut earlier)
            .map_err(|error| DotenvError { line, reason: error.to_string() })?;
        let consumed = &rest[..value_start + value_length];
        line += consumed.matches('\n').count() + 1;
        rest = rest[consumed.len()..].split_once('\n').map_or("", |(_, after)| after);
        earlier.variables.insert(name.to_owned(), value);
    }

    Ok(earlier.variables)
}

/// JSON, as `heroku config --json` prints it.
fn read_object(text: &str) -> Result<BTreeMap<String, String>, DotenvError> {
    let object: BTreeMap<String, Value> = serde_json::from_str(text).map_err(|error| DotenvError {
        line: error.line().max(1),
        reason: "is not part of a JSON object with variables".to_owned(),
    })?;

    for name in object.keys() {
        if let Some(reason) = name_fault(name) {
            let before = text.split(&format!("\"{name}\"")).next();
            let line = before.unwrap_or_default().matches('\n').count() + 1;
            return Err(DotenvError { line, reason });
        }
    }

    let text_of = |value: Value| match value {
        Value::Null => None,
        Value::String(text) => Some(text),
        other => Some(other.to_string()),
    };
    Ok(object.into_iter().filter_map(|(name, value)| Some((name, text_of(value)?))).collect())
}

/// Parses the value at the start of `text`. Also returns the length up to the end of its line, including any comment.
fn read_value(text: &str, earlier: &mut EarlierLines) -> Result<(String, usize), ValueError> {
    let indent = text.len() - text.trim_start_matches([' ', '\t']).len();
    let inner = &text[indent..];
    let quote = inner.chars().next().filter(|first| "'\"`".contains(*first));
    let Some(quote) = quote else {
        let line = inner.split('\n').next().unwrap_or_default();
        let end = [" #", "\t#"].iter().filter_map(|separator| line.find(separator)).min();
        let value = line[..end.unwrap_or(line.len())].trim();
        let is_comment = indent > 0 && value.starts_with('#');
        let value = if is_comment { "" } else { value };
        return Ok((expand(value, earlier)?, indent + line.len()));
    };

    let (mut value, mut consumed) = read_quoted(inner, quote, earlier)?;

    // As in a shell, text that follows without a space is part of the value: `'it'\''s'`. After a semicolon or a
    // comment, it is not.
    let continues = |next: &char| !next.is_whitespace() && !";#".contains(*next);
    while let Some(next) = inner[consumed..].chars().next().filter(continues) {
        if "'\"`".contains(next) {
            let (part, length) = read_quoted(&inner[consumed..], next, earlier)?;
            value.push_str(&part);
            consumed += length;
            continue;
        }

        consumed += next.len_utf8();
        let literal = match next {
            '\\' => inner[consumed..].chars().next().ok_or(ValueError::UnclosedQuote)?,
            other => other,
        };
        if next == '\\' {
            consumed += literal.len_utf8();
        }
        value.push(literal);
    }

    Ok((value, indent + consumed))
}

/// Parses the quoted string at the start of `text`. Also returns its length, including the quotes.
fn read_quoted(text: &str, quote: char, earlier: &mut EarlierLines) -> Result<(String, usize), ValueError> {
    let mut value = String::new();
    let mut characters = text.char_indices().skip(1);
    while let Some((at, character)) = characters.next() {
        match character {
            end if end == quote => return Ok((value, at + 1)),
            '\\' if quote == '"' => {
                let (_, escaped) = characters.next().ok_or(ValueError::UnclosedQuote)?;
                match escaped {
                    'n' => value.push('\n'),
                    'r' => value.push('\r'),
                    't' => value.push('\t'),
                    '"' | '\\' | '$' | '`' => value.push(escaped),
                    other => value.extend(['\\', other]),
                }
            }
            '$' if quote == '"' => {
                let length = earlier.append_reference(&text[at..], &mut value)?;
                // Names are ASCII, so characters are bytes.
                for _ in 1..length {
                    characters.next();
                }
            }
            other => value.push(other),
        }
    }
    Err(ValueError::UnclosedQuote)
}

/// The name in `${NAME}` at the start of `text`.
fn referenced_name(text: &str) -> Option<&str> {
    let inner = text.strip_prefix("${")?;
    let end = inner.find(|character: char| !character.is_ascii_alphanumeric() && character != '_')?;
    inner[end..].starts_with('}').then_some(&inner[..end])
}

/// Replaces the references in a value without quotes.
fn expand(text: &str, earlier: &mut EarlierLines) -> Result<String, ValueError> {
    let mut value = String::new();
    let mut rest = text;
    while let Some(at) = rest.find('$') {
        value.push_str(&rest[..at]);
        let length = earlier.append_reference(&rest[at..], &mut value)?;
        rest = &rest[at + length..];
    }
    Ok(value + rest)
}

/// False for a value that libraries read differently, however it is quoted.
pub fn is_portable(value: &str) -> bool {
    if needs_double_quotes(value) {
        return !value.contains(['"', '\\', '$', '`']);
    }
    // python-dotenv interprets these even in single quotes.
    !(value.contains("${") || value.contains(r"\\") || value.ends_with('\\'))
}

fn needs_double_quotes(value: &str) -> bool {
    value.contains(['\'', '\r'])
}

/// Formats variables so that [`parse`] reads back the same values, as do libraries if they are [portable](is_portable).
pub fn write<'a>(variables: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let is_plain = |value: &str| {
        let allowed = |character: char| character.is_ascii_alphanumeric() || "-_./:@%+,=".contains(character);
        value.chars().all(allowed)
    };
    let format_line = |(name, value): (&str, &str)| match value {
        value if is_plain(value) => format!("{name}={value}\n"),
        value if !needs_double_quotes(value) => format!("{name}='{value}'\n"),
        value => {
            let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('\r', "\\r");
            // Node and Python keep these backslashes, but without them, a shell would expand or run parts of the value.
            let value = value.replace('$', "\\$").replace('`', "\\`");
            format!("{name}=\"{value}\"\n")
        }
    };

    variables.into_iter().map(format_line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> BTreeMap<String, String> {
        parse(text).unwrap().variables.into_iter().map(|(name, value)| (name.to_string(), value)).collect()
    }

    #[test]
    fn common_dotenv_syntax_is_parsed() {
        for (text, value) in [
            ("A=1", "1"),
            ("export A=1\n", "1"),
            ("  A = some text \r\n", "some text"),
            ("A: 1", "1"),
            ("A=", ""),
            ("A=\nB=2", ""),
            ("A= # nothing", ""),
            ("A=1 # one", "1"),
            ("A=#1", "#1"),
            ("B=1\nA=\"\\${B} ${B}\"", "${B} 1"),
            ("B=1\nC='${B}'\nA=${C}", "${B}"),
            ("A=a#b", "a#b"),
            ("A='it'\\''s' # text", "it's"),
            ("A=\"a\"b'c d'", "abc d"),
            ("export A=\"a\";", "a"),
            ("A='a'#b", "a"),
            ("{\"A\": \"a\\\\nb\", \"B\": null}", "a\\nb"),
            ("A='a # \\n $B' # text", "a # \\n $B"),
            ("A=\"a\\nb \\\"c\\\" \\$d \\w\"", "a\nb \"c\" $d \\w"),
            ("A=\"-----BEGIN\nabc\n-----END\"", "-----BEGIN\nabc\n-----END"),
            ("A=`it's \"fine\"`", "it's \"fine\""),
            ("A=postgres://u:p@h/db?a=b&c", "postgres://u:p@h/db?a=b&c"),
            ("A=pa$$word${NOT}", "pa$$word${NOT}"),
            ("# A=0\n\nA=0\nA=1", "1"),
        ] {
            assert_eq!(read(text)["A"], value, "{text}");
        }

        let variables = read("HOST=db\nURL=http://${HOST}/ \nRAW='${HOST}'");
        assert_eq!(variables["RAW"], "${HOST}");
        assert_eq!(variables["URL"], "http://db/");
    }

    #[test]
    fn line_without_an_assignment_is_reported() {
        let error = parse("A=\"1\n2\"\n\nnothing here\n").unwrap_err();
        assert_eq!(error.to_string(), "line 4 has no `=` between a name and a value");

        for (text, line, reason) in [
            ("A=1\nB='open\n", 2, "no end"),
            ("A='1\n2'\ndiscovery.type=single\n", 3, "`discovery.type`"),
            ("=== shop Config Vars\nA: 1\n", 1, "no name"),
            ("{\n\"A\": \"1\",\n\"b-c\": \"2\"\n}", 3, "`b-c`"),
        ] {
            let error = parse(text).unwrap_err();
            assert_eq!(error.line, line, "{error}");
            assert!(error.reason.contains(reason), "{error}");
        }
    }

    #[test]
    fn variables_of_the_platform_are_left_out_by_name() {
        let dotenv = parse("PORT=80\nPM_NODE=1\nA=1").unwrap();

        assert_eq!(Vec::from_iter(dotenv.reserved.keys()), ["PM_NODE", "PORT"]);
        assert_eq!(dotenv.variables.len(), 1);
    }

    #[test]
    fn variables_round_trip_through_a_dotenv_file() {
        let values = ["", "a b", "it's", "a\n'b' \"c\" \\ ${A}", "#", "ü\\n", "a=b"];
        let names = ["A", "B", "C", "D", "E", "F", "G"];

        let text = write(names.into_iter().zip(values));
        let read_back: Vec<String> = read(&text).into_values().collect();

        assert_eq!(read_back, values);
    }

    #[test]
    fn awkward_values_are_written_without_needless_backslashes() {
        for (value, written, portable) in [
            ("{\n\"a\": 1\n}", "'{\n\"a\": 1\n}'", true),
            ("it's\r\n", r#""it's\r\n""#, true),
            ("it's$ecret", r#""it's\$ecret""#, false),
            ("it's \"so\"", r#""it's \"so\"""#, false),
            (r"\\server", r"'\\server'", false),
            ("${HOME}", "'${HOME}'", false),
        ] {
            let text = write([("A", value)]);

            assert_eq!(text, format!("A={written}\n"));
            assert_eq!(read(&text)["A"], value);
            assert_eq!(is_portable(value), portable, "{value}");
        }
    }

    /// S25
    #[test]
    fn shell_that_reads_a_written_file_gets_the_values_and_runs_nothing() {
        for value in
            ["it's `echo ran`", "it's $(echo ran)", "it's $HOME", "it's $[1+1]", "it's \\`echo ran`", "`echo ran`"]
        {
            let text = write([("A", value)]);

            let script = format!("{text}printf %s \"$A\"");
            let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();

            assert_eq!(String::from_utf8(output.stdout).unwrap(), value);
            assert_eq!(read(&text)["A"], value);
        }
    }

    /// G14
    #[test]
    fn references_that_double_a_value_are_refused_at_the_limit() {
        for quote in ["", "\""] {
            let doubling = (0..64).map(|n| format!("A{}={quote}${{A{n}}}${{A{n}}}{quote}\n", n + 1));
            let text = format!("A0=xxxxxxxxxx\n{}", String::from_iter(doubling));

            let error = parse(&text).unwrap_err();

            assert_eq!(error.to_string(), "line 15 has references that make its value larger than 100 KiB");
        }
    }

    /// G14
    #[test]
    fn many_copies_of_a_large_value_are_refused_at_the_limit() {
        let copies = (0..50_000).map(|n| format!("B{n}=${{A}}\n"));
        let text = format!("A={}\n{}", "x".repeat(VALUE_MAX_BYTES), String::from_iter(copies));

        let error = parse(&text).unwrap_err();

        assert_eq!(error.to_string(), "line 12 has references that make the file larger than 1 MiB");
    }

    #[test]
    fn unclosed_references_stay_as_they_are() {
        let value = "${".repeat(500_000);

        assert_eq!(read(&format!("A=\"{value}\""))["A"], value);
    }
}
