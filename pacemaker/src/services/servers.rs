//! Managed servers: lets the cluster run a server for a service, and uses it like an administrator's offered server.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use common::application::ServiceSpec;
use common::id::{ApplicationId, PluginName, ServiceName};
use common::manifest::service::{MONGODB, POSTGRES, Server, server};
use common::replication::{ServerStatus, SupervisorRequest};
use common::secret::Secret;
use node::supervisor::call;
use pacemaker_core::command::{Command, MakeServer, RemoveServer};
use pacemaker_core::data::standbys::postgres;
use pacemaker_core::lookups::managed_servers::{self, ServerState};
use pacemaker_core::records::services::Offer;
use pacemaker_raft::Replica;
use pacemaker_views::managed_servers::settings;
use pacemaker_views::services::{AccountIdentity, ServiceWork, account_identity, original_account};
use pacemaker_views::toolchains::servers::tool_for_server;

use super::term_proposer::TermProposer;
use super::{ServiceError, mongodb};
use crate::auth::sealing::{OFFER_SEAL_NAME, Sealer};

/// The name under which the password is sealed.
const PASSWORD_SEAL_NAME: &str = "SERVER_PASSWORD";
/// How long to wait after a server could not be started: each start is a job that users see.
const RESTART_DELAY: Duration = Duration::from_secs(20);

/// The time limit for a supervisor's response.
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);

/// A service that has a server of its own.
pub(super) struct ManagedService<'a> {
    pub(super) replica: &'a Replica,
    pub(super) sealer: &'a Sealer,
    /// The application that has the service.
    pub(super) owner: ApplicationId,
    pub(super) service: &'a ServiceSpec,
}

impl ManagedService<'_> {
    /// The server's address and its administrator's account. While the server is not running, the error has its state.
    pub(super) fn running(&self, kind: &Server) -> Result<Offer, ServerState> {
        let (address, port) = match self.server_state() {
            ServerState::Running { address, port } => (address, port),
            server_state => return Err(server_state),
        };

        // The names of all built-in plugins are valid, so the fallback is never used.
        let plugin = PluginName::parse(kind.shared).unwrap_or_else(|_| self.service.plugin.clone());
        Ok(Offer {
            plugin,
            hostname: address.to_string(),
            port,
            username: kind.administrator.to_owned(),
            password: self.sealer.seal(OFFER_SEAL_NAME, &self.password()),
            storage: None,
            connections: None,
            requires_tls: false,
            workspaces: BTreeSet::new(),
        })
    }

    /// Like `running`, but creates the server if there is none. While it is not running, the error says why.
    pub(super) async fn find(&self, kind: &Server, proposer: &TermProposer) -> io::Result<Offer> {
        let reason = match self.running(kind) {
            Ok(_) if self.lacks_gate(kind).await => "its server is restarting for the standby".to_owned(),
            Ok(offer) => {
                match self.replica.read(|state| settings::waiting_reason(state, self.owner, &self.service.name)) {
                    Some(reason) => reason.to_owned(),
                    None => return Ok(offer),
                }
            }
            Err(ServerState::Waiting(reason)) => reason,
            Err(ServerState::Absent | ServerState::Running { .. }) => {
                self.create(proposer).await?;
                format!("{} is being started for it", kind.title)
            }
            Err(ServerState::Failed(reason)) => {
                host::delay(RESTART_DELAY).await;
                self.create(proposer).await?;
                reason
            }
        };
        Err(ServiceError::Unreachable(reason).into())
    }

    /// Lets the cluster delete the server; returns an error until it is gone.
    pub(super) async fn remove(&self, proposer: &TermProposer) -> io::Result<()> {
        if self.server_state() == ServerState::Absent {
            return Ok(());
        }

        let command =
            Command::RemoveServer(RemoveServer { application: self.owner, service: self.service.name.clone() });
        propose(proposer, command).await?;
        Err(io::Error::other("its server is being deleted"))
    }

    /// True if a standby is about to be added, and the supervisor does not have the server's port yet.
    async fn lacks_gate(&self, kind: &Server) -> bool {
        let is_adding = server(POSTGRES).is_some_and(|postgres| postgres.runtime == kind.runtime)
            && self.replica.read(|state| postgres::is_adding_standby(state, self.owner, &self.service.name));
        if !is_adding {
            return false;
        }
        let ServerState::Running { address, port } = self.server_state() else { return false };

        let request = SupervisorRequest::STATUS;
        let password = password(self.sealer, self.owner, &self.service.name);
        call::<ServerStatus>((address, port).into(), &password, &request, RESPONSE_LIMIT).await.is_err()
    }

    fn server_state(&self) -> ServerState {
        self.replica.read(|state| managed_servers::server_state(state, self.owner, &self.service.name))
    }

    async fn create(&self, proposer: &TermProposer) -> io::Result<()> {
        let now = self.replica.now();
        let tool = self.replica.read(|state| tool_for_server(state, self.owner, self.service, now));
        let command = Command::MakeServer(MakeServer {
            application: self.owner,
            service: self.service.name.clone(),
            plugin: self.service.plugin.clone(),
            password: self.sealer.seal(PASSWORD_SEAL_NAME, &self.password()),
            image: (self.service.plugin.as_str() == MONGODB).then(|| Box::new(mongodb::image())),
            tool: tool.map(Box::new),
        });
        propose(proposer, command).await
    }

    /// The identity that the account of the service is derived from. Its own password is the one that the work was
    /// planned with.
    pub(super) fn account(&self, work: &ServiceWork) -> AccountIdentity {
        let name = &self.service.name;
        self.replica.read(|state| original_account(state, self.owner, name)).unwrap_or_else(|| AccountIdentity {
            name: work.name.clone(),
            owner: self.account_owner(),
            password: work.rotations.get(name).copied().unwrap_or_default(),
        })
    }

    fn account_owner(&self) -> ApplicationId {
        self.replica.read(|state| {
            let application = state.applications().get(&self.owner);
            application.map_or(self.owner, |application| account_identity(state, application, &self.service.name).owner)
        })
    }

    fn password(&self) -> String {
        // MongoDB has only one account, so the application uses this password, and keeps it in an undelete.
        let owner = if self.service.plugin.as_str() == MONGODB { self.account_owner() } else { self.owner };
        password(self.sealer, owner, &self.service.name).reveal().to_owned()
    }
}

/// The password of a server's administrator. It is always the same for a service, so it is stored nowhere but on the
/// server and where it is needed.
pub(crate) fn password(sealer: &Sealer, owner: ApplicationId, service: &ServiceName) -> Secret {
    sealer.password(&format!("the server of {owner} {service}"))
}

async fn propose(proposer: &TermProposer, command: Command) -> io::Result<()> {
    match proposer.propose(command).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(rejection)) => Err(io::Error::other(rejection.message)),
        Err(error) => Err(io::Error::other(error)),
    }
}
