//! Drops the committed staging schemas of an import into PostgreSQL, if that import fails or is killed.
//!
//! One statement waits for the import's session to end, and then drops what is left. The server completes it even if
//! all of our processes are gone by then.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};

use crate::database::{Database, print_notice};
use crate::dump::postgres::{DROP_STAGED, OUTLIVE_CLIENT, PREPARE_SESSION};

/// Removes the reasons to give up. A message for a client that is gone would end the statement too.
const WAIT_QUIETLY: &str = "SET lock_timeout = 0; SET client_min_messages = error";

/// The `psql` whose statement is waiting.
pub(super) struct StagingCleaner(Child);

impl StagingCleaner {
    /// None if the server refuses the connection, for example because the application has used up its limit.
    pub(super) fn start(database: &Database) -> Option<Self> {
        let commands = [PREPARE_SESSION, OUTLIVE_CLIENT, WAIT_QUIETLY, r"\out", r"\qecho connected", DROP_STAGED];
        let mut psql = database.command(database.kind.client.import);
        psql.args(commands.map(|command| format!("--command={command}")));
        let mut child = psql.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().ok()?;

        let is_connected = BufReader::new(child.stdout.as_mut()?).lines().next().is_some_and(|line| line.is_ok());
        if is_connected {
            return Some(Self(child));
        }

        let reason = Self(child).failure().unwrap_or_default();
        print_notice(&format!("building the indexes on one connection, because the server refused another: {reason}"));
        None
    }

    /// Waits until nothing is left. The import's own session must have ended.
    pub(super) fn wait(self) {
        if let Some(reason) = self.failure() {
            print_notice(&format!("could not drop the schemas pm_staged_*, so the next import will: {reason}"));
        }
    }

    /// Waits for the client, and returns its error if it has failed.
    fn failure(self) -> Option<String> {
        match self.0.wait_with_output() {
            Ok(output) if output.status.success() => None,
            Ok(output) => Some(String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or_default().to_owned()),
            Err(error) => Some(error.to_string()),
        }
    }
}
