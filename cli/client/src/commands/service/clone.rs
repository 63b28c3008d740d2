//! `pm service clone`: gives an application the data of another application's service.

use clap::Args;
use common::id::{ApplicationName, ServiceName, WorkspaceStub};

use super::choose;
use super::orders::ApplicationService;
use super::replace::{DataSource, Moment, replace};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::confirm;

/// Arguments of `pm service clone`.
#[derive(Debug, Args)]
#[command(
    after_long_help = "  pm service clone live/shop test/shop    gives `shop` in workspace `test` the data from `live`"
)]
pub(crate) struct CloneArguments {
    /// The application whose data is copied, as APPLICATION or WORKSPACE/APPLICATION.
    #[arg(value_parser = parse_qualified)]
    from: QualifiedName,
    /// The application whose data is replaced.
    #[arg(value_parser = parse_qualified)]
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

fn parse_qualified(text: &str) -> Result<QualifiedName, common::id::NameError> {
    let (workspace, application) = match text.split_once('/') {
        Some((workspace, application)) => (Some(WorkspaceStub::parse(workspace)?), application),
        None => (None, text),
    };
    Ok(QualifiedName { workspace, application: ApplicationName::parse(application)? })
}

pub(super) async fn run(connection: &Connection, arguments: &CloneArguments) -> CommandResult {
    let action = format!("clone a service of `{}`", arguments.from.application);
    let find = async |name: &QualifiedName| {
        let workspace = name.workspace.as_ref().unwrap_or(&connection.workspace);
        let application = connection.application_in(workspace, &name.application).await?;
        choose(application, arguments.service.as_ref(), &action)
    };
    let source = find(&arguments.from).await?;
    let target = find(&arguments.to).await?;
    let [from, to] = [&source, &target]
        .map(|side: &ApplicationService| format!("{}/{}", side.application.workspace, side.application.name));
    let ApplicationService { application: from_application, service: from_service } = &source;
    let ApplicationService { application: to_application, service: to_service } = &target;

    if from_application.id == to_application.id {
        return Err(CommandError::usage(action, format!("both names mean `{from}`")));
    }
    if from_service.kind != to_service.kind {
        let reason = format!(
            "`{}` of `{from}` and `{}` of `{to}` are not services of the same kind",
            from_service.name, to_service.name
        );
        return Err(CommandError::failed(action, reason));
    }

    let source = DataSource { service: &source, moment: Moment::Present };
    source.warn_before_replacing(connection, &target);
    if !arguments.yes {
        let warning = format!(
            "The data of `{}` of `{from}` will replace that of `{}` of `{to}`.",
            from_service.name, to_service.name
        );
        let service = arguments.service.as_ref().map(|name| format!(" {name}"));
        let yes_command = format!("pm service clone {from} {to}{} --yes", service.unwrap_or_default());
        // The question is about the direction, so the answer names the application that loses its data.
        confirm::ask(&warning, &to, &action, &yes_command)?;
    }

    let message = |_| format!("Cloned `{}` of `{from}`", from_service.name);
    replace(connection, &target, source, message).await
}
