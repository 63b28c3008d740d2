//! Starts roles and adds them to the node's port, for both `pm dev` and `pm agent`.

use std::net::IpAddr;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Reason};
use crate::http::Port;
use crate::roles::Roles;
use crate::statistics::Statistics;
use crate::supervised_pacemaker::RestartPlan;

/// Starts roles with their configurations, in the order of the calls.
#[derive(Debug)]
pub(crate) struct Starter<'a> {
    /// The port that serves the roles' routes.
    pub(crate) port: Port,
    /// Collects the roles' counters.
    pub(crate) statistics: Statistics,
    /// The running roles.
    pub(crate) roles: &'a mut Roles,
    /// Stops the roles.
    pub(crate) shutdown: CancellationToken,
}

impl Starter<'_> {
    /// Starts the pacemaker.
    pub(crate) async fn start_pacemaker(&mut self, config: pacemaker::Config) -> Result<(), Error> {
        let running =
            pacemaker::start(config, self.shutdown.clone()).await.map_err(|error| start_error("pacemaker", error))?;
        self.port.add("pacemaker", running.routes, running.metrics);
        self.roles.watch("pacemaker", running.finished);
        Ok(())
    }

    /// Starts a pacemaker whose failure does not stop the other roles.
    pub(crate) async fn supervised_pacemaker(&mut self, config: pacemaker::Config) {
        let plan = RestartPlan { port: self.port.clone(), config, shutdown: self.shutdown.clone() };
        let started = plan.start().await;
        self.roles.watch("pacemaker", host::spawn(plan.supervise(started)));
    }

    /// Starts the heart; returns the sender that tells it about a new address of the machine.
    pub(crate) async fn start_heart(&mut self, config: heart::Config) -> Result<watch::Sender<IpAddr>, Error> {
        let running = heart::start(config, self.shutdown.clone()).await.map_err(|error| start_error("heart", error))?;
        self.port.add("heart", running.routes, running.metrics);
        self.statistics.add("heart", running.counters);
        self.roles.watch("heart", running.finished);
        Ok(running.instance_address)
    }

    /// Starts the router.
    pub(crate) async fn start_router(&mut self, config: router::Config) -> Result<(), Error> {
        let running =
            router::start(config, self.shutdown.clone()).await.map_err(|error| start_error("router", error))?;
        self.port.add("router", running.routes, running.metrics);
        self.statistics.add("router", running.counters);
        self.roles.watch("router", running.finished);
        Ok(())
    }
}

fn start_error(role: &str, error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::new(format!("start the {role}"), Reason::Start(Box::new(error)))
}
