//! Turns the `.env` files of a compose project into secret settings, before its first deployment.
//!
//! Later deployments change no setting: the files on a developer's machine may be older, or for development.

use common::api::ApplicationView;
use common::api::comparison::Part;
use common::api::settings::{
    CHANGE, ChangeSettings, LIST, SettingChange, SettingFilter, SettingView,
};
use common::id::InstanceTypeName;
use project::ComposeSettings;

use crate::connection::Connection;
use crate::error::CommandResult;
use crate::projects::manifest::Manifest;
use crate::terminal::suggestion::with_workspace;

/// Imports the values that a new application lacks, and names the variables that still have none.
pub(super) async fn import(
    connection: &Connection,
    manifest: &Manifest,
    before: Option<&ApplicationView>,
    action: &str,
) -> CommandResult {
    let (name, wanted) = (&manifest.checked.spec.application, &manifest.settings);
    if *wanted == ComposeSettings::default() {
        return Ok(());
    }
    let known = match before {
        Some(view) => {
            connection
                .client
                .get(&LIST, view.id, &SettingFilter::default())
                .await
        }
        None => Ok(Vec::new()),
    };
    let known = known.map_err(connection.failed(action))?;
    let is_new = |name: &&String| known.iter().all(|setting| setting.name.as_str() != *name);
    let typed = with_workspace(name.as_str(), &connection.workspace);
    let differing = differing_names(connection, manifest, &known, action)
        .await
        .join(" ");
    if !differing.is_empty() {
        connection.inform(&format!(
            "notice: `.env` differs from the settings, which stay as they are: {differing}; `pm env set {typed} NAME` changes one"
        ));
    }
    let values = wanted.values.iter().filter(|((_, name), _)| is_new(&name));
    let mut missing: Vec<&str> = wanted
        .missing
        .iter()
        .filter(is_new)
        .map(String::as_str)
        .collect();
    let mut changes = Vec::new();
    for ((instance_type, name), value) in values {
        // Later deployments read this one.
        let is_secret = name != "COMPOSE_FILE";
        let is_first = before.is_none_or(|view| view.current.is_none());
        let Some(name) = name.parse().ok().filter(|_| is_first) else {
            missing.push(name);
            continue;
        };
        let instance_type = instance_type
            .as_deref()
            .and_then(|name| InstanceTypeName::parse(name).ok());
        changes.push(SettingChange {
            is_secret,
            name,
            instance_type,
            value: Some(value.clone()),
        });
    }
    if !missing.is_empty() {
        let names = missing.join(" ");
        connection.inform(&format!("notice: the compose file uses variables that are not set; `pm env set {typed} {names}` sets them"));
    }
    if !changes.is_empty() && !connection.review.is_dry_run {
        connection.inform(&format!("notice: the values in the compose file's `.env` files become secret settings: `pm env list {typed}`"));
        let request = ChangeSettings {
            workspace: connection.workspace.clone(),
            application: name.clone(),
            changes,
        };
        connection.change(&CHANGE, (), &request, action).await?;
    }
    Ok(())
}

/// The settings that have other values in the files. Only the cluster can compare secrets, so this is a dry run.
async fn differing_names(
    connection: &Connection,
    manifest: &Manifest,
    known: &[SettingView],
    action: &str,
) -> Vec<String> {
    let mut changes = Vec::new();
    for ((instance_type, name), value) in &manifest.settings.values {
        let find = |wanted: Option<&str>| {
            known.iter().find(|setting| {
                setting.name.as_str() == name.as_str()
                    && setting.instance_type.as_ref().map(InstanceTypeName::as_str) == wanted
            })
        };
        if let Some(setting) = find(instance_type.as_deref()).or_else(|| find(None)) {
            changes.push(SettingChange {
                name: setting.name.clone(),
                instance_type: setting.instance_type.clone(),
                value: Some(value.clone()),
                is_secret: setting.value.is_none(),
            });
        }
    }
    if changes.is_empty() {
        return Vec::new();
    }
    let request = ChangeSettings {
        workspace: connection.workspace.clone(),
        application: manifest.checked.spec.application.clone(),
        changes,
    };
    // A notice must not fail the deployment, for example while another job is running.
    let Ok(Some(differences)) = connection.compare(&CHANGE, (), &request, action).await else {
        return Vec::new();
    };
    // The release would also pick up the workspace's new variables.
    let is_in_files = |label: &String| {
        let name = label.rsplit('/').next();
        request
            .changes
            .iter()
            .any(|change| Some(change.name.as_str()) == name)
    };
    let variables = differences
        .into_iter()
        .filter(|one| matches!(one.part, Part::Variable));
    variables.map(|one| one.name).filter(is_in_files).collect()
}
