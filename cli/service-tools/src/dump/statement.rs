//! A statement as rules see it: how it begins, and where the words are that rules change. The text may be in any
//! encoding.

use std::ops::Range;

use super::lexer::{Lexer, TokenKind};

/// Where a statement ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StatementEnd {
    AtDelimiter,
    /// More of the statement follows.
    Later,
    /// The script ends without a delimiter.
    AtEndOfScript,
}

/// The number of tokens that are enough to recognize a statement.
pub(super) const HEAD_TOKENS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Statement<'a> {
    /// The statement's text, including the delimiter. Holds only the beginning of a long statement.
    pub(super) text: &'a [u8],
    pub(super) end: StatementEnd,
    /// The line in which it begins.
    pub(super) line: u64,
    pub(super) lexer: &'a Lexer,
}

/// A word, name, string or symbol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Token {
    pub(super) kind: TokenKind,
    pub(super) range: Range<usize>,
}

impl<'a> Statement<'a> {
    /// All tokens except white space, comments and delimiters.
    pub(super) fn tokens(&self) -> impl Iterator<Item = Token> + 'a {
        let text = self.text;
        let mut lexer = self.lexer.for_next_statement();
        let mut at = 0;
        std::iter::from_fn(move || {
            loop {
                let start = at;
                let (kind, length) = lexer.next(&text[at..], true)?;
                at += length;
                if let TokenKind::Word | TokenKind::Name | TokenKind::String | TokenKind::Symbol = kind {
                    return Some(Token { kind, range: start..at });
                }
            }
        })
    }

    /// The beginning, with words in capitals and a space after each token: `CREATE TABLE PUBLIC . "Order" ( `.
    pub(super) fn head(&self) -> String {
        self.tokens().take(HEAD_TOKENS).fold(String::new(), |head, token| head + &self.word(&token) + " ")
    }

    /// A token as text, with a word in capitals.
    pub(super) fn word(&self, token: &Token) -> String {
        let text = String::from_utf8_lossy(&self.text[token.range.clone()]);
        match token.kind {
            TokenKind::Word => text.to_ascii_uppercase(),
            _ => text.into_owned(),
        }
    }

    /// True if the text begins with this verb. The check is quick, because it needs no tokens.
    pub(super) fn starts_with_verb(&self, verb: &str) -> bool {
        self.text.get(..verb.len()).is_some_and(|start| start.eq_ignore_ascii_case(verb.as_bytes()))
    }

    /// The name that begins with this token, with its schema: `public.orders`.
    pub(super) fn name(&self, index: usize) -> Vec<u8> {
        let mut name = Vec::new();
        for token in self.tokens().skip(index) {
            let part = &self.text[token.range];
            if part != b"." && !name.is_empty() && !name.ends_with(b".") {
                break;
            }
            name.extend_from_slice(part);
        }
        name
    }

    /// The text with more words after this token.
    pub(super) fn insert(&self, index: usize, addition: &str) -> Vec<u8> {
        let offset = self.tokens().nth(index).map_or(0, |token| token.range.end);
        self.replace(&[(offset..offset, addition.to_owned())])
    }

    /// The text with other words in these places, which are in order.
    pub(super) fn replace(&self, edits: &[(Range<usize>, String)]) -> Vec<u8> {
        let mut text = Vec::with_capacity(self.text.len());
        let mut at = 0;
        for (range, word) in edits {
            text.extend_from_slice(&self.text[at..range.start]);
            text.extend_from_slice(word.as_bytes());
            at = range.end;
        }
        text.extend_from_slice(&self.text[at..]);
        text
    }
}
