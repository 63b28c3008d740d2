//! `pm cron list`: when each cron runs next, and the result of its last run.

use common::api::{ApplicationView, CRON_FAILURES_SHOWN, CronRunState, CronRunView, CronView};
use common::cron::Zone;
use common::id::ApplicationName;
use host::printable;

use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::output::{ago, table, until, variant_name};
use crate::terminal::suggestion::application_argument;

pub(super) async fn run(connection: &Connection, application: &ApplicationName) -> CommandResult {
    let view = connection.application(application).await?;
    let crons = connection
        .client
        .crons(view.id)
        .await
        .map_err(connection.failed(format!("list the crons of `{application}`")))?;
    connection.print(&crons, |crons| human(&view, crons))
}

fn human(view: &ApplicationView, crons: &[CronView]) -> String {
    let application = &view.name;
    let has_current_release = view.current.is_some();
    let no_release_notice = format!(
        "Crons run only in the current release, and `{application}` has none: \
         `pm release promote {} N` makes release N current.\n",
        application_argument(view)
    );

    match (crons, has_current_release) {
        ([], true) => {
            format!("`{application}` has no crons; its manifest names them under `crons`, or use `pm cron add`.")
        }
        ([], false) => no_release_notice,
        (crons, _) => {
            let rows = crons.iter().map(|cron| row(cron, crons));
            let header = ["CRON", "SCHEDULE", "CALLS", "NEXT", "LAST", "OUTCOME"];
            let mut text = table(&header, rows);
            if !has_current_release {
                text.push_str(&no_release_notice);
            }
            text
        }
    }
}

fn row(cron: &CronView, crons: &[CronView]) -> Vec<String> {
    let zone = match cron.timezone.as_str() {
        "UTC" => String::new(),
        zone => format!(" {zone}"),
    };
    let origin = if cron.is_added { " (added)" } else { "" };
    let last = cron.last.as_ref();

    vec![
        printable(&format!("{}{origin}", short_name(cron, crons))),
        printable(&format!("{}{zone}", cron.runspec)),
        printable(&match &cron.command {
            Some(command) => command.clone(),
            None => format!("{} {}", cron.method, cron.uri),
        }),
        next(cron),
        last.map_or_else(|| "-".to_owned(), |last| ago(last.last_scheduled)),
        last.map_or_else(|| "-".to_owned(), |last| outcome(cron, last)),
    ]
}

/// The cron's name, unqualified if it is unique, so that users can type what they see.
fn short_name(cron: &CronView, crons: &[CronView]) -> String {
    let is_unique = crons.iter().filter(|other| other.name == cron.name).count() == 1;
    if is_unique { cron.name.clone() } else { cron.key() }
}

fn next(cron: &CronView) -> String {
    match cron.next {
        _ if cron.lacks_type => format!("inactive: there is no type `{}`", cron.instance_type),
        _ if cron.suspended => "suspended".to_owned(),
        Some(next) => {
            let time = match Zone::parse(&cron.timezone) {
                Ok(zone) => zone.describe(next),
                // A newer cluster may know more time zones than this `pm`.
                Err(_) => next.to_string(),
            };
            format!("{time} ({})", until(next))
        }
        None => "-".to_owned(),
    }
}

fn outcome(cron: &CronView, last: &CronRunView) -> String {
    let mut text = match last.state {
        CronRunState::Succeeded | CronRunState::Waiting | CronRunState::Running => variant_name(&last.state),
        CronRunState::Backoff
        | CronRunState::Failed
        | CronRunState::TimedOut
        | CronRunState::Lost
        | CronRunState::Replaced
        | CronRunState::Skipped
        | CronRunState::Missed => format!("{}: {}", variant_name(&last.state), last.outcome),
    };

    if cron.failures >= CRON_FAILURES_SHOWN {
        text.push_str(&format!(" ({} failures in a row)", cron.failures));
    }
    printable(&text)
}
