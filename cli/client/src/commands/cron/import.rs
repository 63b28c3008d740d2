//! `pm cron import`: adds a cron for each job of a crontab.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use common::api::crons::{ADD, CronView, LIST, NewCron};
use common::id::{ApplicationName, InstanceTypeName};
use project::{Crontab, CrontabJob};

use crate::commands::keep::warn_that_commands_lack_files;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::table;
use crate::terminal::suggestion::application_argument;
use crate::terminal::text_file;

/// Arguments of `pm cron import`.
#[derive(Debug, Args)]
pub(crate) struct ImportArguments {
    /// The application.
    application: ApplicationName,
    /// The crontab, or `-` for standard input.
    file: PathBuf,
    /// The application's directory on the old machine [default: the first that a job enters with `cd`].
    #[arg(long, value_name = "DIRECTORY")]
    root: Option<String>,
    /// The instance type. The default is `web`, or else the first one that can run commands.
    #[arg(long = "type", value_name = "TYPE")]
    instance_type: Option<InstanceTypeName>,
    /// The time zone of the old machine, unless the crontab has `CRON_TZ`. The default is UTC.
    #[arg(long, value_name = "ZONE")]
    timezone: Option<String>,
    /// The time limit of each run.
    #[arg(long, value_name = "TIME", default_value = "1h")]
    timeout: String,
}

pub(super) async fn run(connection: &Connection, arguments: &ImportArguments) -> CommandResult {
    let action = format!("import {}", arguments.file.display());
    let crontab = Crontab::read(&text_file::read(&arguments.file)?, arguments.root.as_deref());
    if !crontab.faults.is_empty() {
        let faults = Vec::from_iter(crontab.faults.iter().map(|(line, reason)| format!("line {line}: {reason}")));
        return Err(CommandError::failed(action, faults.join("\n")).next("correct these lines; no cron was added"));
    }
    if crontab.jobs.is_empty() {
        return Err(CommandError::failed(action, "it has no jobs"));
    }

    let view = connection.application(&arguments.application).await?;
    let existing = connection.get(&LIST, view.id, &action).await?;
    let crons = new_crons(&crontab.jobs, &existing, arguments);
    for cron in &crons {
        cron.spec().map_err(|error| CommandError::failed(&action, format!("cron `{}`: {error}", cron.name)))?;
    }
    for cron in &crons {
        connection.change(&ADD, view.id, cron, &format!("add cron `{}`", cron.name)).await?;
    }

    let argument = application_argument(&view);
    if !crontab.variables.is_empty() {
        let names = crontab.variables.join(" ");
        connection.inform(&format!(
            "notice: the crontab's variables were left out: `pm env set {argument} {names}` asks for their values"
        ));
    }
    warn_that_commands_lack_files(connection, &view);
    connection.print(&crons, |crons| describe(crons, &argument))
}

/// The crons for the jobs that the application lacks, so that an import can be repeated.
fn new_crons(jobs: &[CrontabJob], existing: &[CronView], arguments: &ImportArguments) -> Vec<NewCron> {
    let mut names: BTreeSet<String> = existing.iter().map(|cron| cron.name.clone()).collect();
    let is_new = |job: &&CrontabJob| {
        existing.iter().all(|cron| cron.runspec != job.runspec || cron.command.as_ref() != Some(&job.command))
    };

    let new_cron = |job: &CrontabJob| NewCron {
        name: job.unique_name(&mut names),
        runspec: job.runspec.clone(),
        uri: None,
        command: Some(job.command.clone()),
        instance_type: arguments.instance_type.clone(),
        timezone: job.timezone.clone().or_else(|| arguments.timezone.clone()),
        timeout: Some(arguments.timeout.clone()),
    };
    jobs.iter().filter(is_new).map(new_cron).collect()
}

fn describe(crons: &[NewCron], argument: &str) -> String {
    if crons.is_empty() {
        return format!("`{argument}` has all of these jobs already.");
    }

    let row = |cron: &NewCron| {
        let zone = cron.timezone.clone().unwrap_or_else(|| "UTC".to_owned());
        vec![cron.name.clone(), cron.runspec.clone(), zone, cron.command.clone().unwrap_or_default()]
    };
    let rows = table(&["CRON", "SCHEDULE", "ZONE", "COMMAND"], crons.iter().map(row));
    format!(
        "{}\nAdded these crons. Turn the old crontab off, and try each with `pm cron run {argument} NAME`.",
        rows.trim_end()
    )
}
