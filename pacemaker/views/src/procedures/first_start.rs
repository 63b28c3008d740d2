//! Decides how a failed first start is corrected, and which page of a deployment is visited.
//!
//! The leader reads output and manifests, whose rules change between releases, and records what it has decided in the
//! log. `pacemaker_core::procedures::first_start` has the stages.

use std::collections::BTreeSet;

use common::api::applications::Observation;
use common::diagnosis::fixed_port;
use common::id::{ApplicationId, InstanceTypeName, JobId};
use common::job::JobFailure;
use common::plan::PlanItem;
use pacemaker_core::command::{ContinueFirstStart, Define, Rejection};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::lookups::{jobs, plans};
use pacemaker_core::procedures::first_start::{Remedy, keeping_notice, not_corrected};
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::procedures::{FirstStart, FirstStartStage, Work};
use pacemaker_core::{State, managed_servers};

use crate::definition::compile;

/// The port that is given to a program that reads PORT, but listens only on the loopback interface.
const ANY_PORT: u16 = 8080;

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

fn first_start(state: &State, job: JobId) -> Option<&FirstStart> {
    let Work::FirstStart(work) = &state.procedures().get(&job)?.work else {
        return None;
    };
    Some(work)
}

/// The deployments that wait for a [`correction`] or a [visit](due_visit).
pub fn due_first_starts(state: &State) -> Vec<JobId> {
    let is_due = |work: &FirstStart| matches!(work.stage, FirstStartStage::Correcting(_) | FirstStartStage::Visiting);
    state.procedures().keys().copied().filter(|job| first_start(state, *job).is_some_and(is_due)).collect()
}

/// The visit that a deployment waits for.
pub fn due_visit(state: &State, job: JobId) -> Option<DueVisit> {
    let work = first_start(state, job).filter(|work| work.stage == FirstStartStage::Visiting)?;
    let (application, version) = jobs::release_of(state, job)?;
    Some(DueVisit {
        application: application.id,
        observation: work.observation.clone(),
        is_first: work.is_first,
        keeps: work.is_first && plans::is_observed(state, &version.spec),
    })
}

/// The command for a first start that has failed, and waits for its correction.
pub fn correction(state: &State, job: JobId) -> Option<ContinueFirstStart> {
    let FirstStartStage::Correcting(failure) = &first_start(state, job)?.stage else {
        return None;
    };
    let (application, version) = jobs::release_of(state, job)?;

    let (finding, remedy) = match plan_retry(state, application, version, failure) {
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
    state: &State,
    application: &Application,
    version: &Version,
    failure: &JobFailure,
) -> Result<Option<(PlanItem, Define)>, Rejection> {
    let mut wanted = definition_of(state, application);
    wanted.code = Some(version.code());

    let new_databases = failure.fields.new_databases.iter().cloned().collect::<BTreeSet<_>>();
    let paths = version.spec.unkept_among(&new_databases);
    let notice = if !paths.is_empty() {
        wanted.keep.extend(paths.iter().cloned());
        keeping_notice(&paths, &[])
    } else if let Some((name, port)) = required_port(state, application, version, failure) {
        compile::set_key(&mut wanted, &name, "port", Some(&port.to_string()))?;
        let option = if name.as_str() == "web" { String::new() } else { format!(" --type {name}") };
        PlanItem::notice(format!(
            "the application chooses its address itself, so it gets a network of its own, with port {port}; \
             `pm set {}{option} --unset port` undoes this",
            state.application_argument(application.id)
        ))
    } else {
        return Ok(None);
    };

    let workspace = managed_servers::stub_of(state, application.workspace)?;
    let operation = Operation::Reuse(version.number);
    let command = compile::define(state, &workspace, &application.name, wanted, operation)?;
    Ok(Some((notice, command)))
}

/// The type that failed because of its port, and the port that it insists on: any port if it only needs a network.
fn required_port(
    state: &State,
    application: &Application,
    version: &Version,
    failure: &JobFailure,
) -> Option<(InstanceTypeName, u16)> {
    // In its own network, nothing else can have taken the port.
    if version.types().any(|spec| spec.sandbox.port.is_some() || spec.runtime.image().is_some()) {
        return None;
    }

    let id = failure.instance?;
    let instance_type = match state.instances().get(&id) {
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
