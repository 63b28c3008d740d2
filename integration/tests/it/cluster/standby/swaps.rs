//! Restores of a database with a standby, in which the primary exchanges its files with those of a copy.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use common::api::applications::ServiceView;
use common::api::services::{RESTORE, RestoreRequest};
use common::id::{ApplicationId, ServiceName};
use integration::{TestApp, eventually, lasts};

use super::LEASES_END;
use super::shop::Shop;
use super::switchover::{REQUESTS_AROUND, VISITORS};
use crate::cluster::faults::Fault;

/// The word in all rows of backup 1.
const RESTORED: &str = "restored";
/// The word in all rows before a restore.
const REPLACED: &str = "replaced";
/// The file in a data directory with the swap that it was prepared for.
const SWAP_FILE: &str = "paasmaker-swap.json";

#[derive(Clone, Copy, Debug)]
enum Victim {
    /// The leader's agent is killed.
    Leader,
    /// The primary's machine loses its power.
    Primary,
}

/// The step of a swap that has just ended.
#[derive(Clone, Copy, Debug)]
enum Step {
    Loaded,
    Prepared,
    Unpaired,
    Exchanged,
}

/// A shop whose database has a standby and a backup.
struct Pair {
    shop: Shop,
    server: ApplicationId,
}

impl Pair {
    async fn start(application: TestApp) -> Result<Self> {
        let shop = Shop::start_with(application, true).await?;
        shop.synced_pair().await?;
        shop.sql(&format!("CREATE TABLE words AS SELECT '{RESTORED}' AS word FROM generate_series(1, 10000)")).await?;
        shop.pm(&["service", "backup", "shop", "db"]).await?;

        let server = shop.cluster.application("db.shop").await?.id;
        Ok(Self { shop, server })
    }

    /// The server's directory on a machine.
    fn directory(&self, machine: u8) -> PathBuf {
        self.shop.cluster.agent_data_dir(machine).join(format!("heart/data/{}/data", self.server))
    }

    async fn service(&self) -> Option<ServiceView> {
        self.shop.cluster.application("shop").await.ok()?.services.pop()
    }

    async fn change_rows(&self) -> Result<()> {
        self.shop.sql(&format!("UPDATE words SET word = '{REPLACED}'")).await.map(drop)
    }

    /// Checks that no row is missing, and that all rows have this word.
    async fn check_rows(&self, word: &str) -> Result<()> {
        let query = "SELECT word, count(*) FROM words GROUP BY word";
        let rows = eventually("the database answers", || async { self.shop.sql(query).await.ok() }).await?;
        ensure!(rows == format!("{word}|10000"), "expected `{word}`: {rows}");
        Ok(())
    }

    /// Starts to restore backup 1, and returns the number of the order.
    async fn start_restore(&self) -> Result<u64> {
        let names = (self.shop.cluster.application("shop").await?.id, ServiceName::parse("db")?);
        let request = RestoreRequest { backup: Some(1), ..RestoreRequest::default() };
        Ok(self.shop.cluster.client()?.change(&RESTORE, names, &request, None).await?.order)
    }

    /// Waits until an order has ended, and returns its failure.
    async fn wait_for_end(&self, order: u64) -> Result<Option<String>> {
        let ended = eventually("the restore ends", || async {
            self.service().await?.ended.filter(|ended| ended.order >= order)
        });
        Ok(ended.await?.failure)
    }

    /// Waits until the files of the two servers show that an order has passed a step.
    async fn wait_for_step(&self, order: u64, step: Step, (primary, standby): (u8, u8)) -> Result<()> {
        let copies = self.directory(primary).join("copies");
        let replaced = copies.join(format!("old-{order}"));
        let has_passed = || match step {
            Step::Loaded => copies.join(format!("new-{order}")).exists(),
            Step::Prepared => copies.join(format!("new-{order}/{SWAP_FILE}")).exists(),
            Step::Unpaired => !self.directory(standby).join("postgres/postmaster.pid").exists(),
            Step::Exchanged => replaced.exists(),
        };

        let is_reached = || std::future::ready((has_passed() || replaced.exists()).then_some(()));
        eventually(&format!("the swap is {step:?}"), is_reached).await
    }

    /// The number of the backup with the most recently replaced data.
    async fn replaced_data(&self) -> Result<String> {
        let backups = self.service().await.context("the shop has a database")?.backups;
        let numbers = backups.iter().filter(|backup| backup.is_replaced_data()).map(|backup| backup.number);
        Ok(numbers.max().context("the replaced data is kept")?.to_string())
    }

    /// Checks that no server has set its data aside, as it does with data that it cannot explain.
    fn check_nothing_is_set_aside(&self, (primary, standby): (u8, u8)) -> Result<()> {
        for machine in [primary, standby] {
            for entry in fs::read_dir(self.directory(machine))? {
                let name = entry?.file_name().display().to_string();
                ensure!(!name.starts_with("postgres.kept-"), "machine {machine} has `{name}`");
            }
        }
        Ok(())
    }

    /// Restores the backup under requests that each open their own connection.
    async fn swap_under_load(&self, machines: (u8, u8)) -> Result<()> {
        let (_, standby) = machines;
        let standby_data = self.directory(standby).join("postgres");
        let load = self.shop.cluster.load(standby, "shop", VISITORS);
        load.wait_for(REQUESTS_AROUND).await?;

        let order = self.start_restore().await?;
        self.wait_for_step(order, Step::Exchanged, machines).await?;
        // Only a new copy of the primary has the file of the swap.
        let serves_old_data = standby_data.join("postmaster.pid").exists() && !standby_data.join(SWAP_FILE).exists();
        ensure!(!serves_old_data, "the standby was running during the exchange");
        assert_eq!(self.wait_for_end(order).await?, None);

        load.wait_for(REQUESTS_AROUND).await?;
        load.stop().await.all_answered()
    }

    /// Cuts the power of the primary's machine until the standby has taken over.
    async fn fail_over(&mut self, (primary, standby): (u8, u8)) -> Result<()> {
        let successor = self.shop.cluster.node(standby)?;

        self.shop.inject(primary, Fault::PowerCut).await?;
        eventually("the standby takes over", || async {
            (self.service().await?.standby?.primary == successor).then_some(())
        })
        .await?;
        self.shop.repair()?;

        assert_eq!(self.shop.synced_pair().await?, (standby, primary));
        Ok(())
    }

    /// Kills a victim during a restore. The data must be what the outcome of the restore says.
    async fn interrupt(&mut self, victim: Victim, step: Step) -> Result<()> {
        self.change_rows().await?;
        let machines = self.shop.synced_pair().await?;
        let leader = self.shop.cluster.leader().await?;

        let order = self.start_restore().await?;
        self.wait_for_step(order, step, machines).await?;
        match victim {
            Victim::Leader => self.shop.cluster.crash_agent(leader)?,
            Victim::Primary => {
                self.shop.inject(machines.0, Fault::PowerCut).await?;
                lasts(LEASES_END).await;
                self.shop.repair()?;
            }
        }
        self.shop.cluster.wait_all_joined().await?;

        let failure = self.wait_for_end(order).await?;
        println!("{victim:?} killed when the swap was {step:?}, failure: {failure:?}");
        self.check_nothing_is_set_aside(self.shop.synced_pair().await?)?;
        if failure.is_some() {
            return self.check_rows(REPLACED).await;
        }

        self.check_rows(RESTORED).await?;
        self.swap_back().await
    }

    /// Makes the replaced data live again, and deletes what that replaces.
    async fn swap_back(&self) -> Result<()> {
        let replaced = self.replaced_data().await?;
        let restore = ["service", "restore", "shop", "db", "--backup", &replaced, "--yes"];
        let log = self.shop.cluster.pm(&restore).await?.success()?.stderr;
        ensure!(log.contains("has no standby until"), "{log}");
        self.check_rows(REPLACED).await?;

        let restored = self.replaced_data().await?;
        self.shop.pm(&["service", "backup", "shop", "db", "--delete", &restored, "--yes"]).await.map(drop)
    }
}

async fn check_interruptions(kills: &[(Victim, Step)]) -> Result<()> {
    let mut pair = Box::pin(Pair::start(TestApp::site("shop", "ready")?)).await?;

    for &(victim, step) in kills {
        Box::pin(pair.interrupt(victim, step)).await.with_context(|| format!("{victim:?} killed at {step:?}"))?;
    }

    pair.shop.cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn standby_gets_the_swapped_data_and_can_swap_it_back_after_a_failover() -> Result<()> {
    let application = TestApp::command("shop", "python3 orders.py %(port)d")?;
    application.file("orders.py", include_str!("orders.py"))?;
    let mut pair = Box::pin(Pair::start(application)).await?;
    pair.change_rows().await?;
    let machines = pair.shop.synced_pair().await?;

    pair.swap_under_load(machines).await?;
    assert_eq!(pair.shop.synced_pair().await?, machines);
    pair.check_nothing_is_set_aside(machines)?;

    pair.fail_over(machines).await?;
    pair.check_rows(RESTORED).await?;

    pair.swap_back().await?;
    pair.check_nothing_is_set_aside(pair.shop.synced_pair().await?)?;
    pair.shop.cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn interrupted_swap_leaves_the_old_or_the_new_data() -> Result<()> {
    let kills = [(Victim::Leader, Step::Unpaired), (Victim::Primary, Step::Exchanged)];
    Box::pin(check_interruptions(&kills)).await
}

mod soak {
    use super::*;

    const STEPS: [Step; 4] = [Step::Loaded, Step::Prepared, Step::Unpaired, Step::Exchanged];

    #[tokio::test]
    async fn leader_killed_at_each_step_leaves_the_old_or_the_new_data() -> Result<()> {
        Box::pin(check_interruptions(&STEPS.map(|step| (Victim::Leader, step)))).await
    }

    #[tokio::test]
    async fn power_cut_at_each_step_leaves_the_old_or_the_new_data() -> Result<()> {
        Box::pin(check_interruptions(&STEPS.map(|step| (Victim::Primary, step)))).await
    }
}
