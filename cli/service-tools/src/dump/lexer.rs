//! Splits SQL into tokens, by the rules of `psql` and of the `mysql` client. Text may come in pieces that end anywhere.

/// How much text the lexer needs to recognize a token. The longest beginning is a tag of PostgreSQL, such as
/// `$function$`.
pub(super) const LOOKAHEAD_BYTES: usize = 80;
/// Dumps of MariaDB begin with a command for its own client, in a comment for a version that no server has.
const CLIENT_ONLY_COMMENTS: [&[u8]; 2] = [b"/*!999999", b"/*M!999999"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    Postgres,
    Mysql,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    Space,
    Comment,
    /// `/*!50003` or `*/`, around what only some versions of MySQL execute.
    Condition,
    /// A keyword, a name without quotes, or a number.
    Word,
    /// A name in quotes.
    Name,
    String,
    Symbol,
    /// The delimiter that ends a statement.
    Delimiter,
}

/// The open token at the end of the last piece of text.
#[derive(Clone, Debug, PartialEq, Eq)]
enum OpenToken {
    Nothing,
    Word,
    Quotes {
        kind: TokenKind,
        end: u8,
        has_escapes: bool,
    },
    /// A string of PostgreSQL between two such tags.
    Dollars(Vec<u8>),
    Line,
    Comment {
        depth: u32,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lexer {
    pub(super) dialect: Dialect,
    /// True if `\` escapes also in ordinary strings.
    pub(super) has_escapes: bool,
    pub(super) delimiter: Vec<u8>,
    open: OpenToken,
    /// True inside `/*! … */`.
    is_conditional: bool,
}

impl Lexer {
    pub(super) fn new(dialect: Dialect) -> Self {
        Self {
            dialect,
            has_escapes: dialect == Dialect::Mysql,
            delimiter: b";".to_vec(),
            open: OpenToken::Nothing,
            is_conditional: false,
        }
    }

    /// Starts a new statement with the same rules.
    pub(super) fn for_next_statement(&self) -> Self {
        Self { open: OpenToken::Nothing, is_conditional: false, ..self.clone() }
    }

    /// True in the middle of a string, a name or a comment.
    pub(super) fn is_mid_token(&self) -> bool {
        !matches!(self.open, OpenToken::Nothing | OpenToken::Word | OpenToken::Line)
    }

    /// The token that `text` begins with, or continues, and its length; none if more text is needed. A long token is
    /// returned in several pieces.
    pub(super) fn next(&mut self, text: &[u8], is_end: bool) -> Option<(TokenKind, usize)> {
        if text.is_empty() {
            return None;
        }

        match self.open {
            OpenToken::Word if !self.is_word(text[0]) => self.open = OpenToken::Nothing,
            OpenToken::Line if self.ends_line(text[0]) => self.open = OpenToken::Nothing,
            _ => {}
        }

        if self.open == OpenToken::Nothing {
            if text.len() < LOOKAHEAD_BYTES && !is_end {
                return None;
            }
            let (kind, length) = self.begin(text);
            let (_, rest_length) = self.resume_open_token(&text[length..], is_end);
            return Some((kind, length + rest_length));
        }

        let (kind, length) = self.resume_open_token(text, is_end);
        (length > 0).then_some((kind, length))
    }

    /// Returns the kind of the token at the start of `text`, and the length recognized so far: a whole word, but only
    /// the opening quote of a string.
    fn begin(&mut self, text: &[u8]) -> (TokenKind, usize) {
        let is_mysql = self.dialect == Dialect::Mysql;
        if text.starts_with(&self.delimiter) {
            return (TokenKind::Delimiter, self.delimiter.len());
        }

        let next = text.get(1).copied();
        match text[0] {
            // The client sends a statement there too, whatever the delimiter is.
            b'\\' if is_mysql && matches!(next, Some(b'g' | b'G')) => (TokenKind::Delimiter, 2),
            first if is_space(first) => (TokenKind::Space, count(text, is_space)),
            b'\'' => self.open_quotes(TokenKind::String, b'\'', self.has_escapes),
            b'"' if is_mysql => self.open_quotes(TokenKind::String, b'"', true),
            b'"' => self.open_quotes(TokenKind::Name, b'"', false),
            b'`' if is_mysql => self.open_quotes(TokenKind::Name, b'`', false),
            b'E' | b'e' if !is_mysql && next == Some(b'\'') => {
                self.open_quotes(TokenKind::String, b'\'', true);
                (TokenKind::String, 2)
            }
            b'$' if !is_mysql => match tag(text) {
                Some(tag) => {
                    self.open = OpenToken::Dollars(tag.to_vec());
                    (TokenKind::String, tag.len())
                }
                None => (TokenKind::Symbol, 1),
            },
            b'#' if is_mysql => self.open_comment(OpenToken::Line, 1),
            b'-' if next == Some(b'-') => match text.get(2) {
                Some(after) if is_mysql && !after.is_ascii_whitespace() => (TokenKind::Symbol, 1),
                _ => self.open_comment(OpenToken::Line, 2),
            },
            b'/' if next == Some(b'*') => self.begin_comment(text),
            b'*' if self.is_conditional && next == Some(b'/') => {
                self.is_conditional = false;
                (TokenKind::Condition, 2)
            }
            first if self.is_word(first) => {
                self.open = OpenToken::Word;
                (TokenKind::Word, count(text, |byte| self.is_word(byte)))
            }
            _ => (TokenKind::Symbol, 1),
        }
    }

    /// MySQL's names may have dollars too, but so may its delimiters, as in `END$$`.
    fn is_word(&self, byte: u8) -> bool {
        let is_postgres_dollar = byte == b'$' && self.dialect == Dialect::Postgres;
        byte.is_ascii_alphanumeric() || matches!(byte, b'_' | 0x80..) || is_postgres_dollar
    }

    fn ends_line(&self, byte: u8) -> bool {
        byte == b'\n' || (byte == b'\r' && self.dialect == Dialect::Postgres)
    }

    fn open_quotes(&mut self, kind: TokenKind, end: u8, has_escapes: bool) -> (TokenKind, usize) {
        self.open = OpenToken::Quotes { kind, end, has_escapes };
        (kind, 1)
    }

    fn open_comment(&mut self, open: OpenToken, length: usize) -> (TokenKind, usize) {
        self.open = open;
        (TokenKind::Comment, length)
    }

    fn begin_comment(&mut self, text: &[u8]) -> (TokenKind, usize) {
        let prefix = [&b"/*!"[..], b"/*M!"].into_iter().find(|prefix| text.starts_with(prefix));
        let is_code = !CLIENT_ONLY_COMMENTS.iter().any(|start| text.starts_with(start));
        match prefix {
            Some(prefix) if self.dialect == Dialect::Mysql && is_code => {
                self.is_conditional = true;
                let digits = count(&text[prefix.len()..], |byte| byte.is_ascii_digit());
                (TokenKind::Condition, prefix.len() + digits)
            }
            _ => self.open_comment(OpenToken::Comment { depth: 1 }, 2),
        }
    }

    /// The length of the rest of the open token. Zero if the last bytes may be half of its end.
    fn resume_open_token(&mut self, text: &[u8], is_end: bool) -> (TokenKind, usize) {
        let is_nested = self.dialect == Dialect::Postgres;
        let (kind, rest) = match &mut self.open {
            OpenToken::Nothing => (TokenKind::Space, TokenRest::open(0)),
            OpenToken::Word => (TokenKind::Word, TokenRest::open(count(text, |byte| self.is_word(byte)))),
            OpenToken::Line => (TokenKind::Comment, TokenRest::open(count(text, |byte| !self.ends_line(byte)))),
            OpenToken::Quotes { kind, end, has_escapes } => (*kind, scan_quoted(text, *end, *has_escapes, is_end)),
            OpenToken::Dollars(tag) => (TokenKind::String, dollar_quoted(text, tag, is_end)),
            OpenToken::Comment { depth } => (TokenKind::Comment, scan_comment(text, depth, is_nested, is_end)),
        };

        if rest.is_closed {
            self.open = OpenToken::Nothing;
        }
        (kind, rest.length)
    }
}

/// The part of an open token that is in the present piece of text.
struct TokenRest {
    length: usize,
    /// True if this part closes the token.
    is_closed: bool,
}

impl TokenRest {
    const fn open(length: usize) -> Self {
        Self { length, is_closed: false }
    }

    const fn closed(length: usize) -> Self {
        Self { length, is_closed: true }
    }
}

/// The rest of a quoted text, up to its closing quote.
fn scan_quoted(text: &[u8], end: u8, has_escapes: bool, is_end: bool) -> TokenRest {
    let is_special = |byte| byte == end || (has_escapes && byte == b'\\');
    let mut at = 0;
    loop {
        at += count(&text[at..], |byte| !is_special(byte));
        match (text.get(at), text.get(at + 1)) {
            (None, _) => return TokenRest::open(at),
            (Some(_), None) if !is_end => return TokenRest::open(at),
            (Some(byte), next) if *byte == end && next != Some(&end) => return TokenRest::closed(at + 1),
            // A doubled or escaped quote is part of the string.
            _ => at = text.len().min(at + 2),
        }
    }
}

/// The rest of a string, up to a tag such as `$function$`.
fn dollar_quoted(text: &[u8], tag: &[u8], is_end: bool) -> TokenRest {
    let mut at = 0;
    loop {
        at += count(&text[at..], |byte| byte != b'$');
        let rest = &text[at..];
        if rest.starts_with(tag) {
            return TokenRest::closed(at + tag.len());
        }
        if rest.len() < tag.len() {
            return TokenRest::open(if is_end { text.len() } else { at });
        }
        at += 1;
    }
}

/// The rest of a comment, which may contain other comments.
fn scan_comment(text: &[u8], depth: &mut u32, is_nested: bool, is_end: bool) -> TokenRest {
    let mut at = 0;
    loop {
        at += count(&text[at..], |byte| byte != b'*' && byte != b'/');
        match text.get(at..at + 2) {
            Some(b"*/") => {
                at += 2;
                *depth -= 1;
                if *depth == 0 {
                    return TokenRest::closed(at);
                }
            }
            Some(b"/*") if is_nested => {
                at += 2;
                *depth += 1;
            }
            Some(_) => at += 1,
            None => return TokenRest::open(if is_end { text.len() } else { at }),
        }
    }
}

/// The number of bytes at the start of the text that satisfy the predicate.
fn count(text: &[u8], predicate: impl Fn(u8) -> bool) -> usize {
    text.iter().position(|byte| !predicate(*byte)).unwrap_or(text.len())
}

fn is_space(byte: u8) -> bool {
    byte.is_ascii_whitespace() || byte == 0x0b
}

/// The tag that begins here, with both dollar signs. `$1` is a parameter.
fn tag(text: &[u8]) -> Option<&[u8]> {
    let length = count(&text[1..], |byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | 0x80..));
    let is_tag = text.get(1 + length) == Some(&b'$') && !text[1].is_ascii_digit();
    is_tag.then(|| &text[..length + 2])
}
