//! Follows a job: prints its steps and output to stderr, and returns its end.
//!
//! The job belongs to the cluster: whatever happens to this command, the job continues.

mod background;
mod output;
mod phases;

use std::time::Duration;

use common::api::JobView;
use common::error_line::error_line;
use common::id::{Generation, JobId};
use common::job::{JobState, Step, StepName};
use tokio::time::Instant;

use self::background::BackgroundWork;
use self::output::{JobOutput, Parts};
use self::phases::Phase;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult, code};

/// How long to keep trying while the cluster does not respond. A pacemaker that restarts needs seconds.
const UNREACHABLE_LIMIT: Duration = Duration::from_secs(60);

/// Begins another line of advice, aligned with the text after "next:".
pub(crate) const NEXT_LINE: &str = "\n        ";
/// The exit code of an interrupted process, by the convention of shells.
pub(crate) const INTERRUPTED_EXIT_CODE: u8 = 130;

/// Follows a job to its end. `action` completes "could not …".
///
/// If the job fails or is aborted, the error has the step, the reason and the output.
pub(crate) async fn follow(connection: &Connection, job: JobId, action: &str) -> CommandResult<JobView> {
    let output = JobOutput::new(connection, job);
    let parts = Parts::new(connection);
    let background = BackgroundWork::new(connection);
    let mut printed_steps = StepsShown::default();

    let view = tokio::select! {
        view = follow_steps(connection, job, &parts, &mut printed_steps, action) => view?,
        () = parts.stream() => unreachable_stream(),
        () = output.stream() => unreachable_stream(),
        () = Box::pin(background.stream(job)) => unreachable_stream(),
        interrupted = tokio::signal::ctrl_c() => {
            connection.progress.clear();
            return Err(match interrupted {
                Ok(()) => interruption(job, action),
                Err(error) => CommandError::file("wait for signals", &error),
            });
        }
    };

    output.print_remaining().await;
    parts.print_remaining().await;
    printed_steps.show(connection, &view);
    connection.progress.clear();

    match view.job.state {
        JobState::Succeeded => {
            Box::pin(background.print_result(&view.job)).await;
            Ok(view)
        }
        JobState::Failed => {
            let mut error = failure(connection, &view, action);
            let last_line = error.output.lines().rev().find(|line| !line.trim().is_empty()).map(str::to_owned);
            error.is_output_shown = last_line.is_some() && last_line == output.last.take();
            Err(error)
        }
        JobState::Aborted => Err(CommandError::new(
            code::JOB_ABORTED,
            action,
            format!("job {job} was aborted; {}", view.job.describe_leftovers()),
        )
        .job(job)),
        JobState::Waiting | JobState::Running => {
            Err(CommandError::failed(action, "the job stopped without a final state").job(job))
        }
    }
}

fn interruption(job: JobId, action: &str) -> CommandError {
    CommandError::new(
        code::INTERRUPTED,
        format!("wait to {action}"),
        "it was interrupted; the job continues in the cluster",
    )
    .next(format!("`pm job follow {job}` shows its progress, and `pm job abort {job}` undoes what can be undone"))
    .job(job)
    .exit_code(INTERRUPTED_EXIT_CODE)
}

/// The failure of a job, with its last output.
fn failure(connection: &Connection, view: &JobView, action: &str) -> CommandError {
    let job = view.job.id;
    let Some(failure) = &view.job.failure else {
        return CommandError::new(code::JOB_FAILED, action, format!("job {job} failed")).job(job);
    };

    let step = failure.step.label();
    let failure_code = &failure.code;
    let message = &failure.message;
    let reason = if connection.output.is_json() || connection.progress.is_verbose {
        format!("step `{step}` failed ({failure_code}): {message}")
    } else {
        format!("{message} ({failure_code})")
    };

    let separator = if connection.output.is_json() { "; " } else { NEXT_LINE };
    let steps = view
        .next_steps
        .iter()
        .map(|step| format!("`{}` {}", step.command, step.purpose))
        .reduce(|first, second| format!("{first}{separator}{second}"))
        .unwrap_or_else(|| format!("`pm why job:{job}` explains the failure"));

    let cause = error_line(&failure.output_tail).map(|line| line + "\n");
    let leftovers = view.job.describe_leftovers();
    let mut error = CommandError::new(code::JOB_FAILED, action, cause.unwrap_or_default() + &reason)
        .next(format!("{steps}{separator}{leftovers}"))
        .job(job);

    error.story = view.story.clone();
    error.next_steps = view.next_steps.clone();
    error.output.clone_from(&failure.output_tail);
    error.failure = Some(failure.clone().with_released_step(view.job.kind));
    error
}

/// Prints the steps until the job ends. The caller prints the last steps, after the rest of their output.
async fn follow_steps(
    connection: &Connection,
    job: JobId,
    parts: &Parts<'_>,
    printed_steps: &mut StepsShown,
    action: &str,
) -> CommandResult<JobView> {
    let mut after = Generation(0);
    let mut silent_since: Option<Instant> = None;
    loop {
        match connection.client.watch_job(job, after).await {
            Ok(view) => {
                silent_since = None;
                let Some(view) = view else { continue };
                after = view.generation;
                parts.update(&view.job.parts);
                if view.job.state.is_final() {
                    return Ok(view);
                }
                printed_steps.show(connection, &view);
            }
            Err(error) if error.is_unreachable() => {
                let since = *silent_since.get_or_insert_with(|| {
                    connection.inform("the cluster does not respond; trying again (the job continues there)");
                    Instant::now()
                });
                if since.elapsed() > UNREACHABLE_LIMIT {
                    return Err(CommandError::api(action, &connection.url, &error)
                        .next(format!("run `pm job follow {job}` once the cluster responds again"))
                        .job(job));
                }
                host::delay(output::RETRY_INTERVAL).await;
            }
            Err(error) => return Err(CommandError::api(action, &connection.url, &error).job(job)),
        }
    }
}

/// The steps that have been printed.
#[derive(Default)]
struct StepsShown {
    ended: Vec<StepName>,
    current_step: Option<StepName>,
    /// The number of printed findings.
    finding_count: usize,
    /// The number of printed moves.
    move_count: usize,
}

impl StepsShown {
    fn show(&mut self, connection: &Connection, view: &JobView) {
        let progress = &connection.progress;
        for moved in view.story.moved.iter().skip(self.move_count) {
            self.move_count += 1;
            progress.line(&format!(
                "Moved instance {} of `{}` from node {} to node {}.",
                moved.instance, moved.name, moved.from, moved.to
            ));
        }

        let phases = if progress.is_verbose {
            view.job.steps.chunks(1).map(|step| Phase::new(&view.job, step)).collect()
        } else {
            Phase::all(&view.job)
        };
        for phase in &phases {
            let Step { name, state, .. } = phase.step;
            let has_just_succeeded = state == JobState::Succeeded && !self.ended.contains(&name);
            let has_failed_for_good = state == JobState::Failed && view.job.state.is_final();
            if state == JobState::Running && self.current_step != Some(name) {
                self.current_step = Some(name);
                progress.spin(phase.activity);
            } else if has_just_succeeded || has_failed_for_good {
                self.ended.push(name);
                if progress.is_verbose {
                    progress.line(&step_line(&phase.step));
                } else {
                    progress.line(&phase.line());
                }
            }
        }

        for finding in view.story.findings.iter().skip(self.finding_count) {
            self.finding_count += 1;
            progress.item(finding);
        }
    }
}

/// A finished step, with its duration.
pub(crate) fn step_line(step: &Step) -> String {
    let mark = match step.state {
        JobState::Succeeded => "ok",
        JobState::Failed => "FAILED",
        JobState::Aborted => "aborted",
        JobState::Running => "…",
        JobState::Waiting => "-",
    };
    let duration = match (step.started, step.ended) {
        (Some(started), Some(ended)) => ended.since(started).rounded(),
        (Some(_) | None, _) => String::new(),
    };
    format!("  {:<10} {mark:<8}{duration}", step.name.label()).trim_end().to_owned()
}

/// The streams of output never return.
fn unreachable_stream() -> JobView {
    unreachable!("the output stream never ends")
}

#[cfg(test)]
mod tests {
    use common::time::Timestamp;

    use super::*;

    #[test]
    fn step_line_shows_its_duration() {
        let step = Step {
            name: StepName::Healthy,
            state: JobState::Succeeded,
            started: Some(Timestamp(100)),
            ended: Some(Timestamp(142)),
        };
        assert_eq!(step_line(&step), "  healthy    ok      42ms");
    }
}
