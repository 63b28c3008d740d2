//! Replaces the values in an `INSERT` that belong to the server which wrote the dump. The statement may come in pieces.
//!
//! - MariaDB marks the current rows of a versioned table with the latest time that it can store. Version 11.5 has moved
//!   that time, so the rows of an older dump would all be history, and those of a newer dump would be refused.
//! - MariaDB's `mysqldump` writes the values of generated columns, which MySQL refuses.

use super::plain_name;
use super::table::{ColumnRole, Table};
use crate::dump::lexer::{Lexer, TokenKind};
use crate::dump::statement::Statement;

pub(super) const END_IN_2038: &[u8] = b"'2038-01-19 03:14:07.999999'";
pub(super) const END_IN_2106: &[u8] = b"'2106-02-07 06:28:15.999999'";

/// The properties of the server that loads the rows.
#[derive(Clone, Copy)]
pub(super) struct ServerTraits {
    pub(super) is_mariadb: bool,
    /// The end time of current rows, as a string in SQL.
    pub(super) end_time: &'static [u8],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    BeforeRows,
    BetweenRows,
    /// In the value with this index, and inside this many of its own parentheses.
    Value {
        index: usize,
        depth: usize,
    },
    AfterRows,
}

pub(super) struct ValueRewriter {
    lexer: Lexer,
    /// The role of each value in a row.
    roles: Vec<ColumnRole>,
    end_time: &'static [u8],
    position: Position,
}

impl ValueRewriter {
    /// None unless the statement inserts values into `table` that this server needs in another form.
    pub(super) fn new(statement: &Statement<'_>, table: &Table, server: ServerTraits) -> Option<Self> {
        let needs_change = |role: ColumnRole| match role {
            ColumnRole::Ordinary => false,
            ColumnRole::Generated => !server.is_mariadb,
            ColumnRole::RowEnd => true,
        };
        if !table.columns.iter().any(|column| needs_change(column.role)) {
            return None;
        }

        let roles = roles_of_values(statement, table)?;
        Some(Self {
            lexer: statement.lexer.for_next_statement(),
            roles: roles.into_iter().map(|role| if needs_change(role) { role } else { ColumnRole::Ordinary }).collect(),
            end_time: server.end_time,
            position: Position::BeforeRows,
        })
    }

    /// Rewrites the next piece of the statement. The number of lines stays the same.
    pub(super) fn rewrite(&mut self, mut text: &[u8]) -> Vec<u8> {
        let mut output = Vec::with_capacity(text.len());
        while let Some((kind, length)) = self.lexer.next(text, true) {
            let (token, rest) = text.split_at(length);
            text = rest;

            let before = self.position;
            self.position = before.after(kind, token);
            let Position::Value { index, .. } = self.position else {
                output.extend_from_slice(token);
                continue;
            };

            let is_in_value = matches!(before, Position::Value { index: previous, .. } if previous == index);
            match self.roles.get(index) {
                Some(ColumnRole::Generated) if is_in_value => {
                    output.extend(token.iter().filter(|byte| **byte == b'\n'));
                }
                Some(ColumnRole::Generated) => output.extend(token.iter().chain(b"DEFAULT")),
                Some(ColumnRole::RowEnd) if [END_IN_2038, END_IN_2106].contains(&token) => {
                    output.extend_from_slice(self.end_time);
                }
                _ => output.extend_from_slice(token),
            }
        }

        output.extend_from_slice(text);
        output
    }
}

impl Position {
    fn after(self, kind: TokenKind, token: &[u8]) -> Self {
        let symbol = if kind == TokenKind::Symbol { token.first() } else { None };
        match (self, symbol) {
            (Self::BeforeRows, _) if kind == TokenKind::Word && token.eq_ignore_ascii_case(b"VALUES") => {
                Self::BetweenRows
            }
            (Self::BetweenRows, Some(b'(')) => Self::Value { index: 0, depth: 0 },
            (Self::BetweenRows, _) if kind == TokenKind::Word => Self::AfterRows,
            (Self::Value { depth: 0, .. }, Some(b')')) => Self::BetweenRows,
            (Self::Value { index, depth: 0 }, Some(b',')) => Self::Value { index: index + 1, depth: 0 },
            (Self::Value { index, depth }, Some(b'(')) => Self::Value { index, depth: depth + 1 },
            (Self::Value { index, depth }, Some(b')')) => Self::Value { index, depth: depth - 1 },
            _ => self,
        }
    }
}

/// The roles of the values in each row, if the statement is `INSERT INTO table [(columns)] VALUES`.
fn roles_of_values(statement: &Statement<'_>, table: &Table) -> Option<Vec<ColumnRole>> {
    let mut tokens = statement.tokens().skip_while(|token| statement.word(token) != "INTO").skip(1);
    if plain_name(statement, &tokens.next()?) != table.name {
        return None;
    }

    let next = statement.word(&tokens.next()?);
    if next == "VALUES" {
        return Some(table.columns.iter().filter(|column| column.is_visible).map(|column| column.role).collect());
    }
    if next != "(" {
        return None;
    }

    let list = tokens.by_ref().take_while(|token| statement.word(token) != ")");
    let roles = list
        .filter(|token| token.kind != TokenKind::Symbol)
        .map(|token| table.column(&plain_name(statement, &token)).map(|column| column.role))
        .collect::<Option<Vec<_>>>()?;
    (statement.word(&tokens.next()?) == "VALUES").then_some(roles)
}
