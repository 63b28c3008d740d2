//! `pm release`: shows which code ran with which settings, promotes, and rolls back.

mod promote;

use clap::Subcommand;
use common::api::applications::ACT_ON_VERSION;
use common::api::settings::SettingView;
use common::api::{VersionAction, VersionView};
use common::id::{ApplicationName, VersionNumber};
use serde::Serialize;

use crate::connection::{Connection, idempotency_key};
use crate::env;
use crate::error::{CommandError, code};
use crate::job::finish;
use crate::output::{ago, table};
use crate::rollback::{self, RollbackArguments};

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
        #[arg(value_parser = release)]
        release: Option<VersionNumber>,
    },
    /// Make a release current, or send a share of the visitors to it.
    Promote(promote::PromoteArguments),
    /// Roll back to a release: its code and its settings.
    Rollback {
        /// The application.
        application: ApplicationName,
        /// The release, as in `pm release list` [default: the previous one].
        #[arg(value_parser = release)]
        release: Option<VersionNumber>,
        /// Return immediately instead of waiting.
        #[arg(long)]
        detach: bool,
    },
}

/// Parses `r3`, or `3`.
fn release(text: &str) -> Result<VersionNumber, common::id::NumberError> {
    text.trim().trim_start_matches(['r', 'R']).parse()
}

pub(crate) async fn run(connection: &Connection, verb: &ReleaseVerb) -> Result<(), CommandError> {
    match verb {
        ReleaseVerb::List { application } => {
            let view = connection.application(application).await?;
            connection.output.result(&view.versions, |versions| {
                let head = ["RELEASE", "CURRENT", "VERSION", "CHANGE", "CREATED", "BY"];
                table(&head, versions.iter().map(row))
            })
        }
        ReleaseVerb::Show {
            application,
            release,
        } => show(connection, application, *release).await,
        ReleaseVerb::Promote(arguments) => promote::run(connection, arguments).await,
        ReleaseVerb::Rollback {
            application,
            release: None,
            detach,
        } => {
            let previous = RollbackArguments {
                application: application.clone(),
                detach: *detach,
            };
            rollback::run(connection, &previous).await
        }
        ReleaseVerb::Rollback {
            application: name,
            release: Some(release),
            detach,
        } => {
            let application = connection.application(name).await?;
            let doing = format!("roll `{name}` back to release r{release}");
            let started = connection
                .change(
                    &ACT_ON_VERSION,
                    (application.id, *release, VersionAction::Promote),
                    &(),
                    &doing,
                )
                .await?;
            finish(connection, &started, &doing, *detach).await
        }
    }
}

/// A release with its settings.
#[derive(Serialize)]
struct Release<'a> {
    #[serde(flatten)]
    version: &'a VersionView,
    settings: Vec<SettingView>,
}

async fn show(
    connection: &Connection,
    name: &ApplicationName,
    release: Option<VersionNumber>,
) -> Result<(), CommandError> {
    let view = connection.application(name).await?;
    let wanted = release.or(view.current);
    let mut versions = view.versions.iter();
    let Some(version) = versions.find(|version| Some(version.number) == wanted) else {
        let doing = format!("show a release of `{name}`");
        let why = "there is no such release; `pm release list` lists the ones that are kept";
        return Err(CommandError::new(code::FAILED, doing, why));
    };
    let settings = env::list(connection, name, Some(version.number)).await?;
    let release = Release { version, settings };
    connection.output.result(&release, |release| {
        let version = release.version;
        let current = if version.is_current { " (current)" } else { "" };
        format!(
            "release  r{}{current}\nversion  {}\nchange   {}\ncreated  {}\nby       {}\n\n{}",
            version.number,
            version.repeats.unwrap_or(version.number),
            change_in_words(version),
            version.created,
            version.by.as_deref().unwrap_or("-"),
            match release.settings.is_empty() {
                true => "No settings.\n".to_owned(),
                false => env::in_words(&release.settings),
            }
        )
    })
}

fn change_in_words(version: &VersionView) -> String {
    let change = match (&version.change, version.repeats) {
        (Some(change), _) => change,
        (None, Some(_)) => "restarted",
        (None, None) => "deployed",
    };
    let outcome = match (version.is_untried, &version.retreat) {
        (true, _) => " (never current)",
        (false, Some(_)) => " (kept crashing)",
        (false, None) => "",
    };
    format!("{change}{outcome}")
}

fn row(version: &VersionView) -> Vec<String> {
    vec![
        format!("r{}", version.number),
        if version.is_current { "yes" } else { "" }.to_owned(),
        version.repeats.unwrap_or(version.number).to_string(),
        change_in_words(version),
        ago(version.created),
        version.by.clone().unwrap_or_else(|| "-".to_owned()),
    ]
}
