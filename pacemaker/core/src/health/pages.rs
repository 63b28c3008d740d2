//! The comparison of `GET /` in a new release and in the current release, before visitors reach the new release.

use std::collections::BTreeSet;

use common::api::conditions::PageResponse;
use common::application::InstanceTypeSpec;
use common::id::{InstanceId, InstanceTypeName, JobId};
use common::instance::{Failure, FailureCode};
use common::job::{JobKind, StepName};
use common::rules::BackendProtocol;
use serde::{Deserialize, Serialize};

use crate::jobs::failure;
use crate::jobs::lifecycle::end_and_undo;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::VersionTarget;
use crate::records::health::PageCheck;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Records the result of a comparison of pages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordPages {
    /// The job.
    pub job: JobId,
    /// Fence: the stage that was checked.
    pub stage: PageCheck,
    /// The exclusive types whose current pages work.
    pub working: BTreeSet<InstanceTypeName>,
    /// An instance whose page has broken, and its response.
    pub broken: Option<(InstanceId, PageResponse)>,
}

impl LogCommand for RecordPages {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let waiting = change.state.jobs.get(&self.job).and_then(|record| {
            let application = change.state.applications.get(&record.job.application)?;
            (application.page_check.as_ref() == Some(&self.stage)).then_some((application.id, record.step()?))
        });
        let Some((id, step)) = waiting else {
            return Err(stale(format!("job {} does not wait for these pages", self.job)));
        };

        if let Some((instance, response)) = &self.broken {
            let message = format!(
                "`GET /` works in the current release, but instance {instance} of the new one gives {}. If that is \
                 intended, set `application.compare_releases: false` in the manifest, or run \
                 `pm set {} compare_releases=false`",
                response.description,
                change.state.application_argument(id)
            );
            let failure =
                Failure { output_tail: response.output_tail.clone(), ..Failure::new(FailureCode::Unhealthy, message) };
            let job_failure = failure::job_failure(step, &failure, &failure.message, Some(*instance));
            end_and_undo(change, self.job, Some(job_failure));
        } else if let Some(application) = change.application(id) {
            application.page_check = Some(if self.working.is_empty() {
                PageCheck::Passed
            } else {
                PageCheck::AfterHandover(self.working.clone())
            });
        }

        Ok(Outcome::Done)
    }
}

/// True if the running job makes a release current for the first time, and its pages can be compared.
fn needs_page_check(state: &State, target: VersionTarget) -> bool {
    let Some(application) = state.applications.get(&target.application) else {
        return false;
    };
    let (Some(record), Some(version)) = (state.running_job(application), application.versions.get(&target.version))
    else {
        return false;
    };

    let job = &record.job;
    // Jobs without an author only bring new addresses of services, which must not wait.
    let can_wait = job.by.is_some() || application.update.is_some();
    let switches = job.kind != JobKind::Rollback && job.steps.iter().any(|step| step.name == StepName::Promote);
    let is_new = version.is_untried && !version.is_restart();

    can_wait && switches && is_new && !version.spec.skips_comparison && application.current_types().any(has_pages)
}

/// Adds the comparison to a job that makes a release current for the first time.
pub(crate) fn begin_page_check(change: &mut Transition<'_>, target: VersionTarget) {
    if change.state.follows(ReplayRule::ReleaseComparison)
        && needs_page_check(change.state, target)
        && let Some(application) = change.application(target.application)
    {
        application.page_check = Some(PageCheck::BeforeSwitch);
    }
}

/// True for a type from which visitors get pages. Hearts only speak HTTP/1.1.
pub fn has_pages(spec: &InstanceTypeSpec) -> bool {
    spec.is_public() && spec.rules.forwarding.protocol == BackendProtocol::Http1
}
