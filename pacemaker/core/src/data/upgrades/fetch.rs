//! The steps with which an upgrade gives a managed server a toolchain.

use common::application::VersionSpec;
use common::application::image::Capability;
use common::id::ApplicationId;
use common::job::JobState;
use common::toolchain::tools::FIRST_COMPLETE_VERSION;

use super::UpgradeOutcome;
use crate::nodes::check_offered;
use crate::records::applications::Application;
use crate::records::outcome::{Rejection, RejectionCode, stale};
use crate::records::services::ServiceReference;
use crate::records::upgrades::{MajorVersions, Upgrade, UpgradeStep};
use crate::services::servers::ServerState;
use crate::state::State;
use crate::transition::Transition;

impl State {
    /// A managed server, and the spec of its next release: with the toolchain of `major`, or else its present programs.
    fn upgraded_spec(
        &self,
        serves: &ServiceReference,
        major: Option<u32>,
    ) -> Result<(&Application, VersionSpec), Rejection> {
        let owner = self.find_application(serves.application)?;
        let server = self.server_of(owner.id, &serves.service).ok_or_else(|| stale("the service is gone"))?;
        let Some(major) = major else {
            let current = server.current_version().ok_or_else(|| stale("the server has never run"))?;
            return Ok((server, (*current.spec).clone()));
        };

        let oldest = match (server.live_toolchain(), server.server_major) {
            (Some(_), Some(present)) => present,
            _ => FIRST_COMPLETE_VERSION,
        };
        if major < oldest {
            let reason = format!("`{}` can only get PostgreSQL {oldest} or later", serves.service);
            return Err(RejectionCode::Invalid.with(reason));
        }
        if !self.has_toolchains() {
            let reason =
                format!("no node can fetch PostgreSQL {major}: a node needs {}", Capability::Toolchains.needs());
            return Err(RejectionCode::NotOffered.with(reason));
        }

        // A database keeps the extensions of earlier releases, and the newest may name one that the server still lacks.
        let extensions: Vec<String> = owner
            .versions
            .values()
            .flat_map(|version| &version.spec.services)
            .chain(&owner.services)
            .filter(|service| service.name == serves.service)
            .flat_map(|service| service.extensions.clone())
            .collect();
        let spec = server.spec_with(&extensions, major)?;
        check_offered(self, &spec)?;
        Ok((server, spec))
    }

    /// The outcome of the step `Fetch`, once the server's job has ended.
    pub fn outcome_of_fetch(&self, server: ApplicationId) -> Option<UpgradeOutcome> {
        if self.applications.get(&server)?.job.is_some() {
            return None;
        }

        let job = self.jobs(Some(server), None, 1).pop()?;
        Some(match (job.state, &job.failure) {
            (JobState::Succeeded, _) => UpgradeOutcome::Done,
            (_, Some(failure)) => UpgradeOutcome::Failed(failure.message.clone()),
            (_, None) => UpgradeOutcome::Failed(format!("job {} was aborted", job.id)),
        })
    }
}

impl Transition<'_> {
    /// Begins with a backup. A server whose programs are gone cannot make one, so it fetches them immediately.
    pub(super) fn prepare_fetch(
        &mut self,
        serves: &ServiceReference,
        major: u32,
        upgrade: &mut Upgrade,
    ) -> Result<(), Rejection> {
        let (server, _) = self.state.upgraded_spec(serves, Some(major))?;
        let has_failure = |version| self.state.instances_of(version).any(|instance| instance.seen.failure.is_some());
        let cannot_start = server.versions.values().any(has_failure);

        match self.state.server_state(serves.application, &serves.service) {
            ServerState::Waiting(_) | ServerState::Failed(_) if cannot_start => self.fetch(serves, upgrade),
            ServerState::Waiting(reason) | ServerState::Failed(reason) => {
                Err(RejectionCode::Busy.with(format!("could not make a backup first: {reason}")))
            }
            ServerState::Running { .. } | ServerState::Absent => {
                self.back_up_first(serves, upgrade).map_err(|reason| RejectionCode::Busy.with(reason))
            }
        }
    }

    /// Deploys the release with the toolchain. A server without a standby starts again, and uses the toolchain if the
    /// major version is that of its data.
    pub(crate) fn fetch(&mut self, serves: &ServiceReference, upgrade: &mut Upgrade) -> Result<(), Rejection> {
        let (server, spec) = self.state.upgraded_spec(serves, upgrade.fetches)?;
        self.deploy_server(server.clone(), spec)?;
        upgrade.step = UpgradeStep::Fetch;
        Ok(())
    }

    /// Records the major version of the live data, and returns the next step.
    pub(super) fn after_check(&mut self, server: ApplicationId, versions: MajorVersions) -> UpgradeStep {
        if let Some(server) = self.application(server) {
            server.server_major = Some(versions.from);
        }
        if versions.from == versions.to { UpgradeStep::Start } else { UpgradeStep::Switch }
    }
}
