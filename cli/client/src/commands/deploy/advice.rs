//! Names the remedy for the usual failures of a deployment.

use common::api::ApplicationView;
use common::api::jobs::SET_FINDINGS;
use common::diagnosis::{self, Failed};
use common::id::{ApplicationName, JobId};
use common::plan::PlanItem;

use crate::connection::Connection;
use crate::connection::follow::NEXT_LINE;
use crate::error::{CommandError, code};
use crate::terminal::suggestion::application_argument;

const BASE_IMAGE_ADVICE: &str = "the Dockerfile's base image could not be fetched: deploy again when its registry \
     responds, or use `pm deploy --translate` if the project has no manifest";

/// If the output of a failed deployment suggests a remedy, makes it the error's next step and stores it with the job.
pub(super) async fn explain(connection: &Connection, name: &ApplicationName, error: CommandError) -> CommandError {
    if error.code != code::JOB_FAILED {
        return error;
    }
    let Some(job) = error.job else {
        return error;
    };
    let Ok(view) = connection.application(name).await else {
        return error;
    };

    let output = format!("{}\n{}", error.reason, error.output);
    // `--translate` is advised only for a new application: one that has run would no longer see its volumes.
    let (advice, next) = if view.current.is_none() && diagnosis::lacks_base_image(&output) {
        (BASE_IMAGE_ADVICE.to_owned(), BASE_IMAGE_ADVICE.to_owned())
    } else if let Some(advice) = diagnose(&view, &output) {
        let separator = if connection.output.is_json() { ". " } else { NEXT_LINE };
        let rest = error.next.as_ref().map_or_else(String::new, |next| format!("{separator}{next}"));
        (advice.clone(), format!("{advice}; then try again{rest}"))
    } else {
        return error;
    };

    let findings = [error.story.findings.clone(), vec![PlanItem::notice(advice)]].concat();
    record(connection, job, findings).await;
    error.next(next)
}

/// The remedy that the output of a failed release shows.
pub(crate) fn diagnose(view: &ApplicationView, output: &str) -> Option<String> {
    let services: Vec<String> = view.used_services().map(|service| service.plugin).collect();
    diagnosis::diagnose(&Failed { application: &application_argument(view), services: &services, output })
}

/// Stores findings with a job, for its page in the console.
async fn record(connection: &Connection, job: JobId, findings: Vec<PlanItem>) {
    let stored = connection.client.change(&SET_FINDINGS, job, &findings, None).await;
    if let Err(error) = stored.map_err(connection.failed("store the findings with the job")) {
        connection.inform(&format!("notice: {error}"));
    }
}
