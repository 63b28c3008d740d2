//! Prepares a dump of MySQL. A backup begins with the database's own settings.

use std::process::Command;

use super::{Database, DumpKind, Export};
use crate::database::print_notice;
use crate::error::ToolError;

/// Options that only some versions of `mysqldump` have. Without the first, it writes statements for replicas that need
/// more rights than an application has. The second adds the old rows of tables `WITH SYSTEM VERSIONING`.
const VERSION_DEPENDENT_OPTIONS: [(&str, &str); 2] =
    [("--set-gtid-purged", "--set-gtid-purged=OFF"), ("--dump-history", "--dump-history")];
/// A query for the statement that gives a database the defaults of this one.
const DEFAULTS_QUERY: &str = "SELECT CONCAT('/*!40101 ALTER DATABASE CHARACTER SET ', @@character_set_database, \
    ' COLLATE ', @@collation_database, ' */;')";
/// A query for the views whose tables are gone. A single one would make `mysqldump` fail.
const BROKEN_VIEWS: &str = "SELECT CONCAT(table_schema, '.', table_name) FROM information_schema.views \
     WHERE table_schema = DATABASE() AND BINARY table_name NOT IN \
     (SELECT BINARY table_name FROM information_schema.columns WHERE table_schema = DATABASE())";

pub(super) fn prepare(database: &Database, kind: DumpKind) -> Result<Export, ToolError> {
    let words = database.kind.client.export;
    let mut program = database.command(words);

    let help = Command::new(words[0]).arg("--help").output().map_err(|error| database.spawn_error(words[0], &error))?;
    let help = String::from_utf8_lossy(&help.stdout);
    let supported_options =
        VERSION_DEPENDENT_OPTIONS.iter().filter(|(name, _)| help.contains(name)).map(|(_, option)| option);
    program.args(supported_options);

    for view in database.query(BROKEN_VIEWS)?.lines() {
        print_notice(&format!("left out the view `{view}`, which no longer works"));
        program.arg(format!("--ignore-table={view}"));
    }

    let preamble = match kind {
        DumpKind::Export => String::new(),
        DumpKind::Backup => database.query(DEFAULTS_QUERY)?,
    };
    Ok(Export { preamble, program })
}
