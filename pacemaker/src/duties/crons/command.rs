//! One attempt of a cron that runs a command: a node's heart runs it in a separate instance, and its output goes to
//! the run's log.
//!
//! As with requests, nothing starts once the pacemaker may have been deposed, or later than the record allows. The
//! heart waits for the first frame, and this is checked right before that is sent.

use std::io;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use common::api::runs::{HeartRun, RunEnd};
use common::assignment::AssignedInstance;
use common::frames::{FrameKind, Frames, frame};
use common::id::NodeId;
use common::launch;
use futures_util::{Stream, StreamExt as _, stream};
use pacemaker_core::crons::CronCall;
use pacemaker_core::records::crons::CronResult;
use parking_lot::Mutex;
use reqwest::{Body, Response};
use tokio_util::sync::CancellationToken;

use super::attempt::{Attempt, AttemptProgress, CONNECT_TIMEOUT, Caller, NOT_SENT, Verdict};
use super::send_by::SendBy;
use crate::crash_point::CrashPoint;
use crate::nodes::one_off::{OneOffError, start_frame};
use crate::storage::blobs::{BODY_KEPT_BYTES, LogWriter};

/// Decides whether a command may start. This is decided once, and only when a heart is waiting for it.
struct StartPermission {
    send_by: SendBy,
    may_send: Mutex<Option<Box<dyn FnOnce() -> bool + Send>>>,
    granted: OnceLock<bool>,
}

common::debug_fields!(StartPermission, granted);

impl StartPermission {
    fn acquire(&self) -> bool {
        *self.granted.get_or_init(|| {
            let mut check = self.may_send.lock();
            let check = check.take();
            !self.send_by.is_past() && check.is_some_and(|may_send| may_send())
        })
    }
}

impl Caller {
    /// Runs the command, which is stopped when this is dropped.
    pub(super) async fn run_command(
        &self,
        command: &str,
        attempt: Attempt,
        seen: &mut AttemptProgress,
    ) -> Verdict {
        let text = match launch::arguments(command, None) {
            Ok(text) => text,
            Err(error) => return (CronResult::Failed, error.to_string()),
        };
        let Attempt {
            call,
            send_by,
            may_send,
            ..
        } = attempt;
        let permission = Arc::new(StartPermission {
            send_by,
            may_send: Mutex::new(Some(may_send)),
            granted: OnceLock::new(),
        });
        // The command ends with its input, which ends when this is dropped.
        let finished = CancellationToken::new();
        let _finish_guard = finished.clone().drop_guard();
        let mut tried = Vec::new();
        let mut refusal = None;
        loop {
            if send_by.is_past() {
                return (CronResult::Lost, NOT_SENT.to_owned());
            }
            let chosen =
                self.one_offs
                    .prepare(call.application, Some(&call.cron.instance_type), &tried);
            let (node, assigned) = match chosen {
                Ok(chosen) => chosen,
                Err(error) => {
                    let text = refusal.unwrap_or_else(|| error.to_string());
                    return (CronResult::Failed, text);
                }
            };
            let run = HeartRun {
                assigned: with_variables(assigned, &call),
                command: text.clone(),
                terminal: None,
                keeps_output: false,
                beside: None,
                job: None,
                is_delegated: false,
            };
            let started = self.begin(node, &run, &permission, &finished).await;
            match (started, permission.granted.get()) {
                (Ok(answer), _) => {
                    let line = format!("> {command}\n");
                    seen.log.line(line.as_bytes()).await;
                    let verdict = follow(answer, &mut seen.log).await;
                    self.crash.at(CrashPoint::AfterCronAnswer);
                    return verdict;
                }
                (Err(_), Some(false)) => return (CronResult::Lost, NOT_SENT.to_owned()),
                (Err(error), Some(true)) => return (CronResult::Failed, error.to_string()),
                // Nothing was sent, so another node can run it.
                (Err(error), None) => {
                    let text = error.to_string();
                    seen.log.line(text.as_bytes()).await;
                    refusal.get_or_insert(text);
                    tried.push(node);
                }
            }
        }
    }

    async fn begin(
        &self,
        node: NodeId,
        run: &HeartRun,
        permission: &Arc<StartPermission>,
        finished: &CancellationToken,
    ) -> Result<Response, OneOffError> {
        let crash = self.crash;
        let permission = Arc::clone(permission);
        let shared = Arc::clone(&permission);
        let first = [start_frame(run)?, frame(FrameKind::InputEnd, &[])].concat();
        let first = stream::once(async move {
            crash.at(CrashPoint::BeforeCronRequest);
            match permission.acquire() {
                true => Ok(Bytes::from(first)),
                false => Err(io::Error::other(NOT_SENT)),
            }
        });
        let input = first.chain(until(finished.clone()));
        let starting = self.one_offs.start(node, Body::wrap_stream(input));
        tokio::pin!(starting);
        match tokio::time::timeout(CONNECT_TIMEOUT, &mut starting).await {
            Ok(started) => started,
            Err(_) if shared.granted.get().is_some() => starting.await,
            Err(_) => Err(self.one_offs.no_response(node)),
        }
    }
}

/// Passes on in variables what a request has in its headers.
fn with_variables(mut assigned: AssignedInstance, call: &CronCall) -> AssignedInstance {
    for (name, value) in [
        ("PM_CRON_RUN", call.run.to_string()),
        ("PM_CRON_SCHEDULED", call.scheduled.to_string()),
        ("PM_CRON_ATTEMPT", call.attempt.to_string()),
    ] {
        assigned.env.insert(name.to_owned(), value);
    }
    assigned
}

/// An empty stream that ends with the token.
fn until(finished: CancellationToken) -> impl Stream<Item = io::Result<Bytes>> + Send {
    stream::once(finished.cancelled_owned()).filter_map(|()| async { None })
}

/// Logs a command's output, and returns how the command ended.
async fn follow(answer: Response, log: &mut LogWriter) -> Verdict {
    let mut frames = Frames::default();
    let mut chunks = answer.bytes_stream();
    let mut length: u64 = 0;
    while let Some(Ok(chunk)) = chunks.next().await {
        frames.push(&chunk);
        while let Ok(Some((kind, content))) = frames.next_frame() {
            match kind {
                FrameKind::Output | FrameKind::Errors => {
                    length += content.len() as u64;
                    log.body(&content).await;
                }
                FrameKind::End => {
                    if length > BODY_KEPT_BYTES {
                        let line = format!(
                            "\n[{length} bytes were written; the first {BODY_KEPT_BYTES} are kept]"
                        );
                        log.line(line.as_bytes()).await;
                    }
                    return classify(serde_json::from_slice(&content).ok());
                }
                FrameKind::Begin | FrameKind::Input | FrameKind::InputEnd | FrameKind::Size => {}
            }
        }
    }
    let message = "the result is unknown: the node that ran it stopped answering";
    (CronResult::Lost, message.to_owned())
}

fn classify(end: Option<RunEnd>) -> Verdict {
    match end {
        Some(RunEnd { code: Some(0), .. }) => (CronResult::Succeeded, "exit code 0".to_owned()),
        Some(RunEnd {
            code: Some(code), ..
        }) => (CronResult::Failed, format!("exit code {code}")),
        Some(RunEnd { message, .. }) => {
            let words = message.unwrap_or_else(|| "it did not start".to_owned());
            (CronResult::Failed, words)
        }
        None => (
            CronResult::Failed,
            "the node did not report how it ended".to_owned(),
        ),
    }
}
