//! The procedures and functions of a database, in the form of a dump. Servers only show them to the account that
//! created them, which may not exist any longer, or to accounts that may read all of them.

use std::fmt::Write as _;
use std::io;

use mysql_async::Conn;

use super::definitions::{self, quoted};

/// Makes MySQL's client treat a definition with semicolons as one statement.
const PREAMBLE: &str =
    "SET @paasmaker_mode = @@sql_mode, @paasmaker_collation = @@collation_connection;\nDELIMITER ;;\n";
const END: &str = "DELIMITER ;\n\
    SET sql_mode = @paasmaker_mode, collation_connection = @paasmaker_collation;\n";

/// Statements that create a database's routines again, each with its original modes; empty if there are none.
pub(super) async fn read(connection: &mut Conn, database: &str) -> io::Result<String> {
    let mut routines = definitions::read(connection, database).await?;
    routines.retain(|routine| routine.is_routine());
    if routines.is_empty() {
        return Ok(String::new());
    }

    let mut dump = PREAMBLE.to_owned();
    for routine in routines {
        let kind = &routine.kind;
        let name = quoted(&routine.name);
        write!(
            dump,
            "SET sql_mode = '{}', collation_connection = '{}' ;;\n\
             DROP {kind} IF EXISTS {name} ;;\n{} ;;\n",
            routine.mode, routine.collation, routine.statement
        )
        .map_err(io::Error::other)?;
    }

    Ok(dump + END)
}
