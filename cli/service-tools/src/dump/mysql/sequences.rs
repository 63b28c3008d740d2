//! Stand-ins for the sequences that the defaults of a table use, but that its dump lacks. A server keeps such a table
//! after the sequence was dropped, but refuses to create or fill it.

use super::qualifiers::Qualifiers;
use super::{SEQUENCE_FUNCTIONS, plain_name};
use crate::dump::statement::{Statement, Token};

/// The comment that tells stand-ins from real sequences.
const COMMENT: &str = "'a stand-in of pm'";

/// The statements that create the stand-ins for a table, on one line. A server writes `nextval(database.sequence)`.
pub(super) fn create_stand_ins(table: &Statement<'_>, qualifiers: &Qualifiers) -> String {
    let tokens: Vec<Token> = table.tokens().collect();
    let delimiter = String::from_utf8_lossy(&table.lexer.delimiter);

    let mut statements = String::new();
    for window in tokens.windows(5) {
        let [function, _open, _database, dot, sequence] = window else { continue };
        let is_call = SEQUENCE_FUNCTIONS.contains(&table.word(function).as_str()) && table.word(dot) == ".";
        if is_call && !qualifiers.has_table(&plain_name(table, sequence)) {
            let name = String::from_utf8_lossy(&table.text[sequence.range.clone()]);
            statements += &format!("CREATE SEQUENCE IF NOT EXISTS {name} COMMENT {COMMENT}{delimiter} ");
        }
    }
    statements
}

/// The statements that drop all stand-ins.
pub(super) fn drop_stand_ins() -> String {
    format!(
        "\nDELIMITER ;\nSET @paasmaker_drop = (\
         SELECT CONCAT('DROP SEQUENCE ', GROUP_CONCAT('`', REPLACE(table_name, '`', '``'), '`')) \
         FROM information_schema.tables WHERE table_schema = DATABASE() AND table_comment = {COMMENT});\n\
         EXECUTE IMMEDIATE COALESCE(@paasmaker_drop, 'DO 0');\n"
    )
}
