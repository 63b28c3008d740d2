//! Supervises one process: its start check, then its health and whether it still listens, then its end.

use std::sync::Arc;

use common::assignment::{AssignedInstance, Assignment};
use common::id::InstanceId;
use common::instance::{Failure, FailureCode};

use super::Executor;
use super::asset_collection::AssetCollection;
use crate::cluster::follow::Assignments;
use crate::failure::failure;
use crate::instances::health::page::Server;
use crate::instances::health::{HealthState, LISTEN_INTERVAL, StartCheck, Verdict, detect_stale_bind, stops_listening};
use crate::instances::local::Event;
use crate::process::ending::{End, final_output};
use crate::process::runs;
use crate::process::shim::{ExitRecord, ProcessRecord};

/// How often to try to kill a run, for up to ten seconds each time. Then the heart gives up, because broken records
/// stay broken, and the instance should run again.
const KILL_TRIES: usize = 30;

/// A run to supervise.
#[derive(Debug)]
pub(crate) struct Supervision {
    /// The instance of the run.
    pub(crate) instance: InstanceId,
    /// The number of this run of the instance.
    pub(crate) run: u64,
    /// The process.
    pub(crate) process: ProcessRecord,
    /// The port of the instance, unless the instance is standalone.
    pub(crate) port: Option<u16>,
    /// The start check, which is also used for later health checks. None while an adopted process is in no assignment.
    pub(crate) check: Option<StartCheck>,
    /// The hashed files to collect once the process runs.
    pub(crate) assets: Option<AssetCollection>,
    /// The stage at which supervision begins.
    pub(crate) stage: Stage,
}

/// The stage at which supervision of a process begins.
#[derive(Clone, Debug)]
pub(crate) enum Stage {
    /// The process has not passed its start check yet.
    Starting {
        /// True for a restart: an instance that has served before may run while it is unhealthy. The cause may be a
        /// database, which further restarts would not bring back.
        has_served: bool,
    },
    /// The process has passed its start check.
    Running {
        /// The reason why the instance receives no requests, if any.
        unready: Option<String>,
    },
}

impl Executor {
    /// The start check of an instance that is laid out.
    pub(super) fn start_check(&self, assigned: &AssignedInstance, port: Option<u16>) -> StartCheck {
        let mut check = StartCheck::of(assigned, port, *self.address.borrow());
        check.add_container(assigned, &self.directories.instance(assigned.id), &self.runs);
        check
    }

    /// The last output of an instance's present run.
    pub(crate) async fn final_output(&self, instance: InstanceId) -> String {
        let run_directory = self.directories.instance(instance).run();
        host::spawn_blocking(move || final_output(&run_directory)).await.unwrap_or_default()
    }

    /// Kills a run at once, because a hung process would use up its grace period. Returns false if that fails.
    pub(crate) async fn kill_hung(&self, instance: InstanceId, run: u64, reason: String) -> bool {
        let failure =
            Failure { output_tail: self.final_output(instance).await, ..failure(FailureCode::Unhealthy, reason) };
        self.send_event(Event::CheckFailed { instance, run, failure }).await;
        runs::ensure_killed(&self.directories.instance(instance).run(), instance, 1).await
    }

    /// Supervises a process that an earlier heart started.
    pub(crate) fn supervise(&self, supervision: Supervision) {
        let executor = self.clone();
        self.spawn(async move { supervision.watch(&executor).await });
    }

    /// Supervises a process that an earlier heart started and that should run. Its start check comes from an
    /// assignment, which may not have arrived yet.
    pub(crate) fn supervise_once_assigned(&self, mut supervision: Supervision, mut assignments: Assignments) {
        let executor = self.clone();
        self.spawn(async move {
            let assigned = tokio::select! {
                biased;
                assigned = once_assigned(supervision.instance, &mut assignments) => assigned,
                () = supervision.watch(&executor) => return,
            };
            if let Some(assigned) = assigned {
                supervision.check = Some(executor.start_check(&assigned, supervision.port));
                supervision.assets = AssetCollection::of(&executor, &assigned);
            }
            supervision.watch(&executor).await;
        });
    }
}

/// An instance as soon as it is in an assignment; none if the heart shuts down first.
async fn once_assigned(instance: InstanceId, assignments: &mut Assignments) -> Option<AssignedInstance> {
    let find = |assignment: &Option<Arc<Assignment>>| assignment.as_ref()?.instance(instance).cloned();
    let assignment = assignments.wait_for(|assignment| find(assignment).is_some()).await.ok()?;
    find(&assignment)
}

impl Supervision {
    /// Reports the start check, the health and the end of the process. Stops when the heart shuts down.
    pub(crate) async fn watch(&self, executor: &Executor) {
        if let Some(check) = &self.check
            && let Some(server) = Server::of(check, &self.process.shim, self.run)
        {
            executor.servers.lock().insert(self.instance, server);
        }

        tokio::select! {
            () = self.watch_until_exit(executor) => {}
            () = executor.shutdown.cancelled() => {}
        }
    }

    async fn watch_until_exit(&self, executor: &Executor) {
        let mut end = std::pin::pin!(self.wait_for_end(executor));
        let address = executor.address.subscribe();
        let instance = self.instance;
        let run = self.run;
        let mut outcome = Ok(());
        let mut unready = match &self.stage {
            Stage::Running { unready } => unready.clone(),
            Stage::Starting { .. } => None,
        };

        if let Stage::Starting { has_served } = &self.stage
            && let Some(check) = &self.check
        {
            outcome = tokio::select! {
                biased;
                ended = &mut end => {
                    let port_failure = check.port_failure(&self.process.shim);
                    return self.report_exit(executor, ended, port_failure).await;
                }
                checked = check.wait(&self.process.shim) => checked,
            };

            // An instance that has served before may run while it is unhealthy.
            if let Err(failure) = &outcome
                && *has_served
                && failure.code == FailureCode::Unhealthy
            {
                unready = Some(failure.message.clone());
                outcome = Ok(());
            }
            if outcome.is_ok() {
                self.record_passed(executor);
                executor.send_event(Event::Passed { instance, run, unready: unready.clone() }).await;
            }
        }

        if outcome.is_ok()
            && let Some(port) = self.port
        {
            if let Some(assets) = &self.assets {
                assets.clone().begin(executor);
            }
            outcome = tokio::select! {
                biased;
                ended = &mut end => return self.report_exit(executor, ended, None).await,
                failure = stops_listening(port, LISTEN_INTERVAL) => Err(failure),
                failure = detect_stale_bind(port, address, &self.process.shim) => Err(failure),
                failure = self.watch_health(executor, unready.is_none()) => Err(failure),
            };
        }

        let mut fault = None;
        // A server that is draining closes its listener, as it should.
        let must_serve = !executor.stopping().contains(&instance);
        if let Err(mut failure) = outcome
            && must_serve
        {
            fault = Some(failure.clone());
            failure.output_tail = executor.final_output(instance).await;
            executor.send_event(Event::CheckFailed { instance, run, failure }).await;
        }

        let ended = end.await;
        self.report_exit(executor, ended, fault).await;
    }

    /// Reports every change of the process's health. Returns when the process should be restarted.
    async fn watch_health(&self, executor: &Executor, is_ready: bool) -> Failure {
        let Some(check) = &self.check else {
            return std::future::pending().await;
        };

        let mut state = HealthState::begin(is_ready);
        let mut local_ip = None;
        loop {
            let (spec, answer) = check.next_answer(&self.process.shim, &mut local_ip).await;
            let unready = match state.record(spec, answer) {
                Verdict::Same => continue,
                Verdict::Ready => None,
                Verdict::Unready(reason) => Some(reason),
                Verdict::MustRestart(reason) => return failure(FailureCode::Unhealthy, reason),
            };

            tracing::info!(instance = %self.instance, ?unready, "the health of an instance changed");
            executor.send_event(Event::HealthChanged { instance: self.instance, run: self.run, unready }).await;
        }
    }

    fn record_passed(&self, executor: &Executor) {
        let run_directory = executor.directories.instance(self.instance).run();
        if let Err(error) = runs::record_passed(&run_directory) {
            tracing::warn!(
                instance = %self.instance,
                %error,
                "could not record that an instance passed its start check"
            );
        }
    }

    /// Waits until the process has ended, and reads how.
    async fn wait_for_end(&self, executor: &Executor) -> Option<End> {
        runs::wait(&self.process.shim).await;
        let run_directory = executor.directories.instance(self.instance).run();
        if !matches!(ExitRecord::read(&run_directory), Ok(Some(_))) {
            runs::ensure_killed(&run_directory, self.instance, KILL_TRIES).await;
        }

        // This fails only when the runtime is shutting down.
        host::spawn_blocking(move || End::read(&run_directory)).await.ok()
    }

    /// Adds the end to the instance's log, then reports it. `fault` is an earlier failure, or the cause of the end.
    async fn report_exit(&self, executor: &Executor, end: Option<End>, fault: Option<Failure>) {
        executor.servers.lock().remove(&self.instance);
        let Some(end) = end else { return };

        let ended = format!("the process {}", end.description);
        tracing::info!(instance = %self.instance, pid = self.process.application.pid, %ended, "process ended");
        let message = match &fault {
            Some(fault) => format!("{}; {ended}", fault.message),
            None => ended.clone(),
        };

        let has_crashed = !end.was_lost;
        let mut failure = fault.or_else(|| has_crashed.then(|| failure(FailureCode::Exited, ended)));
        if let Some(failure) = &mut failure {
            failure.output_tail.clone_from(&end.output_tail);
            failure.fields.used_most_memory = end.was_evicted;
        }

        let was_cut_off = end.was_cut_off;
        if end.has_succeeded {
            executor.send_event(Event::Succeeded { instance: self.instance, run: self.run }).await;
        }
        if end.expects_restart {
            executor.send_event(Event::RestartExpected { instance: self.instance, run: self.run }).await;
        }
        if let Some(kill) = end.deadline_kill {
            executor.send_event(Event::KilledAtDeadline { instance: self.instance, kill }).await;
        }

        // This must finish before anything restarts, because the log has one writer at a time.
        drop(host::spawn_blocking(move || end.append_to_log(&message)).await);
        executor.check_disk_limit(self.instance).await;
        executor.send_event(Event::Ended { instance: self.instance, run: self.run, failure, was_cut_off }).await;
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr, TcpListener};
    use std::time::Duration;

    use common::time::Span;

    use super::*;
    use crate::machine::processes::ProcessIdentity;
    use crate::tests::samples;

    #[tokio::test]
    async fn stopping_instance_does_not_fail_the_listening_check() {
        let temp_dir = tempfile::tempdir().unwrap();
        let (executor, mut events) = samples::executor(temp_dir.path());
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let at: SocketAddr = free.local_addr().unwrap();
        drop(free);
        // The test process itself, which is alive but does not listen.
        let shim = ProcessIdentity::current().unwrap();
        let supervision = Supervision {
            instance: InstanceId(1),
            run: 1,
            process: ProcessRecord {
                application: shim.clone(),
                shim,
                output_pipe: 0,
                watches_data_lease: false,
                protocol: None,
            },
            port: Some(at.port()),
            assets: None,
            check: Some(StartCheck::Listens {
                watches_other_ports: false,
                at,
                timeout: Span(10),
                health: None,
                bind_option: None,
                own_port: None,
                debugger_host: None,
                starting_file: None,
                secrets: Arc::default(),
            }),
            stage: Stage::Starting { has_served: false },
        };
        let timeout = Duration::from_millis(500);

        let received = tokio::select! {
            () = supervision.watch(&executor) => None,
            event = events.recv() => event,
        };
        assert!(matches!(received, Some(Event::CheckFailed { .. })));

        executor.stopping().insert(InstanceId(1));
        let watch = supervision.watch(&executor);
        assert!(tokio::time::timeout(timeout, watch).await.is_err());
        assert!(events.try_recv().is_err());
    }
}
