//! The first changes of a new cluster, and what every start makes sure of.

use std::collections::BTreeMap;

use common::id::WorkspaceStub;
use pacemaker_core::command::{Command, CreateWorkspace, InitializeCluster};
use pacemaker_core::records::cluster::TokenRole;
use pacemaker_raft::identity::random_id;
use pacemaker_raft::{ProposeError, Proposer, Replica};

use crate::config::{Config, token_hash};
use crate::error::Error;

/// The workspace that a cluster gets if it has none.
const FIRST_WORKSPACE: &str = "default";

/// Waits until the log is applied, and creates the cluster if there is none.
pub(crate) async fn prepare_cluster(config: &Config, proposer: &Proposer, replica: &Replica) -> Result<(), Error> {
    loop {
        match proposer.barrier().await {
            Ok(()) if config.founder || replica.read(pacemaker_core::State::is_initialized) => {
                break;
            }
            Ok(()) => proposer.leadership_changed(proposer.status()).await,
            Err(error @ ProposeError::Failed(_)) => return Err(Error::Failed(error)),
            Err(error) => tracing::info!(%error, "waiting for the cluster"),
        }
    }

    // Between these two steps, the proposer refuses all changes. So a new cluster does everything by the newest rules.
    if config.founder {
        create_cluster(config, proposer, replica).await?;
    }
    adopt_protocol(proposer).await;

    if config.founder && !replica.awaits_adoption() {
        ensure_workspace(proposer, replica).await?;
    }

    // With certificates, only the founder and people use tokens.
    if config.tls.is_none() {
        let configured = [("administrator_token", &config.administrator_token), ("node_token", &config.node_token)];
        for (name, token) in configured {
            let hash = token_hash(token);
            if replica.read(|state| state.token_role(&hash)).is_none() {
                tracing::warn!(name, "the cluster does not know the configured token");
            }
        }
    }

    Ok(())
}

/// Adopts this program's protocol version if no other pacemaker has to know it, so that it is in force before the
/// first request. In a group, the leader adopts it once all members are there.
async fn adopt_protocol(proposer: &Proposer) {
    let status = proposer.status();
    if status.is_leader
        && let Err(error) = proposer.adopt_protocol(status.term).await
    {
        tracing::warn!(%error, "could not adopt the protocol version yet");
    }
}

/// Creates the cluster, unless that has been done.
async fn create_cluster(config: &Config, proposer: &Proposer, replica: &Replica) -> Result<(), Error> {
    if !replica.read(pacemaker_core::State::is_initialized) {
        let command = Command::InitializeCluster(InitializeCluster {
            id: match &config.cluster {
                Some(cluster) => cluster.id.clone(),
                None => random_id()?,
            },
            hostname: config.cluster_hostname.clone(),
            tokens: first_tokens(config),
            settings: config.settings,
            join_tokens: config.join_tokens.clone(),
            founder: config.description.clone(),
            closes_ports: config.description.is_some(),
            isolates: config.description.is_some(),
        });
        propose(proposer, command).await?;
    }

    Ok(())
}

/// Creates a workspace if the cluster has none.
async fn ensure_workspace(proposer: &Proposer, replica: &Replica) -> Result<(), Error> {
    if replica.read(|state| state.workspaces().is_empty()) {
        let stub = WorkspaceStub::parse(FIRST_WORKSPACE).expect("the name is valid");
        let command =
            Command::CreateWorkspace(CreateWorkspace { name: FIRST_WORKSPACE.to_owned(), stub, tags: BTreeMap::new() });
        propose(proposer, command).await?;
    }

    Ok(())
}

/// The tokens of a new cluster. With certificates, nodes have no shared token, because it would be worth more than a
/// certificate.
fn first_tokens(config: &Config) -> BTreeMap<String, TokenRole> {
    let administrator = token_hash(&config.administrator_token);
    let mut tokens = BTreeMap::from([(administrator, TokenRole::Administrator)]);
    if config.tls.is_none() {
        tokens.insert(token_hash(&config.node_token), TokenRole::Node);
    }
    tokens
}

async fn propose(proposer: &Proposer, command: Command) -> Result<(), Error> {
    proposer.propose(command).await.map_err(Error::Failed)?.map_err(Error::Initialize)?;
    Ok(())
}
