//! `pm service create`, `attach`, `detach`, `delete` and `rotate`.

use clap::Args;
use common::api::applications::ServiceView;
use common::api::backups::BackupReason;
use common::api::services::{
    ADD, ATTACH, AttachRequest, DETACH, Origin, REMOVE, REMOVE_WITHOUT_BACKUP, ROTATE, ServiceRequest,
};
use common::id::{ApplicationName, PluginName, ServiceName};
use common::manifest::service::{FILESYSTEM, database};

use super::orders::{ApplicationService, make_temporary};
use super::{ServiceTarget, find};
use crate::commands::job::finish;
use crate::connection::{Connection, new_application};
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::confirm;
use crate::terminal::suggestion::{application_argument, command_with_yes};

/// Arguments of `pm service create`.
#[derive(Debug, Args)]
pub(crate) struct CreateArguments {
    /// The application.
    application: ApplicationName,
    /// The service's name in the application.
    service: ServiceName,
    /// The plugin that manifests would name, such as paasmaker.service.postgres, or just postgres [default: the
    /// service's name].
    #[arg(long)]
    plugin: Option<PluginName>,
    /// The major version of a new managed PostgreSQL [default: the current one].
    #[arg(long, value_name = "MAJOR")]
    version: Option<u32>,
    /// An extension of PostgreSQL, such as vector, also for a database that exists already. May be repeated.
    #[arg(long = "extension", value_name = "NAME")]
    extensions: Vec<String>,
}

/// Arguments of `pm service attach`.
#[derive(Debug, Args)]
pub(crate) struct AttachArguments {
    /// The application that may use it.
    application: ApplicationName,
    /// The service's name in this application.
    service: ServiceName,
    /// The application that the service belongs to.
    #[arg(long, value_name = "APPLICATION")]
    of: ApplicationName,
    /// The service's name in the application that it belongs to [default: the same name].
    #[arg(long, value_name = "SERVICE")]
    named: Option<ServiceName>,
    /// Give the application an account that cannot change data; for PostgreSQL and MySQL.
    #[arg(long)]
    read_only: bool,
}

/// Arguments of `pm service detach`.
#[derive(Debug, Args)]
pub(crate) struct DetachArguments {
    /// The application.
    application: ApplicationName,
    /// The service.
    service: ServiceName,
}

/// Arguments of `pm service delete`.
#[derive(Debug, Args)]
pub(crate) struct DeleteArguments {
    /// The application.
    application: ApplicationName,
    /// The service.
    service: ServiceName,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
    /// Do not make a final backup.
    #[arg(long)]
    no_backup: bool,
}

pub(super) async fn create(connection: &Connection, arguments: &CreateArguments) -> CommandResult {
    let CreateArguments { application: name, service, plugin, version, extensions } = arguments;
    let action = format!("add the service `{service}` to `{name}`");
    let plugin = plugin.clone().or_else(|| service.as_str().parse().ok());
    let request = ServiceRequest {
        workspace: connection.workspace.clone(),
        application: name.clone(),
        service: service.clone(),
        version: *version,
        extensions: extensions.clone(),
        plugin: plugin.ok_or_else(|| {
            CommandError::usage(&action, "its name does not say what it is")
                .next("add --plugin, such as `--plugin postgres`")
        })?,
    };

    new_application::warn_if_new(connection, name).await;
    let added = connection.change(&ADD, (), &request, &action).await?;
    if let Some(started) = &added.job {
        finish(connection, started, &action, false).await?;
    } else {
        connection.print(&added, |_| format!("Saved. `{service}` is created with the next deployment of `{name}`."))?;
    }
    crate::commands::set::suggest_retry(connection, name).await;
    Ok(())
}

/// Lets an application use a service of another one.
pub(super) async fn attach(connection: &Connection, arguments: &AttachArguments) -> CommandResult {
    let AttachArguments { application: name, service, of, named, read_only } = arguments;
    let origin = Origin {
        application: connection.application(of).await?.id,
        service: named.as_ref().unwrap_or(service).clone(),
    };
    let body = AttachRequest { plugin: None, belongs_to: Some(origin), read_only: *read_only };
    let application = connection.application(name).await?;
    let action = format!("attach the service `{service}` to `{name}`");
    let names = (application.id, service.clone());
    let started = connection.change(&ATTACH, names, &body, &action).await?;
    finish(connection, &started, &action, false).await
}

pub(super) async fn detach(
    connection: &Connection,
    DetachArguments { application: name, service }: &DetachArguments,
) -> CommandResult {
    let application = connection.application(name).await?;
    let action = format!("detach `{service}` from `{name}`");
    let names = (application.id, service.clone());
    let started = connection.change(&DETACH, names, &(), &action).await?;
    finish(connection, &started, &action, false).await
}

/// Only the last backup outlives the service, so the user has to type the service's name again.
pub(super) async fn delete(connection: &Connection, arguments: &DeleteArguments) -> CommandResult {
    let DeleteArguments { application: name, service, yes, no_backup } = arguments;
    let application = connection.application(name).await?;
    let action = format!("delete `{service}` of `{name}`");

    if !yes {
        let workspace = &application.workspace;
        let warning = format!(
            "All data of `{service}` of `{name}` in workspace `{workspace}` will be deleted. \
             Only its last backup is kept, for a week."
        );
        let flag = if *no_backup { " --no-backup" } else { "" };
        let yes_command = command_with_yes(&format!("service delete {name} {service}{flag}"), workspace);
        confirm::ask(&warning, service.as_str(), &action, &yes_command)?;
    }

    let view = application.services.iter().find(|view| view.name == *service && !view.is_used);
    // The pacemaker would make the backup too, but a large one takes longer than a request may.
    let has_backup = if !no_backup && view.is_some_and(has_final_backup) {
        match make_temporary(connection, application.id, service, BackupReason::Deletion).await {
            Err(error) if error.code == code::FAILED => {
                return Err(error.next("nothing was deleted; to delete it anyway, add `--no-backup`"));
            }
            // Any other error means that the service cannot have backups.
            backup => backup.is_ok(),
        }
    } else {
        false
    };

    let endpoint = if *no_backup || has_backup { &REMOVE_WITHOUT_BACKUP } else { &REMOVE };
    let names = (application.id, service.clone());
    connection.destroy(endpoint, names, &action).await?;

    connection.print(&serde_json::json!({}), |_| {
        let backup_hint = has_backup.then(|| {
            format!(
                " A final backup is kept for a week: add `{service}` again, and restore the backup that \
                 `pm service show {} {service}` then lists.",
                application_argument(&application)
            )
        });
        format!("Deleting `{service}` of `{name}`.{}", backup_hint.unwrap_or_default())
    })
}

/// True for a service that is backed up before it is deleted.
pub(crate) fn has_final_backup(service: &ServiceView) -> bool {
    let kind = service.kind.as_ref().map(PluginName::as_str);
    let has_data = kind.is_some_and(|kind| kind == FILESYSTEM || database(kind).is_some());
    has_data && service.belongs_to.is_none() && service.missing.is_none()
}

pub(super) async fn rotate(connection: &Connection, target: &ServiceTarget) -> CommandResult {
    let name = &target.application;
    let action = format!("change the password of a service of `{name}`");
    let ApplicationService { application, service } = find(connection, target, &action).await?;
    let names = (application.id, service.name);
    let started = connection.change(&ROTATE, names, &(), &action).await?;
    finish(connection, &started, &action, false).await
}
