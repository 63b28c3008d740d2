//! Serializes changes of an application: each waits until the previous change is done.

use common::api::ProblemCode;
use common::id::{ApplicationName, Generation, JobId};

use crate::connection::Connection;
use crate::error::CommandResult;

/// Requests a change. If another change of the application is in progress, this prints a message, waits for its end,
/// and tries again. A dry run does not wait.
pub(crate) async fn when_idle<T>(
    connection: &Connection,
    name: &ApplicationName,
    send: impl AsyncFn() -> CommandResult<T>,
) -> CommandResult<T> {
    loop {
        let result = send().await;
        let is_busy = result.as_ref().is_err_and(|error| error.code == ProblemCode::Busy);
        if !is_busy || connection.review.is_dry_run {
            return result;
        }

        // The job may have ended in the meantime.
        if let Some(job) = connection.application(name).await?.job {
            wait_for(connection, name, job).await?;
        }
    }
}

/// Waits for the end of a job of an application, and says so.
pub(crate) async fn wait_for(connection: &Connection, name: &ApplicationName, job: JobId) -> CommandResult {
    connection.inform(&format!("waiting for job {job} of `{name}` to finish (`pm job abort {job}` aborts it)"));
    let mut after = Generation(0);
    loop {
        let view = connection.client.watch_job(job, after).await;
        match view.map_err(connection.failed(format!("wait for job {job}")))? {
            Some(view) if view.job.state.is_final() => return Ok(()),
            Some(view) => after = view.generation,
            None => {}
        }
    }
}
