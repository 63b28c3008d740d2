//! Three servers with twenty databases, each with a standby, run short of processor time or memory.

mod limits;

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use integration::{NamespaceCluster, TestApp, eventually, lasts};
use serde::Deserialize;
use serde_json::json;
use testing::{need, require, rounds};

use self::limits::Limits;
use super::THREE;
use crate::databases::POSTGRES;

const APPLICATIONS: [&str; 4] = ["north", "east", "south", "west"];
const DATABASES: [&str; 5] = ["one", "two", "three", "four", "five"];
/// The promised time from the end of an overload until every database takes writes.
const RECOVERY_MAX: Duration = Duration::from_secs(120);
/// A database serves if it has acknowledged a write within this many seconds.
const SERVING_SECONDS: f64 = 4.0;
/// The time between two requests for the status, each of which adds to the load.
const STATUS_INTERVAL: Duration = Duration::from_secs(20);

/// The page of an application.
#[derive(Debug, Deserialize)]
struct Progress {
    longest_wait: f64,
    lacking_rows: Vec<String>,
}

/// The repairs since the cluster's start.
#[derive(Clone, Copy, Debug)]
struct Repairs {
    promotions: usize,
    placements: usize,
    copies: usize,
}

struct Servers {
    cluster: NamespaceCluster,
    limits: Vec<Limits>,
}

impl Servers {
    async fn start() -> Result<Self> {
        require(&[need::POSTGRES, need::MEMORY_CGROUP_V1]);
        let mut cluster = NamespaceCluster::start(&THREE).await?;
        let mut limits = Vec::new();
        for machine in 1..=3 {
            let machine_limits = Limits::new(machine)?;
            cluster.end_agent(machine).await?;
            cluster.show_shortages_to(machine)?;
            machine_limits.contain(|| cluster.start_agent(machine))?;
            cluster.wait_all_joined().await?;
            limits.push(machine_limits);
        }

        let servers = Self { cluster, limits };
        for name in APPLICATIONS {
            let services = DATABASES.map(|database| json!({ "name": database, "plugin": POSTGRES, "standby": true }));
            let mut application = TestApp::command(name, "python3 writer.py")?;
            application.file("writer.py", include_str!("overload/writer.py"))?;
            servers.cluster.deploy(application.set("/services", json!(services))?).await?;
            servers.await_standbys(name).await?;
        }
        servers.await_writes().await?;
        Ok(servers)
    }

    /// Only a few standbys are copied at once, so each has its own time.
    async fn await_standbys(&self, name: &str) -> Result<()> {
        for count in 1..=DATABASES.len() {
            eventually(&format!("{count} standbys of `{name}` are in sync"), || async {
                let services = self.cluster.application(name).await.ok()?.services;
                let standbys = services.into_iter().filter_map(|service| service.standby);
                (standbys.filter(|standby| standby.is_in_sync).count() >= count).then_some(())
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until all databases serve at the same time.
    async fn await_writes(&self) -> Result<()> {
        let progress_of = async |name| {
            let response = self.cluster.get(1, name, "/").await?;
            anyhow::Ok(serde_json::from_slice::<Progress>(&response.body)?)
        };
        let all = eventually("every database takes writes", || async {
            let all = try_join_all(APPLICATIONS.map(&progress_of)).await.ok()?;
            all.iter().all(|progress| progress.longest_wait < SERVING_SECONDS).then_some(all)
        })
        .await?;

        ensure!(all.iter().all(|progress| progress.lacking_rows.is_empty()), "rows were lost: {all:?}");
        Ok(())
    }

    async fn count_repairs(&self) -> Result<Repairs> {
        let read_log = |machine| fs::read_to_string(self.cluster.data(machine).join("pm.log"));
        let decisions = (1..=3).map(read_log).collect::<Result<String, _>>()?;

        let mut copies = 0;
        for (application, database) in APPLICATIONS.iter().flat_map(|name| DATABASES.map(|database| (name, database))) {
            let log = self.cluster.pm(&["logs", &format!("{database}.{application}"), "--lines", "10000"]).await?;
            copies += log.success()?.stdout.matches("from the primary on node").count();
        }
        let count = |step| decisions.matches(step).count();
        Ok(Repairs { promotions: count("Promote("), placements: count("Place("), copies })
    }

    /// Waits for five minutes, and returns the first line of the status that names this shortage.
    async fn endure(&self, shortage: &str) -> Option<String> {
        let minutes: u64 = rounds(5, 5, 5);
        let mut reported = None;
        let asking = async {
            while reported.is_none() {
                lasts(STATUS_INTERVAL).await;
                // The cluster may be too slow to answer.
                let status = self.cluster.pm(&["cluster", "status"]).await.map(|output| output.stdout);
                let is_overload = |line: &&str| line.contains(&format!("is overloaded: it lacks {shortage}"));
                reported = status.unwrap_or_default().lines().find(is_overload).map(str::to_owned);
            }
            std::future::pending::<()>().await;
        };

        tokio::select! {
            () = asking => {}
            () = lasts(Duration::from_mins(minutes)) => {}
        }
        reported
    }

    /// Does what systemd would do for an agent that the kernel has killed to free memory.
    fn restart_killed_agents(&mut self) -> Result<()> {
        for (machine, limits) in (1..).zip(&self.limits) {
            if self.cluster.all_agents_run_of(&[machine]).is_err() {
                println!("the agent of machine {machine} was killed");
                limits.contain(|| self.cluster.start_agent(machine))?;
            }
        }
        Ok(())
    }

    /// Lifts the limits after five minutes, prints the recovery, and checks the promises.
    async fn recover(mut self, shortage: &str, before: Repairs) -> Result<()> {
        let reported = self.endure(shortage).await;
        self.limits.iter().try_for_each(Limits::lift)?;
        let lifted_at = Instant::now();
        self.restart_killed_agents()?;

        let served = self.await_writes().await;
        let recovery = lifted_at.elapsed();
        println!("=== short of {shortage}: after {recovery:.1?}, serving is {served:?}\nstatus: {reported:?}");
        for name in APPLICATIONS {
            self.await_standbys(name).await?;
        }

        let after = self.count_repairs().await?;
        let repairs = Repairs {
            promotions: after.promotions - before.promotions,
            placements: after.placements - before.placements,
            copies: after.copies.saturating_sub(before.copies),
        };
        println!("all standbys were in sync after {:.1?}, with {repairs:?}", lifted_at.elapsed());

        // A former primary may need a copy, because it has commits that its successor lacks.
        let promises = [
            (served.is_ok() && recovery <= RECOVERY_MAX, "all databases serve in time"),
            (repairs.placements == 0 && repairs.copies <= repairs.promotions, "no copy is made in vain"),
            (reported.is_some(), "the status names the shortage"),
        ];
        let broken = Vec::from_iter(promises.into_iter().filter(|(is_kept, _)| !is_kept).map(|(_, promise)| promise));
        ensure!(broken.is_empty(), "{broken:#?}");
        self.cluster.mark_passed();
        Ok(())
    }
}

mod soak {
    use super::*;

    /// K11
    #[tokio::test]
    async fn twenty_databases_serve_again_after_a_shortage_of_processor_time() -> Result<()> {
        let servers = Servers::start().await?;
        let before = servers.count_repairs().await?;

        try_join_all(servers.limits.iter().map(Limits::starve_processors)).await?;

        servers.recover("processor", before).await
    }

    /// K11
    #[tokio::test]
    async fn twenty_databases_serve_again_after_a_shortage_of_memory() -> Result<()> {
        let servers = Servers::start().await?;
        let before = servers.count_repairs().await?;

        servers.limits.iter().try_for_each(Limits::starve_memory)?;

        servers.recover("memory", before).await
    }
}
