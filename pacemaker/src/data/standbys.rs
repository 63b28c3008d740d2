//! The duties for standbys of files: copying the changes in rounds, and rescuing the files of a former primary.

mod freeze_budget;

use std::future::Ready;
use std::io;
use std::time::Duration;

use common::assignment::TEMPORARY_COPY;
use common::freeze::FREEZE_LIMIT;
use common::id::{ApplicationId, NodeId};
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordRescue, StepFileStandby};
use pacemaker_core::data::FileStandbyStep;
use pacemaker_core::records::replication::NodeCopy;
use tokio::time::Instant;

use self::freeze_budget::FreezeBudget;
use super::BackupRunner;
use super::file_stream::{FileStream, StreamFailure};
use super::waiting::with_permit;
use crate::duties::runner::{AttemptOutcome, Duty, propose_as_platform};

/// The time from the start of a round to that of the next. Two may fail before the copy is a minute old.
const INTERVAL: Duration = Duration::from_secs(15);
/// The rounds that fail because of a standby's node before another node is tried. A reboot takes less.
const FAILURES_MAX: u32 = 8;
/// The time between two attempts to rescue files, which are safe where they are.
const RESCUE_DELAY: Duration = Duration::from_secs(30);

/// No step between the passes of a stream.
const AT_ONCE: Option<Ready<io::Result<()>>> = None;

/// The duty to keep the standbys of files current.
#[derive(Clone, Debug)]
pub(crate) struct FileStandbys(pub(crate) BackupRunner);

/// The application that has the files, and the rounds in a row that have failed because of its standby's node.
pub(crate) struct Rounds {
    application: ApplicationId,
    failures: u32,
    freezes: FreezeBudget,
}

impl Duty for FileStandbys {
    type Key = ApplicationId;
    type Task = Rounds;

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, Rounds)> {
        let all = state.applications().values().filter(|one| one.file_standby.is_wanted);
        let active = all.filter(|one| state.active_standby(one.id).is_some());
        active
            .map(|one| (one.id, Rounds { application: one.id, failures: 0, freezes: FreezeBudget::default() }))
            .collect()
    }

    async fn attempt(&self, rounds: &mut Rounds) -> AttemptOutcome {
        let (id, replica) = (rounds.application, &self.0.context.replica);
        // Dropping a round stops its clients at once, before a restore or a takeover touches the files.
        let source = |state: &State| state.active_standby(id).map(|(node, _)| node);
        let Some(from) = replica.read(source) else {
            return AttemptOutcome::Done;
        };
        let round = async {
            let started = Instant::now();
            let (step, frozen) = match self.target(rounds).await {
                Ok(copy) => self.round(rounds, from, copy).await,
                Err(reason) => (FileStandbyStep::Failed(reason), Duration::ZERO),
            };
            let is_known = |state: &State| {
                let trouble = state.active_standby(id).and_then(|(_, one)| one.trouble.clone());
                trouble.map(FileStandbyStep::Failed).as_ref() == Some(&step)
            };
            if !replica.read(is_known) {
                let application = id;
                self.0.note(Command::StepFileStandby(StepFileStandby { application, step })).await;
            }
            let rest = rounds.freezes.spend(frozen, INTERVAL);
            tokio::time::sleep_until(started + rest).await;
        };
        tokio::select! {
            biased;
            () = replica.wait_for(|state| (source(state) != Some(from)).then_some(())) => AttemptOutcome::Done,
            () = round => AttemptOutcome::RetryAfter(Duration::ZERO),
        }
    }
}

impl FileStandbys {
    /// Copies the changes. Returns the step that records it, and for how long the application was frozen.
    async fn round(&self, rounds: &mut Rounds, from: NodeId, copy: NodeCopy) -> (FileStandbyStep, Duration) {
        let (runner, replica) = (&self.0, &self.0.context.replica);
        let started = Instant::now();
        let ends = FileStream { application: rounds.application, from, to: copy.node, copy: copy.number };
        let stream = with_permit(&runner.permits.rounds, async {
            let began = replica.now();
            let reports = runner.stream_files(ends, [&["send-round"], &["receive-round"]], AT_ONCE).await?;
            let frozen_ms = reports.sender.parse().unwrap_or_default();
            let (application, took_ms) = (ends.application, replica.now().since(began).0);
            tracing::debug!(%application, took_ms, frozen_ms, bytes = reports.bytes, "copied the changes of files to their standby");
            Ok((began, Duration::from_millis(frozen_ms)))
        });
        let outcome = tokio::select! {
            biased;
            () = replica.wait_for(|state| state.is_silent(copy.node).then_some(())) => Err(StreamFailure {
                node: copy.node,
                error: io::Error::new(io::ErrorKind::NotConnected, "it does not respond"),
            }),
            outcome = stream => outcome,
        };
        match outcome {
            Ok((began, frozen)) => {
                rounds.failures = 0;
                (FileStandbyStep::Copied(copy, began), frozen)
            }
            Err(failure) => {
                rounds.failures += u32::from(failure.node == copy.node);
                // A client that fails does not report its freeze, which may have taken all the time.
                let frozen = match failure.error.kind() {
                    io::ErrorKind::NotConnected | io::ErrorKind::Interrupted => Duration::ZERO,
                    _ => started.elapsed().min(FREEZE_LIMIT),
                };
                (FileStandbyStep::Failed(io::Error::from(failure).to_string()), frozen)
            }
        }
    }

    /// The copy that gets the changes. Chooses another node if there is none, or if its own is drained or keeps failing.
    async fn target(&self, rounds: &mut Rounds) -> Result<NodeCopy, String> {
        let (runner, application) = (&self.0, rounds.application);
        let target = |state: &State| state.active_standby(application)?.1.target;
        let present = runner.context.read(target);
        let is_unfit = present.is_none_or(|copy| {
            rounds.failures >= FAILURES_MAX || runner.context.read(|state| state.is_being_emptied(copy.node))
        });
        let tried = Vec::from_iter(present.map(|copy| copy.node));
        if is_unfit && let Some(node) = runner.node_for_files(application, &tried).await {
            let step = FileStandbyStep::Place(node);
            let command = Command::StepFileStandby(StepFileStandby { application, step });
            propose_as_platform(&runner.proposer, command).await?;
            rounds.failures = 0;
        }
        let reason = "no other machine can run it: add one, or check `placement` and what `pm node show` lists";
        runner.context.read(target).ok_or_else(|| reason.to_owned())
    }
}

/// The duty to copy the files of a former primary next to the live ones, when its machine is back.
#[derive(Clone, Debug)]
pub(crate) struct Rescues(pub(crate) BackupRunner);

impl Duty for Rescues {
    type Key = (ApplicationId, NodeId);
    type Task = (ApplicationId, NodeId);

    fn due(&mut self, state: &State) -> Vec<(Self::Key, Self::Task)> {
        let all = state.applications().values();
        let all = all.flat_map(|one| one.file_standby.former.keys().map(|node| (one.id, *node)));
        let due = all.filter(|(id, node)| state.due_rescue(*id, *node).is_some());
        due.map(|key| (key, key)).collect()
    }

    async fn attempt(&self, &mut (application, from): &mut Self::Task) -> AttemptOutcome {
        let (runner, replica) = (&self.0, &self.0.context.replica);
        let due = |state: &State| state.due_rescue(application, from);
        let Some((to, number)) = replica.read(due) else {
            return AttemptOutcome::Done;
        };
        let rescue = async {
            let ends = FileStream { application, from, to, copy: TEMPORARY_COPY };
            let number = number.to_string();
            // A heart that is too old for `--also` refuses it, so nothing is forgotten until it is upgraded.
            let earlier = replica.read(|state| state.files_left_on(application, from));
            let earlier: Vec<String> = earlier.iter().map(|number| format!("--also={number}")).collect();
            let [send, receive] = ["send", "receive"].map(|task| {
                let arguments = [task, "--keep", &number].into_iter();
                Vec::from_iter(arguments.chain(earlier.iter().map(String::as_str)))
            });
            let reports = runner.stream_files(ends, [&send, &receive], AT_ONCE).await?;
            let sizes = serde_json::from_str(&reports.receiver)?;
            let command = Command::RecordRescue(RecordRescue { application, from, to, sizes });
            propose_as_platform(&runner.proposer, command).await.map_err(io::Error::other)
        };
        let outcome = tokio::select! {
            biased;
            () = replica.wait_for(|state| (due(state) != Some((to, number))).then_some(())) => Ok(()),
            outcome = with_permit(&runner.permits.backups, rescue) => outcome,
        };
        outcome.map_or_else(
            |error| {
                tracing::warn!(%application, %error, "could not keep the files from before a takeover as a backup: trying again");
                AttemptOutcome::RetryAfter(RESCUE_DELAY)
            },
            |()| AttemptOutcome::Done,
        )
    }
}
