//! Keeps a database's programs from falling back to plain text if its offer requires TLS.

use std::process::Command;

use common::manifest::service::TLS_CREDENTIAL;

use super::Database;
use crate::error::ToolError;
use crate::{ClientTask, failed};

pub(super) fn is_required(database: &Database) -> bool {
    database.text(TLS_CREDENTIAL) == "true"
}

/// Sets the mode of PostgreSQL's programs, unless the application has chosen a stricter mode.
pub(super) fn require_for_postgres(database: &Database, command: &mut Command) {
    let verifies = std::env::var("PGSSLMODE").is_ok_and(|mode| mode.starts_with("verify"));
    if database.protocol == "pgsql" && is_required(database) && !verifies {
        command.env("PGSSLMODE", "require");
    }
}

/// Asks the server whether a session is encrypted. MariaDB's programs can require TLS only if they also verify the
/// certificate.
pub(super) fn is_mysql_encrypted(database: &Database) -> Result<bool, ToolError> {
    let status = database.query("SHOW SESSION STATUS LIKE 'Ssl_cipher'")?;
    Ok(status.split_whitespace().nth(1).is_some())
}

/// Fails if a task would use a MySQL without the TLS that its offer requires.
pub(crate) fn check_mysql(database: &Database, task: ClientTask) -> Result<(), ToolError> {
    let logs_in = !matches!(task, ClientTask::Url | ClientTask::Connect);
    if database.protocol != "mysql" || !logs_in || !is_required(database) {
        return Ok(());
    }

    if !is_mysql_encrypted(database)? {
        return Err(failed("could not connect with TLS, which the server's offer requires")
            .next("enable TLS on the server, or add the offer again with --tls-optional and deploy the application"));
    }
    Ok(())
}
