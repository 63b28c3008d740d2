//! The settings of applications: variables that users set by command.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::jobs::JobStarted;
use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, ApplicationName, InstanceTypeName, ServiceName, VersionNumber, WorkspaceStub};
use crate::rights::UserRole;
use crate::secret::Secret;
use crate::settings::VariableName;

/// List the settings of an application.
pub const LIST: Endpoint<ApplicationId, SettingFilter, (), Json<Vec<SettingView>>> = Endpoint::get(
    "/v1/applications/{application}/settings",
    "list the settings",
    "List the settings of an application; secrets without their values",
)
.role(UserRole::Developer)
.linearizable();

/// List the variables that the manifest sets.
pub const LIST_MANIFEST: Endpoint<ApplicationId, NoQuery, (), Json<Vec<SettingView>>> = Endpoint::get(
    "/v1/applications/{application}/manifest-variables",
    "list the manifest's variables",
    "List the variables of the current manifest; those named like secrets without their values",
)
.role(UserRole::Developer)
.linearizable();

/// Change settings. A running application gets a new release of the current version, which restarts it.
pub const CHANGE: Endpoint<(), NoQuery, Json<ChangeSettings>, Json<SettingsChanged>> = Endpoint::post(
    "/v1/settings",
    "change the settings",
    "Change the settings of an application, which need not exist yet",
)
.role(UserRole::Developer)
.in_any_scope()
.with_dry_run();

/// Read one variable, even a secret.
pub const REVEAL: Endpoint<ApplicationId, NoQuery, Json<RevealRequest>, Json<RevealedVariable>> = Endpoint::post(
    "/v1/applications/{application}/revealed-variables",
    "read the variable",
    "Read the value of one variable, even a secret; the audit log records this",
)
.role(UserRole::Developer);

/// Read the credentials of a service, as its application has them.
pub const REVEAL_CREDENTIALS: Endpoint<(ApplicationId, ServiceName), NoQuery, (), Json<Credentials>> = Endpoint::post(
    "/v1/applications/{application}/services/{service}/revealed-credentials",
    "read the credentials",
    "Read the host, user, password and other credentials of a service; the audit log records this",
)
.role(UserRole::Developer);

/// The credentials of a service by their keys, such as `hostname` and `password`.
pub type Credentials = BTreeMap<String, serde_json::Value>;

/// A request to read a variable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RevealRequest {
    /// The name of the variable.
    pub name: VariableName,
    /// The instance type whose value to read; by default, that of the application, or of the first type that has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance_type: Option<InstanceTypeName>,
}

/// A variable with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevealedVariable {
    /// The name of the variable.
    pub name: VariableName,
    /// The instance type that the value belongs to; none if it belongs to the application.
    pub instance_type: Option<InstanceTypeName>,
    /// The value.
    pub value: Secret,
}

/// The release whose settings to list.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SettingFilter {
    /// The number of the release; the current settings if omitted.
    pub release: Option<VersionNumber>,
    /// True to add the variables from services, the workspace and the manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited: Option<bool>,
}

/// A request to change several settings in one step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeSettings {
    /// The application's workspace.
    pub workspace: WorkspaceStub,
    /// The name of the application.
    pub application: ApplicationName,
    /// The changes. Other settings stay as they are.
    pub changes: Vec<SettingChange>,
    /// The number of the newest release, if that has failed while an older one is current. Its code is then deployed
    /// again with the changes, and the current release is not restarted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<VersionNumber>,
    /// Set this if the changes come from a file. They then replace no secret, reference or variable of a service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<SettingsImport>,
}

/// The options for changes that come from a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SettingsImport {
    /// The variables that get the file's value in any case.
    pub replace: Vec<VariableName>,
}

/// A change of one setting.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SettingChange {
    /// The name of the variable.
    pub name: VariableName,
    /// The instance type to limit it to.
    pub instance_type: Option<InstanceTypeName>,
    /// The new value; omit it to unset the variable.
    pub value: Option<Secret>,
    /// True if the value must never be shown again. Otherwise, the cluster decides by its name and its text.
    #[serde(default)]
    pub is_secret: bool,
}

/// The result of changing settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingsChanged {
    /// The job of the release with the new settings; none if the application is not running or nothing changed.
    pub job: Option<JobStarted>,
    /// False if the settings already had these values.
    pub is_changed: bool,
    /// Variables that now override those of a service, which the application therefore does not use.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub overrides: BTreeMap<VariableName, ServiceName>,
    /// Variables that had a secret value, and now have another value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced_secrets: Vec<VariableName>,
    /// Variables of an import that keep their value, because `replace` does not name them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<VariableName>,
    /// Changed variables that the build probably reads. Their old values stay in its result until the next build.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read_by_build: Vec<VariableName>,
    /// Changed variables that no process gets, because each type has only those under its `environment`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unused: Vec<VariableName>,
}

/// A setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingView {
    /// The name of the variable.
    pub name: VariableName,
    /// The instance type that it is limited to, if any.
    pub instance_type: Option<InstanceTypeName>,
    /// The value; none for a secret.
    pub value: Option<String>,
    /// The source of an inherited variable, such as `manifest` or `service db`; none for a setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The service that it comes from, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceName>,
}

impl SettingView {
    /// The variable's source, and whether a setting among `variables` overrides it.
    pub fn describe_source(&self, variables: &[Self]) -> String {
        let overrides = |variable: &Self| {
            let is_setting = variable.source.is_none();
            let covers_type = variable.instance_type.is_none() || variable.instance_type == self.instance_type;
            is_setting && variable.name == self.name && covers_type
        };

        match &self.source {
            None => "setting".to_owned(),
            Some(source) if variables.iter().any(overrides) => format!("{source} (overridden)"),
            Some(source) => source.clone(),
        }
    }
}

/// A warning for each service that settings override, with the command that undoes it. `application` is the name with
/// its options, as typed in that command.
pub fn describe_overrides(overrides: &BTreeMap<VariableName, ServiceName>, application: &str) -> Vec<String> {
    let mut services: BTreeMap<&ServiceName, Vec<&str>> = BTreeMap::new();
    for (variable, service) in overrides {
        services.entry(service).or_default().push(variable.as_str());
    }

    let warning = |(service, variables): (&ServiceName, Vec<&str>)| {
        let list = variables.join("`, `");
        let arguments = variables.join(" ");
        let verb = if variables.len() == 1 { "overrides" } else { "override" };
        format!(
            "`{list}` {verb} the service `{service}`, so the application does not use it. \
             To undo this, run `pm env unset {application} {arguments}`."
        )
    };

    services.into_iter().map(warning).collect()
}
