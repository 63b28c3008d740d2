//! Observing a deployment: a first start is corrected, its new databases are kept, and the first page is visited.
//!
//! ```text
//! Deploying ───────────────► Visiting ──► Keeping ──► the job ends
//!    └─► Correcting ⇄ Retrying ──┘
//! ```
//! The procedure continues the deployment's own job, so a caller who follows that job sees the whole result. The leader
//! reads output and manifests, whose rules change between releases, and records what it has decided in the log.

use std::collections::BTreeSet;

use common::api::applications::Observation;
use common::application::keep::{self, KeptPath};
use common::diagnosis::fixed_port;
use common::id::{ApplicationId, InstanceTypeName, JobId};
use common::job::{JobFailure, JobState, StepName};
use common::plan::PlanItem;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::applications::keep::KeepPaths;
use crate::definition::define::{Define, Operation};
use crate::jobs::waiting_step;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::procedures::{FirstStart, FirstStartStage, Procedure, Progress, Work};
use crate::state::State;
use crate::transition::Transition;

/// The port that is given to a program that reads PORT, but listens only on the loopback interface.
const ANY_PORT: u16 = 8080;
/// The maximum number of further starts: one for the databases of the release commands, and the others for ports.
const RETRIES_MAX: usize = 3;

/// Records what the leader has found out about a deployment, and begins the remedy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ContinueFirstStart {
    /// The deployment.
    pub job: JobId,
    /// The notices and the warnings.
    pub findings: Vec<PlanItem>,
    /// The remedy to apply. `None` ends the job.
    pub remedy: Option<Remedy>,
}

/// A change that completes a first start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Remedy {
    /// The release starts again with another definition.
    Retry(Box<Define>),
    /// The databases that the release has created are kept.
    Keep(KeepPaths),
}

/// A deployment whose release has become current, and waits for its visit.
#[derive(Clone, Debug)]
pub struct DueVisit {
    /// The application.
    pub application: ApplicationId,
    /// The facts of its project.
    pub observation: Observation,
    /// True for the first start of a manifest that no user has written.
    pub is_first: bool,
    /// True if this start decides what is kept.
    pub keeps: bool,
}

impl LogCommand for ContinueFirstStart {
    const NEEDS: Option<Feature> = Some(Feature::FirstStarts);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        match self.remedy.as_ref()? {
            Remedy::Retry(command) => command.audit(state),
            Remedy::Keep(command) => command.audit(state),
        }
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.within_procedure(self.job, |change, procedure| {
            let Work::FirstStart(work) = &mut procedure.work else {
                return Err(stale("the job is not a deployment"));
            };

            match (work.stage.clone(), &self.remedy) {
                (FirstStartStage::Correcting(failure), None) => {
                    change.add_findings(self.job, &self.findings);
                    Ok(Progress::Ended(Some(failure)))
                }
                (FirstStartStage::Correcting(failure), Some(Remedy::Retry(command))) => {
                    work.stage = FirstStartStage::Retrying;
                    Ok(self.retry(change, command, failure))
                }
                (FirstStartStage::Visiting, None) => {
                    change.add_findings(self.job, &self.findings);
                    Ok(Progress::Ended(None))
                }
                (FirstStartStage::Visiting, Some(Remedy::Keep(command))) => {
                    work.stage = FirstStartStage::Keeping;
                    Ok(self.apply_keep_paths(change, command))
                }
                _ => Err(stale("the deployment has already continued")),
            }
        })?;

        Ok(Outcome::Done)
    }
}

impl ContinueFirstStart {
    fn retry(&self, change: &mut Transition<'_>, command: &Define, failure: JobFailure) -> Progress {
        match command.apply(change) {
            Ok(outcome) => {
                change.add_findings(self.job, &self.findings);
                if let Outcome::Job { application, version, .. } = outcome {
                    change.retarget(self.job, version);
                    if command.wanted.keep != command.before.keep {
                        let cost = change.state.cost_of_keeping(application);
                        change.add_findings(self.job, &Vec::from_iter(cost.map(PlanItem::notice)));
                    }
                }
                Progress::Continued
            }
            Err(rejection) => {
                change.add_findings(self.job, &[not_corrected(&rejection)]);
                Progress::Ended(Some(failure))
            }
        }
    }

    fn apply_keep_paths(&self, change: &mut Transition<'_>, command: &KeepPaths) -> Progress {
        let mut findings = self.findings.clone();
        match command.apply(change) {
            Ok(_) => {
                findings.push(keeping_notice(&command.paths, &command.instead_of));
                let cost = change.state.cost_of_keeping(command.application);
                findings.extend(cost.map(PlanItem::notice));
            }
            Err(rejection) => findings.push(not_kept(&rejection.message)),
        }

        change.add_findings(self.job, &findings);
        Progress::Continued
    }
}

fn keeping_notice(paths: &[KeptPath], instead_of: &[KeptPath]) -> PlanItem {
    PlanItem::notice(keep::describe_found(paths, instead_of))
}

fn not_corrected(rejection: &Rejection) -> PlanItem {
    PlanItem::notice(format!("could not correct the first start: {}", rejection.message))
}

/// The warning for databases that a deployment has found, but could not keep.
pub fn not_kept(reason: &str) -> PlanItem {
    PlanItem::warning(format!("could not keep its data, which the next deployment replaces: {reason}"))
}

impl State {
    fn first_start(&self, job: JobId) -> Option<&FirstStart> {
        let Work::FirstStart(work) = &self.procedures.get(&job)?.work else {
            return None;
        };
        Some(work)
    }

    fn release_of(&self, job: JobId) -> Option<(&Application, &Version)> {
        let job = self.job(job)?;
        let application = self.applications.get(&job.application)?;
        Some((application, application.versions.get(&job.version_number)?))
    }

    /// The deployments that wait for a [correction](Self::correction) or a [visit](Self::due_visit).
    pub fn due_first_starts(&self) -> Vec<JobId> {
        let is_due =
            |work: &FirstStart| matches!(work.stage, FirstStartStage::Correcting(_) | FirstStartStage::Visiting);
        self.procedures.keys().copied().filter(|job| self.first_start(*job).is_some_and(is_due)).collect()
    }

    /// The visit that a deployment waits for.
    pub fn due_visit(&self, job: JobId) -> Option<DueVisit> {
        let work = self.first_start(job).filter(|work| work.stage == FirstStartStage::Visiting)?;
        let (application, version) = self.release_of(job)?;
        Some(DueVisit {
            application: application.id,
            observation: work.observation.clone(),
            is_first: work.is_first,
            keeps: work.is_first && version.spec.has_current_plan(),
        })
    }

    /// The command for a first start that has failed, and waits for its correction.
    pub fn correction(&self, job: JobId) -> Option<ContinueFirstStart> {
        let FirstStartStage::Correcting(failure) = &self.first_start(job)?.stage else {
            return None;
        };
        let (application, version) = self.release_of(job)?;

        let (finding, remedy) = match self.plan_retry(application, version, failure) {
            Ok(retry) => retry.unzip(),
            Err(rejection) => (Some(not_corrected(&rejection)), None),
        };

        Some(ContinueFirstStart {
            job,
            findings: Vec::from_iter(finding),
            remedy: remedy.map(|command| Remedy::Retry(Box::new(command))),
        })
    }

    /// The definition that avoids a failure, and the notice about it. None if no change would help.
    fn plan_retry(
        &self,
        application: &Application,
        version: &Version,
        failure: &JobFailure,
    ) -> Result<Option<(PlanItem, Define)>, Rejection> {
        let mut wanted = self.definition_of(application);
        wanted.code = Some(version.code());

        let new_databases = failure.fields.new_databases.iter().cloned().collect::<BTreeSet<_>>();
        let paths = version.spec.unkept_among(&new_databases);
        let notice = if !paths.is_empty() {
            wanted.keep.extend(paths.iter().cloned());
            keeping_notice(&paths, &[])
        } else if let Some((name, port)) = self.required_port(application, version, failure) {
            wanted.set(&name, "port", Some(&port.to_string()))?;
            let option = if name.as_str() == "web" { String::new() } else { format!(" --type {name}") };
            PlanItem::notice(format!(
                "the application chooses its address itself, so it gets a network of its own, with port {port}; \
                 `pm set {}{option} --unset port` undoes this",
                self.application_argument(application.id)
            ))
        } else {
            return Ok(None);
        };

        let workspace = self.stub_of(application.workspace)?;
        let operation = Operation::Reuse(version.number);
        let command = self.define(&workspace, &application.name, wanted, operation)?;
        Ok(Some((notice, command)))
    }

    /// The type that failed because of its port, and the port that it insists on: any port if it only needs a network.
    fn required_port(
        &self,
        application: &Application,
        version: &Version,
        failure: &JobFailure,
    ) -> Option<(InstanceTypeName, u16)> {
        // In its own network, nothing else can have taken the port.
        if version.types().any(|spec| spec.sandbox.port.is_some() || spec.runtime.image().is_some()) {
            return None;
        }

        let id = failure.instance?;
        let instance_type = match self.instances.get(&id) {
            Some(instance) => &instance.instance_type,
            None => &application.gone.iter().find(|gone| gone.id == id)?.instance_type,
        };

        let port = failure
            .fields
            .other_port
            .or_else(|| fixed_port(&failure.output_tail))
            .or_else(|| failure.fields.is_on_loopback.then_some(ANY_PORT))?;
        Some((instance_type.clone(), port))
    }
}

impl Transition<'_> {
    /// Adds a last step to a deployment that has just begun, in which its release is observed.
    pub(crate) fn observe_deployment(&mut self, outcome: &Outcome, observation: Option<&Observation>) {
        let (&Outcome::Job { job, .. }, Some(observation)) = (outcome, observation) else {
            return;
        };

        let is_first = self.state.release_of(job).is_some_and(|(application, version)| {
            application.current.is_none() && (observation.is_concluded || version.spec.has_current_plan())
        });

        if let Some(record) = self.job(job) {
            record.job.steps.push(waiting_step(StepName::Observe));
        }

        let work = Work::FirstStart(FirstStart {
            observation: observation.clone(),
            is_first,
            stage: FirstStartStage::Deploying,
        });
        self.state.procedures.insert(job, Procedure::new(work));
    }

    pub(super) fn advance_first_start(
        &mut self,
        job: JobId,
        work: &mut FirstStart,
        failure: Option<JobFailure>,
        is_aborted: bool,
    ) -> Result<Progress, Rejection> {
        let waiting = || Err(RejectionCode::Busy.with(""));
        let (Some(record), Some(_)) = (self.state.jobs.get(&job), self.state.release_of(job)) else {
            return Ok(Progress::Ended(None));
        };

        let failure = match &work.stage {
            FirstStartStage::Deploying => match (&record.job.failure, record.step()) {
                (Some(failure), _) => Some(failure.clone()),
                (None, Some(StepName::Observe)) => None,
                (None, Some(_)) => return waiting(),
                (None, None) => return Ok(Progress::Ended(None)),
            },
            FirstStartStage::Retrying => {
                self.adopt_steps(job);
                if self.state.has_last_part_succeeded(job) { None } else { failure }
            }
            FirstStartStage::Correcting(_) | FirstStartStage::Visiting if !is_aborted => {
                return waiting();
            }
            FirstStartStage::Correcting(_) => return Ok(Progress::Ended(failure)),
            // The release is current, so the deployment has succeeded, whatever happens now.
            FirstStartStage::Visiting => return Ok(Progress::Ended(None)),
            FirstStartStage::Keeping => {
                // Keeping makes another release, whose number and URL are the result.
                if let Some(current) = self.state.release_of(job).and_then(|(application, _)| application.current) {
                    self.retarget(job, current);
                }
                let failure = if self.state.has_last_part_succeeded(job) { None } else { failure };
                self.add_findings(job, &Vec::from_iter(failure.map(|failure| not_kept(&failure.message))));
                return Ok(Progress::Ended(None));
            }
        };

        let Some(failure) = failure else {
            self.enter_step(job, StepName::Observe);
            work.stage = FirstStartStage::Visiting;
            return Ok(Progress::Continued);
        };

        let has_retries_left = self.state.job(job).is_some_and(|job| job.parts.len() < RETRIES_MAX);
        let correction_may_help = failure.instance.is_some() || !failure.fields.new_databases.is_empty();
        let may_retry = work.is_first && has_retries_left && correction_may_help;
        if !may_retry || is_aborted {
            return Ok(Progress::Ended(Some(failure)));
        }

        self.reopen_job(job);
        work.stage = FirstStartStage::Correcting(failure);
        Ok(Progress::Continued)
    }

    /// Resumes a job at its failed step. No reader has seen the job end, because it ended in this same command.
    fn reopen_job(&mut self, job: JobId) {
        let Some(job) = self.job(job).map(|record| &mut record.job) else {
            return;
        };

        job.state = JobState::Running;
        job.failure = None;
        job.finished = None;

        for step in job.steps.iter_mut().filter(|step| step.state != JobState::Succeeded) {
            if step.state == JobState::Failed {
                step.state = JobState::Running;
                step.ended = None;
            } else {
                *step = waiting_step(step.name);
            }
        }
    }

    /// Gives the unfinished steps of a job the results that they have had in its last part.
    fn adopt_steps(&mut self, job: JobId) {
        let last_part = self.state.job(job).and_then(|job| self.state.job(*job.parts.last()?));
        let results = last_part.map(|part| part.steps.clone()).unwrap_or_default();

        let steps = self.job(job).into_iter().flat_map(|record| &mut record.job.steps);
        for step in steps.filter(|step| step.name != StepName::Observe) {
            match results.iter().find(|result| result.name == step.name) {
                Some(result) if (result.state, step.state) != (JobState::Succeeded, JobState::Succeeded) => {
                    step.clone_from(result);
                }
                Some(_) | None => step.state = JobState::Succeeded,
            }
        }
    }
}
