//! `pm release`: shows which code ran with which settings, and starts, stops and promotes releases.

mod promote;

use clap::{Args, Subcommand};
use common::api::applications::{ACT_ON_VERSION, PURGE_ASSETS};
use common::api::settings::{SettingFilter, SettingView};
use common::api::{JobFilter, VersionAction, VersionView, jobs};
use common::id::{ApplicationName, VersionNumber};
use common::job::{Job, JobState};
use serde::Serialize;

use super::env;
use super::job::finish;
use super::rehearsal::{self, RehearseArguments, ResultsArguments};
use super::rollback::{self, RollbackArguments};
use super::status::count_running;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::{ago, table, variant_name};
use crate::terminal::value;

/// The most jobs that are searched for those that have made the releases: several for each release that is kept.
const JOBS_MAX: u64 = 100;

#[derive(Debug, Subcommand)]
pub(crate) enum ReleaseVerb {
    /// List an application's releases: their code and settings, since when, and who made them.
    List {
        /// The application.
        application: ApplicationName,
    },
    /// Show a release: its settings, and who changed what.
    Show {
        /// The application.
        application: ApplicationName,
        /// The release, as in `pm release list` [default: the current one].
        #[arg(value_parser = value::release)]
        release: Option<VersionNumber>,
    },
    /// Make a release current, or send a share of the visitors to it.
    Promote(promote::PromoteArguments),
    /// Try a release on a copy of the data, or prove that the application can be recovered from its backups.
    Rehearse(RehearseArguments),
    /// List the results of an application's last rehearsals, or show one.
    Rehearsals(ResultsArguments),
    /// Store the cookie or header with which rehearsals reach the pages behind a login.
    Login(rehearsal::login::LoginArguments),
    /// Start a release's instances next to those of the current one.
    Start(ReleaseTarget),
    /// Stop a release's instances; their files stay on the nodes.
    Stop(ReleaseTarget),
    /// Remove a release's instances from their nodes.
    Deregister(ReleaseTarget),
    /// Stop serving the hashed scripts, styles, fonts and pictures of earlier releases.
    ///
    /// Tabs that are open need these files, so they are served for a day. Purge them if a release has leaked something.
    Purge {
        /// The application.
        application: ApplicationName,
    },
    /// The same as `pm rollback`.
    #[command(hide = true)]
    Rollback(RollbackArguments),
}

/// One release of an application.
#[derive(Debug, Args)]
pub(crate) struct ReleaseTarget {
    /// The application.
    application: ApplicationName,
    /// The release, as in `pm release list`.
    #[arg(value_parser = value::release)]
    release: VersionNumber,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
}

pub(crate) async fn run(connection: &Connection, verb: &ReleaseVerb) -> CommandResult {
    match verb {
        ReleaseVerb::List { application } => list(connection, application).await,
        ReleaseVerb::Show { application, release } => show(connection, application, *release).await,
        ReleaseVerb::Promote(arguments) => promote::run(connection, arguments).await,
        ReleaseVerb::Rehearse(arguments) => rehearsal::run(connection, arguments).await,
        ReleaseVerb::Rehearsals(arguments) => rehearsal::list(connection, arguments).await,
        ReleaseVerb::Login(arguments) => rehearsal::login::run(connection, arguments).await,
        ReleaseVerb::Start(target) => run_release_action(connection, target, VersionAction::Start).await,
        ReleaseVerb::Stop(target) => run_release_action(connection, target, VersionAction::Stop).await,
        ReleaseVerb::Deregister(target) => run_release_action(connection, target, VersionAction::Deregister).await,
        ReleaseVerb::Purge { application } => purge(connection, application).await,
        ReleaseVerb::Rollback(arguments) => rollback::run(connection, arguments).await,
    }
}

async fn list(connection: &Connection, name: &ApplicationName) -> CommandResult {
    let view = connection.application(name).await?;
    let response = connection.client.get(&jobs::LIST, (), &JobFilter::newest(view.id, JOBS_MAX)).await;
    let jobs = connection.optional(response, "find the releases that have failed").unwrap_or_default();

    connection.print(&view.versions, |versions| {
        let header = ["RELEASE", "CURRENT", "CODE", "CHANGE", "CREATED", "BY", "STATE", "RUNNING"];
        table(&header, versions.iter().map(|version| row(version, &jobs)))
    })
}

async fn purge(connection: &Connection, name: &ApplicationName) -> CommandResult {
    let view = connection.application(name).await?;
    connection.change(&PURGE_ASSETS, view.id, &(), &format!("purge the earlier releases of `{name}`")).await?;
    connection.print(&serde_json::json!({}), |_| {
        format!(
            "Purged the files of earlier releases of `{name}`. If its current release has the leak too, \
             deploy a fix, and then purge again."
        )
    })
}

async fn run_release_action(connection: &Connection, target: &ReleaseTarget, step: VersionAction) -> CommandResult {
    let name = &target.application;
    let release = target.release;
    let path = (connection.application(name).await?.id, release, step);
    let action = format!("{} release {release} of `{name}`", variant_name(&step));
    let started = connection.change(&ACT_ON_VERSION, path, &(), &action).await?;
    finish(connection, &started, &action, target.detach).await
}

/// A release with its settings.
#[derive(Serialize)]
struct Release<'a> {
    #[serde(flatten)]
    version: &'a VersionView,
    settings: Vec<SettingView>,
}

async fn show(connection: &Connection, name: &ApplicationName, release: Option<VersionNumber>) -> CommandResult {
    let view = connection.application(name).await?;
    let wanted = release.or(view.current);
    let Some(version) = view.versions.iter().find(|version| Some(version.number) == wanted) else {
        let action = format!("show a release of `{name}`");
        let reason = "there is no such release; `pm release list` lists the ones that are kept";
        return Err(CommandError::failed(action, reason));
    };

    let filter = SettingFilter { release: wanted, inherited: None };
    let settings = env::list(connection, name, &filter).await?;
    let release = Release { version, settings };
    connection.print(&release, |release| {
        let version = release.version;
        let current = if version.is_current { " (current)" } else { "" };
        let settings =
            if release.settings.is_empty() { "No settings.\n".to_owned() } else { env::describe(&release.settings) };
        format!(
            "release  r{}{current}\ncode     {}\nchange   {}\ncreated  {}\nby       {}\n\n{settings}",
            version.number,
            describe_code(version),
            describe_change(version),
            version.created,
            version.by.as_deref().unwrap_or("-"),
        )
    })
}

fn describe_change(version: &VersionView) -> String {
    let change = match (&version.change, version.repeats) {
        (Some(change), _) => change,
        (None, Some(_)) => "restarted",
        (None, None) => "deployed",
    };
    let outcome = match (version.is_untried, &version.auto_rollback_reason) {
        (true, _) => " (never current)",
        (false, Some(_)) => " (rolled back automatically)",
        (false, None) => "",
    };
    format!("{change}{outcome}")
}

/// The commit, or the release that deployed the code if this one only reuses it.
fn describe_code(version: &VersionView) -> String {
    match (&version.revision, version.repeats) {
        (Some(revision), _) => revision.to_string(),
        (None, Some(original)) => format!("of r{original}"),
        (None, None) => "new".to_owned(),
    }
}

/// The end of the job that has made a release, if the release failed or was aborted; otherwise, how far it has got.
fn describe_state(version: &VersionView, jobs: &[Job]) -> String {
    let job = jobs.iter().find(|job| version.is_made_by(job));
    match job.map(|job| job.state) {
        Some(state @ (JobState::Failed | JobState::Aborted)) if version.is_untried => variant_name(&state),
        Some(_) | None => variant_name(&version.state),
    }
}

fn row(version: &VersionView, jobs: &[Job]) -> Vec<String> {
    let running = version.instance_types.iter().map(|instance_type| {
        format!("{}={}/{}", instance_type.name, count_running(instance_type), instance_type.quantity)
    });
    vec![
        format!("r{}", version.number),
        if version.is_current { "yes" } else { "" }.to_owned(),
        describe_code(version),
        describe_change(version),
        ago(version.created),
        version.by.clone().unwrap_or_else(|| "-".to_owned()),
        describe_state(version, jobs),
        running.collect::<Vec<_>>().join(" "),
    ]
}
