//! Several pacemakers in one process, with real sockets and real logs.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use common::api::{ClusterView, CreateWorkspace};
use common::id::{NodeId, WorkspaceStub};
use common::node::{NodeDescription, Role};
use pacemaker::Config;
use pacemaker_client::Client;
use tempfile::TempDir;

use crate::harness::{ADMINISTRATOR, NODE, Pacemaker, config, eventually};

/// Pacemakers by member number; a member that is down only has its directory.
pub(crate) struct Group {
    pub(crate) directory: TempDir,
    addresses: BTreeMap<u64, String>,
    pub(crate) running: BTreeMap<u64, Pacemaker>,
}

impl Group {
    /// A cluster of one, whose pacemaker has registered as node 1.
    pub(crate) async fn bootstrap() -> Self {
        let mut group =
            Self { directory: tempfile::tempdir().unwrap(), addresses: BTreeMap::new(), running: BTreeMap::new() };
        group.start(1).await;
        group.register(1).await;
        group
    }

    /// A cluster of `size` voters.
    pub(crate) async fn with_voters(size: u64) -> Self {
        let mut group = Self::bootstrap().await;
        for member in 2..=size {
            group.join(member).await;
        }
        group.wait_for_voters(size).await;
        group
    }

    pub(crate) fn config(&self, member: u64) -> Config {
        let mut config = config(&self.data(member));
        config.member = member;
        config.founder = member == 1;
        config.node_key = format!("key-{member}");
        if let Some(address) = self.addresses.get(&member) {
            config.advertise.clone_from(address);
        }
        config
    }

    pub(crate) fn data(&self, member: u64) -> PathBuf {
        self.directory.path().join(member.to_string())
    }

    /// Starts a member. A member that ran before gets the same address and data.
    pub(crate) async fn start(&mut self, member: u64) {
        let started = Pacemaker::launch(self.config(member)).await;
        self.addresses.insert(member, started.address.to_string());
        self.running.insert(member, started);
    }

    /// Tells the cluster about a member's machine.
    pub(crate) async fn register(&self, member: u64) {
        let description = NodeDescription {
            key: format!("key-{member}"),
            name: format!("machine {member}"),
            roles: [Role::Pacemaker].into(),
            address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            api: format!("http://{}", self.addresses[&member]),
            tags: BTreeMap::new(),
            zone: None,
            runtimes: BTreeMap::new(),
            builds: common::node::BuildCapacity::default(),
        };
        let client = self.client_with(NODE);
        let node = eventually("the node is registered", async || client.register_node(&description).await.ok()).await;
        assert_eq!(node, NodeId(member));
    }

    /// A new pacemaker joins and is ready.
    pub(crate) async fn join(&mut self, member: u64) {
        self.start(member).await;
        self.register(member).await;
        self.running[&member].ready().await;
    }

    /// The member's next start is at another address.
    pub(crate) fn forget_address(&mut self, member: u64) {
        self.addresses.remove(&member);
    }

    /// Kills a member without a graceful shutdown.
    pub(crate) fn crash(&mut self, member: u64) {
        self.running.remove(&member).unwrap().crash();
    }

    /// A client that knows all running members.
    pub(crate) fn client(&self) -> Client {
        self.client_with(ADMINISTRATOR)
    }

    fn client_with(&self, token: &str) -> Client {
        let urls: Vec<String> = self.running.values().map(|pacemaker| pacemaker.url.clone()).collect();
        Client::new(&urls, token).unwrap()
    }

    /// The cluster as `member` reports it.
    pub(crate) async fn view(&self, member: u64) -> Option<ClusterView> {
        self.running[&member].administrator().cluster().await.ok()
    }

    /// The leader on which all running members agree.
    pub(crate) async fn leader(&self) -> u64 {
        eventually("all agree on a leader that runs", async || {
            let mut leaders = Vec::new();
            for member in self.running.keys() {
                leaders.push(self.view(*member).await?.leader?.0);
            }
            leaders.dedup();
            match leaders[..] {
                [leader] if self.running.contains_key(&leader) => Some(leader),
                _ => None,
            }
        })
        .await
    }

    /// Waits until the group has `count` voters.
    pub(crate) async fn wait_for_voters(&self, count: u64) {
        let client = self.client();
        eventually("the group has its voters", async || {
            let status = client.cluster_status().await.ok()?;
            let voters = status.members.iter().filter(|member| member.part == common::api::MemberPart::Voter);
            (voters.count() as u64 == count).then_some(())
        })
        .await;
    }

    /// Creates a workspace through any member, and retries until that succeeds.
    pub(crate) async fn write(&self, stub: &str) {
        let client = self.client();
        eventually("a write is accepted", async || client.create_workspace(&workspace(stub), stub).await.ok()).await;
    }

    /// Waits until a member has a workspace.
    pub(crate) async fn wait_for_workspace(&self, member: u64, stub: &str) {
        eventually("the write has arrived", async || self.stubs(member).await.contains(&stub.to_owned()).then_some(()))
            .await;
    }

    /// The stubs of all workspaces, as a member has them.
    pub(crate) async fn stubs(&self, member: u64) -> Vec<String> {
        let client = self.running[&member].administrator();
        eventually("the workspaces are listed", async || {
            let workspaces = client.workspaces().await.ok()?;
            Some(workspaces.iter().map(|workspace| workspace.stub.to_string()).collect())
        })
        .await
    }
}

pub(crate) fn workspace(stub: &str) -> CreateWorkspace {
    CreateWorkspace { name: stub.to_owned(), stub: WorkspaceStub::parse(stub).unwrap(), tags: BTreeMap::new() }
}
