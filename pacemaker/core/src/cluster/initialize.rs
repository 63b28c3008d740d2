//! Creating a cluster.

use std::collections::BTreeMap;

use common::id::{HostPattern, WorkspaceStub};
use common::node::NodeDescription;
use common::workspace::DEFAULT_WORKSPACE;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::suitable_nodes::cannot_isolate;
use crate::nodes::describe::{self, check_description};
use crate::nodes::join::{JoinTokenRecord, first_join_tokens};
use crate::records::cluster::{Cluster, ClusterSettings, TokenRole};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::lifecycle::insert_workspace;

/// Creates the cluster. It is always the first command, and a second one is refused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InitializeCluster {
    /// The random ID of the cluster.
    pub id: String,
    /// The suffix of every generated hostname, in lower case.
    pub hostname: String,
    /// SHA-256 (hexadecimal) of a bearer token → its role.
    pub tokens: BTreeMap<String, TokenRole>,
    /// The cluster's time limits.
    pub settings: ClusterSettings,
    /// Tokens that were created before the cluster's first node ran, without expired ones.
    #[serde(default)]
    pub join_tokens: Vec<JoinTokenRecord>,
    /// The first machine of the cluster. It becomes node 1 in the same entry, so that no other node can become node 1.
    /// None if nodes register themselves (`pm dev`).
    #[serde(default)]
    pub founder: Option<NodeDescription>,
    /// True if the ports of instances are closed and traffic is encrypted from the start, unlike in older clusters.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub closes_ports: bool,
    /// True if applications are isolated from the start, provided that the first machine can do that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub isolates: bool,
}

impl LogCommand for InitializeCluster {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Creates the cluster, its first node, and a workspace called [`DEFAULT_WORKSPACE`].
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let hostname = &self.hostname;
        if change.state.cluster.is_some() {
            return Err(RejectionCode::ClusterState.with("the cluster is already initialized"));
        }
        let is_hostname = HostPattern::parse(hostname).is_ok_and(|name| !name.is_wildcard());
        if !is_hostname {
            return Err(RejectionCode::Invalid.with(format!(
                "`{hostname}` cannot be the cluster's hostname: use DNS labels in lower case, joined by dots"
            )));
        }

        let stub =
            WorkspaceStub::parse(DEFAULT_WORKSPACE).map_err(|error| RejectionCode::Invalid.with(error.to_string()))?;
        let join_tokens = first_join_tokens(change, &self.join_tokens)?;
        if let Some(founder) = &self.founder {
            check_description(founder)?;
        }

        change.state.cluster = Some(Cluster {
            id: self.id.clone(),
            hostname: hostname.clone(),
            former_hostnames: Vec::new(),
            tokens: self.tokens.clone(),
            settings: self.settings,
            join_tokens,
        });

        change.state.network.is_closed = self.closes_ports.then_some(true);
        change.state.network.is_encrypted = change.state.network.is_closed;
        // Isolation needs a first machine that can isolate, or the new cluster could run nothing. Without isolation,
        // the cluster reports that the choice is open, as an upgraded cluster does.
        let can_isolate = !self.founder.as_ref().is_some_and(cannot_isolate);
        change.state.network.isolation.is_on = (self.isolates && can_isolate).then_some(true);

        insert_workspace(change, DEFAULT_WORKSPACE, &stub, &BTreeMap::new());
        match &self.founder {
            Some(founder) => describe::insert_node(change, founder, None),
            None => Ok(Outcome::Done),
        }
    }
}
