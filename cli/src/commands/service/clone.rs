//! `pm service clone`: backs up one application's service, and restores that into another application.

use clap::Args;
use common::api::applications::{ApplicationView, ServiceView};
use common::api::backups::BackupOccasion;
use common::api::services::{Origin, RestoreRequest};
use common::id::{ApplicationName, ServiceName, WorkspaceStub};

use super::backup::make_temporary;
use super::choose;
use super::restore::{BackupRef, RestoreTarget, Service, order, replace};
use crate::connection::Connection;
use crate::error::{CommandError, code};
use crate::terminal::confirm;

/// Arguments of `pm service clone`.
#[derive(Debug, Args)]
#[command(
    after_long_help = "  pm service clone live/shop test/shop    gives `shop` in workspace `test` the data from `live`"
)]
pub(crate) struct CloneArguments {
    /// The application whose data is copied, as APPLICATION or WORKSPACE/APPLICATION.
    #[arg(value_parser = qualified)]
    from: QualifiedName,
    /// The application whose data is replaced.
    #[arg(value_parser = qualified)]
    to: QualifiedName,
    /// The service of both; may be omitted if each has only one.
    service: Option<ServiceName>,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

/// An application, perhaps with its workspace.
#[derive(Clone, Debug)]
struct QualifiedName {
    workspace: Option<WorkspaceStub>,
    application: ApplicationName,
}

fn qualified(text: &str) -> Result<QualifiedName, common::id::NameError> {
    let (workspace, application) = match text.split_once('/') {
        Some((workspace, application)) => (Some(WorkspaceStub::parse(workspace)?), application),
        None => (None, text),
    };
    Ok(QualifiedName {
        workspace,
        application: ApplicationName::parse(application)?,
    })
}

pub(super) async fn run(
    connection: &Connection,
    arguments: &CloneArguments,
) -> Result<(), CommandError> {
    let doing = format!("clone a service of `{}`", arguments.from.application);
    let find = async |name: &QualifiedName| {
        let workspace = name.workspace.as_ref().unwrap_or(&connection.workspace);
        let application = connection.application_in(workspace, &name.application);
        choose(application.await?, arguments.service.as_ref(), &doing)
    };
    let (source, target) = (find(&arguments.from).await?, find(&arguments.to).await?);
    let [from, to] =
        [&source, &target].map(|(one, _): &Service| format!("{}/{}", one.workspace, one.name));
    let (of, into) = (&source.1, &target.1);
    if source.0.id == target.0.id {
        return Err(CommandError::new(
            code::USAGE,
            doing,
            format!("both names mean `{from}`"),
        ));
    }
    if of.kind != into.kind {
        let why = format!(
            "`{}` of `{from}` and `{}` of `{to}` are not services of the same kind",
            of.name, into.name
        );
        return Err(CommandError::new(code::FAILED, doing, why));
    }
    if !arguments.yes {
        let happens = format!(
            "The data of `{}` of `{from}` will replace that of `{}` of `{to}`.",
            of.name, into.name
        );
        let service = arguments.service.as_ref().map(|name| format!(" {name}"));
        let sure = format!(
            "pm service clone {from} {to}{} --yes",
            service.unwrap_or_default()
        );
        // The question is about the direction, so the answer names the application that loses its data.
        confirm::ask(&happens, &to, &doing, &sure)?;
    }
    let backup = make_temporary(connection, source.0.id, &of.name, BackupOccasion::Clone).await?;
    let done = format!("Cloned `{}` of `{from}`", of.name);
    replace(
        connection,
        &target,
        BackupRef {
            source: &source,
            backup,
        },
        &done,
    )
    .await
}

/// Replaces the data of an application's services with that of another's, which have the same names.
pub(crate) async fn copy_data(
    connection: &Connection,
    source: &ApplicationView,
    services: &[&ServiceView],
    target: &ApplicationView,
) -> Result<(), CommandError> {
    for ServiceView { name, .. } in services {
        connection
            .progress
            .line(&format!("copying the data of `{name}`"));
        let request = RestoreRequest {
            backup: Some(make_temporary(connection, source.id, name, BackupOccasion::Clone).await?),
            of: Some(Origin {
                application: source.id,
                service: name.clone(),
            }),
            ..RestoreRequest::default()
        };
        order(
            connection,
            RestoreTarget {
                application: target,
                service: name,
            },
            &request,
            &format!("copy the data of `{name}`"),
        )
        .await?;
    }

    Ok(())
}
