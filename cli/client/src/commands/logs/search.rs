//! Prints the result of a search in the logs of all instances, or in the logs of the routers.

use std::collections::BTreeSet;
use std::time::Duration;

use common::api::ApplicationView;
use common::api::logs::{LogEntry, LogLine, LogSearch};
use common::time::{Span, Timestamp};
use futures_util::{FutureExt as _, StreamExt as _};
use jiff::ZonedDateTime;
use node::tls::wall_clock;

use super::period::Period;
use super::screen::Screen;
use super::{LINES_SHOWN, LogsArguments, period};
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::output::local;
use crate::terminal::progress::write_stderr;

/// The time between two searches for new requests.
const REQUESTS_INTERVAL: Duration = Duration::from_secs(1);
/// The overlap of consecutive searches for requests: routers write their lines late, and their clocks differ.
const REQUESTS_OVERLAP: Span = Span::seconds(5);

/// The most that this computer's clock may be ahead of a router's. If no requests come, each search reads this far
/// back.
const CLOCK_DIFFERENCE: Span = Span::seconds(60);

/// The search that the arguments describe.
pub(super) fn build_search(arguments: &LogsArguments) -> CommandResult<LogSearch> {
    let since = arguments.since.as_deref();
    let until = arguments.until.as_deref();
    let Period { since, until } = period::parse(since, until, &ZonedDateTime::now())
        .map_err(|reason| CommandError::usage("search the logs", reason))?;

    let is_filtered = until.is_some() || arguments.grep.is_some() || arguments.request.is_some();
    let is_unlimited = since.is_some() || (is_filtered && !arguments.follow);
    Ok(LogSearch {
        since,
        until,
        grep: arguments.grep.clone(),
        instance_type: arguments.instance_type.clone(),
        instance: arguments.instance,
        tail: if is_unlimited { arguments.lines } else { arguments.lines.or(Some(LINES_SHOWN)) },
        requests: arguments.requests,
        request: arguments.request.as_ref().map(|id| id.trim().to_owned()),
    })
}

/// Prints all lines that match, or a note that there are none.
pub(super) async fn print_all(
    screen: &mut Screen<'_>,
    arguments: &LogsArguments,
    view: &ApplicationView,
) -> CommandResult {
    let search = build_search(arguments)?;
    let mut is_empty = true;
    let on_line = |_: &LogLine| {
        is_empty = false;
        true
    };
    print(screen, view, &search, on_line).await?;

    if is_empty {
        let noun = if search.requests { "requests" } else { "lines" };
        let since = search.since.map(|time| format!(" since {}", local(time)));
        let until = search.until.map(|time| format!(" until {}", local(time)));
        let period = since.unwrap_or_default() + &until.unwrap_or_default();
        write_stderr(&format!("note: found no {noun}{period}"));
    }
    Ok(())
}

/// Prints the lines of a search that `is_shown` accepts, and its warnings.
pub(super) async fn print(
    screen: &mut Screen<'_>,
    view: &ApplicationView,
    search: &LogSearch,
    is_shown: impl FnMut(&LogLine) -> bool,
) -> CommandResult {
    print_once(screen, ApplicationSearch { view, search }, &mut BTreeSet::new(), is_shown).await
}

/// A search in the logs of one application.
#[derive(Clone, Copy)]
struct ApplicationSearch<'a> {
    view: &'a ApplicationView,
    search: &'a LogSearch,
}

/// Prints the lines of a search that `is_shown` accepts, and the warnings that are not in `warned` yet.
async fn print_once(
    screen: &mut Screen<'_>,
    ApplicationSearch { view, search }: ApplicationSearch<'_>,
    warned: &mut BTreeSet<String>,
    mut is_shown: impl FnMut(&LogLine) -> bool,
) -> CommandResult {
    let connection = screen.connection;
    let action = format!("search the logs of `{}`", view.name);
    screen.prefixed = search.instance.is_none() && !search.requests;
    let mut entries = connection.client.search_logs(view.id, search).await.map_err(connection.failed(&action))?;

    loop {
        let entry = if let Some(entry) = entries.next().now_or_never() {
            entry
        } else {
            screen.flush()?;
            entries.next().await
        };
        match entry {
            Some(Ok(LogEntry::Line(line))) if is_shown(&line) => screen.print_found(&line)?,
            Some(Ok(LogEntry::Warning { warning })) if warned.insert(warning.clone()) => {
                screen.flush()?;
                write_stderr(&format!("warning: {warning}"));
            }
            Some(Ok(_)) => {}
            Some(Err(_)) => {
                screen.flush()?;
                let error = CommandError::broken_transfer(action, &connection.url);
                return Err(error.next("repeat the search; `--since` continues at the last line's time"));
            }
            None => return screen.flush(),
        }
    }
}

/// Prints requests as the routers log them.
pub(super) async fn follow_requests(
    screen: &mut Screen<'_>,
    arguments: &LogsArguments,
    view: &ApplicationView,
) -> CommandResult {
    let mut search = build_search(arguments)?;
    let mut interval = host::ticker(REQUESTS_INTERVAL);
    let mut printed_lines = BTreeSet::<(Timestamp, String)>::new();
    let mut warned = BTreeSet::new();
    // Requests before this time were left out on purpose.
    let mut floor = None;

    while !screen.connection.output.is_closed() {
        interval.tick().await;
        let started = wall_clock();
        let has_tail = search.tail.is_some();
        let is_new = |line: &LogLine| {
            let recent = line.time.before(REQUESTS_OVERLAP).before(REQUESTS_OVERLAP);
            if has_tail {
                floor.get_or_insert(line.time);
            }
            while printed_lines.first().is_some_and(|(time, _)| *time < recent) {
                printed_lines.pop_first();
            }
            printed_lines.insert((line.time, line.line.clone()))
        };

        match print_once(screen, ApplicationSearch { view, search: &search }, &mut warned, is_new).await {
            Err(error) if error.code == code::UNREACHABLE => continue,
            result => result?,
        }

        if search.tail.take() == Some(0) {
            floor = Some(started);
        }
        let newest =
            printed_lines.last().map(|(time, _)| *time).unwrap_or_default().max(started.before(CLOCK_DIFFERENCE));
        search.since = search.since.max(floor).max(Some(newest.before(REQUESTS_OVERLAP)));
    }
    Ok(())
}
