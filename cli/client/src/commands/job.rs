//! `pm job`: shows and controls the work of the cluster.

use std::collections::BTreeMap;

use clap::Subcommand;
use common::api::jobs::{ABORT, LIST};
use common::api::runs::CommandOrigin;
use common::api::stories::NextStep;
use common::api::{ApplicationView, JobFilter, JobStarted, JobView};
use common::id::{ApplicationId, ApplicationName, JobId, VersionNumber};
use common::job::{CLUSTER, Job, JobKind, JobState, StepName};
use host::printable;
use serde::Serialize;

use crate::connection::Connection;
use crate::connection::follow::{follow, step_line};
use crate::connection::review::describe;
use crate::error::CommandResult;
use crate::terminal::output::{ago, table, variant_name};
use crate::terminal::value;

#[derive(Debug, Subcommand)]
pub(crate) enum JobVerb {
    /// List jobs, newest first.
    List {
        /// Only this application.
        application: Option<ApplicationName>,
        /// Show at most this many.
        #[arg(long, default_value_t = 20, value_parser = value::count)]
        limit: u32,
    },
    /// Show a job and its steps.
    Show {
        /// The job's number.
        #[arg(value_parser = value::job)]
        job: JobId,
    },
    /// Follow a job until it ends, and fail if it fails.
    Follow {
        /// The job's number.
        #[arg(value_parser = value::job)]
        job: JobId,
    },
    /// Abort a running job, and stop what it started.
    Abort {
        /// The job's number.
        #[arg(value_parser = value::job)]
        job: JobId,
    },
}

pub(crate) async fn run(connection: &Connection, verb: &JobVerb) -> CommandResult {
    match verb {
        JobVerb::List { application, limit } => list(connection, application.as_ref(), *limit).await,
        JobVerb::Show { job } => {
            let view = connection.client.job(*job).await.map_err(connection.failed(format!("show job {job}")))?;
            let names = fetch_names(connection).await?;
            let named_job = NamedJob::new(&view, &view.job, &names);
            connection.print(&named_job, detail)
        }
        JobVerb::Follow { job } => {
            let view = follow(connection, *job, &format!("finish job {job}")).await?;
            // The job's result decides the exit code, even if the names cannot be read.
            let names = fetch_names(connection).await.unwrap_or_default();
            let named_job = NamedJob::new(&view, &view.job, &names);
            connection.print(&named_job, |_| describe_end(&view.job, &view.urls) + &first_steps(&view))
        }
        JobVerb::Abort { job } => abort(connection, *job).await,
    }
}

/// Waits for a job that a verb has started, and prints its result.
pub(crate) async fn finish(connection: &Connection, started: &JobStarted, action: &str, detach: bool) -> CommandResult {
    if detach {
        return connection.print(started, |started| {
            let job = started.job;
            format!("Started job {job}; `pm job follow {job}` shows its progress.")
        });
    }
    let view = follow(connection, started.job, action).await?;
    connection.print(&view, |view| describe_end(&view.job, &view.urls))?;

    let has_restored = view.job.steps.iter().any(|step| step.name == StepName::Restore);
    if view.job.kind == JobKind::Delete || has_restored {
        for step in &view.next_steps {
            connection.inform(&describe_next_step(step));
        }
    }
    Ok(())
}

/// A command that helps after a job, as a sentence.
pub(crate) fn describe_next_step(step: &NextStep) -> String {
    format!("`{}` {}.", step.command, step.purpose)
}

fn describe_end(job: &Job, urls: &[String]) -> String {
    let Job { id, version_number, .. } = job;
    let mut text = match job.kind {
        JobKind::Deploy => format!("Job {id} is done: release {version_number} is deployed.\n"),
        JobKind::Promote | JobKind::Rollback => {
            format!("Job {id} is done: release {version_number} is current.\n")
        }
        JobKind::Start => format!("Job {id} is done: release {version_number} runs.\n"),
        JobKind::Stop => format!("Job {id} is done: release {version_number} is stopped.\n"),
        JobKind::Deregister => {
            format!("Job {id} is done: release {version_number} is removed from its nodes.\n")
        }
        JobKind::Run => format!("Job {id} is done: the command ended with exit code 0.\n"),
        JobKind::Restore if let Some(point) = job.point => {
            format!("Job {id} is done: point {point} is restored.\n")
        }
        JobKind::Backup | JobKind::Restore | JobKind::Move => {
            return format!("Job {id} is done: the {} is complete.", variant_name(&job.kind));
        }
        JobKind::Rehearse => {
            return format!("Job {id} is done: the rehearsal has passed. `pm release rehearsals` shows its results.");
        }
        JobKind::Delete => {
            format!("Job {id} is done: the application is deleted, and its hostnames are free.\n")
        }
    };

    let has_stopped = matches!(job.kind, JobKind::Stop | JobKind::Deregister);
    if !has_stopped {
        for url in urls {
            text.push_str(url);
            text.push('\n');
        }
    }
    text
}

async fn list(connection: &Connection, application: Option<&ApplicationName>, limit: u32) -> CommandResult {
    const ACTION: &str = "list the jobs";
    let application = connection.application_id(application).await?;
    let filter = JobFilter {
        application,
        limit: Some(limit.into()),
        before: None,
        runs: Some(true),
        data: Some(true),
        rehearsals: Some(true),
    };
    let jobs = connection.client.get(&LIST, (), &filter).await.map_err(connection.failed(ACTION))?;

    let names = fetch_names(connection).await?;
    let jobs: Vec<_> = jobs.iter().map(|job| NamedJob::new(job, job, &names)).collect();
    connection.print(&jobs, |jobs| {
        let rows = jobs.iter().map(row);
        table(&["JOB", "KIND", "APPLICATION", "RELEASE", "STATE", "CREATED", "TOOK", "BY", "WORKSPACE"], rows)
            + &describe_cron_commands(&names, application)
    })
}

/// The running commands of crons. They are not jobs, so that frequent crons do not push deployments out of the list.
fn describe_cron_commands(names: &Names, application: Option<ApplicationId>) -> String {
    let commands = names
        .values()
        .filter(|view| application.is_none_or(|id| id == view.id))
        .flat_map(|view| &view.commands)
        .filter(|command| matches!(command.origin, CommandOrigin::Cron { .. }));

    let mut text = String::new();
    for command in commands {
        text.push_str(&printable(&format!(
            "\nAlso running: {} of `{}`, started {}. `{}` shows its output, and `{}` ends it.",
            command.describe(),
            command.application,
            ago(command.started),
            command.follow_command(),
            command.abort_command()
        )));
    }
    text
}

/// A job or its view, with the names and the number that commands accept. A deleted application has no names.
#[derive(Serialize)]
struct NamedJob<'a, T> {
    #[serde(flatten)]
    inner: &'a T,
    application_name: Option<&'a str>,
    workspace: Option<&'a str>,
    release: VersionNumber,
}

type Names = BTreeMap<ApplicationId, ApplicationView>;

impl<'a, T> NamedJob<'a, T> {
    fn new(inner: &'a T, job: &Job, names: &'a Names) -> Self {
        let view = names.get(&job.application);
        Self {
            inner,
            application_name: view.map(|view| view.name.as_str()),
            workspace: view.map(|view| view.workspace.as_str()),
            release: job.version_number,
        }
    }
}

async fn fetch_names(connection: &Connection) -> CommandResult<Names> {
    let views = connection.client.applications(None, None).await.map_err(connection.failed("list the applications"))?;
    Ok(views.into_iter().map(|view| (view.id, view)).collect())
}

fn row(named: &NamedJob<'_, Job>) -> Vec<String> {
    let job = named.inner;
    vec![
        job.id.to_string(),
        variant_name(&job.kind),
        named.application_name.unwrap_or(if job.application == CLUSTER { "(all)" } else { "(deleted)" }).to_owned(),
        format!("r{}", named.release),
        variant_name(&job.state),
        ago(job.created),
        duration(job),
        job.by.clone().unwrap_or_else(|| "-".to_owned()),
        named.workspace.unwrap_or("-").to_owned(),
    ]
}

fn duration(job: &Job) -> String {
    job.finished.map_or_else(|| "-".to_owned(), |finished| finished.since(job.created).rounded())
}

fn detail(named: &NamedJob<'_, JobView>) -> String {
    let view = named.inner;
    let job = &named.inner.job;
    let mut text = format!(
        "job      {} ({})\nrelease  r{} of {}\nstate    {}\ncreated  {}\ntook     {}\nby       {}\n\n",
        job.id,
        variant_name(&job.kind),
        job.version_number,
        named.application_name.unwrap_or(if job.application == CLUSTER {
            "the cluster"
        } else {
            "a deleted application"
        }),
        variant_name(&job.state),
        job.created,
        duration(job),
        job.by.as_deref().unwrap_or("-")
    );

    let plan = view.story.plan.iter().map(|item| printable(&item.labeled()));
    let findings = view.story.findings.iter().map(|item| printable(&item.labeled()));
    let parts = job.parts.iter().map(|part| format!("part: job {part}"));
    let lines: Vec<String> = plan.chain(describe(&view.story.comparison)).chain(findings).chain(parts).collect();
    if !lines.is_empty() {
        text = text + &lines.join("\n") + "\n\n";
    }

    for step in &job.steps {
        text.push_str(&step_line(step));
        text.push('\n');
    }
    if let Some(failure) = &job.failure {
        text.push_str(&format!(
            "\nfailed at {} ({}): {}\n",
            failure.step.label(),
            failure.code,
            printable(&failure.message)
        ));
        for line in printable(&failure.output_tail).lines() {
            text.push_str(&format!("    | {line}\n"));
        }
    }

    for url in &view.urls {
        text.push_str(url);
        text.push('\n');
    }
    for step in &view.next_steps {
        text.push_str(&format!("next: `{}` {}\n", step.command, step.purpose));
    }
    text + &first_steps(view)
}

/// The first steps of a recipe that the job has installed.
fn first_steps(view: &JobView) -> String {
    match (&view.story.first_steps, view.job.state) {
        (Some(steps), JobState::Succeeded) => printable(steps),
        _ => String::new(),
    }
}

async fn abort(connection: &Connection, job: JobId) -> CommandResult {
    connection.change(&ABORT, job, &(), &format!("abort job {job}")).await?;
    connection.print(&serde_json::json!({ "job": job, "aborted": true }), |_| {
        format!("Aborted job {job}. Everything that it started is being stopped.")
    })
}
