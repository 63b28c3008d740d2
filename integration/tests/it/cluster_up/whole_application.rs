//! A shop with PostgreSQL, a queue in Redis, uploads, a worker and a cron goes through the commands of the guides.
//!
//! The `visitor` sends orders all the time, and the `witness` hears of every upload, job and cron run. After each
//! event, the `ledger` compares that with the shop's data and with the event's promises. The events are in
//! `lost_server` and `lost_cluster`, and their commands in `steps.sh`. A broken promise does not end the test.
//! `cut_links` gives the same shop a network that fails by halves.

mod cut_links;
mod ledger;
mod lost_cluster;
mod lost_server;
mod visitor;
mod witness;

use std::fs;
use std::future::ready;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use common::api::applications::ServiceView;
use common::time::{Span, Timestamp};
use integration::{eventually, lasts};
use node::tls::wall_clock;
use testing::{need, require, rounds};

use self::ledger::{Evidence, Ledger, MINUTE, Promises, Stored};
use self::visitor::Visitor;
use self::witness::{Report, Witness, Work};
use super::administrator::Administrator;
use super::servers::{NAMES, Servers, System};
use crate::databases::bucket::{ACCESS_KEY, SECRET, serve_at};

/// The acknowledged orders after which an event counts as over.
const CLOSING_ORDERS: usize = 4;
/// A cron's run that has not arrived this long after its minute counts as lost.
const CRON_DELAY_MAX: Span = Span::seconds(50);
/// The time between two looks at a service. Each starts `pm`, which takes processor time from the servers.
const SERVICE_POLL_INTERVAL: Duration = Duration::from_secs(2);

struct Judge {
    servers: Servers,
    administrator: Administrator,
    visitor: Visitor,
    witness: Witness,
    ledger: Ledger,
    /// The machines of the cluster. Until it is restored, the number of a machine is also the number of its node.
    members: Vec<u8>,
    tables: Vec<String>,
}

/// K1 to K8
#[tokio::test]
async fn shop_survives_a_lost_server_and_two_lost_clusters() -> Result<()> {
    require(&[need::POSTGRES, need::REDIS]);
    let mut judge = Judge::start().await?;

    let result = Box::pin(go_through_events(&mut judge)).await;

    judge.administrator.record(result).await;
    println!("{}", judge.tables.join("\n"));
    judge.administrator.finish()
}

async fn go_through_events(judge: &mut Judge) -> Result<()> {
    lost_server::grow(judge).await.context("growing from one server")?;
    lost_server::switch_over(judge).await.context("switching over")?;
    for _ in 0..rounds(1, 1, 5) {
        lost_server::cut_off(judge).await.context("cutting a server off")?;
    }

    let mut victim = lost_server::cut_power(judge).await.context("cutting the power")?;
    for _ in 0..rounds(0, 0, 4) {
        lost_server::restore_power(judge, victim).await.context("restoring the power")?;
        victim = lost_server::cut_power(judge).await.context("cutting the power again")?;
    }
    lost_server::replace(judge, victim).await.context("replacing the server")?;
    lost_server::reboot(judge).await.context("rebooting")?;

    lost_cluster::lose_all(judge).await.context("losing all servers")?;
    lost_cluster::lose_all_again(judge).await.context("losing all servers again")
}

impl Judge {
    async fn start() -> Result<Self> {
        let servers = Servers::switched_off(8, System::WithPrograms).await?;
        let buckets = servers.directory().join("buckets");
        fs::create_dir_all(buckets.join("backups"))?;
        let bucket = serve_at(&buckets, servers.network.observer()).await?;
        let witness = Witness::start(servers.network.observer()).await?;

        let variables =
            format!("witness={} endpoint=http://{bucket} key={ACCESS_KEY} secret=\"{SECRET}\"", witness.address);
        let administrator = Administrator::new(servers.computer(), "whole_application/steps.sh", variables);
        fs::write(servers.directory().join("members"), "one\n")?;

        Ok(Self {
            servers,
            administrator,
            visitor: Visitor::start(),
            witness,
            ledger: Ledger::default(),
            members: Vec::new(),
            tables: Vec::new(),
        })
    }

    /// Boots new servers.
    async fn rent(&mut self, machines: &[u8]) -> Result<()> {
        self.servers.switch_on(machines).await?;
        self.administrator.run(&format!("remove_other_software {}", names(machines))).await
    }

    /// Tells the steps and the visitor which machines the cluster has from now on.
    fn set_members(&mut self, machines: &[u8]) -> Result<()> {
        self.members = machines.to_vec();
        self.visitor.use_routers(machines.iter().map(|machine| self.servers.port(*machine, 80)).collect());
        Ok(fs::write(self.servers.directory().join("members"), names(machines) + "\n")?)
    }

    /// Cuts the power. The cables go first, because the kernel would otherwise close the connections of the dead.
    fn switch_off(&self, machines: &[u8]) -> Result<()> {
        println!("--- {}: cutting the power of {}", wall_clock(), names(machines));
        machines.iter().try_for_each(|machine| self.servers.network.unplug(*machine))?;
        self.servers.network.cut_power(machines)
    }

    /// Runs a step whose failure need not end the test.
    async fn attempt(&self, step: &str) {
        self.administrator.record(self.administrator.run(step).await).await;
    }

    /// Runs a step. If it fails, records that, and runs a step that lets the later events take place anyway.
    async fn attempt_or(&self, step: &str, fallback: &str) -> Result<()> {
        let Err(error) = self.administrator.run(step).await else { return Ok(()) };
        self.administrator.record(Err(error)).await;
        self.administrator.run(fallback).await
    }

    /// Reads a service of the shop.
    async fn service(&self, name: &str) -> Result<ServiceView> {
        let line = format!("timeout 60 pm service show shop {name} --format json");
        let output = self.servers.try_run(&line).await?;
        output.completed().context(line)?.json()
    }

    /// Waits until a service of the shop reaches a state.
    async fn await_service(
        &self,
        name: &str,
        state: &str,
        is_reached: impl Fn(&ServiceView) -> bool,
    ) -> Result<ServiceView> {
        let poll = || async {
            let service = self.service(name).await.ok().filter(&is_reached);
            if service.is_none() {
                lasts(SERVICE_POLL_INTERVAL).await;
            }
            service
        };

        match eventually(&format!("`{name}` {state}"), poll).await {
            Ok(service) => Ok(service),
            Err(error) => {
                let last = self.service(name).await.map(|service| (service.standby, service.copies));
                Err(error.context(format!("its standby and its copies are {last:?}")))
            }
        }
    }

    async fn await_report(&self, description: &str, fits: impl Fn(&Report) -> bool) -> Result<Report> {
        eventually(description, || ready(self.witness.find(&fits))).await
    }

    async fn stored(&self) -> Result<Stored> {
        match eventually("the shop lists its data", async || self.visitor.read::<Stored>("/stored").await.ok()).await {
            Ok(stored) => Ok(stored),
            // The error of one more attempt explains more than the timeout.
            Err(_) => self.visitor.read("/stored").await,
        }
    }

    /// Waits until the shop works, prints the table of everything since the last event, and records broken promises.
    async fn close_event(&mut self, event: &str, promises: &Promises) -> Result<()> {
        let orders = self.visitor.await_orders(CLOSING_ORDERS).await?;
        let ended_at = wall_clock();
        let stored = self.stored().await?;

        let last_order = orders.last().map_or(0, |order| order.number);
        let is_later_job = |report: &Report| matches!(report.work, Work::Job(number) if number > last_order);
        let worker = self.await_report("the worker runs new jobs", is_later_job).await;
        self.administrator.record(worker.map(drop).with_context(|| format!("after the event `{event}`"))).await;
        self.await_crons(ended_at).await?;

        let duration = ended_at.since(self.ledger.counted_until()).rounded();
        let evidence = Evidence { ended_at, orders, stored, reports: self.witness.reports() };
        let verdict = self.ledger.close_event(&evidence, promises);
        let table = format!("=== {event} ({duration}, until {ended_at})\n{verdict}");
        println!("{table}");
        self.tables.push(table);

        if !verdict.broken.is_empty() {
            self.administrator.record(Err(anyhow!("{event}: {}", verdict.broken.join("\n")))).await;
        }
        Ok(())
    }

    /// Waits until the crons have run for the last minute before `time`, or are too late.
    async fn await_crons(&self, time: Timestamp) -> Result<()> {
        let minute = Timestamp(time.0 - time.0 % MINUTE.0);
        let deadline = minute.after(CRON_DELAY_MAX);
        let last_minute = minute.to_string();
        let is_last = |work: &Work| matches!(work, Work::Minute { scheduled, .. } if *scheduled == last_minute);

        eventually("the crons have run or are too late", || {
            let is_waiting = self.ledger.missing_minutes(time, &self.witness.reports()).iter().any(is_last);
            ready((!is_waiting || wall_clock() > deadline).then_some(()))
        })
        .await
    }
}

/// The names of machines for `ssh`, separated by spaces.
fn names(machines: &[u8]) -> String {
    Vec::from_iter(machines.iter().map(|machine| NAMES[usize::from(machine - 1)])).join(" ")
}
