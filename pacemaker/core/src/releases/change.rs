//! Changing settings: this creates a release, or prepares the first deployment.

use std::collections::{BTreeMap, BTreeSet};

use common::id::{ApplicationId, ApplicationName, InstanceTypeName, WorkspaceId, WorkspaceStub};
use common::job::JobKind;
use common::settings::{SETTINGS_MAX, SettingRef, Settings, VariableName};
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_idle;
use crate::jobs::sequences::{switching_steps, with_release_commands};
use crate::limits::APPLICATIONS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::settings::{Value, check_settings, setting_key};
use crate::releases::required::missing_settings;
use crate::releases::restart;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;
use crate::workspaces::lifecycle::find_workspace;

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
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        AuditMessage::named(state, &self.workspace, &self.application, self.describe())
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let workspace = find_workspace(state, &self.workspace)?.id;
        let existing = state.application_by_name(workspace, &self.application);

        let mut settings =
            existing.map_or_else(Settings::default, |application| settings_of_application(application).clone());
        self.apply_to(&mut settings);
        check_settings(&settings)?;

        let Some(application) = existing else {
            return self.create_application(change, workspace, settings);
        };
        let id = application.id;
        // Only compose projects have imports. The imports of an older `pm` have no record.
        let may_have_imports = application
            .current_or_newest()
            .is_some_and(|version| !version.imported.is_empty() || version.spec.images().next().is_some());
        let tracks_imports = state.follows(ReplayRule::Deployments) && may_have_imports;

        if settings == *settings_of_application(application) {
            let latest = application.current_or_newest().map(|version| version.number);
            if tracks_imports && let Some(version) = latest.and_then(|number| change.version(id, number)) {
                self.exclude_from_imports(version);
            }
            return Ok(Outcome::Done);
        }

        let Some(version) = application.current_version() else {
            // The first version to become current will have the settings.
            check_idle(application)?;
            let is_bare = application.is_blank() && application.repository.is_none();
            if is_bare && settings.is_empty() {
                change.remove_application_record(id);
            } else if let Some(application) = change.application(id) {
                for version in application.versions.values_mut() {
                    version.settings = settings.clone();
                    if tracks_imports {
                        self.exclude_from_imports(version);
                    }
                }
                application.settings = settings;
            }
            return Ok(Outcome::Done);
        };

        self.check_release(state, version, &settings)?;
        let mut version = Version {
            settings,
            is_released: false,
            change: Some(self.describe()),
            auto_rollback_reason: None,
            ..version.clone()
        };
        if tracks_imports {
            self.exclude_from_imports(&mut version);
        }

        let steps = with_release_commands(&version, &switching_steps());
        let outcome = restart::redeploy(change, id, &version, JobKind::Promote, &steps)?;
        self.record_changed_variables(change, &outcome);
        Ok(outcome)
    }
}

/// Refuses a change that leaves a required setting of a version without its value.
fn check_still_set(version: &Version, settings: &Settings<Value>) -> Result<(), Rejection> {
    let is_workspace_secret = |name: &str| version.workspace_secrets.keys().any(|secret| secret.as_str() == name);
    let missing_before = missing_settings(&version.spec, &version.settings, &is_workspace_secret);
    let missing_after = missing_settings(&version.spec, settings, &is_workspace_secret);

    if let Some(name) = missing_after.difference(&missing_before).next() {
        return Err(RejectionCode::Invalid.with(format!("the application requires a value for {name}")));
    }
    Ok(())
}

impl ChangeSettings {
    /// Creates an application that has only settings, for its first deployment. Without settings, nothing is created.
    fn create_application(
        &self,
        change: &mut Transition<'_>,
        workspace: WorkspaceId,
        settings: Settings<Value>,
    ) -> Result<Outcome, Rejection> {
        if change.state.applications.len() >= APPLICATIONS_MAX {
            return Err(RejectionCode::LimitExceeded
                .with(format!("the cluster has {APPLICATIONS_MAX} applications, which is the limit")));
        }

        let mut application = Application::new(&change.state.counters, workspace, self.application.clone());
        application.settings = settings;
        if !application.settings.is_empty() {
            add_application(change, application);
        }
        Ok(Outcome::Done)
    }

    /// Refuses new `settings` that do not fit a release.
    pub fn check_release(&self, state: &State, version: &Version, settings: &Settings<Value>) -> Result<(), Rejection> {
        self.check_types(version)?;
        if state.follows(ReplayRule::RequiredSettings) {
            check_still_set(version, settings)?;
        }
        Ok(())
    }

    /// Stores the names of the variables with the release that changes them.
    fn record_changed_variables(&self, change: &mut Transition<'_>, outcome: &Outcome) {
        if let Outcome::Job { application, version, .. } = *outcome
            && change.state.follows(ReplayRule::TypedChanges)
            && let Some(version) = change.version(application, version)
        {
            version.changed_variables = self
                .changes
                .iter()
                .flat_map(|(_, changes)| changes)
                .map(|(name, value)| (name.clone(), value.is_some()))
                .collect();
        }
    }

    /// Keeps later deployments from importing these settings again.
    fn exclude_from_imports(&self, version: &mut Version) {
        for (instance_type, changes) in &self.changes {
            for name in changes.keys() {
                let key = setting_key(instance_type.as_ref(), name);
                if version.imported.len() < SETTINGS_MAX || version.imported.contains_key(&key) {
                    version.imported.insert(key, None);
                }
            }
        }
    }

    /// Refuses settings that no process would see.
    fn check_types(&self, version: &Version) -> Result<(), Rejection> {
        for (instance_type, changes) in &self.changes {
            let sets_value = changes.values().any(Option::is_some);
            if let Some(name) = instance_type
                && sets_value
                && version.instance_type(name).is_none()
            {
                let types: Vec<&str> = version.quantities.keys().map(InstanceTypeName::as_str).collect();
                return Err(RejectionCode::InstanceTypeNotFound
                    .with(format!("there is no instance type `{name}`; the application has {}", types.join(", "))));
            }
        }
        Ok(())
    }

    /// Sets and unsets the changed variables in `settings`.
    pub fn apply_to(&self, settings: &mut Settings<Value>) {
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
        let mut set_names = Vec::new();
        let mut unset_names = Vec::new();
        for (instance_type, changes) in &self.changes {
            for (name, value) in changes {
                let quoted_name = match instance_type {
                    Some(instance_type) => format!("`{name}` of `{instance_type}`"),
                    None => format!("`{name}`"),
                };
                if value.is_some() {
                    set_names.push(quoted_name);
                } else {
                    unset_names.push(quoted_name);
                }
            }
        }

        let parts: Vec<String> = [("set", set_names), ("unset", unset_names)]
            .iter()
            .filter(|(_, names)| !names.is_empty())
            .map(|(verb, names)| format!("{verb} {}", names.join(", ")))
            .collect();
        truncate_message(&parts.join("; "))
    }
}

/// The settings of the current version, or else the settings for the first version.
pub fn settings_of_application(application: &Application) -> &Settings<Value> {
    application.current_version().map_or(&application.settings, |version| &version.settings)
}

/// The command that copies an application's settings to the application of the same name in another workspace, as
/// far as that application lacks them. None if it lacks no setting.
pub fn settings_to_copy(state: &State, source: ApplicationId, workspace: &WorkspaceStub) -> Option<ChangeSettings> {
    let source = state.applications.get(&source)?;
    let target = state.deployed_to(workspace, &source.name);
    let target_names: BTreeSet<&VariableName> = target
        .into_iter()
        .flat_map(|target| settings_of_application(target).iter())
        .map(|setting| setting.name)
        .collect();

    let mut changes: BTreeMap<Option<InstanceTypeName>, SettingChanges> = BTreeMap::new();
    for SettingRef { instance_type, name, value } in settings_of_application(source).iter() {
        if !target_names.contains(name) {
            changes.entry(instance_type.cloned()).or_default().insert(name.clone(), Some(value.clone()));
        }
    }

    (!changes.is_empty()).then(|| ChangeSettings {
        workspace: workspace.clone(),
        application: source.name.clone(),
        changes: changes.into_iter().collect(),
    })
}

/// Adds an application without any version to the state.
pub(crate) fn add_application(change: &mut Transition<'_>, application: Application) {
    let id = application.id;
    let counters = &mut change.state.counters;
    counters.application = counters.application.max(id.0);
    change.state.applications.insert(id, application);
    change.touch_application(id);
}
