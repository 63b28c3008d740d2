//! `pm protect`: protects an application, shows its points to return to, and restores one.

mod restore;

use std::path::PathBuf;

use clap::{Args, ValueHint};
use common::api::protection::{
    Approvers, BEGIN, END, ProtectionView, ReturnRequest, SET_APPROVERS, VIEW, describe_unkept, quoted,
};
use common::api::{ApplicationView, NoQuery};
use common::id::ApplicationName;
use common::user::UserName;

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::{ago, table};
use crate::terminal::suggestion::application_argument;
use crate::terminal::value;

/// The number of points that `pm status` lists.
const POINTS_IN_STATUS: usize = 3;

/// Arguments of `pm protect`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm protect shop --approver laura   # the first time
  pm protect shop                    # lists the points to return to
  pm protect shop --restore 12       # the definition and the data
  pm protect shop --restore 12 --no-data
  pm protect --approver omar         # replaces the approvers of all applications")]
pub(crate) struct ProtectArguments {
    /// The application.
    #[arg(required_unless_present = "approver")]
    application: Option<ApplicationName>,
    /// A user who may approve risky requests; repeat it for several.
    #[arg(long, value_name = "USER")]
    approver: Vec<UserName>,
    /// Bring back the code, the settings and the data of this point.
    #[arg(long, value_name = "POINT", conflicts_with_all = ["approver", "off"])]
    restore: Option<u64>,
    /// Leave the data as it is.
    #[arg(long, requires = "restore")]
    no_data: bool,
    /// Only show what the restore would change.
    #[arg(long, id = "dry-run", requires = "restore")]
    dry_run: bool,
    /// Do not wait for the end of the restore.
    #[arg(long, requires = "restore")]
    detach: bool,
    /// Do not ask before restoring.
    #[arg(long, short, requires = "restore")]
    yes: bool,
    /// End the protection, which an approver must confirm.
    #[arg(long, conflicts_with = "approver")]
    off: bool,
    /// Replace the approvers without an approval, as root on a pacemaker's machine with this data directory.
    #[arg(long, value_name = "DIR", conflicts_with = "application")]
    #[arg(value_parser = value::path(), value_hint = ValueHint::DirPath)]
    pub(crate) data_dir: Option<PathBuf>,
}

pub(crate) async fn run(connection: &Connection, arguments: &ProtectArguments) -> CommandResult {
    let approvers = Approvers { approvers: arguments.approver.iter().cloned().collect() };
    let Some(name) = &arguments.application else {
        connection.change(&SET_APPROVERS, (), &approvers, "change the approvers").await?;
        return connection.print(&approvers, |_| "Replaced the approvers.".to_owned());
    };

    let application = connection.application(name).await?;
    let id = application.id;
    let action = format!("show the protection of `{name}`");
    let mut view = connection.get(&VIEW, id, &action).await?;

    if let Some(number) = arguments.restore {
        let Some(point) = view.points.iter().find(|point| point.number == number) else {
            let reason = format!("it has no point {number} from the last week");
            return Err(CommandError::usage(format!("restore `{name}`"), reason)
                .next(format!("`pm protect {}` lists the points", application_argument(&application))));
        };
        let restore = restore::Restore {
            connection,
            name,
            application: &application,
            point,
            request: ReturnRequest { point: number, no_data: arguments.no_data },
            is_confirmed: arguments.yes || arguments.dry_run,
            detaches: arguments.detach,
        };
        return restore.run().await;
    }

    if arguments.off {
        connection.change(&END, id, &(), &format!("end the protection of `{name}`")).await?;
    } else if view.since.is_none() || !arguments.approver.is_empty() {
        connection.change(&BEGIN, id, &approvers, &format!("protect `{name}`")).await?;
    }

    view = connection.get(&VIEW, id, &action).await?;
    connection.print(&view, |view| match view.since {
        Some(_) => describe(&application, view, usize::MAX),
        None => format!("`{name}` is not protected."),
    })
}

/// The protection of an application, if it has one.
pub(super) async fn find(connection: &Connection, application: &ApplicationView) -> Option<ProtectionView> {
    // A failure is ignored, because the rest of the status matters more than this part.
    connection.client.get(&VIEW, application.id, &NoQuery {}).await.ok().filter(|view| view.since.is_some())
}

/// The part of `pm status` about protection.
pub(super) fn status(application: &ApplicationView, view: &ProtectionView) -> String {
    format!("\n{}", describe(application, view, POINTS_IN_STATUS))
}

fn describe(application: &ApplicationView, view: &ProtectionView, points_max: usize) -> String {
    let approvers: Vec<&str> = view.approvers.iter().map(UserName::as_str).collect();
    let mut text = format!("`{}` is protected. Its approvers: {}.\n", application.name, approvers.join(", "));
    if !view.uncovered.is_empty() {
        text += &format!("Points lack {}, for want of backups.\n", quoted(&view.uncovered));
    }
    if !view.unkept.is_empty() {
        let files = describe_unkept(&view.unkept, &application_argument(application));
        text += &format!("Points lack {}.\n", host::printable(&files));
    }
    for service in &application.services {
        if let Some(owner) = &service.belongs_to {
            text += &format!("`{}` belongs to `{owner}`, and is protected only if `{owner}` is.\n", service.name);
        }
    }
    for request in view.requests.iter().filter(|request| request.approved_by.is_none()) {
        text += &format!("{} wants to {}: {}\n", request.by, request.action, request.url);
    }

    if view.points.is_empty() {
        return text;
    }

    let rows = view
        .points
        .iter()
        .rev()
        .take(points_max)
        .map(|point| vec![point.number.to_string(), ago(point.at), point.to_string(), point.before.join("; ")]);
    text += &table(&["POINT", "WHEN", "HAS", "WHAT CAME AFTER IT"], rows);

    let application_argument = application_argument(application);
    if view.points.len() > points_max {
        text += &format!("`pm protect {application_argument}` lists all {} points.\n", view.points.len());
    }
    text + &format!("`pm protect {application_argument} --restore POINT` returns to one.\n")
}
