//! Nodes: the requests that nodes send themselves, and administrators' requests about nodes.

use common::api::{
    CUT_OFF, CertificateAnswer, CertificateRequest, ClusterStatus, ClusterView, CreateJoinToken, DRAINING,
    JoinTokenCreated, NoQuery, NodeView, WatchQuery, cluster, nodes,
};
use common::assignment::{Assignment, Report};
use common::id::{Generation, NodeId};
use common::node::{Node, NodeDescription, Role};
use common::time::Span;

use crate::{Client, Error};

/// The answer to a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// True if the node is being drained.
    pub is_draining: bool,
    /// True if the node's router cannot reach instances that another router reaches.
    pub is_cut_off: bool,
}

impl Client {
    /// Reads the cluster's key figures.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cluster(&self) -> Result<ClusterView, Error> {
        self.get(&cluster::VIEW, (), &NoQuery {}).await
    }

    /// Reads the state of the group of pacemakers, as seen by the one that answers.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cluster_status(&self) -> Result<ClusterStatus, Error> {
        self.get(&cluster::STATUS, (), &NoQuery {}).await
    }

    /// Creates a token with which one node can join.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn create_join_token(
        &self,
        roles: impl IntoIterator<Item = Role> + Send,
        ttl: Span,
        key: &str,
    ) -> Result<JoinTokenCreated, Error> {
        let body = CreateJoinToken { roles: roles.into_iter().collect(), ttl };
        self.change(&cluster::CREATE_JOIN_TOKEN, (), &body, Some(key)).await
    }

    /// Lists all nodes.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn nodes(&self) -> Result<Vec<Node>, Error> {
        let entries = self.get(&nodes::LIST, (), &NoQuery {}).await?;
        Ok(entries.into_iter().map(|entry| entry.node).collect())
    }

    /// Reads a node with its current state.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn node(&self, node: NodeId) -> Result<NodeView, Error> {
        self.get(&nodes::VIEW, node, &NoQuery {}).await
    }

    /// Removes a node; with `loses_data`, even if the node has the only copy of some data.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn remove_node(&self, node: NodeId, loses_data: bool, key: &str) -> Result<(), Error> {
        let mut path = nodes::DELETE.path_to(&node);
        if loses_data {
            path.push_str("?lose_data=true");
        }
        self.transport.change(&nodes::DELETE, &path, &(), Some(key)).await.map(drop)
    }

    /// Registers a node, or updates its description.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn register_node(&self, description: &NodeDescription) -> Result<NodeId, Error> {
        let registered = self.change(&nodes::REGISTER, (), description, None).await?;
        Ok(registered.node)
    }

    /// Renews a node's certificate. The current certificate proves the node's identity.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn renew_certificate(&self, signing_request: &str) -> Result<CertificateAnswer, Error> {
        let body = CertificateRequest { signing_request: signing_request.to_owned() };
        self.change(&nodes::RENEW, (), &body, None).await
    }

    /// Reads the current endpoints of the pacemakers, as `https://host:port`; see [`Client::set_endpoints`].
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn pacemakers(&self) -> Result<Vec<String>, Error> {
        self.get(&nodes::PACEMAKERS, (), &NoQuery {}).await
    }

    /// Waits for an assignment newer than `after`; `None` if there is none in time.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn watch_assignment(&self, node: NodeId, after: Generation) -> Result<Option<Assignment>, Error> {
        self.watch(&nodes::ASSIGNMENT, node, WatchQuery::after(after)).await
    }

    /// Sends a node's report to the leader.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn report(&self, report: &Report) -> Result<Acknowledgement, Error> {
        let answer = self.transport.report(&nodes::REPORT, report).await?;
        let headers = answer.headers();
        Ok(Acknowledgement { is_draining: headers.contains_key(DRAINING), is_cut_off: headers.contains_key(CUT_OFF) })
    }
}
