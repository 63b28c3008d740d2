//! Machines of the previous release in one cluster with this build, and the data of all releases.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use common::api::applications::RESTART;
use common::api::jobs::LIST;
use common::api::{CreateWorkspace, JobFilter};
use common::id::WorkspaceStub;
use common::protocol::ProtocolVersion;
use integration::{Connection, Load, PortRange, Released, TestApp, eventually, lasts};
use pacemaker_client::Client;
use serde_json::Value;
use testing::{need, require};

use super::recovery::HOST;
use super::{Admin, text};
use crate::cluster_up::PREVIOUS_RELEASE;

/// Connections of each router's load.
const CONNECTIONS: usize = 4;
/// How many requests of each load must be answered before and after a change.
const REQUESTS: u64 = 40;
/// How often the lead may be handed to the wrong machine.
const HAND_OVERS: u32 = 10;
/// The first port of the range with which the three servers of format 6 were recorded. No other test takes it.
const FIRST_RECORDED_PORT: u16 = 9_600;
/// Twice the time after which the leader of those servers takes a silent node for dead.
const LONGER_THAN_NODE_TTL: Duration = Duration::from_secs(6);

/// A client of each machine's pacemaker.
type Clients = BTreeMap<u16, Client>;

impl Admin {
    fn clients(&self, created: &Value) -> Result<Clients> {
        let authority = fs::read_to_string(self.data(1).join("tls/ca.pem"))?;
        let token = text(&created["administrator_token"])?;
        (1..=3)
            .map(|machine| {
                let url = format!("https://{}", self.api(machine));
                Ok((machine, Client::with_authority(&[url], token, &authority)?))
            })
            .collect()
    }

    /// Ends a machine's agent and starts it again, with the program that the machine has by then, while
    /// clients send requests through the routers of the others.
    async fn restart(&mut self, machine: u16) -> Result<()> {
        let loads: Vec<Load> = (1..=3)
            .filter(|other| *other != machine)
            .map(|other| Ok(Load::start(self.router(other).parse()?, HOST, CONNECTIONS)))
            .collect::<Result<_>>()?;
        for load in &loads {
            load.wait_for(REQUESTS).await?;
        }

        self.stop_one(machine).await?;
        self.start(machine)?;
        self.wait_for_voters(3).await?;

        for load in loads {
            load.wait_for(REQUESTS).await?;
            load.stop().await.all_answered()?;
        }
        Ok(())
    }

    /// Installs the program that was built, and starts it.
    async fn upgrade(&mut self, machine: u16) -> Result<()> {
        self.programs.remove(&machine);
        self.restart(machine).await
    }

    /// Restarts the leader until one of `machines` leads.
    async fn ensure_leader_in(&mut self, machines: &[u64]) -> Result<()> {
        for _ in 0..HAND_OVERS {
            let status = self.wait_for_voters(3).await?;
            let leader = status["leader"].as_u64().context("somebody leads")?;
            if machines.contains(&leader) {
                return Ok(());
            }
            self.restart(u16::try_from(leader)?).await?;
        }
        bail!("none of {machines:?} leads")
    }

    /// Each pacemaker changes something, and another pacemaker gets the same request again.
    async fn exercise(&self, clients: &Clients, site: &TestApp, round: &str) -> Result<()> {
        for (machine, client) in clients {
            let stub = format!("{round}-{machine}");
            let other = &clients[&(machine % 3 + 1)];
            let created = client.create_workspace(&workspace(&stub)?, &stub).await?;
            let again = other.create_workspace(&workspace(&stub)?, &stub).await?;
            assert_eq!(created.id, again.id);
            let different = workspace(&format!("{stub}-other"))?;
            let refused = other.create_workspace(&different, &stub).await;
            assert!(refused.is_err(), "a key has been used for two requests");
        }

        site.file("site/index.html", round)?;
        self.pm(&["deploy", site.argument()?]).await?.success()?;
        self.pm(&["scale", "hello", "web=3"]).await?.success()?;

        let hello = &clients[&1].applications(None, Some("hello")).await?[0];
        let first = &clients[&2];
        let second = &clients[&3];
        let started = first.change(&RESTART, hello.id, &(), Some(round)).await?;
        let again = second.change(&RESTART, hello.id, &(), Some(round)).await?;
        assert_eq!(again, started);
        eventually("the restart has ended", || async {
            let job = second.job(started.job).await.ok()?.job;
            job.state.is_final().then_some(())
        })
        .await?;

        for machine in 1..=3 {
            assert_eq!(self.get_body(machine).await?, format!("200 {round}"));
        }

        eventually("all have the same", || async {
            let mut states = Vec::new();
            for client in clients.values() {
                let jobs = client.get(&LIST, (), &JobFilter::default()).await.ok()?;
                states.push((client.workspaces().await.ok()?, client.nodes().await.ok()?, jobs));
            }
            states.dedup();
            (states.len() == 1).then_some(())
        })
        .await
    }
}

fn workspace(stub: &str) -> Result<CreateWorkspace> {
    Ok(CreateWorkspace { name: stub.to_owned(), stub: WorkspaceStub::parse(stub)?, tags: BTreeMap::new() })
}

async fn check_interop() -> Result<()> {
    require(&[need::RELEASED_PROGRAMS]);
    let mut admin = Admin::new()?;
    let old = PREVIOUS_RELEASE.program(admin.directory.path())?;
    admin.programs = (1..=3).map(|machine| (machine, old.clone())).collect();
    let created = admin.make_three().await?;
    let clients = admin.clients(&created)?;

    let mut site = TestApp::site("hello", "before")?;
    site.set("/instances/0/quantity", 2.into())?;
    admin.pm(&["deploy", site.argument()?]).await?.success()?;

    // First an old pacemaker leads, then the upgraded pacemaker.
    admin.upgrade(3).await?;
    admin.ensure_leader_in(&[1, 2]).await?;
    admin.exercise(&clients, &site, "old-leads").await?;
    admin.ensure_leader_in(&[3]).await?;
    admin.exercise(&clients, &site, "new-leads").await?;

    let status = clients[&3].cluster_status().await?;
    assert_eq!(status.protocol, ProtocolVersion::PREVIOUS);
    eventually("the mixed cluster is well", || async {
        let status = admin.pm(&["cluster", "status"]).await.ok()?.stdout;
        status.contains("All is well.").then_some(())
    })
    .await?;

    admin.upgrade(2).await?;
    admin.upgrade(1).await?;

    for client in clients.values() {
        eventually("the new release is in force", || async {
            let status = client.cluster_status().await.ok()?;
            (status.protocol == ProtocolVersion::CURRENT).then_some(())
        })
        .await
        .with_context(|| admin.logs())?;
    }
    admin.exercise(&clients, &site, "all-new").await?;

    // A request from before the upgrade is still the same request.
    let count_workspaces = async || -> Result<usize> { Ok(clients[&1].workspaces().await?.len()) };
    let count = count_workspaces().await?;
    for stub in ["old-leads-1", "new-leads-2"] {
        clients[&2].create_workspace(&workspace(stub)?, stub).await?;
    }
    assert_eq!(count_workspaces().await?, count);

    Ok(())
}

impl Admin {
    /// The three machines of a cluster of format 6, none of which runs. Their certificates have expired.
    async fn with_data_of_three_old_servers() -> Result<Self> {
        let mut admin = Self::new()?;
        // The log has the addresses of the pacemakers.
        admin.ports =
            eventually("the ports are free", || async { PortRange::starting_at(FIRST_RECORDED_PORT) }).await?;
        Released::SIXTH.data("three-servers", admin.directory.path())?;
        Ok(admin)
    }

    /// Waits until these machines serve the application of the three old servers.
    async fn wait_for_hello(&self, machines: &[u16]) -> Result<()> {
        for machine in machines {
            eventually(&format!("machine {machine} serves hello"), || async {
                self.get_body(*machine).await.ok().filter(|body| body.starts_with("200 "))
            })
            .await
            .with_context(|| self.logs())?;
        }
        Ok(())
    }

    /// Waits until the newest protocol version is in force, and checks that nothing of the old cluster is missing.
    async fn check_old_cluster_is_whole(&self) -> Result<()> {
        eventually("the newest protocol version is in force", || async {
            let status = self.json(&["cluster", "status"]).await.ok()?;
            (status["release"] == ProtocolVersion::CURRENT.0).then_some(())
        })
        .await
        .with_context(|| self.logs())?;

        let secret = self.pm(&["run", "hello", "--", "printenv", "API_KEY"]).await?.success()?;
        assert!(secret.stdout.contains("secret-of-hello"), "{secret:?}");
        assert!(self.pm(&["workspace", "list"]).await?.success()?.stdout.contains("staging"));
        self.pm(&["workspace", "create", "later"]).await?.success()?;
        Ok(())
    }
}

/// One test with several parts, because all need the same ports.
#[tokio::test]
async fn three_servers_of_format_6_come_back_after_they_are_restarted_together() -> Result<()> {
    come_back_together().await?;
    come_back_with_a_new_address().await?;
    come_back_without_a_lost_server().await?;
    come_back_without_a_majority().await
}

async fn come_back_together() -> Result<()> {
    let mut admin = start_two_old_servers().await?;

    admin.start(3)?;

    admin.wait_for_voters(3).await?;
    admin.wait_for_nodes(3).await?;
    admin.check_old_cluster_is_whole().await?;
    admin.pm(&["restart", "hello"]).await?.success()?;
    admin.wait_for_hello(&[1, 2, 3]).await
}

async fn come_back_with_a_new_address() -> Result<()> {
    let mut admin = start_two_old_servers().await?;
    let data = format!("--data-dir={}", admin.data(3).display());
    let [advertise, listen] = ["advertise", "listen"].map(|flag| format!("--{flag}={}", admin.api(4)));

    let child = admin.agent(3, &[&data, &advertise, &listen])?.spawn()?;
    admin.agents.push((3, child));

    admin.check_old_cluster_is_whole().await?;
    admin.wait_for_hello(&[1, 2, 3]).await
}

async fn come_back_without_a_lost_server() -> Result<()> {
    let admin = start_two_old_servers().await?;

    // A planner would have noticed the silent node by now.
    lasts(LONGER_THAN_NODE_TTL).await;
    let nodes = admin.json(&["node", "list"]).await?;
    assert_eq!(nodes[2]["state"], "active", "{nodes}");
    admin.pm(&["cluster", "remove", "3"]).await?.success()?;

    admin.remove_dead_node(3).await?;
    admin.check_old_cluster_is_whole().await?;
    admin.wait_for_hello(&[1, 2]).await
}

async fn come_back_without_a_majority() -> Result<()> {
    let mut admin = Admin::with_data_of_three_old_servers().await?;

    admin.recover(1, &["--yes"]).await?.success()?;
    admin.start(1)?;

    admin.wait_for_nodes(1).await?;
    admin.check_old_cluster_is_whole().await?;
    admin.wait_for_hello(&[1]).await
}

/// Starts two of three servers of format 6, and checks that they serve visitors and wait for the third.
async fn start_two_old_servers() -> Result<Admin> {
    let mut admin = Admin::with_data_of_three_old_servers().await?;
    admin.start(1)?;
    admin.start(2)?;

    let status = eventually("a pacemaker leads", || async {
        admin.json(&["cluster", "status"]).await.ok().filter(|status| !status["leader"].is_null())
    })
    .await
    .with_context(|| admin.logs())?;
    assert_eq!(status["release"], 6, "{status}");
    assert!(status["problems"].to_string().contains("accepts no changes"), "{status}");

    let refusal = admin.pm(&["workspace", "create", "early"]).await?.failure()?.stderr;
    assert!(refusal.contains("node 3 (machine-3) does not answer"), "{refusal}");
    admin.wait_for_hello(&[1, 2]).await?;
    Ok(admin)
}

/// The certificates in the old data have expired in the meantime.
#[tokio::test]
async fn data_written_by_older_agents_loads_completely() -> Result<()> {
    for released in Released::ALL {
        check_data_loads(released).await.with_context(|| format!("{released:?}"))?;
    }
    Ok(())
}

async fn check_data_loads(released: Released) -> Result<()> {
    let mut admin = Admin::new()?;
    released.data("agent", admin.directory.path())?;
    fs::rename(admin.directory.path().join("data"), admin.data(1))?;

    let login_directory = admin.config().join("paasmaker");
    fs::create_dir_all(&login_directory)?;
    let login_json = fs::read_to_string(admin.directory.path().join("login.json"))?;
    let (address, hostname) = match released {
        Released::FIRST | Released::SECOND => ("127.0.0.1:4360", "apps.example.test"),
        _ => ("127.0.0.1:4350", "localhost"),
    };
    // The agent has a different address in this test.
    let login_json = login_json.replace(address, &admin.api(1));
    fs::write(login_directory.join("login.json"), login_json)?;

    let mut settings = admin.settings(1);
    settings.push(format!("--listen={}", admin.api(1)));
    let arguments: Vec<&str> = settings.iter().map(String::as_str).collect();
    let child = admin.agent(1, &arguments)?.spawn()?;
    admin.agents.push((1, child));

    admin.wait_for_nodes(1).await?;
    let status = admin.wait_for_voters(1).await?;
    assert_eq!(status["release"], ProtocolVersion::CURRENT.0, "{status}");
    for application in ["hello", "guestbook"] {
        let host = format!("web.{application}.default.{hostname}");
        eventually(&format!("{application} answers"), || async {
            let mut connection = Connection::open(admin.router(1).parse().ok()?).await.ok()?;
            let response = connection.get(&host, "/").await.ok()?;
            (response.status == 200).then_some(())
        })
        .await
        .with_context(|| admin.logs())?;
    }

    admin.pm(&["restart", "guestbook"]).await?.success()?;
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn previous_release_works_with_this_one_during_a_rolling_upgrade() -> Result<()> {
        check_interop().await
    }
}
