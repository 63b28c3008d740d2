//! Follows a job: prints its steps and output to stderr, and returns its end.
//!
//! The job belongs to the cluster: whatever happens here, it continues there.

mod output;
use std::time::Duration;

use common::api::JobView;
use common::error_line::error_line;
use common::id::{Generation, JobId};
use common::job::{Job, JobState, Step, StepName};
use common::time::Span;
use tokio::time::Instant;

use self::output::{JobOutput, Parts};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult, code};

/// How long to keep trying while the cluster does not respond. A pacemaker that restarts needs seconds.
const UNREACHABLE_LIMIT: Duration = Duration::from_secs(60);

/// Steps that take less than this share one line, so that the slow ones stand out.
const NOTICEABLE: Span = Span(250);
/// The exit code of an interrupted process, by the convention of shells.
pub(crate) const INTERRUPTED: u8 = 130;

/// Follows a job to its end. `action` completes "could not …".
///
/// If the job fails or is aborted, the error has the step, the reason and the output.
pub(crate) async fn follow(
    connection: &Connection,
    job: JobId,
    action: &str,
) -> CommandResult<JobView> {
    let (output, parts) = (JobOutput::new(connection, job), Parts::new(connection));
    let view = tokio::select! {
        view = follow_steps(connection, job, &parts, action) => view?,
        () = parts.stream() => unreachable_stream(),
        () = output.stream() => unreachable_stream(),
        interrupted = tokio::signal::ctrl_c() => {
            connection.progress.clear();
            return Err(match interrupted {
                Ok(()) => interruption(job, action),
                Err(error) => CommandError::file("wait for signals", &error),
            });
        }
    };
    output.rest().await;
    parts.rest().await;
    connection.progress.clear();
    match view.job.state {
        JobState::Succeeded => Ok(view),
        JobState::Failed => {
            let mut error = failure(&view, action);
            let mut tail = error.output.lines().rev();
            let last = tail.find(|line| !line.trim().is_empty()).map(str::to_owned);
            error.is_output_shown = last.is_some() && last == output.last.take();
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
    .next(format!(
        "`pm job follow {job}` shows its progress, and `pm job abort {job}` undoes what can be undone"
    ))
    .job(job)
    .exit_code(INTERRUPTED)
}

/// The failure of a job, with its last output.
fn failure(view: &JobView, action: &str) -> CommandError {
    let job = view.job.id;
    let Some(failure) = &view.job.failure else {
        return CommandError::new(code::JOB_FAILED, action, format!("job {job} failed")).job(job);
    };
    let steps = view
        .next_steps
        .iter()
        .map(|step| format!("`{}` {}", step.command, step.purpose));
    // Older clusters name none.
    let steps = steps
        .reduce(|first, second| format!("{first}; {second}"))
        .unwrap_or_else(|| format!("`pm why job:{job}` explains the failure"));
    let cause = error_line(&failure.output_tail).map(|line| line + "\n");
    let mut error = CommandError::new(
        code::JOB_FAILED,
        action,
        format!(
            "{}step `{}` failed ({}): {}",
            cause.unwrap_or_default(),
            failure.step.label(),
            failure.code,
            failure.message
        ),
    )
    .next(format!("{steps}; {}", view.job.describe_leftovers()))
    .job(job);
    (error.story, error.next_steps) = (view.story.clone(), view.next_steps.clone());
    error.output.clone_from(&failure.output_tail);
    error.failure = Some(failure.clone().with_released_step(view.job.kind));
    error
}

async fn follow_steps(
    connection: &Connection,
    job: JobId,
    parts: &Parts<'_>,
    action: &str,
) -> CommandResult<JobView> {
    let mut after = Generation(0);
    let mut shown = StepsShown::default();
    let mut silent_since: Option<Instant> = None;
    loop {
        match connection.client.watch_job(job, after).await {
            Ok(view) => {
                silent_since = None;
                let Some(view) = view else { continue };
                after = view.generation;
                shown.show(connection, &view);
                parts.update(&view.job.parts);
                if view.job.state.is_final() {
                    return Ok(view);
                }
            }
            Err(error) if error.is_unreachable() => {
                let since = *silent_since.get_or_insert_with(|| {
                    connection.inform(
                        "the cluster does not respond; trying again (the job continues there)",
                    );
                    Instant::now()
                });
                if since.elapsed() > UNREACHABLE_LIMIT {
                    return Err(CommandError::api(action, &connection.url, &error)
                        .next(format!(
                            "run `pm job follow {job}` once the cluster responds again"
                        ))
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
    findings: usize,
    /// The number of printed moves.
    moved: usize,
}

impl StepsShown {
    fn show(&mut self, connection: &Connection, view: &JobView) {
        let progress = &connection.progress;
        for step in view
            .job
            .steps
            .iter()
            .filter(|step| step.state == JobState::Succeeded)
        {
            if !self.ended.contains(&step.name) && !is_instant(step) {
                self.ended.push(step.name);
                progress.line(&step_line(step));
            }
        }
        for moved in view.story.moved.iter().skip(self.moved) {
            self.moved += 1;
            progress.line(&format!(
                "Moved instance {} of `{}` from node {} to node {}.",
                moved.instance, moved.name, moved.from, moved.to
            ));
        }
        if view.job.state.is_final() {
            closing_lines(&view.job).for_each(|line| progress.line(&line));
        }
        for finding in view.story.findings.iter().skip(self.findings) {
            self.findings += 1;
            progress.item(finding);
        }
        let current = view
            .job
            .steps
            .iter()
            .find(|step| step.state == JobState::Running);
        if let Some(step) = current
            && self.current_step != Some(step.name)
        {
            self.current_step = Some(step.name);
            progress.spin(step.name.label());
        }
    }
}

/// True for a step that has succeeded without taking any time to speak of.
fn is_instant(step: &Step) -> bool {
    let times = step.started.zip(step.ended);
    step.state == JobState::Succeeded
        && times.is_none_or(|(started, ended)| ended.since(started) < NOTICEABLE)
}

/// One line for all instant steps of a job that has ended, and the line of its failed step.
fn closing_lines(job: &Job) -> impl Iterator<Item = String> {
    let instant = job.steps.iter().filter(|step| is_instant(step));
    let names: Vec<&str> = instant.map(|step| step.name.label()).collect();
    let folded = (!names.is_empty()).then(|| format!("  {:<10} ok", names.join(", ")));
    let failed = job
        .steps
        .iter()
        .filter(|step| step.state == JobState::Failed);
    folded.into_iter().chain(failed.map(step_line))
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
    let took = match (step.started, step.ended) {
        (Some(started), Some(ended)) => ended.since(started).rounded(),
        (Some(_) | None, _) => String::new(),
    };
    format!("  {:<10} {mark:<8}{took}", step.name.label())
        .trim_end()
        .to_owned()
}

/// The streams of output never return.
fn unreachable_stream() -> JobView {
    unreachable!("the output stream never ends")
}

#[cfg(test)]
mod tests {
    use common::time::Timestamp;
    use serde_json::json;

    use super::*;

    #[test]
    fn instant_steps_share_a_line_before_the_failed_one() {
        let step = |name, state, ended| json!({"name": name, "state": state, "started": 0, "ended": ended});
        let steps = [
            step("source", "succeeded", 0),
            step("prepare", "succeeded", 9000),
            step("place", "succeeded", 20),
            step("start", "failed", 30),
        ];
        let job = json!({"id": 1, "kind": "deploy", "application": 1, "version": 1, "version_number": 1,
            "state": "failed", "created": 0, "steps": steps});

        let lines: Vec<String> = closing_lines(&serde_json::from_value(job).unwrap()).collect();

        assert_eq!(lines, ["  source, place ok", "  start      FAILED  30ms"]);
    }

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
