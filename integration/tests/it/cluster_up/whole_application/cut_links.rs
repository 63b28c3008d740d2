//! Cuts links between three real servers, and judges what the visitors and the administrator of the shop see.
//!
//! These tests are a sample. `stories::cut_links` of the core simulates every cut, with the data in every place.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use common::api::notifications::Notification;
use common::api::standby::StandbyView;
use common::time::{Span, Timestamp};
use integration::{NamespaceCluster, eventually, lasts};
use node::tls::wall_clock;
use testing::{need, require};

use self::Server::{First, Leader, Second};
use super::ledger::{Evidence, Ledger, LossWindow, Promises, Stored};
use super::visitor::{Order, Visitor};
use super::witness::{Report, Witness};
use crate::cluster::THREE;
use crate::notifications::Receivers;

/// Room for two copies of each service.
const MEBIBYTES: u64 = 2_048;
/// The promised time from a cut until every order succeeds again.
const OUTAGE_MAX: Span = Span::seconds(30);
/// Long enough to show that the shop keeps serving, and for the messages to arrive.
const CUT_LENGTH: Duration = Duration::from_secs(45);
/// An order that takes longer counts as failed, because its visitor has given up.
const ORDER_TIMEOUT: Span = Span::seconds(5);
/// The oldest copy that takes over by itself.
const COPY_AGE_MAX: Span = Span::seconds(60);

/// A server, by its part before the cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Server {
    Leader,
    First,
    Second,
}

/// The places of the shop's data, and the links that drop their packets.
#[derive(Debug)]
struct Cut {
    files: Server,
    queue: Server,
    database: Server,
    database_standby: Server,
    links: &'static [(Server, Server)],
}

struct Shop {
    cluster: NamespaceCluster,
    /// The machines of the leader, and of the first and the second follower.
    machines: [u8; 3],
    visitor: Visitor,
    witness: Witness,
    receivers: Receivers,
}

impl Shop {
    async fn start() -> Result<Self> {
        require(&[need::POSTGRES, need::REDIS]);
        let cluster = NamespaceCluster::start_realistic(&THREE, 0, MEBIBYTES).await?;
        let witness = Witness::start(cluster.network.observer()).await?;
        let receivers = Receivers::start(&cluster.network.observer().to_string()).await?;
        let leader = cluster.leader().await?;
        let machines = [leader, leader % 3 + 1, (leader + 1) % 3 + 1];
        let shop = Self { cluster, machines, visitor: Visitor::start(), witness, receivers };

        let project = shop.cluster.directory().join("shop");
        fs::create_dir(&project)?;
        fs::write(project.join("shop.py"), include_str!("shop.py"))?;
        fs::write(project.join("manifest.yml"), include_str!("shop.yml"))?;
        fs::write(project.join("edition"), "first")?;
        shop.pm(&["env", "set", "shop", &format!("WITNESS={}", shop.witness.address), "EDITION=first"]).await?;
        shop.pm(&["deploy", project.to_str().context("the path is text")?]).await?;
        Ok(shop)
    }

    async fn pm(&self, arguments: &[&str]) -> Result<String> {
        Ok(self.cluster.pm(arguments).await?.success()?.stdout)
    }

    const fn machine(&self, server: Server) -> u8 {
        self.machines[server as usize]
    }

    /// Waits until no job runs, and the standby of a service would take over. Returns that standby.
    async fn ready_standby(&self, name: &str) -> Result<StandbyView> {
        eventually(&format!("the standby of `{name}` would take over"), || async {
            let application = self.cluster.application("shop").await.ok()?;
            if application.job.is_some() || application.services.iter().any(|service| service.job.is_some()) {
                return None;
            }

            let standby = application.services.into_iter().find(|service| service.name.as_str() == name)?.standby?;
            let is_fenced = standby.automatic.as_ref().is_some_and(|automatic| automatic.is_fenced);
            (standby.trouble.is_none() && (standby.is_in_sync || is_fenced)).then_some(standby)
        })
        .await
    }

    async fn move_to(&self, service: &str, server: Server) -> Result<()> {
        let node = self.cluster.node(self.machine(server))?;
        if self.ready_standby(service).await?.primary != node {
            self.pm(&["service", "move", "shop", service, "--to", &node.to_string(), "--yes"]).await?;
        }
        Ok(())
    }

    /// Puts the data in its places, and starts the visitor.
    async fn prepare(&self, cut: &Cut) -> Result<()> {
        self.pm(&["service", "standby", "shop", "db"]).await?;
        // The former primary of a PostgreSQL becomes its standby.
        self.move_to("db", cut.database_standby).await?;
        self.move_to("db", cut.database).await?;
        self.ready_standby("db").await?;
        for (service, server) in [("queue", cut.queue), ("kept", cut.files)] {
            self.pm(&["service", "standby", "shop", service, "--automatic"]).await?;
            self.move_to(service, server).await?;
            self.ready_standby(service).await?;
        }

        self.visitor.use_healthy_routers(self.machines.map(|machine| self.cluster.router(machine)).into());
        self.visitor.await_orders(8).await?;
        for service in ["db", "queue", "kept"] {
            self.ready_standby(service).await?;
        }
        self.receivers.add(&self.cluster.logins(), "/all", &["webhook"]).await?.success()?;
        ensure!(self.cluster.leader().await? == self.machine(Leader), "the leader has changed before the cut");
        Ok(())
    }

    /// The messages that announce a problem.
    fn messages(&self) -> Result<Vec<Notification>> {
        let received = self.receivers.received_at("/all");
        let mut messages: Vec<Notification> =
            received.iter().map(|message| serde_json::from_str(&message.body)).collect::<Result<_, _>>()?;
        messages.retain(|message| !message.is_over);
        Ok(messages)
    }

    /// Cuts the links for a while, and prints the row of the table. Returns the messages of that time.
    async fn suffer(&self, cut: &Cut) -> Result<Vec<Notification>> {
        self.prepare(cut).await?;
        let links = Vec::from_iter(cut.links.iter().map(|(from, to)| (self.machine(*from), self.machine(*to))));

        let cut_at = wall_clock();
        self.cluster.network.block_links(&links)?;
        lasts(CUT_LENGTH).await;
        let messages = self.messages()?;
        let healed_at = wall_clock();
        self.cluster.network.heal()?;

        let orders = self.visitor.await_orders(8).await?;
        let outage = outage_of(&orders, cut_at, healed_at);
        println!("=== {cut:?}\nmachines {:?}, cut at {cut_at}; orders failed for {outage}", self.machines);
        for message in &messages {
            println!("message: {}: {}", message.title, message.text.replace('\n', " "));
        }

        self.check_data(cut, orders, cut_at).await?;
        ensure!(outage <= OUTAGE_MAX, "orders failed for {outage}");
        Ok(messages)
    }

    /// Checks that there was one writer, and that only a takeover has lost uploads or jobs.
    async fn check_data(&self, cut: &Cut, orders: Vec<Order>, cut_at: Timestamp) -> Result<()> {
        let stored = eventually("the shop lists its data", async || self.visitor.read::<Stored>("/stored").await.ok());
        let stored = stored.await?;
        let reports = self.witness.reports();

        let old_machine = self.machine(cut.files);
        let taken_over_at = self.witness.find(|report| report.is_write() && report.machine != old_machine);
        let window = taken_over_at.map(|first| LossWindow { from: cut_at.before(COPY_AGE_MAX), until: first.at });
        let is_late = |report: &Report| {
            report.is_write() && report.machine == old_machine && window.is_some_and(|window| report.at >= window.until)
        };
        ensure!(self.witness.find(is_late).is_none(), "two machines have written");

        let promises = Promises { may_lose_minutes: true, uploads: window, queue: window, ..Promises::default() };
        let evidence = Evidence { ended_at: wall_clock(), orders, stored, reports };
        let verdict = Ledger::new(wall_clock()).close_event(&evidence, &promises);
        println!("{verdict}");
        ensure!(verdict.broken.is_empty(), "{}", verdict.broken.join("\n"));
        Ok(())
    }
}

/// The time from the cut to the last order that failed before the links were repaired.
fn outage_of(orders: &[Order], cut_at: Timestamp, healed_at: Timestamp) -> Span {
    orders
        .iter()
        .filter(|order| order.sent_at.after(ORDER_TIMEOUT) < healed_at)
        .filter(|order| order.acknowledged_at().is_none_or(|at| at > order.sent_at.after(ORDER_TIMEOUT)))
        .map(|order| order.sent_at.since(cut_at))
        .max()
        .unwrap_or_default()
}

/// Checks that exactly one message blames the network or a machine, and that it has these words.
fn check_cause(messages: &[Notification], words: &str) -> Result<()> {
    let causes = Vec::from_iter(messages.iter().filter(|message| message.cause.starts_with("node/")));
    ensure!(matches!(causes[..], [message] if message.text.contains(words)), "{causes:#?}");
    Ok(())
}

fn count_losses(messages: &[Notification]) -> usize {
    messages.iter().filter(|message| message.text.contains("`pm service losses shop`")).count()
}

async fn survive_broken_link(cut: Cut) -> Result<()> {
    let shop = Shop::start().await?;

    let messages = shop.suffer(&cut).await?;

    check_cause(&messages, "cannot reach each other")?;
    ensure!(count_losses(&messages) == 0, "{messages:#?}");
    shop.cluster.mark_passed();
    Ok(())
}

/// K4, K7
#[tokio::test]
async fn database_stays_with_its_application_if_the_leader_loses_its_link_to_both() -> Result<()> {
    let links = &[(First, Leader), (Leader, First)];
    survive_broken_link(Cut { files: First, queue: First, database: First, database_standby: Leader, links }).await
}

#[tokio::test]
async fn database_and_queue_follow_an_application_that_cannot_reach_them() -> Result<()> {
    let links = &[(First, Second)];
    survive_broken_link(Cut { files: First, queue: Second, database: Second, database_standby: Leader, links }).await
}

/// K1, K2, K8, K9
#[tokio::test]
async fn takeover_from_a_leader_that_hears_nothing_is_announced_and_its_uploads_come_back() -> Result<()> {
    let shop = Shop::start().await?;
    let links = &[(First, Leader), (Second, Leader)];
    let cut = Cut { files: Leader, queue: Leader, database: Leader, database_standby: First, links };

    let messages = shop.suffer(&cut).await?;

    check_cause(&messages, &format!("(machine-{}) is down", shop.machine(Leader)))?;
    ensure!(count_losses(&messages) == 1, "{messages:#?}");
    let listed = eventually("the lost uploads are listed", || async {
        shop.pm(&["service", "losses", "shop"]).await.ok().filter(|listed| listed.contains("order-"))
    });
    println!("{}", listed.await?);
    ensure!(shop.cluster.pm(&["cluster", "status"]).await?.stdout.contains("`pm service losses shop`"));

    println!("{}", shop.pm(&["service", "losses", "shop", "--restore"]).await?);
    let stored: Stored = shop.visitor.read("/stored").await?;
    ensure!(stored.has_upload_of_each_row(), "{stored:?}");

    shop.pm(&["service", "losses", "shop", "--accept"]).await?;
    ensure!(!shop.cluster.pm(&["cluster", "status"]).await?.stdout.contains("losses"));
    // The old leader has no alarms left from its time alone.
    check_cause(&shop.messages()?, "is down")?;
    shop.cluster.mark_passed();
    Ok(())
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn database_leaves_the_leader_for_the_standby_next_to_its_application() -> Result<()> {
        let links = &[(Leader, First)];
        survive_broken_link(Cut { files: First, queue: First, database: Leader, database_standby: First, links }).await
    }

    #[tokio::test]
    async fn router_that_is_cut_off_from_the_application_leaves_the_balancer() -> Result<()> {
        let links = &[(Leader, First), (First, Leader)];
        let cut = Cut { files: Leader, queue: Leader, database: Leader, database_standby: Second, links };
        survive_broken_link(cut).await
    }

    #[tokio::test]
    async fn server_that_cannot_send_leaves_the_balancer_without_a_leader() -> Result<()> {
        let shop = Shop::start().await?;
        let links = &[(Second, Leader), (Second, First)];
        let cut = Cut { files: First, queue: First, database: Second, database_standby: Leader, links };

        let messages = shop.suffer(&cut).await?;

        check_cause(&messages, &format!("(machine-{}) is down", shop.machine(Second)))?;
        ensure!(count_losses(&messages) == 0, "{messages:#?}");
        shop.cluster.mark_passed();
        Ok(())
    }
}
