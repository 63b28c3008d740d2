//! The simulated administrator, who runs `pm`, checks the cluster's health, and sees what users see.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use common::instance::InstanceState;
use integration::{ALL_ROLES, Balancer, NamespaceCluster, TestApp, eventually};
use serde_json::Value;
use tokio::time::Instant;

use crate::changes::Changes;
use crate::event::Event;
use crate::figures::EventStats;

/// Three pacemakers that do everything, and two machines that only serve.
const ROLES: [&str; 5] = [ALL_ROLES, ALL_ROLES, ALL_ROLES, WORKER_ROLES, WORKER_ROLES];
/// The roles of machines that are not pacemakers.
pub(crate) const WORKER_ROLES: &str = "heart,router";
/// Machines that join in the course of a year.
const SPARE_MACHINES: u8 = 3;
/// Each machine's disk, with more than the 256 MiB free that a pacemaker should have.
const DISK_MEBIBYTES: u64 = 512;
/// The application that users ask for.
pub(crate) const APPLICATION: &str = "web";
/// The number of its instances: more than there are machines, so that each machine has some.
pub(crate) const INSTANCES: usize = 6;

/// The duration of a fault after it was reported, until the administrator has fixed it.
pub(crate) const FAULT_DURATION: Duration = Duration::from_secs(10);

/// A cluster with an application, its users, and somebody who changes something all the time.
#[derive(Debug)]
pub(crate) struct Admin {
    /// Where events happen.
    pub(crate) cluster: NamespaceCluster,
    application: TestApp,
    balancer: Balancer,
    changes: Changes,
    recovery_time: Duration,
}

impl Admin {
    /// Makes a cluster and deploys the application.
    pub(crate) async fn with_new_cluster() -> Result<Self> {
        let started = Instant::now();
        let cluster = NamespaceCluster::start_realistic(&ROLES, SPARE_MACHINES, DISK_MEBIBYTES).await?;
        let mut application = TestApp::server(APPLICATION, "body")?;
        application.set("/instances/0/quantity", INSTANCES.into())?;
        cluster.deploy(&application).await?;
        let routers = cluster.with_role("router");
        cluster.answers_through(&routers, APPLICATION).await?;

        let balancer = Balancer::start(&[], &cluster.host(APPLICATION));
        let changes = Changes::start(cluster.logins());
        let mut admin = Self { cluster, application, balancer, changes, recovery_time: Duration::ZERO };
        admin.configure_balancer();
        admin.wait_healthy().await?;
        println!("{} machines serve after {:.1} s", ROLES.len(), started.elapsed().as_secs_f64());
        Ok(admin)
    }

    /// Runs an event, and returns what it cost.
    pub(crate) async fn run_event(&mut self, event: Event) -> EventStats {
        // Discard the measurements from before the event.
        self.balancer.take_requests();
        self.changes.take_longest();
        self.recovery_time = Duration::ZERO;
        let crashes = self.crashes();

        let happened = Box::pin(event.run(self)).await;
        let outcome = match happened {
            Ok(()) => self.wait_converged().await,
            Err(error) => Err(error),
        };

        let requests = self.balancer.take_requests();
        let outcome = outcome.and_then(|()| self.check_no_crash_since(&crashes, event)).and_then(|()| {
            let is_served = requests.failed == 0 || event.ends_everything();
            ensure!(is_served, "{} requests failed", requests.failed);
            Ok(())
        });

        EventStats {
            requests,
            change: self.changes.take_longest(),
            recovery_time: self.recovery_time,
            failure: outcome.err().map(|error| format!("{error:#}")),
        }
    }

    /// Undoes what a failed event has left behind: cut cables, full disks, wrong clocks, agents that are off.
    pub(crate) async fn clean_up(&mut self) -> Result<()> {
        self.cluster.network.heal()?;
        let machines: Vec<u8> = self.cluster.machines().collect();
        for machine in machines {
            self.cluster.network.plug(machine)?;
            self.cluster.set_clock(machine, 0)?;
            self.cluster.slow_down_flushes(machine, 0)?;
            let ballast = format!("{}/ballast", self.cluster.data(machine).display());
            self.run_on(machine, "rm", &["-f", &ballast]).await?;
            if self.cluster.all_agents_run_of(&[machine]).is_err() {
                self.cluster.start_agent(machine)?;
            }
        }

        self.configure_balancer();
        self.wait_converged().await
    }

    /// Ends the cluster. If something went wrong, keeps its logs and returns their directory.
    pub(crate) fn finish(self, has_passed: bool) -> Option<PathBuf> {
        if has_passed {
            self.cluster.mark_passed();
            return None;
        }
        Some(self.cluster.keep())
    }

    fn crashes(&self) -> BTreeMap<u8, usize> {
        let count = |machine| (machine, self.cluster.crashes(machine).unwrap_or_default());
        self.cluster.machines().map(count).collect()
    }

    /// Fails if an agent has crashed unexpectedly. Its service restarts it, which would otherwise hide the fault.
    fn check_no_crash_since(&self, before: &BTreeMap<u8, usize>, event: Event) -> Result<()> {
        let expected = usize::from(event == Event::Crash);
        let ended: Vec<String> = self
            .crashes()
            .into_iter()
            .filter(|(machine, count)| {
                let before = before.get(machine).copied().unwrap_or_default();
                count.saturating_sub(before) > expected
            })
            .map(|(machine, _)| machine.to_string())
            .collect();
        let ended = ended.join(", ");
        ensure!(ended.is_empty(), "the agent ended by itself on machine {ended}");
        Ok(())
    }

    /// Waits until the load balancer has noticed that a router is back.
    pub(crate) async fn wait_for_balancer(&self) -> Result<()> {
        eventually("the balancer uses all routers", || async { self.balancer.uses_all_routers().then_some(()) }).await
    }

    /// Tells the load balancer where the routers are.
    pub(crate) fn configure_balancer(&self) {
        let routers = self.cluster.with_role("router");
        let addresses: Vec<_> = routers.into_iter().map(|machine| self.cluster.router(machine)).collect();
        self.balancer.use_routers(&addresses);
    }

    /// Adds a machine with a free number and the worker roles.
    pub(crate) async fn add_machine(&mut self) -> Result<u8> {
        let existing: Vec<u8> = self.cluster.machines().collect();
        let new_machine = (1..=self.cluster.network.machines())
            .find(|machine| !existing.contains(machine))
            .context("there is room for another machine")?;
        self.add(new_machine, WORKER_ROLES).await?;
        self.wait_healthy().await?;
        Ok(new_machine)
    }

    /// Joins a new machine with these roles, and waits until it is an active node.
    pub(crate) async fn add(&mut self, machine: u8, roles: &str) -> Result<()> {
        let token =
            eventually("the cluster makes a join token", || async { self.cluster.make_token(roles).await.ok() })
                .await?;
        self.cluster.join(machine, roles, &token)?;
        self.cluster.wait_nodes_active().await?;
        self.configure_balancer();
        Ok(())
    }

    /// `systemctl restart paasmaker`.
    pub(crate) async fn restart_agent(&mut self, machine: u8) -> Result<()> {
        self.cluster.end_agent(machine).await?;
        self.cluster.start_agent(machine)
    }

    /// Runs a command on a machine, and expects it to succeed.
    pub(crate) async fn run_on(&self, machine: u8, program: &str, arguments: &[&str]) -> Result<()> {
        let output = self.cluster.run_on(machine, program, arguments).await?;
        let describe = || format!("{program} {} on machine {machine}", arguments.join(" "));
        output.success().map(drop).with_context(describe)
    }

    /// Deploys another version of the application.
    pub(crate) async fn release(&self) -> Result<()> {
        let before = std::fs::read_to_string(self.application.path().join("body.txt"))?;
        self.application.file("body.txt", &format!("{before}."))?;
        self.cluster.deploy(&self.application).await
    }

    /// Runs `pm`, expects it to complete, and returns its result.
    pub(crate) async fn pm(&self, arguments: &[&str]) -> Result<Value> {
        let json_arguments = [arguments, &["--format", "json"]].concat();
        self.cluster
            .pm(&json_arguments)
            .await?
            .completed()
            .and_then(|output| output.json())
            .with_context(|| format!("pm {}", arguments.join(" ")))
    }

    /// Waits until `pm cluster status` says that all is well. Call this once all faults are repaired.
    pub(crate) async fn wait_healthy(&mut self) -> Result<()> {
        let repaired_at = Instant::now();
        let status = async || self.cluster.pm(&["cluster", "status"]).await;
        let healthy = eventually("`pm cluster status` says that all is well", || async {
            (status().await.ok()?.code == Some(0)).then_some(())
        });
        if let Err(error) = healthy.await {
            let output = status().await?;
            return Err(error.context(output.stdout + &output.stderr));
        }

        self.recovery_time = self.recovery_time.max(repaired_at.elapsed());
        Ok(())
    }

    /// Waits until the application has all its instances, none of them on these machines.
    pub(crate) async fn serves_without(&self, excluded: &[u8]) -> Result<()> {
        self.cluster.wait_for_exactly(APPLICATION, INSTANCES, excluded).await
    }

    /// Waits until a machine reports to the cluster, and its router answers.
    pub(crate) async fn serves_through(&self, machine: u8) -> Result<()> {
        self.cluster.wait_for_contact(machine).await?;
        self.cluster.answers_through(&[machine], APPLICATION).await
    }

    /// Waits until the wanted instances run, and the cluster knows every process that runs.
    async fn wait_converged(&mut self) -> Result<()> {
        self.wait_healthy().await?;
        self.serves_without(&[]).await?;

        let machines: Vec<u8> = self.cluster.machines().collect();
        eventually("no process runs that the cluster does not know", || async {
            let application = self.cluster.application(APPLICATION).await.ok()?;
            let running_instances = application
                .versions
                .iter()
                .flat_map(|version| &version.instance_types)
                .flat_map(|instance_type| &instance_type.instances)
                .filter(|instance| instance.state == InstanceState::Running)
                .count();
            (self.cluster.servers_alive(&machines).ok()? == running_instances).then_some(())
        })
        .await
    }

    /// Waits until the instances and their processes are the same as `before`.
    pub(crate) async fn wait_unchanged(&self, before: &[(u64, Option<u32>)]) -> Result<()> {
        let stayed = eventually("the same processes serve as before", || async {
            (self.placements().await.ok()? == before).then_some(())
        });
        if stayed.await.is_err() {
            bail!("{before:?} ran before, and {:?} now", self.placements().await?);
        }
        Ok(())
    }

    /// The instances' numbers and processes.
    pub(crate) async fn placements(&self) -> Result<Vec<(u64, Option<u32>)>> {
        let instances = self.cluster.instances(APPLICATION).await?;
        let mut placements: Vec<_> = instances.iter().map(|instance| (instance.id.0, instance.pid)).collect();
        placements.sort_unstable();
        Ok(placements)
    }

    /// A machine that has instances and is not a pacemaker. Nothing moves to a new machine by itself, so this restarts
    /// the application if there is no such machine.
    pub(crate) async fn busy_machine(&self) -> Result<u8> {
        if let Some(machine) = self.serving_machine().await? {
            return Ok(machine);
        }
        self.pm(&["restart", APPLICATION]).await?;
        self.serving_machine().await?.context("a machine that is no pacemaker has instances")
    }

    async fn serving_machine(&self) -> Result<Option<u8>> {
        let pacemakers = self.cluster.with_role("pacemaker");
        for instance in self.cluster.instances(APPLICATION).await? {
            let machine = self.cluster.machine_of(instance.node)?;
            if !pacemakers.contains(&machine) {
                return Ok(Some(machine));
            }
        }
        Ok(None)
    }
}
