//! `pm app publish`: takes an application to another workspace, with its settings, its data and its domains.
//!
//! The domains move last, so visitors see the original until its copy is complete. The original keeps all its data.

use std::collections::BTreeMap;

use clap::Args;
use common::api::applications::{SCALE, ScaleRequest, ServiceView};
use common::api::domains::{ADD, AddDomain, DomainSource, DomainView, LIST, REMOVE};
use common::api::{ApplicationView, CopyRequest};
use common::id::{ApplicationId, ApplicationName, HostPattern, InstanceTypeName, WorkspaceStub};
use common::instance::InstanceState;
use common::manifest::service::PARAMETERS;
use tokio::time::{Duration, interval};

use super::promote::ApplicationRef;
use super::{promote, service};
use crate::connection::access::GlobalArguments;
use crate::connection::follow::follow;
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult};
use crate::terminal::confirm;
use crate::terminal::suggestion::{command_with_yes, typed_application};

/// The time between two looks at instances that are stopping.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Arguments of `pm app publish`.
#[derive(Debug, Args)]
pub(crate) struct PublishArguments {
    /// The application.
    application: ApplicationName,
    /// The workspace to publish it in.
    #[arg(long, value_name = "WORKSPACE")]
    to: WorkspaceStub,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
    /// Deploy only the built code, with the settings and data that the other workspace has.
    #[arg(long)]
    code_only: bool,
    /// Return immediately instead of waiting.
    #[arg(long, requires = "code_only")]
    detach: bool,
}

pub(crate) async fn run(arguments: &PublishArguments, global: &GlobalArguments) -> CommandResult {
    if !arguments.code_only {
        return publish(arguments, global).await;
    }
    let promotion = promote::PromoteArguments {
        application: arguments.application.clone(),
        to: arguments.to.clone(),
        detach: arguments.detach,
    };
    promote::run(&promotion, global).await
}

async fn publish(arguments: &PublishArguments, global: &GlobalArguments) -> CommandResult {
    let (name, to) = (&arguments.application, &arguments.to);
    let origin = &Connection::to_workspace(global).await?;
    let destination = &Connection::open(&GlobalArguments {
        workspace: to.clone(),
        ..global.clone()
    })?;
    let action = format!("publish `{name}` in workspace `{to}`");
    destination.check_workspace().await?;
    let source = origin.application(name).await?;
    check_source(&source, to, &action)?;
    let services = source.services.iter();
    let used = services.filter(|one| one.is_used && one.plugin.as_str() != PARAMETERS);
    let (data, others): (Vec<&ServiceView>, Vec<_>) =
        used.partition(|one| service::has_final_backup(one));
    let before = destination
        .application_if_any(name.as_str())
        .await?
        .filter(|one| one.current.is_some());
    if !arguments.yes && (before.is_some() || !data.is_empty() || !others.is_empty()) {
        let replaces = before.map(|_| {
            format!(
                "This replaces the release and the data of {to}/{name}, but not its access rules. "
            )
        });
        let stops = (!data.is_empty()).then(|| {
            format!(
                "{}/{name} stops while its data is copied.",
                source.workspace
            )
        });
        let not_copied = others
            .iter()
            .map(|one| format!("The data of `{}` cannot be copied. ", one.name));
        let sentences = replaces.into_iter().chain(not_copied);
        let warning: String = sentences.chain(stops).collect();
        confirm::ask(
            warning.trim(),
            to.as_str(),
            &action,
            &command_with_yes(&format!("app publish {name} --to {to}"), &source.workspace),
        )?;
    }
    let request = CopyRequest {
        workspace: to.clone(),
        with_settings: true,
    };
    let id = source.id;
    let started =
        promote::start(destination, ApplicationRef { id, name }, &request, &action).await?;
    follow(destination, started.job, &action).await?;
    let target = destination.application(name).await?;
    let stopped = if data.is_empty() {
        BTreeMap::new()
    } else {
        quantities(&source)
    };
    let moved = async {
        stop(origin, source.id, name, &stopped).await?;
        service::copy_data(destination, &source, &data, &target).await?;
        move_domains(origin, source.id, target.id).await
    };
    let moved = moved.await;
    let resumed = scale(origin, source.id, stopped).await;
    moved.and(resumed)?;
    origin.output.result(&destination.application(name).await?, |target| {
        let urls: String = target.urls.iter().flat_map(|url| [url.as_str(), "\n"]).collect();
        format!("Published `{name}` in workspace `{to}`. The original keeps its own data, until `pm app delete {}`.\n{urls}", typed_application(&source))
    })
}

fn check_source(source: &ApplicationView, to: &WorkspaceStub, action: &str) -> CommandResult {
    if source.workspace == *to {
        return Err(CommandError::usage(action, "it is already there"));
    }
    source.weight.map_or(Ok(()), |weight| {
        let reason = format!(
            "release {} has a weight, and would write while the data is copied",
            weight.version
        );
        Err(CommandError::failed(action, reason).next("promote it, or roll it back"))
    })
}

fn quantities(application: &ApplicationView) -> BTreeMap<InstanceTypeName, u32> {
    let current = application
        .versions
        .iter()
        .filter(|version| version.is_current);
    current
        .flat_map(|version| &version.instance_types)
        .map(|one| (one.name.clone(), one.quantity))
        .collect()
}

/// Stops these types, so that nothing is written after the data has been copied.
async fn stop(
    connection: &Connection,
    id: ApplicationId,
    name: &ApplicationName,
    types: &BTreeMap<InstanceTypeName, u32>,
) -> CommandResult {
    if types.is_empty() {
        return Ok(());
    }
    let undo: String = types
        .iter()
        .map(|(name, quantity)| format!(" {name}={quantity}"))
        .collect::<Vec<_>>()
        .concat();
    connection.inform(&format!("stopping the original; if this command is interrupted, run `pm --workspace {} scale {name}{undo}`", connection.workspace));
    scale(
        connection,
        id,
        types.keys().map(|name| (name.clone(), 0)).collect(),
    )
    .await?;
    let mut ticker = interval(POLL_INTERVAL);
    loop {
        ticker.tick().await;
        let versions = connection.application(name).await?.versions;
        let current = versions.iter().filter(|version| version.is_current);
        let mut instances = current
            .flat_map(|version| &version.instance_types)
            .flat_map(|one| &one.instances);
        if instances.all(|one| one.pid.is_none() || one.state == InstanceState::Lost) {
            return Ok(());
        }
    }
}

async fn scale(
    connection: &Connection,
    id: ApplicationId,
    quantities: BTreeMap<InstanceTypeName, u32>,
) -> CommandResult {
    if quantities.is_empty() {
        return Ok(());
    }
    let scaled = connection
        .client
        .change(
            &SCALE,
            id,
            &ScaleRequest { quantities },
            Some(&idempotency_key()?),
        )
        .await;
    scaled
        .map(drop)
        .map_err(connection.failed("scale the original"))
}

/// Moves the domains that were added by command. One that the target refuses goes back.
async fn move_domains(
    connection: &Connection,
    from: ApplicationId,
    to: ApplicationId,
) -> CommandResult {
    let domains = connection.get(&LIST, from, "list the domains").await?;
    for DomainView {
        name,
        instance_type,
        redirect_to,
        ..
    } in domains
        .into_iter()
        .filter(|one| one.source == DomainSource::Added)
    {
        let action = format!("move the domain `{name}`");
        let domain = HostPattern::parse(&name)
            .map_err(|error| CommandError::failed(&action, error.to_string()))?;
        let request = AddDomain {
            instance_type: Some(instance_type),
            redirect_to,
        };
        let add = async |id| {
            connection
                .change(&ADD, (id, domain.clone()), &request, &action)
                .await
        };
        connection
            .change(&REMOVE, (from, domain.clone()), &(), &action)
            .await?;
        if let Err(error) = add(to).await {
            add(from).await?;
            return Err(error);
        }
        connection.inform(&format!("moved the domain {name}"));
    }
    Ok(())
}
