//! The duty for standbys of files, which copies their changes in rounds.

mod freeze_budget;
pub(super) mod rescues;

use std::future::Ready;
use std::io;
use std::time::Duration;

use common::freeze::FREEZE_LIMIT;
use common::id::{ApplicationId, NodeId};
use pacemaker_core::State;
use pacemaker_core::command::{Command, StepFileStandby};
use pacemaker_core::data::standbys::files::{FileStandbyStep, active_standby};
use pacemaker_core::lookups::missing_software::describe_missing_software;
use pacemaker_core::lookups::takeovers;
use pacemaker_core::records::replication::NodeCopy;
use tokio::time::Instant;

use self::freeze_budget::FreezeBudget;
use super::BackupRunner;
use super::file_stream::{FileStream, StreamFailure};
use super::waiting::with_permit;
use crate::duties::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::services::ServiceError;

/// The time from the start of a round to the start of the next. Two rounds may fail before the copy is a minute old.
const ROUND_INTERVAL: Duration = Duration::from_secs(15);
/// The rounds that fail because of a standby's node before another node is tried. A reboot takes less.
const FAILURES_MAX: u32 = 8;

/// Tells `stream_files` that no step comes before the last pass.
const NO_STEP_BEFORE_LAST_PASS: Option<Ready<io::Result<()>>> = None;

/// The duty to keep the standbys of files current.
#[derive(Clone, Debug)]
pub(crate) struct FileStandbys(pub(crate) BackupRunner);

/// The state that one standby keeps between rounds.
pub(crate) struct Rounds {
    /// The application that has the files.
    application: ApplicationId,
    /// The rounds in a row that have failed because of the standby's node.
    failure_count: u32,
    freezes: FreezeBudget,
}

impl Duty for FileStandbys {
    type Key = ApplicationId;
    type Task = Rounds;

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, Rounds)> {
        state
            .applications()
            .values()
            .filter(|owner| owner.file_standby.is_wanted && active_standby(state, owner.id).is_some())
            .map(|owner| {
                (owner.id, Rounds { application: owner.id, failure_count: 0, freezes: FreezeBudget::default() })
            })
            .collect()
    }

    async fn attempt(&self, rounds: &mut Rounds) -> AttemptOutcome {
        let application = rounds.application;
        let replica = &self.0.context.replica;
        let source_node = |state: &State| active_standby(state, application).map(|(node, _)| node);
        let Some(from) = replica.read(source_node) else {
            return AttemptOutcome::Done;
        };

        let round = async {
            let started = Instant::now();
            let (step, frozen) = match self.choose_target(rounds).await {
                Ok(copy) => self.run_round(rounds, from, copy).await,
                Err(reason) => (FileStandbyStep::Failed(reason), Duration::ZERO),
            };

            let is_already_recorded = |state: &State| {
                let trouble = active_standby(state, application).and_then(|(_, standby)| standby.trouble.clone());
                trouble.map(FileStandbyStep::Failed).as_ref() == Some(&step)
            };
            if !replica.read(is_already_recorded) {
                self.0.propose_or_log(Command::StepFileStandby(StepFileStandby { application, step })).await;
            }

            let interval = rounds.freezes.spend(frozen, ROUND_INTERVAL);
            tokio::time::sleep_until(started + interval).await;
        };

        // Dropping a round stops its clients at once, before a restore or a takeover touches the files.
        let has_source_changed = |state: &State| (source_node(state) != Some(from)).then_some(());
        tokio::select! {
            biased;
            () = replica.wait_for(has_source_changed) => AttemptOutcome::Done,
            () = round => AttemptOutcome::RetryAfter(Duration::ZERO),
        }
    }
}

impl FileStandbys {
    /// Copies the changes. Returns the step that records the result, and for how long the application was frozen.
    async fn run_round(&self, rounds: &mut Rounds, from: NodeId, copy: NodeCopy) -> (FileStandbyStep, Duration) {
        let runner = &self.0;
        let replica = &self.0.context.replica;
        let started = Instant::now();
        let ends = FileStream { application: rounds.application, from, to: copy.node, copy: copy.number };

        let copying = Box::pin(with_permit(&runner.permits.rounds, async {
            let began = replica.now();
            let reports =
                runner.stream_files(ends, [&["send-round"], &["receive-round"]], NO_STEP_BEFORE_LAST_PASS).await?;
            // The sender reports the length of the freeze. Any other last line counts as no freeze.
            let frozen_ms = reports.sender.parse().unwrap_or_default();
            let application = ends.application;
            let took_ms = replica.now().since(began).0;
            tracing::debug!(
                %application,
                took_ms,
                frozen_ms,
                bytes = reports.bytes,
                "copied the changes of files to their standby"
            );
            Ok((began, Duration::from_millis(frozen_ms)))
        }));
        let is_first_copy = replica.read(|state| {
            active_standby(state, ends.application).is_some_and(|(_, standby)| !standby.has_complete(copy))
        });
        let copying = async {
            let _repair = if is_first_copy { Some(runner.begin_repair([from, copy.node]).await) } else { None };
            copying.await
        };

        let outcome = tokio::select! {
            biased;
            () = replica.wait_for(|state| state.is_silent(copy.node).then_some(())) => Err(StreamFailure {
                node: copy.node,
                error: ServiceError::Unreachable("it does not respond".to_owned()),
            }),
            outcome = copying => outcome,
        };

        match outcome {
            Ok((began, frozen)) => {
                rounds.failure_count = 0;
                (FileStandbyStep::Copied(copy, began), frozen)
            }
            Err(failure) => {
                // A copy on another node would only add to an overload, unless this node is dead.
                let conditions = runner.leader.conditions();
                let is_silent = replica.read(|state| state.is_silent(copy.node));
                let may_be_slow =
                    conditions.has_overloaded(&[copy.node]) || (conditions.has_overloaded(&[from]) && !is_silent);
                if failure.node == copy.node && !may_be_slow {
                    rounds.failure_count += 1;
                }
                // A client that fails does not report its freeze, which may have lasted for the whole round.
                let frozen = match failure.error {
                    ServiceError::Unreachable(_) | ServiceError::Interrupted(_) => Duration::ZERO,
                    _ => started.elapsed().min(FREEZE_LIMIT),
                };
                (FileStandbyStep::Failed(io::Error::from(failure).to_string()), frozen)
            }
        }
    }

    /// The copy that gets the changes. Chooses a new node if there is no copy yet, or if the copy's node is being
    /// drained or keeps failing.
    async fn choose_target(&self, rounds: &mut Rounds) -> Result<NodeCopy, String> {
        let runner = &self.0;
        let application = rounds.application;
        let read_target = |state: &State| active_standby(state, application)?.1.target;
        let current = runner.context.read(read_target);

        let needs_new_node = current.is_none_or(|copy| {
            rounds.failure_count >= FAILURES_MAX
                || runner.context.read(|state| takeovers::is_being_emptied(state, copy.node))
        });
        let tried = Vec::from_iter(current.map(|copy| copy.node));
        if needs_new_node && let Some(node) = runner.node_for_files(application, &tried).await {
            let step = FileStandbyStep::Place(node);
            let command = Command::StepFileStandby(StepFileStandby { application, step });
            propose_as_platform(&runner.proposer, command).await?;
            rounds.failure_count = 0;
        }

        runner.context.read(read_target).ok_or_else(|| {
            match runner.context.read(|state| describe_missing_software(state, application)) {
                Some(missing) => format!("no other machine can run it, because {missing}"),
                None => "no other machine can run it: add one, or check `placement` and what `pm node show` lists"
                    .to_owned(),
            }
        })
    }
}
