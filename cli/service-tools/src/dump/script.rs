//! Splits a script into statements, as a client would send them, and everything between them: comments, rows for
//! `COPY`, and commands for the client itself. Memory use is bounded, even if a statement has hundreds of megabytes.

use std::io::{self, Read};
use std::ops::Range;

use super::lexer::{Dialect, Lexer, TokenKind};
use super::statement::{Statement, StatementEnd};

/// The most that is read at once.
const CHUNK_BYTES: usize = 256 * 1024;
/// The most bytes of a statement that rules see. The rest of a longer statement is passed on as it is read, because
/// only data is that long.
pub(super) const STATEMENT_MAX_BYTES: usize = 1024 * 1024;
/// The line after the rows of a `COPY`.
const LAST_ROW: [&[u8]; 2] = [b"\\.\n", b"\\.\r\n"];
/// After this statement, `\` escapes in all strings. It is in dumps of PostgreSQL 8.
const OLD_STRINGS: &[u8] = b"SET standard_conforming_strings = off;";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fragment<'a> {
    /// White space between statements.
    Space(&'a [u8]),
    /// A comment between statements.
    Comment(&'a [u8]),
    Statement(Statement<'a>),
    /// More of the previous statement, or its rows.
    More(&'a [u8]),
    /// A line for the client, such as `\connect shop` or `DELIMITER ;;`, and its number.
    Command(&'a [u8], u64),
}

impl<'a> Fragment<'a> {
    pub(super) fn text(&self) -> &'a [u8] {
        match self {
            Self::Space(text) | Self::Comment(text) | Self::More(text) | Self::Command(text, _) => text,
            Self::Statement(statement) => statement.text,
        }
    }
}

/// Why a script could not be read to its end.
#[derive(Debug)]
pub(super) enum ScriptError {
    Input(io::Error),
    /// The script ends too early: what it ends within, and the line in which that begins.
    Unfinished(&'static str, u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ScriptState {
    Between,
    Statement,
    /// In a statement whose beginning was already passed on.
    LongStatement,
    Rows {
        is_line_start: bool,
    },
}

/// The kind of the next piece.
enum FragmentKind {
    Space,
    Comment,
    Statement(StatementEnd),
    More,
    Command,
    /// The end of the script was reached.
    Nothing,
}

pub(super) struct Script<R> {
    input: R,
    lexer: Lexer,
    buffer: Vec<u8>,
    /// The next piece, as far as it was read.
    fragment: Range<usize>,
    /// True once the input has been read to its end.
    is_read: bool,
    state: ScriptState,
    shape: StatementShape,
    /// The line in which the piece begins.
    line: u64,
    /// The number of line breaks in the piece.
    line_break_count: usize,
    /// The line in which the last statement begins.
    statement_line: u64,
}

impl<R: Read> Script<R> {
    pub(super) fn new(dialect: Dialect, input: R) -> Self {
        Self {
            input,
            lexer: Lexer::new(dialect),
            buffer: Vec::new(),
            fragment: 0..0,
            is_read: false,
            state: ScriptState::Between,
            shape: StatementShape::default(),
            line: 1,
            line_break_count: 0,
            statement_line: 1,
        }
    }

    /// Returns the next piece; `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<Fragment<'_>>, ScriptError> {
        self.line += self.line_break_count as u64;
        self.fragment.start = self.fragment.end;

        let kind = loop {
            if let Some(kind) = self.consume_token()? {
                break kind;
            }
        };

        let text = &self.buffer[self.fragment.clone()];
        self.line_break_count = count_lines(text);
        Ok(Some(match kind {
            FragmentKind::Nothing => return Ok(None),
            FragmentKind::Space => Fragment::Space(text),
            FragmentKind::Comment => Fragment::Comment(text),
            FragmentKind::More => Fragment::More(text),
            FragmentKind::Command => Fragment::Command(text, self.line),
            FragmentKind::Statement(end) => {
                Fragment::Statement(Statement { text, end, line: self.line, lexer: &self.lexer })
            }
        }))
    }

    /// Adds a token to the piece. Returns the kind of the piece if it is complete.
    fn consume_token(&mut self) -> Result<Option<FragmentKind>, ScriptError> {
        if let ScriptState::Rows { is_line_start } = self.state {
            return self.add_row(is_line_start);
        }

        let rest = &self.buffer[self.fragment.end..];
        let Some((kind, length)) = self.lexer.next(rest, self.is_read) else {
            return if self.is_read { self.finish().map(Some) } else { self.read() };
        };
        if self.is_command(kind, &rest[..length]) {
            return self.add_command();
        }

        let token = self.fragment.end..self.fragment.end + length;
        self.fragment.end = token.end;
        match (self.state, kind) {
            (ScriptState::Between, TokenKind::Space | TokenKind::Delimiter) => {
                return Ok(Some(FragmentKind::Space));
            }
            (ScriptState::Between, TokenKind::Comment) => return Ok(Some(FragmentKind::Comment)),
            (ScriptState::Between, _) => {
                self.state = ScriptState::Statement;
                self.statement_line = self.line;
            }
            _ => {}
        }

        if self.lexer.dialect == Dialect::Postgres {
            self.shape.observe(kind, &self.buffer[token]);
        }
        Ok(match kind {
            TokenKind::Delimiter if self.shape.is_closed() => Some(self.end_statement(StatementEnd::AtDelimiter)),
            _ if self.fragment.len() >= STATEMENT_MAX_BYTES => Some(self.end_statement(StatementEnd::Later)),
            _ => None,
        })
    }

    /// Reads more input, unless the piece is part of something long and can be passed on first.
    fn read(&mut self) -> Result<Option<FragmentKind>, ScriptError> {
        let is_long = matches!(self.state, ScriptState::LongStatement | ScriptState::Rows { .. });
        if is_long && !self.fragment.is_empty() {
            return Ok(Some(FragmentKind::More));
        }

        self.buffer.drain(..self.fragment.start);
        self.fragment = 0..self.fragment.len();

        let count =
            self.input.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut self.buffer).map_err(ScriptError::Input)?;
        self.is_read = count < CHUNK_BYTES;
        Ok(None)
    }

    /// Ends the piece, which is a statement or a part of a long statement.
    fn end_statement(&mut self, end: StatementEnd) -> FragmentKind {
        let is_continued = self.state == ScriptState::LongStatement;
        if self.buffer[self.fragment.clone()].eq_ignore_ascii_case(OLD_STRINGS) {
            self.lexer.has_escapes = true;
        }

        self.state = if end == StatementEnd::Later {
            ScriptState::LongStatement
        } else {
            let shape = std::mem::take(&mut self.shape);
            if shape.has_rows { ScriptState::Rows { is_line_start: false } } else { ScriptState::Between }
        };

        if is_continued { FragmentKind::More } else { FragmentKind::Statement(end) }
    }

    /// True for the first token of a line that is not for the server.
    fn is_command(&self, kind: TokenKind, text: &[u8]) -> bool {
        match self.lexer.dialect {
            Dialect::Postgres => kind == TokenKind::Symbol && text == b"\\",
            Dialect::Mysql => self.state == ScriptState::Between && text.eq_ignore_ascii_case(b"DELIMITER"),
        }
    }

    /// Adds the rest of a command's line. A command also ends any statement that precedes it.
    fn add_command(&mut self) -> Result<Option<FragmentKind>, ScriptError> {
        let rest = &self.buffer[self.fragment.end..];
        let end = rest.iter().position(|byte| *byte == b'\n');
        if end.is_none() && !self.is_read && rest.len() < CHUNK_BYTES {
            return self.read();
        }

        let line = &rest[..end.map_or(rest.len(), |end| end + 1)];
        self.fragment.end += line.len();
        let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        if self.lexer.dialect == Dialect::Mysql
            && let Some(delimiter) = words.nth(1)
        {
            self.lexer.delimiter = delimiter.to_vec();
        }

        self.state = ScriptState::Between;
        self.shape = StatementShape::default();
        Ok(Some(FragmentKind::Command))
    }

    fn add_row(&mut self, is_line_start: bool) -> Result<Option<FragmentKind>, ScriptError> {
        let rest = &self.buffer[self.fragment.end..];
        // The last line may be cut off.
        if rest.len() < LAST_ROW[1].len() && !self.is_read {
            return self.read();
        }
        if rest.is_empty() {
            return Err(ScriptError::Unfinished("the rows of COPY", self.statement_line));
        }

        if is_line_start && let Some(length) = last_row_length(rest) {
            self.fragment.end += length;
            self.state = ScriptState::Between;
            return Ok(Some(FragmentKind::More));
        }

        let end = memchr::memchr(b'\n', rest);
        self.fragment.end += end.map_or(rest.len(), |end| end + 1);
        self.state = ScriptState::Rows { is_line_start: end.is_some() };
        Ok(None)
    }

    /// The last piece, at the end of the input.
    fn finish(&mut self) -> Result<FragmentKind, ScriptError> {
        let what = match self.state {
            _ if self.lexer.is_mid_token() => "a string or comment",
            ScriptState::Between => return Ok(FragmentKind::Nothing),
            ScriptState::Statement => return Ok(self.end_statement(StatementEnd::AtEndOfScript)),
            ScriptState::LongStatement | ScriptState::Rows { .. } => "a statement",
        };
        Err(ScriptError::Unfinished(what, self.statement_line))
    }
}

/// The length of the line that ends the rows of a `COPY`, if the text begins with that line.
fn last_row_length(text: &[u8]) -> Option<usize> {
    // At the end of the script, the line break may be missing.
    if text == b"\\." {
        return Some(text.len());
    }
    LAST_ROW.iter().find(|row| text.starts_with(row)).map(|row| row.len())
}

pub(super) fn count_lines(text: &[u8]) -> usize {
    memchr::memchr_iter(b'\n', text).count()
}

/// The context that determines where a statement of PostgreSQL ends: a semicolon in parentheses, or in the body of a
/// function, does not end it.
#[derive(Default)]
struct StatementShape {
    verb: Verb,
    parenthesis_depth: usize,
    block_depth: usize,
    is_after_from: bool,
    /// True if the statement's rows follow in the script.
    has_rows: bool,
}

#[derive(Clone, Copy, Default)]
enum Verb {
    #[default]
    Unknown,
    Create,
    CreateFunction,
    Copy,
    Other,
}

impl StatementShape {
    fn is_closed(&self) -> bool {
        self.parenthesis_depth == 0 && self.block_depth == 0
    }

    fn observe(&mut self, kind: TokenKind, text: &[u8]) {
        match (kind, text) {
            (TokenKind::Symbol, b"(") => self.parenthesis_depth += 1,
            (TokenKind::Symbol, b")") => self.parenthesis_depth = self.parenthesis_depth.saturating_sub(1),
            (TokenKind::Word, _) if self.parenthesis_depth == 0 => self.observe_word(text),
            _ => {}
        }
    }

    fn observe_word(&mut self, word: &[u8]) {
        let is = |keyword: &str| word.eq_ignore_ascii_case(keyword.as_bytes());
        match self.verb {
            Verb::Unknown if is("CREATE") => self.verb = Verb::Create,
            Verb::Unknown if is("COPY") => self.verb = Verb::Copy,
            Verb::Create if is("OR") || is("REPLACE") => {}
            Verb::Create if is("FUNCTION") || is("PROCEDURE") => self.verb = Verb::CreateFunction,
            Verb::Unknown | Verb::Create => self.verb = Verb::Other,
            Verb::Copy => {
                self.has_rows |= self.is_after_from && is("STDIN");
                self.is_after_from = is("FROM");
            }
            // A `CASE` has an `END` too.
            Verb::CreateFunction if is("BEGIN") || (self.block_depth > 0 && is("CASE")) => {
                self.block_depth += 1;
            }
            Verb::CreateFunction if is("END") => self.block_depth = self.block_depth.saturating_sub(1),
            Verb::CreateFunction | Verb::Other => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader that returns only a few bytes at once.
    struct SlowReader<'a> {
        text: &'a [u8],
        bytes_per_read: usize,
    }

    impl Read for SlowReader<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let length = self.bytes_per_read.min(buffer.len());
            self.text.read(&mut buffer[..length])
        }
    }

    /// Statements, rows and commands, each as text.
    fn fragments(dialect: Dialect, text: &str) -> Vec<String> {
        let mut script = Script::new(dialect, SlowReader { text: text.as_bytes(), bytes_per_read: 7 });
        let mut fragments = Vec::new();
        let mut joined = String::new();

        while let Some(fragment) = script.next().unwrap() {
            let text = String::from_utf8(fragment.text().to_vec()).unwrap();
            joined.push_str(&text);
            if !matches!(fragment, Fragment::Space(_) | Fragment::Comment(_)) {
                fragments.push(text);
            }
        }

        assert_eq!(joined, text, "nothing is lost");
        fragments
    }

    fn parse_error(dialect: Dialect, text: &str) -> String {
        let mut script = Script::new(dialect, text.as_bytes());
        loop {
            match script.next() {
                Ok(Some(_)) => {}
                Ok(None) => return "complete".to_owned(),
                Err(ScriptError::Unfinished(what, line)) => return format!("{what}, line {line}"),
                Err(ScriptError::Input(error)) => panic!("{error}"),
            }
        }
    }

    #[test]
    fn postgres_statements_are_split_as_in_psql() {
        let statements = [
            "SELECT 'it''s; -- no comment', E'it\\'s;', \"a;\"\"b\", U&'\\0441;';",
            "SELECT a$b$c, $1, $$;$$, $a_1$ ; $$ ; $a_1$; ",
            "/* a /* b; */ c; */ SELECT 1 /* ; */ - -- ;\n 2;",
            "CREATE RULE r AS ON INSERT TO t DO ( DELETE FROM t; DELETE FROM u; );",
            "CREATE OR REPLACE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT CASE 1 WHEN 1 THEN 2 END; SELECT 2; END;",
            "SELECT 'a\n\\.\nb';",
        ];
        let script = statements.join("\n");

        let pieces = fragments(Dialect::Postgres, &script);

        let expected = statements.map(|statement| statement.trim().replace("/* a /* b; */ c; */ ", ""));
        assert_eq!(pieces, expected);
    }

    #[test]
    fn backslash_is_an_escape_in_strings_of_old_postgres_dumps() {
        let script = "SET standard_conforming_strings = off;SELECT 'it\\'s;';SELECT 2;";
        let expected = ["SET standard_conforming_strings = off;", "SELECT 'it\\'s;';", "SELECT 2;"];
        assert_eq!(fragments(Dialect::Postgres, script), expected);
    }

    #[test]
    fn copy_rows_are_not_parsed_as_statements() {
        for end in ["\n", "\r\n"] {
            let rows = format!(" {end}1\tDROP TABLE a; '{end}\\.x{end}\\.{end}");
            let copy = "COPY \"from\".stdin (a, b) FROM stdin;";
            let script = format!("{copy}{rows}SELECT 1;COPY t TO stdout;\\connect b{end}SELECT 2;");
            let command = format!("\\connect b{end}");
            let expected = [copy, &rows, "SELECT 1;", "COPY t TO stdout;", &command, "SELECT 2;"];
            assert_eq!(fragments(Dialect::Postgres, &script), expected);
        }
    }

    #[test]
    fn mysql_statements_are_split_as_in_the_mysql_client() {
        let expected = [
            "INSERT INTO `a;``b` VALUES ('it\\'s;','a''b;',\"c\\\";\");",
            "SELECT 1 -- ;\n, 2--3 # ;\n;",
            "SHOW TABLES\\G",
            "/*!50003 CREATE*/ /*!50017 DEFINER=`a`@`%`*/ /*!50003 VIEW v AS SELECT ';' */;",
            "DELIMITER $$\n",
            "CREATE PROCEDURE p() BEGIN /* it's; */ SELECT 1; END$$",
            "DELIMITER ;\n",
            "SELECT 'a\nDELIMITER $$\n';",
        ];
        let script = format!("/*M!999999\\- enable the sandbox mode */\n-- it's\n{}", expected.join(" "));

        assert_eq!(fragments(Dialect::Mysql, &script), expected);
    }

    #[test]
    fn long_statements_and_rows_are_read_in_chunks() {
        let long = "x'';\n".repeat(STATEMENT_MAX_BYTES);
        let insert = format!("INSERT INTO t VALUES ('{long}');");
        let rows = format!("COPY t FROM stdin;\n{long}{}\n\\.\n", long.replace('\n', ""));
        let script = format!("{insert}{rows}SELECT 1;");

        let pieces = fragments(Dialect::Postgres, &script);

        let longest = pieces.iter().map(String::len).max().unwrap();
        assert!(longest < 2 * STATEMENT_MAX_BYTES, "{longest}");
        assert_eq!(pieces.last().unwrap(), "SELECT 1;");
        assert!(pieces.contains(&"COPY t FROM stdin;".to_owned()));
    }

    #[test]
    fn truncated_script_is_detected() {
        let postgres = |text: &str| parse_error(Dialect::Postgres, text);
        assert_eq!(postgres("SELECT 1;\nSELECT 'a;\n"), "a string or comment, line 2");
        assert_eq!(postgres("SELECT 1;\n/* a"), "a string or comment, line 1");
        assert_eq!(postgres("SELECT $a$ b; $a"), "a string or comment, line 1");
        assert_eq!(postgres("\nCOPY t FROM stdin;\n1\n2"), "the rows of COPY, line 2");
        assert_eq!(postgres("COPY t FROM stdin;\n\\."), "complete");
        assert_eq!(parse_error(Dialect::Mysql, "SELECT `a;"), "a string or comment, line 1");
        assert_eq!(parse_error(Dialect::Mysql, "SELECT 1; -- it's"), "complete");
    }
}
