//! One-off commands: the pacemaker prepares an instance, and the heart of a node runs it and streams its output.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::api::runs::{HEART_RUN, HeartRun};
use common::assignment::AssignedInstance;
use common::credentials::references;
use common::frames::{FrameKind, frame};
use common::id::{ApplicationId, InstanceId, InstanceTypeName, NodeId, ServiceName, VersionNumber};
use common::node::NodeState;
use common::public_url::RouterPorts;
use common::secret::Secret;
use common::server_copies::CopyAccess;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use host::error_chain;
use http::StatusCode;
use node::tls::Tls;
use pacemaker_client::{Connections, Waker};
use pacemaker_core::State;
use pacemaker_core::command::Rejection;
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_raft::Replica;
use pacemaker_views::data::server_copies::CopyHost;
use pacemaker_views::instances::one_off::{
    ClientPurpose, one_off, one_off_client, one_off_for_copies, one_off_for_search, one_off_next_to, one_off_reader,
};
use pacemaker_views::routes::addresses;
use tokio::time::timeout;

use crate::auth::sealing::{OpenError, Sealer};

/// The first number for instances that are not in the state. Instances in the state never get numbers this high.
const FIRST_ONE_OFF: u64 = 1 << 48;
/// The name under which a command is sealed: its arguments may contain secrets.
pub(crate) const SEALED_COMMAND: &str = "PM_COMMAND";
const NO_RESPONSE: &str = "does not answer; `pm node list` shows its state";
/// A command is given up when its node has been down for this long. A busy node may miss a few reports, and recover.
const DOWN_LIMIT: Duration = Duration::from_secs(8);

/// The frames that a command sends. They end early if its node is lost.
pub(crate) type CommandOutput = BoxStream<'static, reqwest::Result<Bytes>>;

/// The dependencies for running one-off commands. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct OneOffs {
    pub(crate) replica: Arc<Replica>,
    pub(crate) sealer: Arc<Sealer>,
    pub(crate) nodes: Connections,
    /// Authenticates requests to hearts in clusters without certificates.
    pub(crate) node_token: Secret,
    /// The ports of routers, from which processes learn their URLs.
    pub(crate) routers: RouterPorts,
    /// Contains the authority by which `pm` recognizes the cluster; none in clusters without certificates.
    pub(crate) tls: Option<Tls>,
}

/// Why a command was not run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OneOffError {
    /// The application cannot have such an instance.
    #[error("{}", .0.message)]
    Refused(Rejection),
    /// The secrets among its variables could not be opened.
    #[error(transparent)]
    Sealed(#[from] OpenError),
    /// The system has no random numbers.
    #[error("could not generate a number for the instance: {0}")]
    Number(#[from] getrandom::Error),
    /// The instance could not be serialized.
    #[error("could not serialize the instance: {0}")]
    Serialize(#[from] serde_json::Error),
    /// The node refused, or did not answer.
    #[error("node {node} ({name}) {reason}")]
    Node { node: NodeId, name: String, reason: String },
}

/// An instance for a one-off command, with opened secrets, and the node that will run it.
pub(crate) struct PreparedInstance {
    pub(crate) node: NodeId,
    pub(crate) assigned: AssignedInstance,
}

impl OneOffs {
    /// Wakes sleeping instances through the same connections.
    pub(crate) fn waker(&self) -> Waker {
        Waker::new(self.nodes.clone(), &self.node_token)
    }

    /// A number that no other instance has.
    pub(crate) fn number() -> Result<InstanceId, OneOffError> {
        Ok(InstanceId(FIRST_ONE_OFF | (getrandom::u64()? >> 16)))
    }

    /// Prepares an instance of a release with opened secrets, on a node that was not tried. The default is the current
    /// release, or else the newest release.
    pub(crate) fn prepare(
        &self,
        application: ApplicationId,
        release: Option<VersionNumber>,
        instance_type: Option<&InstanceTypeName>,
        tried: &[NodeId],
    ) -> Result<PreparedInstance, OneOffError> {
        self.complete(|state, id| one_off(state, (application, release), instance_type, id, tried))
    }

    /// Prepares an instance for the client of a service.
    pub(crate) fn prepare_client(
        &self,
        application: ApplicationId,
        purpose: ClientPurpose,
        tried: &[NodeId],
    ) -> Result<PreparedInstance, OneOffError> {
        self.complete(|state, id| one_off_client(state, application, purpose, id, tried))
    }

    /// Prepares an instance that has nothing of the application but the credentials of one database.
    pub(crate) fn prepare_reader(
        &self,
        application: ApplicationId,
        service: &ServiceName,
    ) -> Result<PreparedInstance, OneOffError> {
        self.complete(|state, id| one_off_reader(state, application, service, id))
    }

    /// Prepares an instance that has nothing of the application but the package of one release.
    pub(crate) fn prepare_for_search(&self, target: VersionTarget) -> Result<PreparedInstance, OneOffError> {
        self.complete(|state, id| one_off_for_search(state, target, id))
    }

    /// Prepares an instance of a managed PostgreSQL for work on its copies.
    pub(crate) fn prepare_for_copies(
        &self,
        host: CopyHost,
        access: CopyAccess,
    ) -> Result<PreparedInstance, OneOffError> {
        self.complete(|state, id| one_off_for_copies(state, host, access, id))
    }

    /// Copies a running instance, with the number of a command instead of its own, and returns its node.
    pub(crate) fn copy_instance(
        &self,
        application: ApplicationId,
        original: InstanceId,
    ) -> Result<PreparedInstance, OneOffError> {
        self.complete(|state, id| one_off_next_to(state, application, original, id))
    }

    fn complete(
        &self,
        prepare: impl FnOnce(&State, InstanceId) -> Result<(NodeId, AssignedInstance), Rejection>,
    ) -> Result<PreparedInstance, OneOffError> {
        let id = Self::number()?;
        let (node, mut assigned) = self.replica.read(|state| prepare(state, id)).map_err(OneOffError::Refused)?;

        self.replica.read(|state| {
            addresses::addresses(state, self.routers).complete_urls(&mut assigned.subject);
        });
        references::resolve_application(&mut assigned.env, &assigned.secrets, &assigned.subject.urls);

        self.sealer.open_all(&mut assigned.env, &assigned.secrets)?;
        let AssignedInstance { env, secrets, services, .. } = &mut assigned;
        self.sealer.open_services(services, env, secrets)?;
        assigned.cron_key = assigned.cron_key.map(|key| self.sealer.cron_key(&key));

        Ok(PreparedInstance { node, assigned })
    }

    /// Runs a command on a node. `input` consists of frames, and the first comes from [`start_frame`]. The command
    /// is stopped when the input ends, or when the answer is dropped.
    pub(crate) async fn start(&self, node: NodeId, input: reqwest::Body) -> Result<CommandOutput, OneOffError> {
        let name = self.address(node).name;
        let failed = |reason: String| OneOffError::Node { node, name, reason };
        let request = self.request(node)?.body(input);

        let mut lost = Box::pin(wait_until_lost(Arc::clone(&self.replica), node));
        let sent = tokio::select! {
            sent = request.send() => sent,
            () = &mut lost => return Err(self.no_response(node)),
        };
        let response = match sent {
            Ok(response) => response,
            Err(error) => {
                tracing::debug!(node = node.0, error = %error_chain(&error), "could not reach a heart");
                return Err(failed(NO_RESPONSE.to_owned()));
            }
        };

        let reason = match response.status() {
            status if status.is_success() => {
                return Ok(response.bytes_stream().take_until(lost).boxed());
            }
            StatusCode::TOO_MANY_REQUESTS => {
                "refused: too many commands are running there, so wait for one to end".to_owned()
            }
            status => format!("refused: it answered {status}"),
        };
        Err(failed(reason))
    }

    /// An authenticated request to a heart's endpoint for commands.
    fn request(&self, node: NodeId) -> Result<reqwest::RequestBuilder, OneOffError> {
        let NodeAddress { name, api: base } = self.address(node);
        let client = self.nodes.for_commands(node).map_err(|error| {
            let reason = format!("cannot be reached: {}", error_chain(&error));
            OneOffError::Node { node, name, reason }
        })?;

        let request = client.post(format!("{}{}", base.trim_end_matches('/'), HEART_RUN.path));
        Ok(if self.nodes.is_tls() { request } else { request.bearer_auth(self.node_token.reveal()) })
    }

    /// The error for a node that did not answer in time.
    pub(crate) fn no_response(&self, node: NodeId) -> OneOffError {
        let name = self.address(node).name;
        let reason = NO_RESPONSE.to_owned();
        OneOffError::Node { node, name, reason }
    }

    /// The name and API of a node. Both are empty if the node was removed.
    fn address(&self, node: NodeId) -> NodeAddress {
        self.replica.read(|state| match state.node(node) {
            Some(node) => NodeAddress { name: node.description.name.clone(), api: node.description.api.clone() },
            None => NodeAddress::default(),
        })
    }
}

/// A node's name, and the URL of its API.
#[derive(Default)]
struct NodeAddress {
    name: String,
    api: String,
}

/// The first frame, which tells a heart what to run.
pub(crate) fn start_frame(run: &HeartRun) -> Result<Vec<u8>, OneOffError> {
    Ok(frame(FrameKind::Begin, &serde_json::to_vec(run)?))
}

/// Returns when a node has been down or removed for [`DOWN_LIMIT`] without interruption.
async fn wait_until_lost(replica: Arc<Replica>, id: NodeId) {
    let is_down =
        |state: &State| state.node(id).is_none_or(|node| matches!(node.state, NodeState::Down | NodeState::Stopped));
    loop {
        replica.wait_for(|state| is_down(state).then_some(())).await;
        let recovery = replica.wait_for(|state| (!is_down(state)).then_some(()));
        if timeout(DOWN_LIMIT, recovery).await.is_err() {
            return;
        }
    }
}
