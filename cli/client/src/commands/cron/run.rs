//! `pm cron run` and `pm cron follow`: run a cron now, and wait for the outcome of a run.
//!
//! The run belongs to the cluster: whatever happens here, it continues there.

use std::time::Duration;

use clap::Args;
use common::api::{CronRunState, CronRunView};
use common::id::RunId;
use common::text::shell_word;
use host::printable;
use tokio::time::Instant;

use super::{CronTarget, read_log, suggest_list};
use crate::commands::keep::warn_that_commands_lack_files;
use crate::connection::follow::INTERRUPTED_EXIT_CODE;
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::suggestion::application_argument;

/// Arguments of `pm cron run`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
It fails if the application does not answer with a 2xx status in time, even after the retries.")]
pub(crate) struct RunArguments {
    #[command(flatten)]
    target: CronTarget,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
}

/// The time between two requests for the state of the run, which cannot be watched.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long to keep trying while the cluster does not respond. A pacemaker that restarts needs seconds.
const UNREACHABLE_LIMIT: Duration = Duration::from_secs(60);
/// The lines of the response that are shown with the outcome; `pm cron log` shows all of it.
const LINES_SHOWN: usize = 20;

/// Starts the run, and waits for it unless `--detach` was given.
pub(super) async fn run(connection: &Connection, arguments: &RunArguments) -> CommandResult {
    let target = &arguments.target;
    let application = connection.application(&target.application).await?;
    let action = format!("run cron `{}` of `{}`", target.name, target.application);
    let application_argument = application_argument(&application);

    let started = connection
        .client
        .start_cron_run(application.id, &target.name, &idempotency_key()?)
        .await
        .map_err(connection.failed(action.clone()))
        .map_err(|error| suggest_list(error, &application))
        .map_err(|error| add_hint(error, arguments, &application_argument))?;
    warn_that_commands_lack_files(connection, &application);
    if arguments.detach {
        return connection.print(&started, |started| {
            format!(
                "Started run {} of `{}`; `pm cron follow {}` shows its output and outcome.",
                started.id, started.cron, started.id
            )
        });
    }

    connection.progress.spin(&action);
    let ended = tokio::select! {
        ended = wait(connection, started, &action, None) => ended?,
        interrupted = tokio::signal::ctrl_c() => {
            connection.progress.clear();
            return Err(match interrupted {
                Ok(()) => interruption(arguments, &action, &application_argument),
                Err(error) => CommandError::file("wait for signals", &error),
            });
        }
    };

    let response = response_excerpt(connection, &ended).await;
    connection.progress.clear();
    if ended.state != CronRunState::Succeeded {
        return Err(failure(&ended, response, &action, &application_argument));
    }
    connection.print(&ended, |ended| human(ended, &response))
}

/// Prints the output of a run until it has ended.
pub(super) async fn follow(connection: &Connection, id: RunId) -> CommandResult {
    let action = format!("finish run {id}");
    let run = connection.client.cron_run(id).await.map_err(connection.failed(format!("follow run {id}")))?;

    let mut printer = OutputPrinter::default();
    let ended = wait(connection, run, &action, Some(&mut printer)).await?;
    printer.print_new(connection, &ended).await?;
    if let Some(error) = printer.read_error {
        connection.warn(format!("the output may be incomplete: {}", connection.failed(&action)(error).reason));
    }

    if ended.state != CronRunState::Succeeded {
        return Err(CommandError::new(code::CRON_FAILED, action, failure_reason(&ended)));
    }
    connection.print(&ended, |ended| human(ended, ""))
}

/// Prints each part of a run's output once.
#[derive(Default)]
struct OutputPrinter {
    /// The attempt whose output is being printed. Each attempt has its own log.
    attempt: u32,
    offset: u64,
    /// Why the last read failed. The node may only be restarting, so the next read tries again.
    read_error: Option<pacemaker_client::Error>,
}

impl OutputPrinter {
    async fn print_new(&mut self, connection: &Connection, run: &CronRunView) -> CommandResult {
        if connection.output.is_json() {
            return Ok(());
        }
        if self.attempt != run.attempts {
            *self = Self { attempt: run.attempts, ..Self::default() };
        }

        self.read_error = None;
        loop {
            let chunk = match connection.client.cron_run_log(run.id, self.offset).await {
                Ok(chunk) => chunk,
                Err(error) => {
                    self.read_error = Some(error);
                    return Ok(());
                }
            };

            connection.output.log(&chunk.bytes)?;
            self.offset = chunk.next_offset;
            if chunk.is_end || chunk.bytes.is_empty() {
                return Ok(());
            }
        }
    }
}

/// Polls until the run has ended, and prints its output meanwhile if there is a printer.
async fn wait(
    connection: &Connection,
    mut run: CronRunView,
    action: &str,
    mut printer: Option<&mut OutputPrinter>,
) -> CommandResult<CronRunView> {
    let mut interval = tokio::time::interval(POLL_INTERVAL);
    let mut last_contact = Instant::now();
    let mut attempts = 0;

    while !run.state.is_final() {
        if let Some(printer) = &mut printer {
            printer.print_new(connection, &run).await?;
        }
        if run.state == CronRunState::Backoff && run.attempts > attempts {
            attempts = run.attempts;
            connection.inform(&format!("attempt {attempts} failed: {}; trying again", run.outcome));
        }
        interval.tick().await;
        match connection.client.cron_run(run.id).await {
            Ok(newer) => {
                last_contact = Instant::now();
                run = newer;
            }
            // Another pacemaker will soon take over.
            Err(error) if error.is_unreachable() && last_contact.elapsed() < UNREACHABLE_LIMIT => {}
            Err(error) => return Err(connection.failed(action)(error)),
        }
    }
    Ok(run)
}

/// The first lines of the application's response; empty if it cannot be read now.
async fn response_excerpt(connection: &Connection, run: &CronRunView) -> String {
    match read_log(connection, run.id).await {
        Ok(log) => first_lines(&String::from_utf8_lossy(&log.bytes), run),
        Err(_) => String::new(),
    }
}

fn first_lines(text: &str, run: &CronRunView) -> String {
    let mut lines = text.lines();
    let mut excerpt: Vec<&str> = lines.by_ref().take(LINES_SHOWN).collect();
    let omitted_count = lines.count();
    let rest = format!("… {omitted_count} more lines: pm cron log {}", run.id);
    if omitted_count > 0 {
        excerpt.push(&rest);
    }
    excerpt.join("\n")
}

fn human(run: &CronRunView, response: &str) -> String {
    let mut text = format!(
        "Run {} of `{}` succeeded{}{}.\n",
        run.id,
        run.cron,
        run.duration.map_or_else(String::new, |span| format!(" in {}", span.rounded())),
        run.instance.map_or_else(String::new, |instance| format!(" on instance {instance}")),
    );
    for line in response.lines() {
        text.push_str(&format!("    | {line}\n"));
    }
    printable(&text)
}

/// `application` is the application as an argument of `pm`.
fn failure(run: &CronRunView, response: String, action: &str, application: &str) -> CommandError {
    let mut error = CommandError::new(code::CRON_FAILED, action, failure_reason(run)).next(format!(
        "`pm cron log {}` shows the whole log of this run, and `pm logs {application}` the application's output",
        run.id
    ));
    error.output = response;
    error
}

fn failure_reason(run: &CronRunView) -> String {
    if run.is_aborted {
        return format!("run {} was {}", run.id, run.outcome);
    }

    let tries = match run.attempts {
        0 | 1 => String::new(),
        tries => format!(" after {tries} attempts"),
    };
    format!("run {} {}{tries}: {}", run.id, describe_failure(run.state), run.outcome)
}

/// Describes how an unsuccessful run ended.
fn describe_failure(state: CronRunState) -> &'static str {
    match state {
        CronRunState::TimedOut => "took too long",
        CronRunState::Lost => "was lost",
        CronRunState::Replaced => "was replaced by a newer one",
        CronRunState::Skipped | CronRunState::Missed => "was skipped",
        CronRunState::Waiting
        | CronRunState::Running
        | CronRunState::Backoff
        | CronRunState::Succeeded
        | CronRunState::Failed => "failed",
    }
}

/// `application` is the application as an argument of `pm`.
fn interruption(arguments: &RunArguments, action: &str, application: &str) -> CommandError {
    CommandError::new(
        "interrupted",
        format!("wait to {action}"),
        "it was interrupted; the run continues in the cluster",
    )
    .next(format!("`pm cron history {application} {}` shows its outcome", shell_word(&arguments.target.name)))
    .exit_code(INTERRUPTED_EXIT_CODE)
}

/// `application` is the application as an argument of `pm`.
fn add_hint(error: CommandError, arguments: &RunArguments, application: &str) -> CommandError {
    if error.next.is_some() {
        return error;
    }
    match error.code.as_str() {
        "version_state" => error.next(format!("`pm release promote {application} N` makes a release current")),
        "busy" => error.next(format!(
            "`pm cron history {application} {}` shows the run in progress",
            shell_word(&arguments.target.name)
        )),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use common::api::CronTrigger;
    use common::id::ApplicationId;
    use common::time::{Span, Timestamp};

    use super::*;

    fn ended(state: CronRunState, outcome: &str) -> CronRunView {
        CronRunView {
            id: RunId(12),
            application: ApplicationId(1),
            cron: "web/clean".to_owned(),
            version: None,
            scheduled: Timestamp(0),
            trigger: CronTrigger::Manual,
            state,
            is_aborted: false,
            attempts: 2,
            started: None,
            ended: None,
            duration: Some(Span(34)),
            instance: None,
            node: None,
            status: Some(500),
            outcome: outcome.to_owned(),
            count: 1,
            last_scheduled: Timestamp(0),
        }
    }

    #[test]
    fn failed_run_shows_the_action_reason_and_next_step() {
        let run = ended(CronRunState::TimedOut, "no answer within 5m");

        let response = "HTTP/1.1 500\u{1b}".to_owned();
        let text = failure(&run, response, "run cron `clean`", "chores").human();

        assert!(
            text.starts_with(
                "error: could not run cron `clean`\n  why: run 12 took too long after 2 attempts: no answer within 5m\n"
            ),
            "{text}"
        );
        assert!(text.contains("    | HTTP/1.1 500\u{fffd}\n"), "{text}");
        assert!(text.contains("`pm cron log 12`"), "{text}");
        assert!(text.contains("`pm logs chores`"), "{text}");
    }

    #[test]
    fn long_response_is_truncated_with_a_pointer_to_the_rest() {
        let run = ended(CronRunState::Succeeded, "200");
        let text = "line\n".repeat(LINES_SHOWN + 3);

        let output = human(&run, &first_lines(&text, &run));

        assert_eq!(output.lines().count(), 1 + LINES_SHOWN + 1, "{output}");
        assert!(output.ends_with("… 3 more lines: pm cron log 12\n"), "{output}");
    }
}
