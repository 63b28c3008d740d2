//! Restarting an application by deploying its current version again as a new one.
//!
//! So new processes are started, checked and routed before the old ones are drained and stopped, and if they do not
//! start, nothing changes. Exclusive types are handed over as in every switch. Nothing is built again.

use std::collections::{BTreeMap, BTreeSet};

use common::api::VersionState;
use common::id::{ApplicationId, VersionId, VersionNumber};
use common::job::{JobKind, StepName};
use common::protocol::Feature;
use common::version_checks::crons_of;
use serde::{Deserialize, Serialize};

use crate::applications::checks::{check_idle, check_instances, check_version_limit, wanted_instances};
use crate::applications::files::bind_added_directories;
use crate::jobs::lifecycle::begin_job;
use crate::jobs::sequences::switching_steps;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::managed_servers::restart_command;
use crate::lookups::releases;
use crate::lookups::suitable_nodes::{check_offered, check_runnable};
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::releases::add::add_version;
use crate::replay::ReplayRule;
use crate::routes::claims::check_claims;
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::policy;

/// Replaces the processes of the current version with new ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restart {
    /// The application.
    pub application: ApplicationId,
}

impl LogCommand for Restart {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let before = releases::describe_current(state, self.application);
        let text = format!("restarted{before}");
        Some(AuditMessage::application(self.application, text))
    }

    /// Repeats the current version at its present scale, and makes the repetition current.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        if application.serves.is_some() {
            let command = restart_command(change.state, application);
            let reason = format!("`{}` is the managed server of a service: run `{command}`", application.name);
            return Err(RejectionCode::Invalid.with(reason));
        }
        check_idle(application)?;
        let Some(version) = application.current_version() else {
            return Err(RejectionCode::VersionState.with(format!(
                "application `{}` has no current release to restart: promote one, or deploy",
                application.name
            )));
        };

        let version = Version { change: None, auto_rollback_reason: None, ..version.clone() };
        redeploy(change, self.application, &version, JobKind::Promote, &switching_steps())
    }
}

/// Adds a version that repeats another with the changes in `version`, and begins a job that starts it.
pub(crate) fn redeploy(
    change: &mut Transition<'_>,
    id: ApplicationId,
    version: &Version,
    kind: JobKind,
    steps: &[StepName],
) -> Result<Outcome, Rejection> {
    let application = change.state.find_application(id)?;
    check_idle(application)?;
    application.check_scrubbed()?;
    check_version_limit(application)?;
    let spec = policy::with_workspace(change.state, application, &version.spec);
    let needs_builder = steps.iter().any(|step| matches!(step, StepName::Prepare | StepName::Release));
    if needs_builder || !change.state.supports(Feature::RestartsWithoutBuilder) {
        check_offered(change.state, &spec)?;
    } else {
        check_runnable(change.state, &spec)?;
    }
    check_instances(change.state, wanted_instances(version))?;
    releases::check_crons(change.state, Some(application), crons_of(&version.spec))?;

    let (mut application, mut version) = copy_version(change, application, version);
    bind_added_directories(change.state, &mut application, &mut version)?;
    let claimed = check_claims(change.state, &application, &version)?;
    let target = add_version(change, application, version, claimed);
    Ok(begin_job(change, kind, target, steps))
}

fn copy_version(change: &Transition<'_>, application: &Application, version: &Version) -> (Application, Version) {
    let mut application = application.clone();
    application.last_version = application.last_version.saturating_add(1);

    let version = Version {
        id: VersionId(change.state.counters.version.saturating_add(1)),
        number: VersionNumber(application.last_version),
        repeats: version.repeats.or(Some(version.number)),
        former_hostname: None,
        primary_domains: application.primary_domains(),
        changed_variables: BTreeMap::new(),
        spec: policy::with_workspace(change.state, &application, &version.spec),
        state: VersionState::Prepared,
        created: change.now(),
        deployed_by: change.author.clone(),
        goal: VersionGoal::Absent,
        instances: BTreeSet::new(),
        workspace_secrets: policy::secrets_from_workspace(change.state, &application, &version.spec),
        untouched: BTreeSet::new(),
        adopted: BTreeMap::new(),
        stable_types: BTreeSet::new(),
        held_rollback_reason: None,
        crash_output: None,
        is_untried: change.state.follows(ReplayRule::AutomaticRollbacks),
        ..version.clone()
    };

    (application, version)
}
