//! The tags, variables and policy of a workspace, and their effect on its applications.
//!
//! They become part of each new release. So they never change a running process, and a rollback restores the old
//! values.

use std::collections::BTreeMap;

use common::api::workspaces::WorkspaceChange;
use common::application::{SLEEP_MIN, VersionSpec};
use common::credentials::default_variables;
use common::credentials::references::{has_reference, reveals_secret};
use common::id::{ApplicationId, WorkspaceId, WorkspaceStub};
use common::protocol::Feature;
use common::secret::is_secret_name;
use common::settings::{SETTINGS_MAX, Settings, VALUES_MAX_BYTES, VariableName};
use common::workspace::{EXPIRY_MIN, PREVIEW_OF, Workspace};
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::scopes::workspace_scope;
use crate::lookups::{previews, service_kinds};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::settings::{Sealed, Value, check_settings};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::check_tags;
use crate::transition::Transition;
use crate::workspaces::lifecycle::find_workspace;

/// Changes the tags, variables or policy of a workspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeWorkspace {
    /// The workspace.
    pub workspace: WorkspaceStub,
    /// The change, with sealed secrets.
    pub change: WorkspaceChange,
}

impl LogCommand for ChangeWorkspace {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let WorkspaceChange { tags, variables, policy, secrets } = &self.change;
        let tags = tags.keys().map(|name| format!("the tag `{name}`"));
        let variables = variables.keys().chain(secrets.keys()).map(|name| format!("`{name}`"));
        let policy = policy.is_some().then(|| "the policy".to_owned());
        let changed: Vec<String> = tags.chain(variables).chain(policy).collect();

        let text = format!("changed {}", changed.join(", "));
        Some(AuditMessage::new(workspace_scope(state, &self.workspace)?, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let before = find_workspace(change.state, &self.workspace)?;
        let mut workspace = before.clone();
        apply_entry_changes(&mut workspace.tags, &self.change.tags);
        apply_entry_changes(&mut workspace.variables, &self.change.variables);
        workspace.policy = self.change.policy.clone().unwrap_or(workspace.policy);
        let secrets = self.secrets_after(change.state, &mut workspace)?;

        check(&workspace, change.state)?;
        if self.change.tags.contains_key(PREVIEW_OF) {
            let reason =
                format!("the tag `{PREVIEW_OF}` marks workspaces that the cluster deletes, and cannot be changed");
            return Err(RejectionCode::Invalid.with(reason));
        }

        if workspace.policy.expiry != before.policy.expiry {
            withdraw_expiries(change, workspace.id);
        }
        change.state.workspace_secrets.insert(workspace.id, secrets);
        change.state.workspace_secrets.retain(|_, secrets| !secrets.is_empty());
        change.state.workspaces.insert(workspace.id, workspace);
        Ok(Outcome::Done)
    }
}

impl ChangeWorkspace {
    /// Returns the secrets after the change, and records their names in `workspace`. A secret replaces the variable of
    /// the same name, and a variable replaces the secret.
    fn secrets_after(
        &self,
        state: &State,
        workspace: &mut Workspace,
    ) -> Result<BTreeMap<VariableName, Sealed>, Rejection> {
        let WorkspaceChange { variables, secrets, .. } = &self.change;
        let revealing = variables
            .iter()
            .find(|(name, value)| value.as_ref().is_some_and(|value| reveals_secret(name.as_str(), value)));
        if state.follows(ReplayRule::WorkspaceSecrets)
            && !state.supports(Feature::RecognizedSecrets)
            && let Some((name, _)) = revealing
        {
            return Err(RejectionCode::Invalid.with(visible_secret(name)));
        }

        let mut sealed_secrets = state.workspace_secrets.get(&workspace.id).cloned().unwrap_or_default();
        sealed_secrets.retain(|name, _| !variables.contains_key(name) && !secrets.contains_key(name));
        for (name, value) in secrets {
            if let Some(value) = value {
                sealed_secrets.insert(name.clone(), Sealed(value.reveal().to_owned()));
            }
        }
        check_settings(&Settings {
            all: sealed_secrets.iter().map(|(name, sealed)| (name.clone(), Value::Secret(sealed.clone()))).collect(),
            types: BTreeMap::new(),
        })?;

        workspace.variables.retain(|name, _| !sealed_secrets.contains_key(name));
        workspace.secrets = sealed_secrets.keys().cloned().collect();
        Ok(sealed_secrets)
    }
}

fn visible_secret(name: &VariableName) -> String {
    format!(
        "`{name}` seems to be a secret, but all viewers of a workspace see its variables: \
         set it with `pm workspace set --secret`, or with `pm env set`"
    )
}

fn apply_entry_changes<K: Clone + Ord, V: Clone>(entries: &mut BTreeMap<K, V>, changes: &BTreeMap<K, Option<V>>) {
    for (key, value) in changes {
        match value {
            Some(value) => entries.insert(key.clone(), value.clone()),
            None => entries.remove(key),
        };
    }
}

fn check(Workspace { tags, variables, policy, .. }: &Workspace, state: &State) -> Result<(), Rejection> {
    check_tags("a workspace", tags)?;
    check_tags("the nodes of a workspace", &policy.node_tags)?;

    let bytes = variables.values().map(String::len).fold(0, usize::saturating_add);
    // With this feature, the pacemaker that proposes the command has already sealed the secrets.
    let refuses_secrets = !state.supports(Feature::RecognizedSecrets);
    let secret_variable = variables.iter().find(|(name, value)| {
        let is_reference = ReplayRule::WorkspaceSecrets.applies_in(state.protocol) && has_reference(value);
        refuses_secrets && is_secret_name(name.as_str()) && !is_reference
    });

    let reason = if let Some((name, _)) = secret_variable {
        visible_secret(name)
    } else if variables.len() > SETTINGS_MAX || bytes > VALUES_MAX_BYTES {
        format!("a workspace can have at most {SETTINGS_MAX} variables, with {VALUES_MAX_BYTES} bytes")
    } else if variables.values().any(|value| value.contains('\0')) {
        "a variable cannot contain a null character".to_owned()
    } else if policy.sleep.is_some_and(|sleep| sleep < SLEEP_MIN) {
        format!("instances cannot sleep sooner than after {SLEEP_MIN}")
    } else if policy.expiry.is_some_and(|expiry| expiry < EXPIRY_MIN) {
        "applications cannot expire sooner than after a day; a month is `30d`".to_owned()
    } else {
        return Ok(());
    };
    Err(RejectionCode::Invalid.with(reason))
}

/// A version with what its workspace adds, and with the placement that an air gap requires.
pub fn with_workspace(state: &State, application: &Application, spec: &VersionSpec) -> Box<VersionSpec> {
    let mut spec = Box::new(spec.clone());
    for instance_type in &mut spec.instance_types {
        instance_type.placement.needs_air_gap = application.is_air_gapped;
    }

    let Some(Workspace { policy, .. }) = previews::home_workspace(state, application) else {
        return spec;
    };
    let variables = state.workspaces.get(&previews::variables_workspace(state, application));

    // A variable of the manifest would keep a service from setting any of its own.
    let kinds: Vec<_> = spec
        .services
        .iter()
        .map(|service| service_kinds::kind_of(state, application.id, service).unwrap_or_else(|| service.plugin.clone()))
        .collect();
    let service_variables: Vec<&str> = kinds.iter().flat_map(|kind| default_variables(kind.as_str())).collect();
    let inherited_variables = || {
        variables
            .into_iter()
            .flat_map(|workspace| &workspace.variables)
            .filter(|(name, _)| application.serves.is_none() && !service_variables.contains(&name.as_str()))
            .map(|(name, value)| (name.to_string(), value.clone()))
    };

    if let Some(prepare) = &mut spec.prepare {
        prepare.env.extend(inherited_variables());
    }
    if let Some(release_command) = &mut spec.release {
        release_command.env.extend(inherited_variables());
    }
    for instance_type in &mut spec.instance_types {
        instance_type.env.extend(inherited_variables());
        // An application must stay with its files.
        if application.data_node.is_none() || !application.may_have_written() {
            instance_type.placement.tags.extend(policy.node_tags.clone());
        }
        // A rehearsal measures the response times of its copy, so the copy stays awake.
        let gets_requests = instance_type.is_public() || instance_type.static_files.is_some();
        if gets_requests && application.copy_of.is_none() {
            instance_type.sleep = instance_type.sleep.into_iter().chain(policy.sleep).min();
        }
    }

    spec
}

/// The secrets that a new version gets from its workspace. As with variables, what services set takes precedence.
pub fn secrets_from_workspace(
    state: &State,
    application: &Application,
    spec: &VersionSpec,
) -> BTreeMap<VariableName, Sealed> {
    if application.serves.is_some() {
        return BTreeMap::new();
    }

    let mut secrets =
        state.workspace_secrets.get(&previews::variables_workspace(state, application)).cloned().unwrap_or_default();
    for service in &spec.services {
        let kind = service_kinds::kind_of(state, application.id, service).unwrap_or_else(|| service.plugin.clone());
        secrets.retain(|name, _| {
            !service.env.contains_key(name.as_str())
                && default_variables(kind.as_str()).all(|variable| variable != name.as_str())
        });
    }
    secrets
}

/// Refuses a domain in a workspace that allows none.
pub(crate) fn check_domains_allowed(state: &State, application: &Application) -> Result<(), Rejection> {
    if let Some(workspace) = state.workspaces.get(&application.workspace)
        && workspace.policy.forbids_domains
    {
        let reason = format!(
            "workspace `{}` allows no custom domains: `pm app publish {} --to WORKSPACE --with-data` takes the \
             application to another one",
            workspace.stub,
            state.application_argument(application.id)
        );
        return Err(RejectionCode::Invalid.with(reason));
    }
    Ok(())
}

/// Withdraws the announcements in a workspace, whose policy has changed.
fn withdraw_expiries(change: &mut Transition<'_>, workspace: WorkspaceId) {
    let announced: Vec<ApplicationId> = change
        .state
        .applications
        .values()
        .filter(|application| application.workspace == workspace && application.expires.is_some())
        .map(|application| application.id)
        .collect();

    for id in announced {
        if let Some(application) = change.application(id) {
            application.expires = None;
        }
    }
}
