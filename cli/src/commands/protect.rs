//! `pm protect`: protects an application, shows its points to return to, and restores one.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Parser, ValueHint};
use common::api::protection::{
    Approvers, BEGIN, END, ProtectionView, ReturnPoint, SET_APPROVERS, VIEW,
};
use common::api::{ApplicationView, NoQuery};
use common::id::ApplicationName;
use common::user::UserName;

use super::{rollback, service};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::{ago, table};
use crate::terminal::suggestion::with_workspace;
use crate::terminal::{confirm, value};

/// The points that `pm status` lists.
const POINTS_IN_STATUS: usize = 3;

/// Arguments of `pm protect`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm protect shop --approver laura   # the first time
  pm protect shop                    # lists the points to return to
  pm protect shop --restore 12
  pm protect --approver omar         # replaces the approvers of all applications
With --format json, a restore prints the result of each step, and then the point.")]
pub(crate) struct ProtectArguments {
    /// The application.
    #[arg(required_unless_present = "approver")]
    application: Option<ApplicationName>,
    /// A user who may approve risky requests; repeat it for several.
    #[arg(long, value_name = "USER")]
    approver: Vec<UserName>,
    /// Bring back the data and the release of this point.
    #[arg(long, value_name = "POINT", conflicts_with_all = ["approver", "off"])]
    restore: Option<u64>,
    /// Do not ask before restoring.
    #[arg(long, short, requires = "restore")]
    yes: bool,
    /// End the protection, which an approver must confirm.
    #[arg(long, conflicts_with = "approver")]
    off: bool,
    /// Replace the approvers without an approval, as root on a pacemaker's machine with this data directory.
    #[arg(long, value_name = "DIR", conflicts_with = "application", value_parser = value::path(), value_hint = ValueHint::DirPath)]
    pub(crate) data_dir: Option<PathBuf>,
}

/// The steps of a restore, which are verbs of their own.
#[derive(Debug, Parser)]
enum RestoreStep {
    Rollback(rollback::RollbackArguments),
    #[command(subcommand)]
    Service(service::ServiceVerb),
}

pub(crate) async fn run(connection: &Connection, arguments: &ProtectArguments) -> CommandResult {
    let approvers = Approvers {
        approvers: arguments.approver.iter().cloned().collect(),
    };
    let Some(name) = &arguments.application else {
        connection
            .change(&SET_APPROVERS, (), &approvers, "change the approvers")
            .await?;
        return connection.print(&approvers, |_| "Replaced the approvers.".to_owned());
    };
    let application = connection.application(name).await?;
    let (id, action) = (application.id, format!("show the protection of `{name}`"));
    let mut view = connection.get(&VIEW, id, &action).await?;
    if let Some(number) = arguments.restore {
        let point = view.points.iter().find(|point| point.number == number);
        let missing = || {
            let error = CommandError::usage(
                format!("restore `{name}`"),
                format!("it has no point {number} from the last week"),
            );
            error.next(format!(
                "`pm status {}` lists the points",
                typed(&application)
            ))
        };
        return restore(
            connection,
            &application,
            point.ok_or_else(missing)?,
            arguments,
        )
        .await;
    }
    if arguments.off {
        connection
            .change(&END, id, &(), &format!("end the protection of `{name}`"))
            .await?;
    } else if view.since.is_none() || !arguments.approver.is_empty() {
        connection
            .change(&BEGIN, id, &approvers, &format!("protect `{name}`"))
            .await?;
    }
    view = connection.get(&VIEW, id, &action).await?;
    connection.print(&view, |view| match view.since {
        Some(_) => describe(&application, view, usize::MAX),
        None => format!("`{name}` is not protected."),
    })
}

fn typed(application: &ApplicationView) -> String {
    with_workspace(&application.name, &application.workspace)
}

/// The part of `pm status` about protection; empty without one.
pub(super) async fn status(connection: &Connection, application: &ApplicationView) -> String {
    // An older cluster has no such endpoint, and the rest of the status matters more than this part.
    match connection
        .client
        .get(&VIEW, application.id, &NoQuery {})
        .await
    {
        Ok(view) if view.since.is_some() => {
            format!("\n{}", describe(application, &view, POINTS_IN_STATUS))
        }
        Ok(_) | Err(_) => String::new(),
    }
}

fn describe(application: &ApplicationView, view: &ProtectionView, points: usize) -> String {
    let approvers: Vec<&str> = view.approvers.iter().map(UserName::as_str).collect();
    let mut text = format!(
        "`{}` is protected. Its approvers: {}.\n",
        application.name,
        approvers.join(", ")
    );
    for service in &application.services {
        if let Some(owner) = &service.of {
            text += &format!(
                "`{}` belongs to `{owner}`, and is protected only if `{owner}` is.\n",
                service.name
            );
        }
    }
    for request in view
        .requests
        .iter()
        .filter(|request| request.approved_by.is_none())
    {
        text += &format!(
            "{} wants to {}: {}\n",
            request.by, request.action, request.url
        );
    }
    if view.points.is_empty() {
        return text;
    }
    let rows = view.points.iter().rev().take(points).map(|point| {
        vec![
            point.number.to_string(),
            ago(point.at),
            point.to_string(),
            point.before.join("; "),
        ]
    });
    text += &table(&["POINT", "WHEN", "HAS", "WHAT CAME AFTER IT"], rows);
    let typed = typed(application);
    if view.points.len() > points {
        text += &format!(
            "`pm protect {typed}` lists all {} points.\n",
            view.points.len()
        );
    }
    text + &format!("`pm protect {typed} --restore POINT` returns to one.\n")
}

/// The release comes first, so that a harmful one does not get the restored data.
async fn restore(
    connection: &Connection,
    application: &ApplicationView,
    point: &ReturnPoint,
    arguments: &ProtectArguments,
) -> CommandResult {
    let (name, number) = (application.name.as_str(), point.number);
    let action = format!("restore point {number} of `{name}`");
    if !arguments.yes {
        let warning = format!(
            "This brings back {point}, from {}. The present state becomes another point.",
            ago(point.at)
        );
        let again = format!("pm protect {} --restore {number} --yes", typed(application));
        confirm::ask(&warning, name, &action, &again)?;
    }
    let mut steps: Vec<Vec<String>> = Vec::new();
    match point
        .release
        .filter(|release| application.current != Some(*release))
    {
        Some(release)
            if application
                .versions
                .iter()
                .any(|kept| kept.number == release) =>
        {
            steps.push(vec![
                "rollback".to_owned(),
                name.to_owned(),
                format!("--to={release}"),
            ]);
        }
        Some(release) => connection.warn(format!(
            "release {release} is no longer kept, so only the data is restored"
        )),
        None => {}
    }
    for (service, backup) in &point.services {
        let time = jiff::Timestamp::from_millisecond(point.at.0.cast_signed()).unwrap_or_default();
        let source = backup.map_or_else(
            || format!("--to={time}"),
            |number| format!("--backup={number}"),
        );
        steps.push(
            [
                "service",
                "restore",
                name,
                service.as_str(),
                &source,
                "--yes",
            ]
            .map(str::to_owned)
            .to_vec(),
        );
    }
    for words in steps {
        let words = std::iter::once("pm".to_owned())
            .chain(words)
            .map(OsString::from);
        match RestoreStep::try_parse_from(words)
            .map_err(|error| CommandError::failed(&action, error.to_string()))?
        {
            RestoreStep::Rollback(verb) => rollback::run(connection, &verb).await?,
            RestoreStep::Service(verb) => Box::pin(service::run(connection, &verb)).await?,
        }
    }
    connection.print(point, |point| {
        format!("Restored point {number} of `{name}`: {point}.")
    })
}
