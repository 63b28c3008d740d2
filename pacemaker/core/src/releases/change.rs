//! Changing settings: this creates a release, or prepares the first deployment.

use std::collections::BTreeMap;

use common::id::{ApplicationId, ApplicationName, InstanceTypeName, WorkspaceStub};
use common::job::JobKind;
use common::protocol::Feature;
use common::settings::{SETTINGS_MAX, Settings, VariableName};
use serde::{Deserialize, Serialize};

use super::required::missing_settings;
use crate::applications::check_idle;
use crate::jobs::{switching_steps, with_release};
use crate::limits::APPLICATIONS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::settings::{Value, check_settings, setting_key};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The new values by name. None unsets a variable.
pub type SettingChanges = BTreeMap<VariableName, Option<Value>>;

/// Changes settings, all of them in one release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSettings {
    /// The workspace.
    pub workspace: WorkspaceStub,
    /// The application, which need not exist yet.
    pub application: ApplicationName,
    /// The new values for each instance type, or for all of them.
    pub changes: Vec<(Option<InstanceTypeName>, SettingChanges)>,
}

impl LogCommand for ChangeSettings {
    const NEEDS: Option<Feature> = Some(Feature::Settings);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        AuditMessage::named(state, &self.workspace, &self.application, self.describe())
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let workspace = state.find_workspace(&self.workspace)?.id;
        let known = state.application_by_name(workspace, &self.application);
        let mut settings = known.map_or_else(Settings::default, |known| known.settings().clone());
        self.apply_to(&mut settings);
        check_settings(&settings)?;
        let Some(application) = known else {
            if state.applications.len() >= APPLICATIONS_MAX {
                return Err(RejectionCode::LimitExceeded
                    .with(format!("the cluster has {APPLICATIONS_MAX} applications, which is the limit")));
            }
            let mut application = Application::new(&state.counters, workspace, self.application.clone());
            application.settings = settings;
            if !application.settings.is_empty() {
                change.add_application(application);
            }
            return Ok(Outcome::Done);
        };
        let id = application.id;
        // Only compose projects have imports. Those of an older `pm` have no record.
        let is_tracked = state.supports(Feature::Deployments)
            && application
                .current_or_newest()
                .is_some_and(|version| !version.imported.is_empty() || version.spec.images().next().is_some());
        if settings == *application.settings() {
            let latest = application.current_or_newest().map(|version| version.number);
            if is_tracked && let Some(version) = latest.and_then(|number| change.version(id, number)) {
                self.take_over(version);
            }
            return Ok(Outcome::Done);
        }
        let Some(version) = application.current_version() else {
            // The first version to become current will have them.
            check_idle(application)?;
            let is_bare = application.is_blank() && application.repository.is_none();
            if is_bare && settings.is_empty() {
                change.remove_application_record(id);
            } else if let Some(application) = change.application(id) {
                for version in application.versions.values_mut() {
                    version.settings = settings.clone();
                    if is_tracked {
                        self.take_over(version);
                    }
                }
                application.settings = settings;
            }
            return Ok(Outcome::Done);
        };
        self.check_release(state, version, &settings)?;
        let mut version =
            Version { settings, is_released: false, change: Some(self.describe()), retreat: None, ..version.clone() };
        if is_tracked {
            self.take_over(&mut version);
        }
        let steps = with_release(&version, &switching_steps());
        let outcome = change.redeploy(id, &version, JobKind::Promote, &steps)?;
        self.record_names(change, &outcome);
        Ok(outcome)
    }
}

/// Refuses to take the value from a setting that a version requires.
fn check_still_set(version: &Version, settings: &Settings<Value>) -> Result<(), Rejection> {
    let is_shared = |name: &str| version.workspace_secrets.keys().any(|one| one.as_str() == name);
    let [before, after] = [&version.settings, settings].map(|one| missing_settings(&version.spec, one, &is_shared));
    after
        .difference(&before)
        .next()
        .map_or(Ok(()), |name| Err(RejectionCode::Invalid.with(format!("the application requires a value for {name}"))))
}

impl ChangeSettings {
    /// Refuses new `settings` that do not fit a release.
    pub(crate) fn check_release(
        &self,
        state: &State,
        version: &Version,
        settings: &Settings<Value>,
    ) -> Result<(), Rejection> {
        self.check_types(version)?;
        if state.supports(Feature::RequiredSettings) {
            check_still_set(version, settings)?;
        }
        Ok(())
    }

    /// Stores the names of the variables with the release that changes them.
    fn record_names(&self, change: &mut Transition<'_>, outcome: &Outcome) {
        if let Outcome::Job { application, version, .. } = *outcome
            && change.state.supports(Feature::TypedChanges)
            && let Some(version) = change.version(application, version)
        {
            let all = self.changes.iter().flat_map(|(_, changes)| changes);
            version.changed_variables = all.map(|(name, value)| (name.clone(), value.is_some())).collect();
        }
    }

    /// Keeps later deployments from importing these settings again.
    fn take_over(&self, version: &mut Version) {
        for (of, changes) in &self.changes {
            for name in changes.keys() {
                let key = setting_key(of.as_ref(), name);
                if version.imported.len() < SETTINGS_MAX || version.imported.contains_key(&key) {
                    version.imported.insert(key, None);
                }
            }
        }
    }

    /// Refuses settings that no process would see.
    fn check_types(&self, version: &Version) -> Result<(), Rejection> {
        for (instance_type, changes) in &self.changes {
            let sets = changes.values().any(Option::is_some);
            let missing = instance_type.as_ref();
            let missing = missing.filter(|name| sets && version.instance_type(name).is_none());
            if let Some(name) = missing {
                let known = version.quantities.keys().map(InstanceTypeName::as_str);
                let known: Vec<&str> = known.collect();
                return Err(RejectionCode::InstanceTypeNotFound
                    .with(format!("there is no instance type `{name}`; the application has {}", known.join(", "))));
            }
        }
        Ok(())
    }

    pub(crate) fn apply_to(&self, settings: &mut Settings<Value>) {
        for (instance_type, changes) in &self.changes {
            let target = match instance_type {
                None => &mut settings.all,
                Some(name) => settings.types.entry(name.clone()).or_default(),
            };
            for (name, value) in changes {
                match value {
                    Some(value) => target.insert(name.clone(), value.clone()),
                    None => target.remove(name),
                };
            }
        }
        settings.types.retain(|_, target| !target.is_empty());
    }

    /// Describes the changes without their values: "set `A`, `B`; unset `C`".
    fn describe(&self) -> String {
        let names = |is_set: bool| {
            let each = self.changes.iter().flat_map(|(instance_type, changes)| {
                let wanted = changes.iter().filter(move |(_, value)| value.is_some() == is_set);
                wanted.map(move |(name, _)| match instance_type {
                    Some(instance_type) => format!("`{name}` of `{instance_type}`"),
                    None => format!("`{name}`"),
                })
            });
            each.collect::<Vec<String>>().join(", ")
        };
        let parts = [("set", names(true)), ("unset", names(false))];
        let parts = parts.iter().filter(|(_, names)| !names.is_empty());
        let text: Vec<String> = parts.map(|(what, names)| format!("{what} {names}")).collect();
        truncate_message(&text.join("; "))
    }
}

impl Application {
    /// The settings of the current version, or those for the first one.
    pub fn settings(&self) -> &Settings<Value> {
        self.current_version().map_or(&self.settings, |version| &version.settings)
    }
}

impl State {
    /// The command that gives an application of the same name in another workspace the settings that it lacks; none if
    /// it has them all.
    pub fn settings_to_copy(&self, source: ApplicationId, workspace: &WorkspaceStub) -> Option<ChangeSettings> {
        let source = self.applications.get(&source)?;
        let existing = self.deployed_to(workspace, &source.name).map(Application::settings);
        let mut changes: BTreeMap<Option<InstanceTypeName>, SettingChanges> = BTreeMap::new();
        for (instance_type, name, value) in source.settings().iter() {
            if !existing.is_some_and(|existing| existing.iter().any(|(_, known, _)| known == name)) {
                changes.entry(instance_type.cloned()).or_default().insert(name.clone(), Some(value.clone()));
            }
        }
        (!changes.is_empty()).then(|| ChangeSettings {
            workspace: workspace.clone(),
            application: source.name.clone(),
            changes: changes.into_iter().collect(),
        })
    }
}

impl Transition<'_> {
    /// Adds an application without any version to the state.
    pub(crate) fn add_application(&mut self, application: Application) {
        let id = application.id;
        let counters = &mut self.state.counters;
        counters.application = counters.application.max(id.0);
        self.state.applications.insert(id, application);
        self.application(id);
    }
}
