//! An application with a queue and uploads whose standbys take over by themselves, under constant writes.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use common::api::standby::StandbyView;
use common::manifest::service::{MYSQL, REDIS};
use common::time::{Span, Timestamp};
use integration::{NamespaceCluster, TestApp, eventually, lasts};
use node::tls::wall_clock;
use serde::Deserialize;
use serde_json::json;
use testing::{check_speed, need, require, rounds};

use super::THREE;
use super::faults::{Fault, Faults};

/// Room for the data, its copy and the rescued files, above the reserve.
const MEBIBYTES: u64 = 1_536;
/// A time after which every lease would have expired, and its processes would have been killed.
const LEASES_END: Duration = Duration::from_secs(12);
/// The goal for the time between the fault and the first response from another machine.
const OUTAGE_MAX: Duration = Duration::from_secs(30);
/// The copy of a Redis on a busy disk can lack this much more than its age says.
const REDIS_DELAY: Span = Span::seconds(2);
/// The delay between two requests, each of which starts a process.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A line of the history: an upload that was stored.
#[derive(Debug, Deserialize)]
struct Upload {
    name: String,
    /// Identifies the machine that stored it.
    disk: u64,
    /// True if the queue has acknowledged its job.
    is_queued: bool,
    at: Timestamp,
}

/// The response of an application that reaches its queue.
#[derive(Debug, Deserialize)]
struct Contents {
    disk: u64,
    uploads: BTreeSet<String>,
    jobs: BTreeSet<String>,
}

/// The machine with the queue and the uploads, and the times that their standbys have announced.
#[derive(Clone, Copy, Debug)]
struct Copies {
    primary: u8,
    queue_at: Timestamp,
    uploads_at: Timestamp,
}

struct Shop {
    cluster: NamespaceCluster,
}

impl Shop {
    /// Deploys the application with its jobs in this kind of service.
    async fn start(queue_plugin: &str) -> Result<Self> {
        let cluster = NamespaceCluster::start_realistic(&THREE, 0, MEBIBYTES).await?;
        let history = cluster.shared().join("history");
        fs::create_dir(&history)?;
        fs::set_permissions(&history, Permissions::from_mode(0o777))?;
        fs::write(history.join("writes"), "")?;
        fs::set_permissions(history.join("writes"), Permissions::from_mode(0o666))?;

        let services = json!([
            { "name": "queue", "plugin": queue_plugin },
            { "name": "uploads", "plugin": "paasmaker.service.filesystem" },
        ]);
        let mut application = TestApp::command("shop", "python3 shop.py")?;
        application.file("shop.py", include_str!("takeover/shop.py"))?;
        application.set("/application/env", json!({ "HISTORY": history }))?.set("/services", services)?;
        cluster.deploy(&application).await?;

        let shop = Self { cluster };
        for service in ["queue", "uploads"] {
            let output = shop.pm(&["service", "standby", "shop", service, "--automatic"]).await?;
            ensure!(output.contains("can be lost"), "{output}");
        }
        Ok(shop)
    }

    async fn pm(&self, arguments: &[&str]) -> Result<String> {
        Ok(self.cluster.pm(arguments).await?.success()?.stdout)
    }

    /// The uploads since a time. A line that is being written is left out.
    fn uploads_since(&self, since: Timestamp) -> Result<Vec<Upload>> {
        let history = fs::read_to_string(self.cluster.shared().join("history/writes"))?;
        let complete_lines = history.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let mut uploads: Vec<Upload> = complete_lines.map(serde_json::from_str).collect::<Result<_, _>>()?;
        uploads.retain(|upload| upload.at >= since);
        Ok(uploads)
    }

    async fn contents(&self, router: u8) -> Option<Contents> {
        lasts(POLL_INTERVAL).await;
        serde_json::from_slice(&self.cluster.get(router, "shop", "/").await.ok()?.body).ok()
    }

    /// The standbys of the queue and the uploads, if no job is changing the application.
    async fn standbys(&self) -> Option<[StandbyView; 2]> {
        lasts(POLL_INTERVAL).await;
        let application = self.cluster.application("shop").await.ok()?;
        if application.job.is_some() || application.services.iter().any(|service| service.job.is_some()) {
            return None;
        }

        let standby =
            |name: &str| application.services.iter().find(|service| service.name.as_str() == name)?.standby.clone();
        Some([standby("queue")?, standby("uploads")?])
    }

    /// Brings the queue to the machine with the uploads, and waits until both standbys have some writes since `since`
    /// and would take over.
    async fn prepare(&self, since: Timestamp) -> Result<Copies> {
        let [queue, uploads] = eventually("no job runs", || self.standbys()).await?;
        let node = uploads.primary.to_string();
        if queue.primary != uploads.primary {
            self.pm(&["service", "move", "shop", "queue", "--yes", "--to", &node]).await?;
        }

        let primary = self.cluster.machine_of(uploads.primary)?;
        let copied_at = |standby: StandbyView| {
            let is_ready = standby.automatic?.obstacle.is_none();
            standby.at.filter(|at| is_ready && at.since(since) > REDIS_DELAY)
        };
        let copies = eventually("both standbys would take over", || async {
            let [queue, uploads] = self.standbys().await?;
            Some(Copies { primary, queue_at: copied_at(queue)?, uploads_at: copied_at(uploads)? })
        })
        .await?;

        let forecast = self.pm(&["cluster", "what-if", "lose", &node]).await?;
        ensure!(forecast.matches("takes over by itself").count() >= 2, "{forecast}");
        Ok(copies)
    }

    /// Lets the machine with the data suffer a fault until the application serves again, and prints the measurements.
    async fn survive(&mut self, fault: Fault) -> Result<()> {
        let since = wall_clock();
        let Copies { primary, queue_at, uploads_at } = self.prepare(since).await?;
        let router = primary % 3 + 1;
        let old_disk = eventually("it serves", || self.contents(router)).await?.disk;

        let mut faults = Faults::default();
        let announced = wall_clock().since(uploads_at.min(queue_at));
        let started = Instant::now();
        faults.inject(&mut self.cluster, primary, fault).await?;
        let contents = eventually("it serves from another machine", || async {
            self.contents(router).await.filter(|contents| contents.disk != old_disk)
        })
        .await?;
        let outage = started.elapsed();

        faults.repair(&mut self.cluster)?;
        self.cluster.wait_all_joined().await?;
        let rescued = eventually("the old machine's data is kept", || async {
            let standbys = self.standbys().await?;
            standbys.iter().all(|standby| !standby.summary.contains("old data")).then_some(standbys)
        });
        let [_, uploads] = rescued.await?;

        let history = self.uploads_since(since)?;
        let (old, new): (Vec<&Upload>, Vec<&Upload>) = history.iter().partition(|upload| upload.disk == old_disk);
        let last_old = old.last().context("the old machine has written")?;
        let first_new = new.first().context("the new machine has written")?;
        ensure!(last_old.at < first_new.at, "two machines wrote: {last_old:?} after {first_new:?}");

        let lost_uploads = Vec::from_iter(old.iter().filter(|upload| !contents.uploads.contains(&upload.name)));
        let lost_jobs = Vec::from_iter(old.iter().filter(|job| job.is_queued && !contents.jobs.contains(&job.name)));
        ensure!(lost_uploads.iter().all(|upload| upload.at >= uploads_at), "{lost_uploads:?} before {uploads_at}");
        ensure!(lost_jobs.iter().all(|job| job.at.after(REDIS_DELAY) >= queue_at), "{lost_jobs:?} before {queue_at}");
        if fault == Fault::CutOff {
            self.check_kept_aside(self.cluster.machine_of(uploads.primary)?, last_old).await?;
        }

        check_speed(&format!("serving again after {fault:?}"), outage, OUTAGE_MAX);
        println!(
            "{} between the writers; the copies were {announced} old; {} uploads and {} jobs are missing",
            first_new.at.since(last_old.at),
            lost_uploads.len(),
            lost_jobs.len()
        );
        Ok(())
    }

    /// Checks that an upload is among the rescued files on a machine, and not among the live files.
    async fn check_kept_aside(&self, machine: u8, upload: &Upload) -> Result<()> {
        let id = self.cluster.application("shop").await?.id;
        let directory = self.cluster.agent_data_dir(machine).join(format!("heart/data/{id}"));
        let directory = directory.to_str().context("the path is text")?;

        let found = self.cluster.run_on(machine, "find", &[directory, "-name", &upload.name]).await?.stdout;
        ensure!(!found.is_empty() && found.lines().all(|path| path.contains("/@replaced/")), "{upload:?}: {found}");
        Ok(())
    }

    /// Checks that the queue waits for a person as soon as the uploads on its machine do.
    async fn check_moves_together(&self) -> Result<()> {
        let node = self.cluster.node(self.prepare(Timestamp(0)).await?.primary)?.to_string();

        self.pm(&["service", "standby", "shop", "uploads", "--manual"]).await?;
        let forecast = self.pm(&["cluster", "what-if", "lose", &node]).await?;
        ensure!(forecast.contains("because `uploads` has no standby that may take over"), "{forecast}");

        self.pm(&["service", "standby", "shop", "uploads", "--automatic"]).await.map(drop)
    }

    /// Ends all agents, and with them the pacemakers, for longer than a lease.
    async fn outlive_pacemakers(&mut self) -> Result<()> {
        self.prepare(wall_clock()).await?;
        for machine in 1..=3 {
            self.cluster.end_agent(machine).await?;
        }

        lasts(LEASES_END).await;
        self.wait_for_new_writes().await?;

        for machine in 1..=3 {
            self.cluster.start_agent(machine)?;
        }
        self.cluster.wait_all_joined().await
    }

    /// Takes the standbys and the leader from the machine with the data, which stops until a person forces it.
    async fn force_lonely_primary(&mut self) -> Result<()> {
        let primary = self.prepare(wall_clock()).await?.primary;
        let mut faults = Faults::default();
        for machine in (1..=3).filter(|machine| *machine != primary) {
            faults.inject(&mut self.cluster, machine, Fault::Frozen).await?;
        }

        lasts(LEASES_END).await;
        let stopped_at = wall_clock();
        lasts(POLL_INTERVAL * 5).await;
        ensure!(self.uploads_since(stopped_at)?.is_empty(), "it writes without a lease");

        for name in ["queue.shop", "shop"] {
            self.cluster.run_on(primary, "pm", &["service", "force-primary", name, "--yes"]).await?.success()?;
        }
        self.wait_for_new_writes().await?;

        faults.repair(&mut self.cluster)?;
        self.cluster.wait_all_joined().await
    }

    async fn wait_for_new_writes(&self) -> Result<()> {
        let since = wall_clock();
        eventually("it writes to its files and its queue", || async {
            self.uploads_since(since).ok()?.iter().any(|upload| upload.is_queued).then_some(())
        })
        .await
    }
}

#[tokio::test]
async fn queue_and_uploads_are_taken_over_after_a_power_cut() -> Result<()> {
    require(&[need::REDIS]);
    let mut shop = Shop::start(REDIS).await?;
    shop.check_moves_together().await?;

    let count: u64 = rounds(1, 1, 5);
    for _ in 0..count {
        shop.survive(Fault::PowerCut).await?;
    }

    shop.cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn writer_outlives_the_pacemakers_but_stops_before_its_standby_takes_over() -> Result<()> {
    require(&[need::REDIS]);
    let mut shop = Shop::start(REDIS).await?;
    shop.outlive_pacemakers().await?;
    shop.force_lonely_primary().await?;

    let count: u64 = rounds(1, 1, 5);
    for _ in 0..count {
        shop.survive(Fault::CutOff).await?;
    }

    shop.cluster.mark_passed();
    Ok(())
}

/// K1, K2
#[tokio::test]
async fn old_data_waits_for_room_and_is_then_kept_without_the_unchanged_files() -> Result<()> {
    require(&[need::REDIS]);
    let mut shop = Shop::start(REDIS).await?;
    shop.pm(&["run", "shop", "--", "sh", "-c", "head -c 100M /dev/urandom >/data/uploads/unchanged"]).await?;
    let old = shop.prepare(wall_clock()).await?.primary;
    let id = shop.cluster.application("shop").await?.id;
    let [_, uploads] = eventually("no job runs", || shop.standbys()).await?;
    let new = shop.cluster.machine_of(uploads.node.context("it has a standby")?)?;
    let [old_data, new_data] = [old, new].map(|machine| shop.cluster.agent_data_dir(machine).display().to_string());

    let mut faults = Faults::default();
    faults.inject(&mut shop.cluster, old, Fault::CutOff).await?;
    let lost = format!("head -c 60M /dev/urandom >{old_data}/heart/data/{id}/uploads/lost");
    shop.cluster.run_on(old, "sh", &["-c", &lost]).await?.success()?;
    let losses_with = async |shop: &Shop, words: &str| {
        shop.pm(&["service", "losses", "shop"]).await.ok().filter(|text| text.contains(words))
    };
    eventually("the standby has taken over", || losses_with(&shop, "`uploads`")).await?;
    let fill = format!("fallocate -l $(($(df -m --output=avail {new_data} | tail -n 1) - 330))M {new_data}/filler");
    shop.cluster.run_on(new, "sh", &["-c", &fill]).await?.success()?;
    faults.repair(&mut shop.cluster)?;

    let status = async || shop.cluster.pm(&["cluster", "status"]).await.ok().map(|output| output.stdout);
    let is_reported = |status: &String| status.contains("`shop` had before a takeover stays on node");
    let reported = eventually("the rescue is refused", async || status().await.filter(is_reported)).await?;
    ensure!(reported.contains("too full: they need 6"), "{reported}");
    shop.cluster.run_on(new, "rm", &[&format!("{new_data}/filler")]).await?.success()?;
    eventually("the copy has arrived", || losses_with(&shop, "missing  lost")).await?;

    let copy = format!("uploads-node{}-1", shop.cluster.node(old)?);
    shop.pm(&["service", "restore", "shop", "--swap", &copy, "--yes"]).await?;
    let sizes =
        shop.pm(&["run", "shop", "--", "stat", "-c%s", "/data/uploads/unchanged", "/data/uploads/lost"]).await?;
    ensure!(sizes == "104857600\n62914560\n", "{sizes}");
    shop.cluster.mark_passed();
    Ok(())
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn mariadb_and_uploads_are_taken_over_after_a_power_cut_and_a_partition() -> Result<()> {
        require(&[need::MARIADB]);
        let mut shop = Shop::start(MYSQL).await?;

        for fault in [Fault::PowerCut, Fault::CutOff] {
            shop.survive(fault).await?;
        }

        shop.cluster.mark_passed();
        Ok(())
    }
}
