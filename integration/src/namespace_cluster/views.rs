//! Queries the cluster: the leader, the voters, and where instances are running.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use common::api::{ApplicationView, ClusterStatus, InstanceView, MemberPart};
use common::id::NodeId;
use common::instance::InstanceState;
use common::node::NodeState;
use common::time::Span;

use super::NamespaceCluster;
use crate::application::TestApp;
use crate::http::HttpResponse;
use crate::views::{application, instances};
use crate::waiting::{eventually, lasts};

/// Nodes that reported within two report intervals are considered alive.
const MAX_SILENCE: Span = Span::seconds(1);
/// The timeout of a single request.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// The nodes that vote.
pub(super) fn voters(status: &ClusterStatus) -> Vec<NodeId> {
    status.members.iter().filter(|member| member.part == MemberPart::Voter).map(|member| member.node).collect()
}

impl NamespaceCluster {
    /// The leader's machine. Waits until all of these machines agree on it.
    ///
    /// # Errors
    /// If they do not agree in time.
    pub async fn leader_among(&self, machines: &[u8]) -> Result<u8> {
        let clients = machines.iter().map(|machine| self.client_of(*machine)).collect::<Result<Vec<_>>>()?;
        let leader = eventually("one leads and all say so", || async {
            let mut first_report = None;
            for client in &clients {
                let view = client.cluster().await.ok()?;
                let reported = (view.leader?, view.term);
                if *first_report.get_or_insert(reported) != reported {
                    return None;
                }
            }
            let (leader, _) = first_report?;
            let is_among = self.machine_of(leader).is_ok_and(|machine| machines.contains(&machine));
            is_among.then_some(leader)
        })
        .await?;

        self.machine_of(leader)
    }

    /// The leader's machine. Waits until all pacemakers agree on it.
    ///
    /// # Errors
    /// If they do not agree in time.
    pub async fn leader(&self) -> Result<u8> {
        self.leader_among(&self.with_role("pacemaker")).await
    }

    /// All pacemakers except these.
    pub fn pacemakers_except(&self, excluded: &[u8]) -> Vec<u8> {
        let mut pacemakers = self.with_role("pacemaker");
        pacemakers.retain(|machine| !excluded.contains(machine));
        pacemakers
    }

    /// The current Raft term of a machine.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn term(&self, machine: u8) -> Result<u64> {
        Ok(self.client_of(machine)?.cluster().await.context("asking for the term")?.term)
    }

    /// Runs `pm deploy`, and expects it to succeed.
    ///
    /// # Errors
    /// If it fails; the error contains its output.
    pub async fn deploy(&self, application: &TestApp) -> Result<()> {
        self.pm(&["deploy", application.argument()?]).await?.success().map(|_| ())
    }

    /// An application of workspace `default`.
    ///
    /// # Errors
    /// If there is none of that name.
    pub async fn application(&self, name: &str) -> Result<ApplicationView> {
        application(&self.client()?, name).await
    }

    /// The instances of an application's current version that are wanted or still exist.
    ///
    /// # Errors
    /// If there is no such application.
    pub async fn instances(&self, name: &str) -> Result<Vec<InstanceView>> {
        instances(&self.client()?, name).await
    }

    /// Waits until exactly `count` instances of an application are running, none of them on the machines in `not_on`,
    /// and no other process of it is alive elsewhere.
    ///
    /// # Errors
    /// If that takes too long; the error describes the state.
    pub async fn wait_for_exactly(&self, name: &str, count: usize, not_on: &[u8]) -> Result<()> {
        let avoided = not_on.iter().map(|machine| self.node(*machine)).collect::<Result<Vec<_>>>()?;
        // Do not ask machines that are cut off: they would answer late or not at all.
        let client = self.client_of_all(&self.pacemakers_except(not_on))?;

        let running = eventually("exactly the wanted instances run", || async {
            let instances = tokio::time::timeout(ANSWER_LIMIT, instances(&client, name)).await.ok()?.ok()?;
            let running: Vec<_> =
                instances.iter().filter(|instance| instance.state == InstanceState::Running).collect();
            let is_exact = running.len() == count && running.iter().all(|instance| !avoided.contains(&instance.node));
            is_exact.then_some(())
        })
        .await;

        if running.is_err() {
            let instances = instances(&client, name).await?;
            return running.with_context(|| format!("{instances:?}"));
        }
        Ok(())
    }
}

impl NamespaceCluster {
    /// The number of processes of Python applications on these machines.
    ///
    /// # Errors
    /// If a machine does not exist.
    pub fn servers_alive(&self, machines: &[u8]) -> Result<usize> {
        let mut count = 0;
        for machine in machines {
            count += self
                .network
                .processes(*machine)?
                .iter()
                .filter(|process| process.command_line().starts_with("python3 -u server.py"))
                .count();
        }
        Ok(count)
    }

    /// Waits until exactly `count` processes of Python applications are alive on all machines.
    ///
    /// # Errors
    /// If that takes too long.
    pub async fn has_servers(&self, count: usize) -> Result<()> {
        let machines: Vec<u8> = self.machines().collect();
        eventually("exactly the wanted processes are alive", || async {
            (self.servers_alive(&machines).ok()? == count).then_some(())
        })
        .await
        .with_context(|| format!("{:?} processes are alive", self.servers_alive(&machines)))
    }

    /// Waits until a machine's pacemaker reports a problem that contains all these words, and returns it.
    ///
    /// # Errors
    /// If that takes too long; the error has the problems that it does report.
    pub async fn reports(&self, machine: u8, words: &[&str]) -> Result<String> {
        let client = self.client_of(machine)?;
        let wanted = format!("the status says {words:?}");
        let reported = eventually(&wanted, || async {
            let status = client.cluster_status().await.ok()?;
            status.problems.into_iter().find(|problem| words.iter().all(|word| problem.contains(word)))
        });
        match reported.await {
            Ok(problem) => Ok(problem),
            Err(error) => Err(error.context(client.cluster_status().await?.problems.join("\n"))),
        }
    }

    /// Waits until `pm cluster status` has no problem to report.
    ///
    /// # Errors
    /// If that takes too long; the error has the problems.
    pub async fn wait_healthy(&self) -> Result<()> {
        let client = self.client()?;
        let healthy = eventually("all is well", || async {
            client.cluster_status().await.ok()?.problems.is_empty().then_some(())
        });
        match healthy.await {
            Ok(()) => Ok(()),
            Err(error) => Err(error.context(client.cluster_status().await?.problems.join("\n"))),
        }
    }

    /// Sends four requests per second for `/slow` through a machine's router, and returns the responses.
    ///
    /// # Errors
    /// If the router does not respond.
    pub async fn overload(&self, machine: u8, name: &str, seconds: u32) -> Result<Vec<HttpResponse>> {
        let requests = (0..seconds * 4).map(|number| async move {
            lasts(Duration::from_millis(250) * number).await;
            self.get(machine, name, "/slow").await
        });
        futures_util::future::try_join_all(requests).await
    }

    /// Waits until the instances of an application are running on exactly this many machines.
    ///
    /// # Errors
    /// If that takes too long.
    pub async fn runs_on(&self, name: &str, machines: usize) -> Result<()> {
        eventually(&format!("`{name}` runs on {machines} machines"), || async {
            let instances = self.instances(name).await.ok()?;
            let is_steady =
                instances.iter().all(|instance| instance.state == InstanceState::Running && !instance.is_moving);
            let nodes: BTreeSet<NodeId> = instances.iter().map(|instance| instance.node).collect();
            (is_steady && nodes.len() == machines).then_some(())
        })
        .await
    }

    /// Waits until a pacemaker has applied everything that is committed now.
    ///
    /// # Errors
    /// If that takes too long.
    pub async fn wait_caught_up(&self, machine: u8) -> Result<()> {
        let lagging = self.client_of(machine)?;
        let committed = self.client()?.cluster_status().await?.committed;
        eventually("the pacemaker has caught up", || async {
            (lagging.cluster().await.ok()?.applied >= committed).then_some(())
        })
        .await
    }

    /// Waits until the machine has been reporting again for a moment.
    ///
    /// # Errors
    /// If that takes too long.
    pub async fn wait_for_contact(&self, machine: u8) -> Result<()> {
        let client = self.client()?;
        let node = self.node(machine)?;
        eventually("the machine is heard", || async {
            let view = client.node(node).await.ok()?;
            let is_recent = view.silent_for.is_some_and(|silent| silent < MAX_SILENCE);
            (is_recent && view.node.state == NodeState::Active).then_some(())
        })
        .await
    }

    /// Waits until an application answers with 200 through these machines' routers.
    ///
    /// # Errors
    /// If that takes too long.
    pub async fn answers_through(&self, routers: &[u8], application: &str) -> Result<()> {
        for machine in routers {
            eventually("the application answers through the router", || async {
                let answer =
                    tokio::time::timeout(ANSWER_LIMIT, self.get(*machine, application, "/")).await.ok()?.ok()?;
                (answer.status == 200).then_some(())
            })
            .await
            .with_context(|| format!("through machine {machine}"))?;
        }
        Ok(())
    }
}
