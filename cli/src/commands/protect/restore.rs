//! `pm protect --restore`: brings back the release and the data of a point.

use clap::Parser;
use common::api::applications::ACT_ON_VERSION;
use common::api::comparison::Difference;
use common::api::protection::ReturnPoint;
use common::api::recovery::ARCHIVE;
use common::api::{ApplicationView, VersionAction};
use common::id::{ApplicationName, VersionNumber};
use common::job::StepName;

use crate::commands::{restart, rollback, service};
use crate::connection::Connection;
use crate::connection::queue::when_idle;
use crate::error::{CommandError, CommandResult};
use crate::terminal::confirm;
use crate::terminal::output::ago;
use crate::terminal::suggestion::typed_application;

const ACTION: &str = "restore the point";

/// The steps of a restore, which are verbs of their own.
#[derive(Debug, Parser)]
enum RestoreStep {
    Stop(restart::RestartArguments),
    Start(restart::RestartArguments),
    Rollback(rollback::RollbackArguments),
    #[command(subcommand)]
    Service(service::ServiceVerb),
}

/// The part of a point that can still be restored. Prints a warning for the rest.
pub(super) fn remainder(
    connection: &Connection,
    application: &ApplicationView,
    point: &ReturnPoint,
) -> CommandResult<ReturnPoint> {
    let mut point = point.clone();
    let is_gone = |release| {
        application
            .versions
            .iter()
            .all(|kept| kept.number != release)
    };
    if let Some(release) = point.release.take_if(|release| is_gone(*release)) {
        connection.warn(format!(
            "release {release} is no longer kept, so only the data is restored"
        ));
    }
    for service in &point.deleted {
        let typed = typed_application(application);
        connection.warn(format!(
            "this point's data of `{service}` was deleted, so it is not restored. If the service itself was deleted, \
             it comes back empty. Afterwards, `pm service show {typed} {service}` lists its remaining backups"
        ));
    }
    let is_incomplete = point.release.is_none() || !point.deleted.is_empty();
    if is_incomplete && point.services.is_empty() && earlier_release(application, &point).is_none()
    {
        let action = format!("restore point {} of `{}`", point.number, application.name);
        return Err(CommandError::failed(
            action,
            "it has no earlier release or data that still exists",
        ));
    }
    Ok(point)
}

/// Asks the user to confirm the restore.
pub(super) fn ask(application: &ApplicationView, point: &ReturnPoint) -> CommandResult {
    let (name, number) = (application.name.as_str(), point.number);
    let action = format!("restore point {number} of `{name}`");
    let warning = format!(
        "This brings back {point}, from {}. The present state becomes another point.",
        ago(point.at)
    );
    let again = format!(
        "pm protect {} --restore {number} --yes",
        typed_application(application)
    );
    confirm::ask(&warning, name, &action, &again)
}

/// Restores a point. The release comes first, so that a harmful one does not get the restored data.
pub(super) async fn run(
    connection: &Connection,
    application: &ApplicationView,
    point: &ReturnPoint,
) -> CommandResult {
    back_up_present_data(connection, application).await;
    // A rollback that fails uses up its approval, so one that needs an approval must succeed at the first attempt.
    let may_stop = application.stopped.is_none() && !point.services.is_empty();
    if may_stop && has_warning(connection, application, point).await? {
        restore_while_stopped(connection, application, point).await?;
    } else {
        restore_while_running(connection, application, point).await?;
    }
    connection.print(point, |point| {
        format!(
            "Restored point {} of `{}`: {point}.",
            point.number, application.name
        )
    })
}

/// Makes new backups for the point that undoes the restore. It could otherwise use those that are being restored.
async fn back_up_present_data(connection: &Connection, application: &ApplicationView) {
    for service in &application.services {
        // Points leave out borrowed services, and the cluster makes the first backup of a service itself.
        if service.of.is_some() || service.backups.is_empty() {
            continue;
        }
        let name = &service.name;
        let path = (application.id, name.clone());
        let archive = connection.get(&ARCHIVE, path, ACTION).await;
        if archive.is_ok_and(|archive| archive.reaches_now()) {
            continue;
        }
        let words = ["pm", "service", "backup", &application.name, name.as_str()];
        if let Err(error) = run_step(connection, &words).await {
            // Lost data must still be restorable. Without any recent backup, the cluster asks for an approval.
            connection.warn(format!(
                "could not back up `{name}` first: {}",
                error.reason
            ));
        }
    }
}

/// True if the rollback to a point has a warning.
async fn has_warning(
    connection: &Connection,
    application: &ApplicationView,
    point: &ReturnPoint,
) -> CommandResult<bool> {
    let Some(release) = earlier_release(application, point) else {
        return Ok(false);
    };
    let path = (application.id, release, VersionAction::Promote);
    let compare = async || connection.compare(&ACT_ON_VERSION, path, &(), ACTION).await;
    let name = ApplicationName::parse(&application.name)
        .map_err(|error| CommandError::failed(ACTION, error.to_string()))?;
    let dry_run = when_idle(connection, &name, compare)
        .await?
        .unwrap_or_default();
    Ok(dry_run.comparison.iter().any(Difference::needs_consent))
}

/// The release of a point, unless it is current.
fn earlier_release(application: &ApplicationView, point: &ReturnPoint) -> Option<VersionNumber> {
    point
        .release
        .filter(|release| application.current != Some(*release))
}

async fn restore_while_running(
    connection: &Connection,
    application: &ApplicationView,
    point: &ReturnPoint,
) -> CommandResult {
    match restore_release(connection, application, point).await {
        Ok(()) => restore_data(connection, application, point).await,
        Err(error) if is_failed_start(&error) && !point.services.is_empty() => {
            connection.warn(format!(
                "the earlier release did not start on the present data: {}",
                error.reason
            ));
            restore_while_stopped(connection, application, point).await
        }
        Err(error) => Err(error),
    }
}

fn is_failed_start(error: &CommandError) -> bool {
    let step = error.failure.as_ref().map(|failure| failure.step);
    // Exclusive types start during the promotion.
    matches!(
        step,
        Some(StepName::Start | StepName::Healthy | StepName::Promote)
    )
}

/// Restores a point whose release may not start on the present data, as after a migration.
async fn restore_while_stopped(
    connection: &Connection,
    application: &ApplicationView,
    point: &ReturnPoint,
) -> CommandResult {
    let (name, typed) = (application.name.as_str(), typed_application(application));
    connection.inform(&format!(
        "stopping `{name}` for the restore; if that is interrupted, repeat this command, and then run `pm start {typed}`"
    ));
    run_step(connection, &["pm", "stop", name]).await?;
    if let Err(error) = restore_release(connection, application, point).await {
        // Nothing has changed, so the application can serve until the rollback is approved.
        if let Err(failure) = start_again(connection, application).await {
            connection.warn(format!(
                "could not start `{name}` again: {}",
                failure.reason
            ));
        }
        return Err(error);
    }
    restore_data(connection, application, point).await?;
    start_again(connection, application).await
}

async fn start_again(connection: &Connection, application: &ApplicationView) -> CommandResult {
    let (name, typed) = (application.name.as_str(), typed_application(application));
    if application.stopped.is_some() {
        connection.warn(format!(
            "`{name}` stays stopped, because its workers and crons were stopped before: `pm start {typed}` starts everything"
        ));
        return Ok(());
    }
    run_step(connection, &["pm", "start", name]).await
}

async fn restore_release(
    connection: &Connection,
    application: &ApplicationView,
    point: &ReturnPoint,
) -> CommandResult {
    let Some(release) = earlier_release(application, point) else {
        return Ok(());
    };
    let target = format!("--to={release}");
    run_step(
        connection,
        &["pm", "rollback", application.name.as_str(), &target],
    )
    .await
}

async fn restore_data(
    connection: &Connection,
    application: &ApplicationView,
    point: &ReturnPoint,
) -> CommandResult {
    let name = application.name.as_str();
    let time = jiff::Timestamp::from_millisecond(point.at.0.cast_signed()).unwrap_or_default();
    for (service, backup) in &point.services {
        let source = backup.map_or_else(
            || format!("--to={time}"),
            |number| format!("--backup={number}"),
        );
        let words = [
            "pm",
            "service",
            "restore",
            name,
            service.as_str(),
            &source,
            "--yes",
        ];
        run_step(connection, &words).await.inspect_err(|_| {
            let (typed, number) = (typed_application(application), point.number);
            connection.warn(format!(
                "the restore stopped at `{service}`; once the cause is fixed, `pm protect {typed} --restore {number}` completes it"
            ));
        })?;
    }
    Ok(())
}

async fn run_step(connection: &Connection, words: &[&str]) -> CommandResult {
    let step = RestoreStep::try_parse_from(words)
        .map_err(|error| CommandError::failed(ACTION, error.to_string()))?;
    match step {
        RestoreStep::Stop(verb) => Box::pin(restart::stop(connection, &verb)).await,
        RestoreStep::Start(verb) => Box::pin(restart::start(connection, &verb)).await,
        RestoreStep::Rollback(verb) => Box::pin(rollback::run(connection, &verb)).await,
        RestoreStep::Service(verb) => Box::pin(service::run(connection, &verb)).await,
    }
}
