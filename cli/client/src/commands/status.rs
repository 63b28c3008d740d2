//! `pm status`: shows the state of applications.

mod problems;

use clap::Args;
use common::api::application_problems::{ApplicationProblem, describe_state};
use common::api::conditions::Condition;
use common::api::definitions::Stopped;
use common::api::protection::ProtectionView;
use common::api::runs::RunningCommand;
use common::api::services::OrderView;
use common::api::{ApplicationView, InstanceTypeView, InstanceView, VersionView};
use common::id::ApplicationName;
use common::instance::{InstanceGoal, InstanceState};
use common::manifest::service::servers;
use common::size::ByteSize;
use common::toolchain::{Tool, ToolView};
use host::printable;
use serde::Serialize;

use self::problems::ProblemList;
use super::install::catalog::CatalogArguments;
use super::install::describe_updates;
use super::keep::{set_aside_files, unkept_files};
use crate::connection::{Connection, last_output};
use crate::error::CommandResult;
use crate::system::now;
use crate::terminal::background::{describe_finishing_worker, describe_unscaled_worker, describe_warm_release};
use crate::terminal::output::{ago, table, variant_name};
use crate::terminal::suggestion::{application_argument, with_workspace};

/// Arguments of `pm status`.
#[derive(Debug, Args)]
pub(crate) struct StatusArguments {
    /// Only this application.
    application: Option<ApplicationName>,
    #[command(flatten)]
    pub(crate) catalog: CatalogArguments,
}

/// The status of one application, as JSON.
#[derive(Serialize)]
struct ApplicationStatus<'a> {
    #[serde(flatten)]
    application: &'a ApplicationView,
    problems: Vec<ApplicationProblem>,
    #[serde(skip_serializing_if = "Option::is_none")]
    protection: Option<ProtectionView>,
}

/// Shows one application, or all applications of the workspace.
pub(crate) async fn run(connection: &Connection, arguments: &StatusArguments) -> CommandResult {
    match &arguments.application {
        Some(name) => show_one(connection, name, &arguments.catalog).await,
        None => show_all(connection, &arguments.catalog).await,
    }
}

async fn show_one(connection: &Connection, name: &ApplicationName, catalog: &CatalogArguments) -> CommandResult {
    let view = connection.application(name).await?;
    let problems = ProblemList::fetch(connection, Some(name.as_str())).await;
    let last_output = if connection.output.is_json() {
        Vec::new()
    } else {
        // The last output of a newer release that failed to start is part of its problem.
        let is_shown = |version| !problems.has_failed_deployment() || Some(version) <= view.current;
        let gone: Vec<_> = view.last_gone(1).into_iter().filter(|gone| is_shown(gone.version)).collect();
        last_output::collect(connection, &view, gone).await
    };

    let protection = super::protect::find(connection, &view).await;
    let status = ApplicationStatus { application: &view, problems: problems.of(&view), protection };
    connection.print(&status, |status| {
        let mut text = detail(&view, &problems, &last_output);
        if let Some(protection) = &status.protection {
            text += &super::protect::status(&view, protection);
        }
        text + &describe_updates(std::slice::from_ref(&view), catalog, &connection.workspace)
    })
}

async fn show_all(connection: &Connection, catalog: &CatalogArguments) -> CommandResult {
    let views = connection
        .client
        .applications(Some(&connection.workspace), None)
        .await
        .map_err(connection.failed("list the applications"))?;
    if views.is_empty() {
        connection.check_workspace().await?;
    }

    let problems = ProblemList::fetch(connection, None).await;
    let statuses: Vec<_> = views
        .iter()
        .map(|view| ApplicationStatus { application: view, problems: problems.of(view), protection: None })
        .collect();

    connection.print(&statuses, |_| {
        if views.is_empty() {
            return format!(
                "Workspace `{}` has no applications; `pm deploy {}` deploys one.",
                connection.workspace,
                with_workspace("DIR", &connection.workspace)
            );
        }

        let rows = views.iter().map(overview);
        let mut text = table(&["APPLICATION", "CURRENT", "RUNNING", "JOB", "URL"], rows);
        text.push_str(&problems.summarize(&views));
        for view in &views {
            text.extend(maintenance(view).or_else(|| unusual_state(view)));
            text.extend(held_commit(view));
            text.extend(background_work(view).iter().map(|line| format!("{}: {line}\n", view.name)));
            text.push_str(&running_backups(view));
            text.push_str(&expiry(view));
        }
        text + &describe_updates(&views, catalog, &connection.workspace)
    })
}

/// The line about maintenance, during which visitors do not reach the running instances.
fn maintenance(view: &ApplicationView) -> Option<String> {
    view.is_in_maintenance.then(|| {
        format!("{}: maintenance is on: `pm route maintenance off {}` ends it\n", view.name, application_argument(view))
    })
}

/// The line for an application that is not simply running. It is not a column, because scripts read the table.
fn unusual_state(view: &ApplicationView) -> Option<String> {
    let condition = view.condition.as_ref()?;
    let line = format!("{}: {}\n", view.name, state(view, &[])?);
    (condition.state != Condition::Running).then_some(line)
}

/// The line that says why the newest commit of the branch is not live.
fn held_commit(view: &ApplicationView) -> Option<String> {
    let reason = view.held_commit.as_ref()?.to_string().replace('\n', " ");
    Some(format!("{}: {}\n", view.name, printable(&reason)))
}

/// The state with its reason, or the parts that were stopped on purpose.
fn state(view: &ApplicationView, problems: &[ApplicationProblem]) -> Option<String> {
    let stopped_parts = describe_stopped_parts(view);
    if let Some(condition) = &view.condition
        && (stopped_parts.is_none() || condition.state != Condition::Stopped)
    {
        return Some(printable(&describe_state(condition, problems)));
    }
    stopped_parts.map(str::to_owned)
}

/// Describes the parts that were stopped on purpose.
fn describe_stopped_parts(view: &ApplicationView) -> Option<&'static str> {
    Some(match view.stopped.as_ref()? {
        Stopped::All => "stopped",
        Stopped::Background => "workers and crons stopped",
        Stopped::Publishing => "stopped for publishing",
        Stopped::Unscrubbed => "stopped until its data is scrubbed",
    })
}

/// The instances of all versions.
fn instances(view: &ApplicationView) -> impl Iterator<Item = &InstanceView> {
    view.versions.iter().flat_map(|version| &version.instance_types).flat_map(|instance_type| &instance_type.instances)
}

/// The instance types of the current version.
fn current_types(view: &ApplicationView) -> impl Iterator<Item = &InstanceTypeView> {
    view.versions.iter().filter(|version| version.is_current).flat_map(|version| &version.instance_types)
}

/// A line for each instance that keeps running although some of its processes were killed for lack of memory.
fn killed_processes(view: &ApplicationView) -> String {
    let lines = instances(view).filter_map(|instance| {
        let killed = instance.usage.as_ref()?.killed;
        (killed > 0).then(|| {
            format!(
                "instance {}: {killed} of its processes used more memory than its limit and were killed\n",
                instance.id
            )
        })
    });
    lines.collect()
}

/// A sentence for everything that runs besides the current instances, for each worker that does not run, and for each
/// instance that was killed.
fn background_work(view: &ApplicationView) -> Vec<String> {
    let mut lines = Vec::from_iter(describe_warm_release(view));
    let unscaled_workers = current_types(view).filter(|instance_type| instance_type.is_unscaled_worker);
    lines.extend(unscaled_workers.map(|worker| describe_unscaled_worker(view, worker)));
    lines.extend(view.finishing.iter().map(describe_finishing_worker));
    lines.extend(view.killed.iter().map(|killed| killed.describe(&application_argument(view), now())));
    lines.extend(view.commands.iter().map(describe_running_command));
    lines
}

fn describe_running_command(command: &RunningCommand) -> String {
    format!(
        "{} started {} and is still running; `{}` follows it, and `{}` ends it",
        printable(&command.describe().replace('\n', " ")),
        ago(command.started),
        command.follow_command(),
        command.abort_command()
    )
}

/// The notice of an application that is about to be deleted.
fn expiry(view: &ApplicationView) -> String {
    let name = &view.name;
    let application = application_argument(view);
    view.expires.map_or_else(String::new, |time| {
        format!("{name}: expires, and will be deleted at {time}; `pm restart {application}` renews it\n")
    })
}

/// A line for each backup in progress.
fn running_backups(view: &ApplicationView) -> String {
    view.services
        .iter()
        .filter(|service| service.under_way == Some(OrderView::BackUp))
        .map(|service| format!("{}: A backup of `{}` is in progress.\n", view.name, service.name))
        .collect()
}

fn overview(view: &ApplicationView) -> Vec<String> {
    let current = view.versions.iter().find(|version| version.is_current);
    let (running, wanted) = current.map_or((0, 0), |version| {
        version.instance_types.iter().fold((0, 0), |(running, wanted), instance_type| {
            (running + count_running(instance_type), wanted + instance_type.quantity)
        })
    });
    let note = describe_stopped_parts(view).map_or_else(String::new, |state| format!(" ({state})"));

    vec![
        view.name.clone(),
        optional(view.current.as_ref()),
        format!("{running}/{wanted}{note}"),
        optional(view.job.as_ref()),
        view.urls.first().cloned().unwrap_or_default(),
    ]
}

/// The number of running instances of a type.
pub(crate) fn count_running(instance_type: &InstanceTypeView) -> u32 {
    let running = instance_type.instances.iter().filter(|instance| instance.state == InstanceState::Running);
    u32::try_from(running.count()).unwrap_or(u32::MAX)
}

/// A value, or a dash.
pub(crate) fn optional<T: std::fmt::Display>(value: Option<&T>) -> String {
    value.map_or_else(|| "-".to_owned(), ToString::to_string)
}

/// A line for each tool of the current release, with the command that updates it if it needs an update.
fn tools(view: &ApplicationView) -> String {
    let current = view.versions.iter().filter(|version| version.is_current);
    let lines = current.flat_map(|version| &version.tools).map(|tool| {
        let advice = tool.concern().map(|concern| format!(": {concern}; {}", update_advice(view, tool)));
        format!("tool         {tool}{}\n", advice.unwrap_or_default())
    });
    lines.collect()
}

fn update_advice(view: &ApplicationView, tool_view: &ToolView) -> String {
    let tool = Tool::find(&tool_view.name);
    if tool.is_some_and(|tool| servers().any(|server| tool.runtime == Some(server.runtime))) {
        let command = tool_view.upgrade_command.as_deref();
        return format!("`{}` updates it", command.unwrap_or("pm service upgrade"));
    }

    let application = application_argument(view);
    tool_view.pin_advice().unwrap_or_else(|| format!("`pm deploy --update-tools {application}` updates it"))
}

/// The status of one application as text. `last_output` is the last output of instances that are gone.
fn detail(view: &ApplicationView, problems: &ProblemList, last_output: &[String]) -> String {
    let mut text = format!(
        "application  {} in workspace {}\ncurrent      {}\nprevious     {}\n",
        view.name,
        view.workspace,
        optional(view.current.as_ref()),
        optional(view.previous.as_ref()),
    );
    text.extend(state(view, &problems.of(view)).map(|state| format!("state        {state}\n")));
    if let Some(job) = view.job {
        text.push_str(&format!("job          {job} is in progress\n"));
    }
    for url in &view.urls {
        text.push_str(&format!("url          {url}\n"));
    }
    for (name, image) in
        current_types(view).filter_map(|instance_type| Some((&instance_type.name, instance_type.image.as_ref()?)))
    {
        text.push_str(&format!("image        {name}: {image}\n"));
    }
    text.push_str(&tools(view));
    for path in &view.keep {
        text.push_str(&format!("keeps        {path}\n"));
    }

    let rows: Vec<Vec<String>> = view.versions.iter().flat_map(instance_rows).collect();
    text.push('\n');
    if rows.is_empty() {
        text.push_str("No instances.\n");
    } else {
        let header = [
            "RELEASE", "TYPE", "INSTANCE", "STATE", "NODE", "PORT", "PID", "MEMORY", "CPU", "DISK", "RESTARTS", "SINCE",
        ];
        text.push_str(&table(&header, rows));
    }

    text.push_str(&problems.describe(view));
    text.extend(held_commit(view));
    text.extend(view.routing.iter().map(|line| format!("{}\n", printable(line))));
    text.extend(background_work(view).into_iter().map(|line| line + "\n"));
    text.push_str(&killed_processes(view));
    text.push_str(&set_aside_files(view));
    text.push_str(&unkept_files(view));
    for line in last_output {
        text.push_str(&printable(line));
        text.push('\n');
    }
    text.push_str(&running_backups(view));
    text.push_str(&expiry(view));
    text
}

fn instance_rows(version: &VersionView) -> impl Iterator<Item = Vec<String>> {
    version.instance_types.iter().flat_map(move |instance_type| {
        instance_type.instances.iter().map(move |instance| {
            let usage = instance.usage.as_ref();
            let mark = if version.is_current { "*" } else { "" };
            vec![
                format!("{}{mark}", version.number),
                instance_type.name.to_string(),
                instance.id.to_string(),
                instance_state(instance),
                instance.node.to_string(),
                optional(instance.port.as_ref()),
                optional(instance.pid.as_ref()),
                optional(usage.map(|usage| ByteSize(usage.memory).to_string()).as_ref()),
                optional(usage.map(|usage| format!("{} %", usage.cpu_milli / 10)).as_ref()),
                optional(usage.map(|usage| ByteSize(usage.disk).to_string()).as_ref()),
                instance.restarts.to_string(),
                ago(instance.since),
            ]
        })
    })
}

/// The state of an instance in the table, with remarks in parentheses.
fn instance_state(instance: &InstanceView) -> String {
    let mut state = if instance.is_asleep {
        "asleep".to_owned()
    } else if instance.is_completed {
        "completed".to_owned()
    } else {
        variant_name(&instance.state)
    };

    let is_stopped = matches!(instance.state, InstanceState::Registered | InstanceState::Stopped);
    if instance.goal == InstanceGoal::Running && is_stopped {
        state.push_str(" (to start)");
    }
    if instance.unready.is_some() {
        state.push_str(" (unhealthy)");
    } else if instance.is_overloaded {
        state.push_str(" (too slow)");
    }
    state
}

#[cfg(test)]
mod tests {
    use common::api::conditions::ConditionView;
    use common::api::runs::CommandOrigin;
    use common::id::{ApplicationId, JobId, NodeId, RunId, WorkspaceStub};
    use common::time::Timestamp;
    use serde_json::{from_value, json};

    use super::*;

    fn chores() -> ApplicationView {
        ApplicationView {
            services: Vec::new(),
            id: ApplicationId(1),
            name: "chores".to_owned(),
            workspace: WorkspaceStub::parse("default").unwrap(),
            current: None,
            previous: None,
            versions: Vec::new(),
            job: None,
            urls: Vec::new(),
            failing_backups: Vec::new(),
            expires: None,
            failing_crons: Vec::new(),
            gone: Vec::new(),
            origins: Vec::new(),
            keep: Vec::new(),
            routing: Vec::new(),
            is_in_maintenance: false,
            weight: None,
            stopped: None,
            condition: None,
            uses_installed_tools: false,
            is_server: false,
            is_disposable: false,
            held_commit: None,
            warm: None,
            finishing: Vec::new(),
            killed: Vec::new(),
            set_aside: Vec::new(),
            commands: Vec::new(),
            cron_commands: Vec::new(),
            is_routing_pending: false,
            is_held_for_restore: false,
            has_older_queue: false,
        }
    }

    #[test]
    fn failing_requests_are_shown_without_changing_the_columns() {
        let mut view = chores();
        view.condition = Some(ConditionView { state: Condition::FailingRequests, reason: "all time out".to_owned() });

        let line = unusual_state(&view).unwrap();

        assert_eq!(line, "chores: failing requests: all time out\n");
        assert!(detail(&view, &ProblemList::default(), &[]).contains("state        failing requests: all time out\n"));
        assert_eq!(overview(&view), overview(&chores()));
    }

    #[test]
    fn warm_release_and_finishing_worker_are_shown_with_their_deadlines() {
        let mut view = chores();
        view.warm = from_value(json!({"version": 1, "until": 300_000})).unwrap();
        let worker = json!({"instance": 4, "instance_type": "worker", "version": 1, "node": 1, "deadline": 30_000});
        view.finishing = vec![from_value(worker).unwrap()];

        let text = detail(&view, &ProblemList::default(), &[]);

        let time = |milliseconds| crate::terminal::output::local(Timestamp(milliseconds));
        assert!(text.contains(&format!("release 1 keeps running until {}", time(300_000))), "{text}");
        assert!(text.contains("`pm set chores keep_warm=false`"), "{text}");
        assert!(text.contains("instance 4 of `worker` (release 1) is finishing"), "{text}");
        assert!(text.contains(&format!("still running at {}\n", time(30_000))), "{text}");
    }

    #[test]
    fn running_commands_of_both_kinds_are_listed_with_the_way_to_end_them() {
        let mut view = chores();
        let command = |origin| RunningCommand {
            application: "chores".parse().unwrap(),
            workspace: WorkspaceStub::parse("default").unwrap(),
            node: NodeId(1),
            started: Timestamp(0),
            origin,
        };
        view.commands = vec![
            command(CommandOrigin::OneOff { job: JobId(7) }),
            command(CommandOrigin::Cron { run: RunId(3), cron: "web/purge".to_owned() }),
        ];

        let lines = background_work(&view);

        assert_eq!(lines.len(), 2);
        assert!(lines[0].ends_with("`pm job follow 7` follows it, and `pm job abort 7` ends it"));
        assert!(lines[1].contains("web/purge"));
        assert!(lines[1].ends_with("`pm cron follow 3` follows it, and `pm cron abort 3` ends it"));
    }

    #[test]
    fn worker_without_instances_is_shown_with_the_command_that_starts_it() {
        let worker = json!({
            "name": "mail", "quantity": 0, "is_unscaled_worker": true, "hostnames": [], "instances": [],
        });
        let version = json!({
            "id": 1, "number": 1, "state": "running", "is_current": true, "created": 0, "instance_types": [worker],
        });
        let view = ApplicationView { versions: vec![from_value(version).unwrap()], ..chores() };

        let lines = background_work(&view);

        assert_eq!(lines, ["the worker `mail` has no instances; `pm scale chores mail=1` starts one"]);
    }

    #[test]
    fn stopped_application_does_not_look_broken() {
        let view = ApplicationView { stopped: Some(Stopped::All), ..chores() };

        assert_eq!(overview(&view)[2], "0/0 (stopped)");
        assert!(detail(&view, &ProblemList::default(), &[]).contains("state        stopped\n"));
    }
}
