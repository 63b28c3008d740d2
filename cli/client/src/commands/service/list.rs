//! `pm service list` and `show`.

use std::collections::BTreeMap;

use common::api::applications::ServiceView;
use common::api::recovery::ArchiveView;
use common::api::services::{EarlierFiles, OrderView, SIZES};
use common::api::standby::{ACTIVITY, DatabaseActivity};
use common::api::{ApplicationView, NoQuery};
use common::id::{ApplicationName, ServiceName};
use common::manifest::service::PARAMETERS;
use common::size::ByteSize;
use futures_util::future::join_all;
use host::printable;
use serde::Serialize;

use super::{ServiceTarget, choose, recover};
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::system::now;
use crate::terminal::output::{ago, local, table, until};
use crate::terminal::suggestion::{typed_application, with_workspace};

/// How much each service has, where its server says so.
type Sizes = BTreeMap<ServiceName, u64>;

pub(super) async fn run(connection: &Connection, name: Option<&ApplicationName>) -> CommandResult {
    let name = name.map(ApplicationName::as_str);
    let response = connection.client.applications(Some(&connection.workspace), name).await;
    let mut applications = response.map_err(connection.failed("list the services"))?;
    // Servers that the platform runs for other services are shown with those.
    let servers = applications.iter().flat_map(|application| &application.services);
    let servers = servers.filter_map(|service| service.server.as_ref());
    let servers: Vec<String> = servers.map(ToString::to_string).collect();
    applications.retain(|application| !application.services.is_empty() && !servers.contains(&application.name));
    let sizes = applications.iter().map(|application| sizes(connection, application));
    let sizes = join_all(sizes).await;
    connection.print(&applications, |applications| {
        if applications.is_empty() {
            return "There are no services; manifests ask for them under `services`.".to_owned();
        }
        let all = applications.iter().zip(&sizes);
        let rows = all.flat_map(|(application, sizes)| {
            let services = application.services.iter();
            services.map(|service| row(application, service, sizes))
        });
        let header = ["APPLICATION", "SERVICE", "PLUGIN", "SIZE", "LAST BACKUP", "USED"];
        table(&header, rows)
    })
}

async fn sizes(connection: &Connection, application: &ApplicationView) -> Sizes {
    let response = connection.client.get(&SIZES, application.id, &NoQuery {});
    // Kept files are only an addition: pacemakers of an older release have none.
    let sizes = response.await.unwrap_or_default().into_iter();
    sizes.filter_map(|size| Some((size.name, size.bytes?))).collect()
}

fn row(application: &ApplicationView, service: &ServiceView, sizes: &Sizes) -> Vec<String> {
    let size = sizes.get(&service.name).map_or_else(String::new, |size| ByteSize(*size).to_string());
    let mut backups = service.backups.iter();
    let last = backups.find(|backup| backup.expires.is_none());
    let has_failed = service.ended.as_ref().is_some_and(|ended| ended.failure.is_some());
    let backup = match last.map(|backup| ago(backup.at)) {
        _ if service.under_way == Some(OrderView::BackUp) => "in progress".to_owned(),
        Some(backup) if has_failed => format!("{backup}, failed since"),
        Some(backup) => backup,
        None if has_failed => "failed".to_owned(),
        None => String::new(),
    };
    let used = match service.is_used {
        true => "yes",
        false => "no; kept until `pm service delete`",
    };
    vec![
        application.name.clone(),
        service.name.to_string(),
        match &service.of {
            Some(other) => format!("of {other}"),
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
    archive: Option<ArchiveView>,
    activity: Option<DatabaseActivity>,
}

pub(super) async fn show(connection: &Connection, target: &ServiceTarget) -> CommandResult {
    let action = format!("show a service of `{}`", target.application);
    let application = connection.application(&target.application).await?;
    let sizes = sizes(connection, &application).await;
    let services = application.services.iter();
    let with_data = services.clone().filter(|service| service.plugin.as_str() != PARAMETERS);
    // Programs rely on getting an object for the only service with data.
    if target.service.is_some() || application.services.is_empty() || with_data.count() == 1 {
        let (application, service) = choose(application.clone(), target.service.as_ref(), &action)?;
        let shown = inspect(connection, &application, service, &sizes).await;
        return connection.print(&shown, |shown| describe(&application, shown));
    }
    let all = join_all(services.map(|service| inspect(connection, &application, service.clone(), &sizes))).await;
    connection.print(&all, |all| Vec::from_iter(all.iter().map(|shown| describe(&application, shown))).join("\n\n"))
}

async fn inspect(
    connection: &Connection,
    application: &ApplicationView,
    service: ServiceView,
    sizes: &Sizes,
) -> ServiceOutput {
    let bytes = sizes.get(&service.name).copied();
    let archive = recover::archive(connection, application, &service).await;
    let names = (application.id, service.name.clone());
    // Only PostgreSQL and MySQL report this, only to developers, and only while they run.
    let activity = connection.client.get(&ACTIVITY, names, &NoQuery {}).await.ok();
    ServiceOutput { service, bytes, archive, activity }
}

fn describe(application: &ApplicationView, shown: &ServiceOutput) -> String {
    let ServiceOutput { service, bytes: size, archive, activity } = shown;
    let mut lines = vec![format!("{} of {}: {}", service.name, application.name, service.plugin)];
    let reported = activity.as_ref().and_then(|live| live.version.as_ref());
    if let Some(version) = reported.or(service.version.as_ref()) {
        lines.push(format!("version  PostgreSQL {}", printable(version)));
    }
    lines.extend(server_lines(application, service));
    lines.extend(size.map(|size| format!("size     {}", ByteSize(size))));
    lines.extend(activity.iter().flat_map(activity_lines));
    lines.push(match service.plan {
        Some(plan) => format!("backups  every {}h, the last {} are kept", plan.hours, plan.keep),
        None => "backups  not scheduled".to_owned(),
    });
    for test in service.tests.iter().chain(archive.iter().flat_map(|archive| &archive.tested)) {
        lines.push(format!("tested   {}", test.describe(now())));
    }
    lines.extend(archive.iter().flat_map(recover::archive_lines));
    let ended = service.ended.as_ref();
    if let Some(failure) = ended.and_then(|ended| Some((ended.at, ended.failure.as_ref()?))) {
        lines.push(format!("failed   {}: {}", ago(failure.0), failure.1));
    }
    lines.extend(service.earlier_files.iter().map(earlier_files_line));
    if service.backups.is_empty() {
        lines.push(format!(
            "There are no backups yet; `pm service backup {} {}` makes one.",
            typed_application(application),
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
        let typed = with_workspace(server.as_str(), &application.workspace);
        lines.push(format!("server   {server}, which the cluster runs (`pm logs {typed}`)"));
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
    let consistency = service.backups.first().and_then(|backup| Some((backup.number, backup.consistency.as_ref()?)));
    lines.extend(consistency.map(|(number, one)| format!("files    Backup {number}: {}", printable(&one.describe()))));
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
