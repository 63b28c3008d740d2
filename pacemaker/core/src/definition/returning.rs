//! The definition that an application gets back from a point, and the effects of a return that no definition shows.

use common::api::VersionState;
use common::api::comparison::Risk;
use common::api::definitions::Stopped;
use common::api::protection::ReturnPoint;
use common::id::ApplicationId;
use common::job::{JobKind, StepName};

use super::compare::Effect;
use super::risks::revived_secret;
use super::write::settings_of;
use super::{is_secret, variables_of};
use crate::applications::scale::Scale;
use crate::cluster::VersionPlacement;
use crate::command::ReturnToPoint;
use crate::jobs::switching_steps;
use crate::log_command::LogCommand as _;
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::definitions::{Code, Definition};
use crate::records::outcome::{Outcome, Rejection};
use crate::records::services::Lenders;
use crate::state::State;
use crate::transition::Transition;

impl State {
    /// The definition of a point, without the domains that other applications have by now.
    pub(crate) fn definition_at(&self, application: &Application, point: &ReturnPoint) -> Definition {
        let present = self.definition_of(application);
        let Some(recorded) = application.definition_of_point(point) else {
            // A point of protocol version 5 only names a release.
            return match point.release.and_then(|number| application.versions.get(&number)) {
                Some(release) => present.rolled_back(release),
                None => present,
            };
        };

        let mut wanted = recorded.clone();
        wanted.domains.retain(|name, _| self.claims.get(name.as_str()).is_none_or(|owner| *owner == application.id));
        // The copy of its data has ended by now.
        wanted.stopped.take_if(|stopped| *stopped >= Stopped::Publishing);

        // Code that has been deployed cannot be taken away again.
        match application.current_version() {
            Some(release) if wanted.code.is_none() => wanted.rolled_back(release),
            _ => wanted,
        }
    }

    /// The release that runs a definition; none if the current release does. It gets nothing from today's workspace.
    pub(crate) fn release_for(
        &self,
        application: &Application,
        wanted: &Definition,
    ) -> Result<Option<Version>, Rejection> {
        let (Some(code), Some(current)) = (wanted.code.clone(), application.current_version()) else {
            return Ok(None);
        };

        let Code { manifest, source, package, revision, has_sandbox, spec, workspace_secrets } = code;
        let repeated =
            application.versions.values().rfind(|version| version.package == package && version.manifest == manifest);
        let mut version = Version {
            repeats: repeated.map(|version| version.repeats.unwrap_or(version.number)),
            credentials: if current.spec.services == spec.services { current.credentials.clone() } else { None },
            settings: settings_of(&wanted.variables)?,
            overrides: wanted.overrides.clone(),
            quantities: wanted.quantities.clone(),
            // As in a rollback, older migrations must not run on newer data.
            is_released: true,
            auto_rollback_reason: None,
            manifest,
            source,
            package,
            revision,
            has_sandbox,
            spec,
            workspace_secrets,
            ..repeated.unwrap_or(current).clone()
        };

        let node = application.data_node.and_then(|node| self.nodes.get(&node));
        let pinned = application.current_types().find_map(|spec| spec.placement.node.as_deref());
        version.pin_to_data_node(node.map(|node| node.node.description.key.as_str()).or(pinned));

        let is_current = version.code() == current.code()
            && version.settings == current.settings
            && version.overrides == current.overrides;
        Ok((!is_current).then_some(version))
    }

    /// Completes `wanted` with the state that a return ends in, and describes the other effects of the return.
    pub(super) fn return_effects(
        &self,
        application: &Application,
        command: ReturnToPoint,
        running: &Definition,
        wanted: &mut Definition,
    ) -> Vec<Effect> {
        let Some(point) = application.point(command.point) else {
            return Vec::new();
        };

        let recorded = application.definition_of_point(point);
        wanted.stopped =
            if recorded.is_some() { self.definition_at(application, point).stopped } else { running.stopped };

        let mut effects = Vec::new();
        let mut note = |text: String| effects.push(Effect::note(text, None));
        if !command.keeps_data {
            point.describe_rewind().into_iter().for_each(&mut note);
        }
        if !point.has_definition && point.release.is_some_and(|number| !application.versions.contains_key(&number)) {
            note("the release of this point is no longer kept, so the current one stays".to_owned());
        }
        let recorded_domains = recorded.iter().flat_map(|recorded| recorded.domains.keys());
        for name in recorded_domains.filter(|name| !wanted.domains.contains_key(*name)) {
            note(format!("the domain `{name}` does not come back, because another application has it"));
        }
        if wanted.repository.is_some() && wanted.repository != running.repository {
            note("the repository's webhook does not come back: run `pm repository connect` again".to_owned());
        }
        if let Some(code) = &wanted.code {
            let present_secrets = self.secrets_from_workspace(application, &code.spec);
            for (name, _) in
                code.workspace_secrets.iter().filter(|(name, value)| present_secrets.get(*name) != Some(*value))
            {
                note(format!("the workspace's secret `{name}` has its earlier value only until the next release"));
            }
        }

        effects.extend(revived_secrets(application, wanted));
        effects
    }
}

/// The warnings about secrets that get an earlier value again.
fn revived_secrets(application: &Application, wanted: &Definition) -> Vec<Effect> {
    let current = application.current_version().map(|version| variables_of(&version.settings));
    let revived = wanted.variables.iter().filter(|(key, value)| {
        is_secret(key, value) && current.as_ref().is_some_and(|current| current.get(*key) != Some(*value))
    });
    let mut effects = Vec::from_iter(revived.map(|(key, _)| revived_secret(key, "")));

    let current_secrets = application.current_version().map(|version| &version.workspace_secrets);
    let workspace_secrets = wanted.code.iter().flat_map(|code| &code.workspace_secrets);
    let revived = workspace_secrets.filter(|(name, value)| {
        current_secrets.is_some_and(|current_secrets| current_secrets.get(*name) != Some(*value))
    });
    effects.extend(revived.map(|(name, _)| revived_secret(name.as_str(), "")));
    effects
}

/// The warning if a protected application loses a channel, on which its approvals are announced.
pub(super) fn silenced_channels(running: &Definition, wanted: &Definition) -> Vec<Effect> {
    let removed = running.channels.iter().filter(|channel| !wanted.channels.contains(channel));
    let texts = removed.map(|channel| format!("approvals are no longer announced to {}", channel.receiver));
    texts.map(|text| Effect::note(text, Some(Risk::OpensAccess))).collect()
}

impl Transition<'_> {
    /// Gives an idle application a definition that it has had before, with a release if its processes change.
    /// `lenders` has the attached services whose origin changes.
    pub(crate) fn reinstate(
        &mut self,
        id: ApplicationId,
        wanted: &Definition,
        lenders: &Lenders,
        summary: String,
    ) -> Result<(), Rejection> {
        let application = self.state.find_application(id)?;
        let before = self.state.definition_of(application);
        let defined = self.state.with_definition(application.clone(), wanted, self.author.as_deref())?;

        let mut release = self.state.release_for(application, wanted)?;
        if !lenders.is_empty() {
            let version = release.or_else(|| application.current_version().cloned());
            release = version.map(|version| Version { credentials: None, ..version });
        }

        if let Some(version) = release {
            application.check_names(&version.spec.services)?;
            self.state.check_quota(application, &version, VersionPlacement::Current)?;
            self.begin_release(id, Version { change: Some(summary), ..version })?;
        } else {
            Scale { application: id, quantities: wanted.quantities.clone() }.apply(self)?;
        }

        self.write_definition(defined, &before, wanted);
        if let Some(application) = self.application(id) {
            application.borrowed.extend(lenders.clone());
        }
        Ok(())
    }

    fn begin_release(&mut self, id: ApplicationId, wanted: Version) -> Result<(), Rejection> {
        let lacks_services = wanted.credentials.is_none() && !wanted.spec.services.is_empty();
        let services_step = lacks_services.then_some(StepName::Services);
        let steps: Vec<StepName> = services_step.into_iter().chain(switching_steps()).collect();

        if let Outcome::Job { version, .. } = self.redeploy(id, &wanted, JobKind::Rollback, &steps)?
            && let Some(version) = self.version(id, version)
        {
            version.spec = wanted.spec;
            version.workspace_secrets = wanted.workspace_secrets;
            version.repeats = wanted.repeats;
        }
        Ok(())
    }

    /// Stops the releases that run next to the current release, except the warm release. No definition has them.
    pub(crate) fn stop_other_releases(&mut self, id: ApplicationId) {
        self.end_canary(id);
        let Some(application) = self.application(id) else {
            return;
        };

        let needed = [application.current, application.warm.map(|warm| warm.version)];
        for version in application.versions.values_mut() {
            if version.state == VersionState::Running && !needed.contains(&Some(version.number)) {
                version.goal = VersionGoal::Registered;
                version.state = VersionState::Ready;
            }
        }
    }
}
