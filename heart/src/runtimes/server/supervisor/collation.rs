//! Rebuilds text indexes before clients use them, if the library that sorts text has changed.
//!
//! This happens after a move to a machine with another version of ICU, and after an upgrade of the machine.

use std::io;
use std::process::Command;

use common::manifest::service::ADMINISTRATOR;
use host::blocking;
use tokio_postgres::Client;

use super::member::Member;
use crate::runtimes::server::conversion::REINDEX_SCRIPT;
use crate::runtimes::server::dump::SCRIPT_OPTIONS;
use crate::runtimes::server::postgres::{major_of_data, program_for};
use crate::runtimes::server::{input, log, run};

/// A query for the databases whose collation has changed. PostgreSQL records that from version 15 on.
const OUTDATED_QUERY: &str = "SELECT datname FROM pg_database \
    WHERE datallowconn AND datcollversion <> pg_database_collation_actual_version(oid)";

/// Rebuilds what is outdated. After a failure, the server is used anyway, because its owner must repair the data.
pub(super) async fn rebuild_outdated_indexes(member: &Member, client: &Client) {
    if major_of_data(&member.live_dir()).is_ok_and(|major| major < 15) {
        return;
    }

    let rows = client.query(OUTDATED_QUERY, &[]).await.unwrap_or_else(|error| {
        log(&format!("could not check the collations: {}", host::error_chain(&error)));
        Vec::new()
    });

    for database in rows.iter().map(|row| row.get::<_, &str>(0)) {
        log(&format!("rebuilding the text indexes of `{database}`, because this machine sorts text differently"));
        if let Err(error) = rebuild(member, database).await {
            log(&format!("could not rebuild the text indexes of `{database}`, so queries may miss rows: {error}"));
        }
    }
}

async fn rebuild(member: &Member, database: &str) -> io::Result<()> {
    let mut psql = Command::new(program_for(major_of_data(&member.live_dir())?)?.with_file_name("psql"));
    psql.args(["--no-psqlrc", "--quiet", "--set=ON_ERROR_STOP=1", "--username", ADMINISTRATOR])
        .env("PGHOST", member.local.ip().to_string())
        .env("PGPORT", member.local.port().to_string())
        .env("PGPASSWORD", member.settings.password.reveal())
        .env("PGDATABASE", database)
        // The standby may be gone. Clients are not let in before the standby has this work.
        .env("PGOPTIONS", format!("{SCRIPT_OPTIONS} -c synchronous_commit=local"))
        .stdin(input(REINDEX_SCRIPT)?);
    blocking(move || run(&mut psql)).await
}
