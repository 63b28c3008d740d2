//! The comparison of `GET /` in a new release and in the current release, before visitors reach the new release.

use std::collections::BTreeSet;

use common::api::conditions::PageResponse;
use common::id::{InstanceId, InstanceTypeName, JobId};
use common::instance::{Failure, FailureCode};
use common::job::{JobKind, StepName};
use common::protocol::Feature;
use common::time::Span;
use serde::{Deserialize, Serialize};

use super::{PageSource, has_pages};
use crate::instances::{Level, has_reached};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, VersionTarget};
use crate::records::health::PageCheck;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::transition::Transition;

/// The time in which an error page must turn into a working page. Until `start_timeout`, a release may say that it is
/// warming up, with 502 to 504 or by not responding.
const ERROR_GRACE_PERIOD: Span = Span::seconds(8);

/// The limit for warming up while visitors wait. Routers hold requests for 30 seconds, in which the old release must be
/// back.
const HANDOVER_TIMEOUT: Span = Span::seconds(15);

/// The pages that a job waits for.
#[derive(Clone, Debug)]
pub struct DuePages {
    /// The job.
    pub job: JobId,
    /// The stage of its check.
    pub stage: PageCheck,
    /// The types to compare.
    pub pairs: Vec<PagePair>,
}

/// The instances of a type in both releases. Of an exclusive type, only one runs at a time.
#[derive(Clone, Debug)]
pub struct PagePair {
    /// An instance of the current release.
    pub old: Option<PageSource>,
    /// An instance of the new release.
    pub new: Option<PageSource>,
    /// The time in which the new instance must have warmed up.
    pub warm_up: Span,
}

/// The time for which a new release may give this response; none if it is acceptable.
pub fn grace_period(response: &PageResponse, warm_up: Span) -> Option<Span> {
    match response.status {
        // A release may begin to ask for a password, or to limit requests.
        Some(..=399 | 401 | 429) => None,
        Some(502..=504) | None => Some(warm_up),
        Some(_) => Some(ERROR_GRACE_PERIOD),
    }
}

/// Records the result of [`DuePages`].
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
    const NEEDS: Option<Feature> = Some(Feature::ReleaseComparison);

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
            let job_failure = crate::jobs::job_failure(step, &failure, &failure.message, Some(*instance));
            change.end_and_undo(self.job, Some(job_failure));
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

impl State {
    /// The jobs whose instances run, and that wait for their pages.
    pub fn due_pages(&self) -> Vec<DuePages> {
        self.applications.values().filter_map(|application| self.pages_of(application)).collect()
    }

    fn pages_of(&self, application: &Application) -> Option<DuePages> {
        let stage = application.page_check.clone()?;
        let record = self.running_job(application)?;
        let current = application.current_version()?;
        let next = application.versions.get(&record.job.version_number)?;

        let handed_over_types = match (&stage, record.step()?) {
            // In a safe update, the current release stops in the earlier of these steps.
            (PageCheck::BeforeSwitch, StepName::BackUp | StepName::Healthy) => None,
            (PageCheck::AfterHandover(types), StepName::Promote) => Some(types),
            _ => return None,
        };
        if !has_reached(self, application, next.number, Level::Healthy) {
            return None;
        }

        let pairs = next
            .types()
            .filter(|spec| has_pages(spec) && !next.untouched.contains(&spec.name))
            .filter_map(|spec| {
                let new = self.source_in(next, &spec.name);
                let Some(types) = handed_over_types else {
                    let old = self.source_in(current, &spec.name)?;
                    return Some(PagePair { old: Some(old), new, warm_up: spec.start_timeout });
                };

                let warm_up = if application.update.is_some() { spec.start_timeout } else { HANDOVER_TIMEOUT };
                types.contains(&spec.name).then_some(PagePair { old: None, new, warm_up })
            })
            .collect();

        Some(DuePages { job: record.job.id, stage, pairs })
    }

    /// True if the running job makes a release current for the first time, and its pages can be compared.
    fn needs_page_check(&self, target: VersionTarget) -> bool {
        let Some(application) = self.applications.get(&target.application) else {
            return false;
        };
        let (Some(record), Some(version)) = (self.running_job(application), application.versions.get(&target.version))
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
}

impl Application {
    /// True while the exclusive types of a new release have not shown that their pages work.
    pub(crate) fn awaits_pages(&self) -> bool {
        matches!(self.page_check, Some(PageCheck::AfterHandover(_))) && self.exclusive_owner != self.current
    }
}

impl Transition<'_> {
    /// Adds the comparison to a job that makes a release current for the first time.
    pub(crate) fn begin_page_check(&mut self, target: VersionTarget) {
        if self.state.supports(Feature::ReleaseComparison)
            && self.state.needs_page_check(target)
            && let Some(application) = self.application(target.application)
        {
            application.page_check = Some(PageCheck::BeforeSwitch);
        }
    }
}
