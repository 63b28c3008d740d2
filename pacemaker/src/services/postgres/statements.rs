//! PostgreSQL: finds the statements that the current code has run, and lets a copy parse them.
//!
//! The baseline is an unlogged table in the maintenance database. So it is empty after a crash, a failover and a
//! restore from files, which are exactly the events after which the server counts from zero.

use std::io;

use common::api::rehearsals::BrokenStatement;
use common::id::VersionNumber;
use common::time::Span;
use pacemaker_core::text::truncate_message;
use pacemaker_views::rehearsals::statements::RunningCode;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error};

use super::activity::{CREATE_VIEW, IS_RECORDING};
use super::{ServiceRequest, connect, connect_as_application, io_error};
use crate::services::abbreviate;
use crate::services::account::Account;

/// Creates the baseline, which has one row. No commit of this session waits for a standby.
const CREATE_BASELINE: &str = "SET synchronous_commit = local; \
    DO $$ BEGIN IF to_regclass('statistics.baseline') IS NULL THEN CREATE UNLOGGED TABLE statistics.baseline \
        (release bigint, has_predecessor boolean, since timestamptz, calls jsonb); END IF; END $$";

/// Replaces the baseline, unless it is that of the release `$1`, with or without a predecessor. `$3` is the account.
const STORE_BASELINE: &str = "WITH \
    outdated AS (DELETE FROM statistics.baseline WHERE release <> $1 OR has_predecessor <> $2), \
    counts AS (SELECT queryid, sum(calls) AS calls FROM statistics.pg_stat_statements(false) \
        JOIN pg_database d ON d.oid = dbid WHERE datname = $3 AND pg_get_userbyid(userid) = $3 GROUP BY queryid) \
    INSERT INTO statistics.baseline SELECT $1, $2, now(), (SELECT jsonb_object_agg(queryid, calls) FROM counts) \
    WHERE NOT EXISTS (SELECT FROM statistics.baseline WHERE release = $1 AND has_predecessor = $2)";

/// A query for whether other code than that of the release `$1` has run since the baseline, and for the baseline's
/// age in milliseconds.
const BASELINE_QUERY: &str = "SELECT coalesce(bool_or(release <> $1 OR has_predecessor), false), \
    (extract(epoch FROM now() - coalesce(max(since), pg_postmaster_start_time())) * 1000)::bigint \
    FROM statistics.baseline";

/// A query for the statements of the account `$1`, each with its calls since the baseline. A count below the baseline's
/// has begun again, because the server has forgotten the statement in between. Backups and imports use the same
/// account, and are recognized by the system catalogs, sequences and temporary objects that they read.
const STATEMENTS_QUERY: &str = "WITH \
    old AS (SELECT key::bigint AS queryid, value::numeric AS calls FROM statistics.baseline, jsonb_each_text(calls)), \
    new AS (SELECT queryid, min(query) AS query, sum(calls) AS calls \
        FROM statistics.pg_stat_statements JOIN pg_database d ON d.oid = dbid \
        WHERE datname = $1 AND pg_get_userbyid(userid) = $1 GROUP BY queryid) \
    SELECT query, (new.calls - CASE WHEN old.calls <= new.calls THEN old.calls ELSE 0 END)::bigint \
    FROM new LEFT JOIN old USING (queryid) \
    WHERE new.calls IS DISTINCT FROM old.calls \
        AND query !~ 'pg_temp[.]pm_|pm_(staged|replaced)_[0-9]|pg_catalog[.]|^SELECT last_value, is_called ' \
        AND NOT EXISTS (SELECT FROM regexp_matches(query, '\\mpg_\\w+', 'g') AS word \
            JOIN pg_class ON relname = word[1] AND relnamespace = 'pg_catalog'::regnamespace)";

/// A statement that production has run, with parameters in the place of its values.
#[derive(Clone, Debug)]
pub(crate) struct RecordedStatement {
    text: String,
    calls: u64,
    /// The time in which the calls were counted.
    period: Span,
}

impl RecordedStatement {
    /// The result for this statement, if the server refuses it with this error.
    pub(crate) fn broken_by(&self, error: &str) -> BrokenStatement {
        BrokenStatement {
            statement: abbreviate(&self.text),
            calls: self.calls,
            period: self.period,
            error: truncate_message(error),
        }
    }
}

/// Connects to the maintenance database, and creates the view and the baseline. None if the server records nothing.
async fn open(request: &ServiceRequest) -> io::Result<Option<Client>> {
    let client = connect(request).await?;
    let prepare = async {
        if !request.is_managed || client.query(IS_RECORDING, &[]).await?.is_empty() {
            return Ok(false);
        }
        client.batch_execute(CREATE_VIEW).await?;
        client.batch_execute(CREATE_BASELINE).await.map(|()| true)
    };

    let is_recording = prepare.await.map_err(|error: Error| io_error(&error))?;
    Ok(is_recording.then_some(client))
}

pub(in crate::services) async fn store_baseline(request: &ServiceRequest, code: RunningCode) -> io::Result<()> {
    if let Some(client) = open(request).await? {
        let release = code.release.0.cast_signed();
        let account = Account::for_request(request)?;
        client
            .execute(STORE_BASELINE, &[&release, &code.has_predecessor, &account.name])
            .await
            .map_err(|error| io_error(&error))?;
    }
    Ok(())
}

/// The statements whose calls have risen since the baseline, which must be that of this release.
pub(in crate::services) async fn since_baseline(
    request: &ServiceRequest,
    release: VersionNumber,
) -> io::Result<Vec<RecordedStatement>> {
    let account = Account::for_request(request)?;
    let client = open(request).await?.ok_or_else(|| io::Error::other("the server does not record them"))?;

    let baseline =
        client.query_one(BASELINE_QUERY, &[&release.0.cast_signed()]).await.map_err(|error| io_error(&error))?;
    let has_other_code: bool = baseline.get(0);
    if has_other_code {
        return Err(io::Error::other("the previous release may still be running, and its statements are mixed in"));
    }

    let period = Span(baseline.get::<_, i64>(1).unsigned_abs());
    let rows = client.query(STATEMENTS_QUERY, &[&account.name]).await.map_err(|error| io_error(&error))?;
    let statements = rows.iter().map(|row| {
        Ok(RecordedStatement { text: row.try_get(0)?, calls: row.try_get::<_, i64>(1)?.unsigned_abs(), period })
    });
    statements.collect::<Result<_, Error>>().map_err(|error| io_error(&error))
}

/// The server's error for each statement that it refuses. Preparing a statement resolves its names, and runs nothing.
pub(in crate::services) async fn parse(
    request: &ServiceRequest,
    statements: &[RecordedStatement],
) -> io::Result<Vec<Option<String>>> {
    let client = connect_as_application(request).await?;

    let mut errors = Vec::new();
    for statement in statements {
        let Err(error) = client.prepare(&statement.text).await else {
            errors.push(None);
            continue;
        };

        let refusal = error.as_db_error().filter(|refusal| is_about_statement(refusal.code()));
        let refusal = refusal.ok_or_else(|| io_error(&error))?;
        // The server only misses the type of a parameter, which the application would have sent.
        let is_valid = *refusal.code() == SqlState::INDETERMINATE_DATATYPE;
        errors.push((!is_valid).then(|| refusal.message().to_owned()));
    }
    Ok(errors)
}

/// False for the classes of errors that are about the connection, the server's resources or its shutdown.
fn is_about_statement(code: &SqlState) -> bool {
    !["08", "53", "57", "58", "XX"].iter().any(|class| code.code().starts_with(class))
}
