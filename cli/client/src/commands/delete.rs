//! `pm app delete`: deletes an application with all its versions.

use clap::Args;
use common::api::ApplicationView;
use common::api::applications::{DELETE, DELETE_WITHOUT_BACKUP};
use common::api::definitions::{UNDELETE, UndeleteRequest};
use common::api::settings::{CHANGE, ChangeSettings, LIST, SettingChange, SettingFilter};
use common::id::{ApplicationId, ApplicationName, PluginName};
use common::manifest::service::{BUCKET, PARAMETERS};
use serde_json::json;

use super::job::finish;
use super::service::has_final_backup;
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::confirm;
use crate::terminal::suggestion::command_with_yes;

/// Arguments of `pm app delete`.
#[derive(Debug, Args)]
pub(crate) struct DeleteArguments {
    /// The application.
    application: ApplicationName,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
    /// Do not make a final backup of its databases and directories.
    #[arg(long)]
    no_backup: bool,
}

/// Arguments of `pm app undelete`.
#[derive(Debug, Args)]
pub(crate) struct UndeleteArguments {
    /// The application.
    application: ApplicationName,
    /// The ID that it had, if several deleted applications had this name. The default is the last of them.
    #[arg(long)]
    id: Option<ApplicationId>,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
}

/// Asks for confirmation, deletes the application, and waits for it unless `--detach` is given.
pub(crate) async fn run(connection: &Connection, arguments: &DeleteArguments) -> CommandResult {
    let DeleteArguments { application: name, yes, detach, no_backup } = arguments;
    let application = connection.application(name).await?;
    let action = format!("delete `{}`", application.name);
    if !yes {
        confirm(&application, arguments, &action)?;
    }

    if application.versions.is_empty() && unset_all(connection, name, &application, &action).await? {
        return connection.output.result(&json!({}), |_| format!("Deleted `{name}` and its settings."));
    }

    let started = if *no_backup {
        connection.destroy(&DELETE_WITHOUT_BACKUP, application.id, &action).await?
    } else {
        connection.change(&DELETE, application.id, &(), &action).await?
    };
    finish(connection, &started, &action, *detach).await
}

/// Unsets all variables of an application that was never deployed. Unless it has services or a repository, that
/// deletes the application, and this returns true.
async fn unset_all(
    connection: &Connection,
    name: &ApplicationName,
    application: &ApplicationView,
    action: &str,
) -> CommandResult<bool> {
    let client = &connection.client;
    let settings =
        client.get(&LIST, application.id, &SettingFilter::default()).await.map_err(connection.failed(action))?;
    let changes = settings.into_iter().map(|setting| SettingChange {
        name: setting.name,
        instance_type: setting.instance_type,
        value: None,
        is_secret: false,
    });
    let request = ChangeSettings {
        workspace: application.workspace.clone(),
        application: name.clone(),
        changes: changes.collect(),
        retry: None,
        import: None,
    };
    connection.change(&CHANGE, (), &request, action).await?;

    let remaining = client.applications(Some(&application.workspace), Some(name.as_str())).await;
    Ok(remaining.map_err(connection.failed(action))?.is_empty())
}

/// The user has to type the name again, because the data is gone after a week.
fn confirm(application: &ApplicationView, arguments: &DeleteArguments, action: &str) -> CommandResult {
    let ApplicationView { name, workspace, services, versions, .. } = application;

    // Parameters are in the manifest, so they are not data.
    let data_services: Vec<String> = services
        .iter()
        .filter(|service| service.plugin.as_str() != PARAMETERS)
        .map(|service| format!("`{}`", service.name))
        .collect();
    let data_loss = if data_services.is_empty() {
        String::new()
    } else {
        format!(", and all data in {} is deleted", data_services.join(", "))
    };
    let has_backups = !arguments.no_backup && services.iter().any(has_final_backup);
    let retention = if has_backups {
        "A final backup of each database and directory is kept for a week, with its settings"
    } else {
        "Only its settings and its last backups are kept, for a week"
    };
    let has_bucket = services.iter().any(|service| service.kind.as_ref().map(PluginName::as_str) == Some(BUCKET));
    let buckets = if has_bucket { " Its S3 buckets keep their objects for that week." } else { "" };
    let warning = if versions.is_empty() {
        format!("`{name}` in workspace `{workspace}` was never deployed. Its settings will be deleted.")
    } else {
        format!(
            "All releases of `{name}` in workspace `{workspace}` are stopped and removed{data_loss}. \
             {retention}.{buckets}"
        )
    };

    let flag = if arguments.no_backup { " --no-backup" } else { "" };
    let yes_command = command_with_yes(&format!("app delete {name}{flag}"), workspace);
    confirm::ask(&warning, name.as_str(), action, &yes_command)
}

/// `pm app undelete`.
pub(crate) async fn undo(connection: &Connection, arguments: &UndeleteArguments) -> CommandResult {
    let action = format!("undo the deletion of `{}`", arguments.application);
    let request = UndeleteRequest { application: arguments.application.clone(), id: arguments.id };
    let started = connection.change(&UNDELETE, connection.workspace.clone(), &request, &action).await?;
    finish(connection, &started, &action, arguments.detach).await
}
