//! `pm service list` and `show`.

use std::collections::BTreeMap;

use common::api::applications::ServiceView;
use common::api::recovery::ArchiveView;
use common::api::services::{EarlierFiles, OrderView, SIZES, ServiceSize};
use common::api::standby::{ACTIVITY, DatabaseActivity};
use common::api::{ApplicationView, NoQuery};
use common::id::{ApplicationName, ServiceName};
use common::manifest::service::PARAMETERS;
use common::size::ByteSize;
use futures_util::future::join_all;
use host::printable;
use serde::Serialize;

use super::orders::ApplicationService;
use super::reset::database_kind;
use super::{ServiceTarget, choose, recover};
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::system::now;
use crate::terminal::output::{ago, local, table, until};
use crate::terminal::suggestion::{application_argument, with_workspace};

type Sizes = BTreeMap<ServiceName, ServiceSize>;

pub(super) async fn run(connection: &Connection, name: Option<&ApplicationName>) -> CommandResult {
    let name = name.map(ApplicationName::as_str);
    let mut applications = connection
        .client
        .applications(Some(&connection.workspace), name)
        .await
        .map_err(connection.failed("list the services"))?;

    // Managed servers are not listed as applications: they are shown with the services that they run.
    let servers: Vec<String> = applications
        .iter()
        .flat_map(|application| &application.services)
        .filter_map(|service| service.server.as_ref())
        .map(ToString::to_string)
        .collect();
    applications.retain(|application| !application.services.is_empty() && !servers.contains(&application.name));

    let sizes = join_all(applications.iter().map(|application| fetch_sizes(connection, application))).await;
    connection.print(&applications, |applications| {
        if applications.is_empty() {
            return "There are no services; manifests ask for them under `services`.".to_owned();
        }
        let rows = applications.iter().zip(&sizes).flat_map(|(application, sizes)| {
            application.services.iter().map(|service| row(application, service, sizes))
        });
        let header = ["APPLICATION", "SERVICE", "PLUGIN", "SIZE", "LAST BACKUP", "USED"];
        table(&header, rows)
    })
}

async fn fetch_sizes(connection: &Connection, application: &ApplicationView) -> Sizes {
    // The sizes are only an addition, so a failure is ignored.
    let sizes = connection.client.get(&SIZES, application.id, &NoQuery {}).await.unwrap_or_default();
    sizes.into_iter().map(|size| (size.name.clone(), size)).collect()
}

fn row(application: &ApplicationView, service: &ServiceView, sizes: &Sizes) -> Vec<String> {
    let size = sizes.get(&service.name).and_then(ServiceSize::describe).unwrap_or_default();
    let last_backup = service.backups.iter().find(|backup| backup.expires.is_none());
    let has_failed = service.ended.as_ref().is_some_and(|ended| ended.failure.is_some());
    let backup = match last_backup.map(|backup| ago(backup.at)) {
        _ if service.under_way == Some(OrderView::BackUp) => "in progress".to_owned(),
        Some(backup) if has_failed => format!("{backup}, failed since"),
        Some(backup) => backup,
        None if has_failed => "failed".to_owned(),
        None => String::new(),
    };
    let used = if service.is_used { "yes" } else { "no; kept until `pm service delete`" };

    vec![
        application.name.clone(),
        service.name.to_string(),
        match &service.belongs_to {
            Some(owner) if service.is_read_only => format!("of {owner}, read-only"),
            Some(owner) => format!("of {owner}"),
            None => service.plugin.to_string(),
        },
        size,
        backup,
        used.to_owned(),
    ]
}

/// A service, as JSON for programs.
#[serde_with::skip_serializing_none]
#[derive(Serialize)]
struct ServiceOutput {
    #[serde(flatten)]
    service: ServiceView,
    bytes: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_asleep: bool,
    archive: Option<ArchiveView>,
    activity: Option<DatabaseActivity>,
}

pub(super) async fn show(connection: &Connection, target: &ServiceTarget) -> CommandResult {
    let action = format!("show a service of `{}`", target.application);
    let application = connection.application(&target.application).await?;
    let sizes = fetch_sizes(connection, &application).await;

    let services = application.services.iter();
    let with_data = services.clone().filter(|service| service.plugin.as_str() != PARAMETERS);
    // Programs rely on getting an object for the only service with data.
    if target.service.is_some() || application.services.is_empty() || with_data.count() == 1 {
        let ApplicationService { application, service } =
            choose(application.clone(), target.service.as_ref(), &action)?;
        let output = inspect(connection, &application, service, &sizes).await;
        return connection.print(&output, |output| describe(&application, output));
    }

    let outputs = join_all(services.map(|service| inspect(connection, &application, service.clone(), &sizes))).await;
    connection.print(&outputs, |outputs| {
        Vec::from_iter(outputs.iter().map(|output| describe(&application, output))).join("\n\n")
    })
}

async fn inspect(
    connection: &Connection,
    application: &ApplicationView,
    service: ServiceView,
    sizes: &Sizes,
) -> ServiceOutput {
    let (bytes, is_asleep) = sizes.get(&service.name).map_or((None, false), |size| (size.bytes, size.is_asleep));
    let archive = recover::archive(connection, application, &service).await;
    let names = (application.id, service.name.clone());
    // Only PostgreSQL and MySQL report this, only to developers, and only while they run.
    let activity = connection.client.get(&ACTIVITY, names, &NoQuery {}).await.ok();
    ServiceOutput { service, bytes, is_asleep, archive, activity }
}

fn describe(application: &ApplicationView, output: &ServiceOutput) -> String {
    let ServiceOutput { service, bytes: size, is_asleep, archive, activity } = output;
    let mut lines = vec![format!("{} of {}: {}", service.name, application.name, service.plugin)];
    let reported_version = activity.as_ref().and_then(|live| live.version.as_ref());
    if let Some(version) = reported_version.or(service.version.as_ref()) {
        lines.push(format!("version  PostgreSQL {}", printable(version)));
    }
    lines.extend(server_lines(application, service));
    lines.extend(is_asleep.then(|| "state    asleep until the next connection".to_owned()));
    lines.extend(size.map(|size| format!("size     {}", ByteSize(size))));
    if service.is_used && database_kind(service).is_some() {
        let command = format!("pm service show {} {} --credentials", application_argument(application), service.name);
        lines.push(format!("login    `{command}` shows the host, the user and the password"));
    }
    lines.extend(activity.iter().flat_map(activity_lines));

    lines.push(match service.plan {
        Some(plan) => format!("backups  every {}h, the last {} are kept", plan.hours, plan.keep),
        None => "backups  not scheduled".to_owned(),
    });
    for test in service.tests.iter().chain(archive.iter().flat_map(|archive| &archive.tested)) {
        lines.push(format!("tested   {}", test.describe(now())));
    }
    lines.extend(archive.iter().flat_map(recover::archive_lines));
    if let Some(ended) = &service.ended
        && let Some(failure) = &ended.failure
    {
        lines.push(format!("failed   {}: {failure}", ago(ended.at)));
    }
    lines.extend(service.earlier_files.iter().map(earlier_files_line));

    if service.backups.is_empty() {
        lines.push(format!(
            "There are no backups yet; `pm service backup {} {}` makes one.",
            application_argument(application),
            service.name
        ));
        return lines.join("\n");
    }

    let rows = service.backups.iter().map(|backup| {
        vec![
            backup.number.to_string(),
            ago(backup.data_time()),
            ByteSize(backup.size).to_string(),
            backup.origin(),
            backup.location.clone().unwrap_or_default(),
            backup.expires.map(until).unwrap_or_default(),
        ]
    });
    format!("{}\n{}", lines.join("\n"), table(&["BACKUP", "DATA FROM", "SIZE", "ORIGIN", "PLACE", "EXPIRES"], rows))
}

fn earlier_files_line(EarlierFiles { backup, command }: &EarlierFiles) -> String {
    let swap = command.as_ref().map(|command| format!(": `{command}` swaps them with the live data"));
    format!(
        "earlier  the server's files from {} are {}{}",
        local(backup.data_time()),
        backup.location.as_deref().unwrap_or_default(),
        swap.unwrap_or_default()
    )
}

fn server_lines(application: &ApplicationView, service: &ServiceView) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(server) = &service.server {
        let application_argument = with_workspace(server.as_str(), &application.workspace);
        lines.push(format!("server   {server}, which the cluster runs (`pm logs {application_argument}`)"));
    }
    for (name, value) in &service.settings {
        lines.push(format!("setting  {name}={}", printable(value)));
    }
    if let Some(reason) = &service.settings_failure {
        lines.push(format!("problem  the server has refused its last settings: {}", printable(reason)));
    }
    if let Some(standby) = &service.standby {
        lines.push(format!("standby  {}", standby.summary));
        lines.extend(standby.trouble.iter().map(|cause| format!("problem  {}", printable(cause))));
    }

    for copy in service.best_copies() {
        let age = copy.at.map(|at| format!(" of {}", ago(at))).unwrap_or_default();
        lines.push(format!("copy     {}{age}, {}", copy.name(), copy.describe()));
    }
    lines.extend(service.risk.iter().map(|risk| format!("risk     {risk}")));
    lines.extend(service.missing.iter().map(|reason| format!("missing  {reason}")));
    lines.extend(service.job.map(|job| format!("job      {job} is working on it: `pm job follow {job}`")));

    if let Some(backup) = service.backups.first() {
        if let Some(consistency) = &backup.consistency {
            lines.push(format!("files    Backup {}: {}", backup.number, printable(&consistency.describe())));
        }
        for warning in &backup.warnings {
            lines.push(format!("warning  Backup {}: {}", backup.number, printable(&warning.message)));
        }
    }
    if let Some(upgrade) = &service.upgraded {
        lines.push(format!("upgraded to {}", super::upgrade::describe(upgrade)));
    }
    lines
}

fn activity_lines(activity: &DatabaseActivity) -> Vec<String> {
    let mut lines = vec![format!("clients  {} of {} connections", activity.connections, activity.connections_max)];
    lines.extend(activity.lag_bytes.map(|lag| format!("lag      the standby has {} left to apply", ByteSize(lag))));
    for session in &activity.slow {
        let label = if session.blocked_by.is_empty() { "slow" } else { "locked" };
        let query = printable(&session.query);
        lines.push(format!("{label:8} {}: {query}", session.describe()));
    }
    for cost in &activity.queries {
        let query = printable(&cost.query);
        lines.push(format!("query    {}: {query}", cost.describe()));
    }
    for usage in &activity.tables {
        let name = printable(&usage.name);
        lines.push(format!("table    {name}: {}", usage.describe()));
    }
    lines
}
