//! Dumps a MySQL and counts its rows in the same session, so that both see the same snapshot.

use std::collections::BTreeMap;
use std::io::Write;

use common::api::backups::BackupWarning;

use super::layout::{Layout, Table, quoted};
use super::session::Session;
use crate::database::Database;
use crate::error::ToolError;
use crate::failed;

/// A query for the time at which each table was last written to. MySQL 8 would otherwise answer from a cache.
const UPDATE_TIMES_QUERY: &str = "SET @paasmaker = NULL /*!80003 , information_schema_stats_expiry = 0 */; \
    SELECT table_name, update_time FROM information_schema.tables WHERE table_schema = DATABASE()";

/// A session that reads a whole database. The names of tables have quotes.
pub(crate) struct MysqlReader<'a> {
    database: &'a Database,
    session: Session,
}

impl<'a> MysqlReader<'a> {
    pub(crate) fn open(database: &'a Database) -> Result<Self, ToolError> {
        Ok(Self { database, session: Session::open(database)? })
    }

    /// Writes a dump, and returns how it differs from the database. Its snapshot stays open.
    pub(crate) fn write_dump(&mut self, output: &mut dyn Write) -> Result<Vec<BackupWarning>, ToolError> {
        super::write_snapshot(self.database, &mut self.session, None, output)
    }

    pub(crate) fn count_rows(&mut self) -> Result<BTreeMap<String, u64>, ToolError> {
        let layout = Layout::read(&mut self.session)?;
        let mut counts = BTreeMap::new();
        for name in layout.names(Table::has_own_rows) {
            let count = self.session.query(&format!("SELECT COUNT(*) FROM {name}"))?.concat().concat();
            let count = count.parse().map_err(|_| failed(format!("could not count the rows of the table {name}")))?;
            counts.insert(name.to_owned(), count);
        }
        Ok(counts)
    }

    pub(crate) fn update_times(&mut self) -> Result<BTreeMap<String, String>, ToolError> {
        let rows = self.session.query(UPDATE_TIMES_QUERY)?;
        Ok(rows.iter().filter_map(|row| Some((quoted(row.first()?), row.get(1)?.clone()))).collect())
    }
}
