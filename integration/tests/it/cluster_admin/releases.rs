//! Machines with released versions and machines with this build, in one cluster.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context as _, Result, bail};
use common::api::applications::RESTART;
use common::api::jobs::LIST;
use common::api::{CreateWorkspace, JobFilter};
use common::id::WorkspaceStub;
use common::protocol::ProtocolVersion;
use integration::{Connection, Load, Released, TestApp, eventually};
use pacemaker_client::Client;
use serde_json::Value;
use testing::{need, require};

use super::recovery::HOST;
use super::{ALL, Admin, text};

/// Connections of each router's load.
const CONNECTIONS: usize = 4;
/// How many requests of each load must be answered before and after a change.
const REQUESTS: u64 = 40;
/// How often the lead may be handed to the wrong machine.
const HAND_OVERS: u32 = 10;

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

    /// Isolates an upgraded cluster while each router has requests. Without root, it cannot be isolated.
    async fn isolate_under_load(&self) -> Result<()> {
        let isolate = ["cluster", "isolate", "--yes"];
        if !rustix::process::geteuid().is_root() {
            return self.pm(&isolate).await?.failure().map(drop);
        }

        let loads: Vec<Load> = (1..=3)
            .map(|machine| Ok(Load::start(self.router(machine).parse()?, HOST, CONNECTIONS)))
            .collect::<Result<_>>()?;
        let output = self.pm(&isolate).await?.success()?;
        assert!(output.stderr.contains("restarts default/hello"), "{output:?}");
        for load in loads {
            load.wait_for(REQUESTS).await?;
            load.stop().await.all_answered()?;
        }
        Ok(())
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

#[tokio::test]
async fn first_pm_version_works_with_this_one_during_a_rolling_upgrade() -> Result<()> {
    check_interop(Released::FIRST).await
}

#[tokio::test]
async fn third_pm_version_works_with_this_one_during_a_rolling_upgrade() -> Result<()> {
    check_interop(Released::THIRD).await
}

#[tokio::test]
async fn fourth_pm_version_works_with_this_one_during_a_rolling_upgrade() -> Result<()> {
    check_interop(Released::FOURTH).await
}

#[tokio::test]
async fn fifth_pm_version_works_with_this_one_during_a_rolling_upgrade() -> Result<()> {
    check_interop(Released::FIFTH).await
}

async fn check_interop(released: Released) -> Result<()> {
    require(&[need::RELEASED_PROGRAMS]);
    let mut admin = Admin::new()?;
    let old = released.program(admin.directory.path())?;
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
    assert_eq!(status.protocol.0, released.protocol);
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

    if released.protocol < Released::FIFTH.protocol {
        return admin.isolate_under_load().await;
    }

    // Later versions of `pm` isolate a new cluster if they can.
    let isolation = admin.json(&["cluster", "isolate", "show"]).await?;
    assert_eq!(isolation["is_on"], rustix::process::geteuid().is_root());
    Ok(())
}

#[tokio::test]
async fn older_agents_join_new_pacemakers_only_as_heart_and_router() -> Result<()> {
    require(&[need::RELEASED_PROGRAMS]);
    let mut admin = Admin::new()?;
    let directory = admin.directory.path();
    let first = Released::FIRST.program(directory)?;
    let second = Released::SECOND.program(directory)?;
    admin.init().await?;
    admin.start(1)?;
    admin.wait_for_nodes(1).await?;
    admin.programs = [(2, second), (3, first)].into();

    let token = admin.json(&["cluster", "token", "--roles", ALL]).await?;
    let output = admin.join_expecting_refusal(2, text(&token["join_command"])?).await?;
    assert!(output.contains("install the new pm there"), "{output}");

    for (machine, count) in [(2, 2), (3, 3)] {
        let token = admin.json(&["cluster", "token", "--roles", "heart,router"]).await?;
        admin.join(machine, text(&token["join_command"])?)?;
        admin.wait_for_nodes(count).await?;
    }
    if admin.json(&["cluster", "isolate", "show"]).await?["is_on"] == true {
        eventually("both hearts have reported what they lack", || async {
            let status = admin.pm(&["cluster", "status"]).await.ok()?.stdout;
            (status.matches("because it cannot isolate").count() == 2).then_some(())
        })
        .await?;
        let mut site = TestApp::site("new", "isolated")?;
        admin.pm(&["deploy", site.set("/instances/0/quantity", 3.into())?.argument()?]).await?.success()?;
        assert_eq!(admin.json(&["node", "show", "1"]).await?["instances"], 3);
        admin.pm(&["delete", "new", "--yes"]).await?.success()?;
        admin.pm(&["cluster", "isolate", "--off"]).await?.success()?;
    }

    let mut site = TestApp::site("hello", "one")?;
    site.set("/instances/0/quantity", 3.into())?;
    admin.pm(&["deploy", site.argument()?]).await?.success()?;
    for machine in [2, 3] {
        assert_eq!(admin.get_body(machine).await?, "200 one");
    }

    let expected = [ProtocolVersion::CURRENT, ProtocolVersion(2), ProtocolVersion::FIRST].map(|protocol| protocol.0);
    let nodes = eventually("all have said their release", || async {
        let nodes = admin.wait_for_nodes(3).await.ok()?;
        let protocols: Vec<_> = nodes.iter().map(|node| &node["release"]).collect();
        (protocols == expected).then_some(nodes)
    })
    .await
    .with_context(|| admin.logs())?;

    for node in nodes {
        let view = admin.json(&["node", "show", &node["id"].to_string()]).await?;
        assert_eq!(view["instances"], 1, "{view}");
    }
    old_routers_keep_a_private_application_closed(&mut admin).await
}

async fn old_routers_keep_a_private_application_closed(admin: &mut Admin) -> Result<()> {
    let status = async |router: String| {
        Some(Connection::open(router.parse().ok()?).await.ok()?.get(HOST, "/").await.ok()?.status)
    };
    admin.pm(&["access", "login", "hello"]).await?.success()?;
    for machine in [2, 3] {
        assert_eq!(status(admin.router(machine)).await, Some(503));
    }

    admin.programs.remove(&2);
    admin.stop_one(2).await?;
    admin.start(2)?;
    eventually("the upgraded router asks for a login", || async {
        (status(admin.router(2)).await? == 401).then_some(())
    })
    .await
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
    async fn sixth_pm_version_works_with_this_one_during_a_rolling_upgrade() -> Result<()> {
        check_interop(Released::SIXTH).await
    }
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn second_pm_version_works_with_this_one_during_a_rolling_upgrade() -> Result<()> {
        check_interop(Released::SECOND).await
    }
}
