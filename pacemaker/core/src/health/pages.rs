//! The comparison of `GET /` in a new release and in the current one, before visitors reach the new one.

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

/// The time in which an error page must turn into a working one. Until `start_timeout`, a release may say that it is
/// warming up, with 502 to 504 or by not responding.
const ERROR_GRACE_PERIOD: Span = Span::seconds(8);

/// The limit for warming up while visitors wait. Routers hold them for 30 seconds, in which the old release must be back.
const HANDOVER_PATIENCE: Span = Span::seconds(15);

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
    /// One of the current release.
    pub old: Option<PageSource>,
    /// One of the new release.
    pub new: Option<PageSource>,
    /// The time in which the new one must have warmed up.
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
        let found = change.state.jobs.get(&self.job).and_then(|record| {
            let application = change.state.applications.get(&record.job.application)?;
            (application.page_check.as_ref() == Some(&self.stage)).then_some((application.id, record.step()?))
        });
        let (id, step) = found.ok_or_else(|| stale(format!("job {} does not wait for these pages", self.job)))?;
        if let Some((instance, response)) = &self.broken {
            let message = format!(
                "`GET /` works in the current release, but instance {instance} of the new one gives {}. If that is intended, set `application.compare_releases: false` in the manifest, or run `pm set {} compare_releases=false`",
                response.description,
                change.state.typed(id)
            );
            let failure =
                Failure { output_tail: response.output_tail.clone(), ..Failure::new(FailureCode::Unhealthy, message) };
            change.end_and_undo(
                self.job,
                Some(crate::jobs::job_failure(step, &failure, &failure.message, Some(*instance))),
            );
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
        let (current, next) = (application.current_version()?, application.versions.get(&record.job.version_number)?);
        let waiting = match (&stage, record.step()?) {
            // In a safe update, the current release stops in the earlier of these steps.
            (PageCheck::BeforeSwitch, StepName::BackUp | StepName::Healthy) => None,
            (PageCheck::AfterHandover(types), StepName::Promote) => Some(types),
            _ => return None,
        };
        let types = next.types().filter(|one| has_pages(one) && !next.untouched.contains(&one.name));
        let pairs = types.filter_map(|spec| {
            let new = self.source_in(next, &spec.name);
            Some(match waiting {
                Some(types) => types.contains(&spec.name).then_some(PagePair {
                    old: None,
                    new,
                    warm_up: if application.update.is_some() { spec.start_timeout } else { HANDOVER_PATIENCE },
                })?,
                None => PagePair { old: Some(self.source_in(current, &spec.name)?), new, warm_up: spec.start_timeout },
            })
        });
        has_reached(self, application, next.number, Level::Healthy).then(|| DuePages {
            job: record.job.id,
            stage: stage.clone(),
            pairs: pairs.collect(),
        })
    }
}

impl Application {
    /// True while the exclusive types of a new release have not shown that their pages work.
    pub(crate) fn awaits_pages(&self) -> bool {
        matches!(self.page_check, Some(PageCheck::AfterHandover(_))) && self.exclusive_owner != self.current
    }
}

impl Transition<'_> {
    /// Adds the comparison to a job that makes a release current for the first time. Jobs without an author only bring
    /// new addresses of services, which must not wait.
    pub(crate) fn begin_page_check(&mut self, target: VersionTarget) {
        let state = &*self.state;
        let is_compared = state.applications.get(&target.application).and_then(|application| {
            let (job, version) = (&state.running_job(application)?.job, application.versions.get(&target.version)?);
            let switches = job.kind != JobKind::Rollback
                && (job.by.is_some() || application.update.is_some())
                && job.steps.iter().any(|step| step.name == StepName::Promote);
            Some(
                switches
                    && version.is_untried
                    && !version.is_restart()
                    && !version.spec.skips_comparison
                    && application.current_types().any(has_pages),
            )
        });
        if is_compared == Some(true)
            && state.supports(Feature::ReleaseComparison)
            && let Some(application) = self.application(target.application)
        {
            application.page_check = Some(PageCheck::BeforeSwitch);
        }
    }
}
