//! Finds the names in a statement that have a schema, also those in the strings that name a relation.

use std::ops::Range;

use crate::dump::lexer::TokenKind;
use crate::dump::statement::{Statement, Token};

/// The keywords after which expressions are computed for the rows of a dump. After `DEFAULT`, they are not.
const COMPUTING_KEYWORDS: [&str; 5] = ["CHECK", "EXCLUDE", "GENERATED", "INDEX", "PARTITION"];

/// A schema and a name, as the server stores them.
pub(super) type NameKey = (Vec<u8>, Vec<u8>);

/// A name such as `public.orders`.
#[derive(Debug)]
pub(super) struct QualifiedName {
    pub(super) schema: Vec<u8>,
    pub(super) name: Vec<u8>,
    /// The place of the schema in the statement's text.
    pub(super) schema_range: Range<usize>,
    /// The number of tokens before it.
    pub(super) position: usize,
    /// True within an expression that is computed for each row, if the statement defines a table or an index.
    pub(super) is_computed: bool,
}

impl QualifiedName {
    pub(super) fn key(&self) -> NameKey {
        (self.schema.clone(), self.name.clone())
    }
}

/// The names within the first tokens of a statement, in order.
pub(super) fn find(statement: &Statement<'_>, tokens_max: usize) -> Vec<QualifiedName> {
    let tokens: Vec<Token> = statement.tokens().take(tokens_max).collect();
    let words: Vec<String> = tokens.iter().map(|token| statement.word(token)).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let mut names = Vec::new();
    let mut is_computed = false;

    for (position, token) in tokens.iter().enumerate() {
        let (before, after) = (&words[..position], &words[position + 1..]);
        if words[position] == "DEFAULT" {
            is_computed = false;
        }
        is_computed |= COMPUTING_KEYWORDS.contains(&words[position]);

        let names_relation =
            before.ends_with(&["SETVAL", "("]) || matches!(after, [":", ":", "REGCLASS" | "REGTYPE", ..]);
        let name = match token.kind {
            TokenKind::String if names_relation => in_string(statement, token),
            _ if before.ends_with(&["."]) => None,
            _ => at_start(statement, &tokens[position..]),
        };
        names.extend(name.map(|name| QualifiedName { position, is_computed, ..name }));
    }
    names
}

/// True if a statement has this name where it is not a schema.
pub(super) fn is_used_alone(statement: &Statement<'_>, name: &[u8]) -> bool {
    let tokens: Vec<Token> = statement.tokens().collect();
    let text = |token: &Token| &statement.text[token.range.clone()];
    tokens.windows(2).any(|pair| plain_name(text(&pair[0])) == name && text(&pair[1]) != b".")
}

/// A name as the server stores it.
pub(super) fn plain_name(text: &[u8]) -> Vec<u8> {
    match text {
        [b'"', name @ .., b'"'] => undouble(name, b'"'),
        _ => text.to_ascii_lowercase(),
    }
}

fn at_start(statement: &Statement<'_>, tokens: &[Token]) -> Option<QualifiedName> {
    let [schema, dot, name, ..] = tokens else {
        return None;
    };
    let text = |token: &Token| &statement.text[token.range.clone()];
    let is_name = |token: &Token| matches!(token.kind, TokenKind::Word | TokenKind::Name);

    (is_name(schema) && text(dot) == b"." && is_name(name)).then(|| QualifiedName {
        schema: plain_name(text(schema)),
        name: plain_name(text(name)),
        schema_range: schema.range.clone(),
        position: 0,
        is_computed: false,
    })
}

fn in_string(statement: &Statement<'_>, string: &Token) -> Option<QualifiedName> {
    let text = statement.text[string.range.clone()].strip_prefix(b"'")?.strip_suffix(b"'")?;
    let content = Statement { text, ..*statement };
    let name = at_start(&content, &content.tokens().collect::<Vec<_>>())?;

    let offset = string.range.start + 1;
    Some(QualifiedName {
        schema: undouble(&name.schema, b'\''),
        name: undouble(&name.name, b'\''),
        schema_range: offset + name.schema_range.start..offset + name.schema_range.end,
        position: 0,
        is_computed: false,
    })
}

/// Turns each pair of quotes into one.
fn undouble(text: &[u8], quote: u8) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    let mut bytes = text.iter().copied();
    while let Some(byte) = bytes.next() {
        plain.push(byte);
        if byte == quote {
            bytes.next();
        }
    }
    plain
}
