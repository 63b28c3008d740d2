//! Changes the isolation, and restarts the applications that still run with the earlier setting.

use std::net::SocketAddr;

use common::api::isolation::IsolationChange;
use common::application::image::Capability;
use common::id::ApplicationId;
use common::isolation::Confinement;
use common::node::Role;
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_idle;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::confinement;
use crate::lookups::suitable_nodes::cannot_isolate;
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::releases::restart::Restart;
use crate::releases::warm::stop_warm;
use crate::state::State;
use crate::transition::Transition;

/// The most addresses that can be open. Each is a rule in every network.
const OPENED_MAX: usize = 256;

/// Changes the isolation setting or one of its exceptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeIsolation {
    /// The change.
    pub change: IsolationChange,
}

impl LogCommand for ChangeIsolation {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(match self.change {
            IsolationChange::Switch { is_on } => {
                let state = if is_on { "on" } else { "off" };
                AuditMessage::cluster(format!("turned the isolation of applications {state}"))
            }
            IsolationChange::Open { address } => AuditMessage::cluster(format!("opened {address} to all applications")),
            IsolationChange::Close { address } => AuditMessage::cluster(format!("closed {address} to applications")),
            IsolationChange::Exempt { application, from } => {
                let text = match (from.network, from.system_calls) {
                    (true, true) => "exempted it from isolation",
                    (true, false) => "exempted its network from isolation",
                    (false, true) => "exempted its system calls from isolation",
                    (false, false) => "ended its exemption from isolation",
                };
                AuditMessage::application(application, text.to_owned())
            }
        })
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        match self.change {
            IsolationChange::Switch { is_on } => {
                if is_on {
                    check_can_isolate(change.state)?;
                }
                change.state.network.isolation.is_on = Some(is_on);
                queue_restarts(change, change.state.applications.keys().copied().collect());
            }
            IsolationChange::Open { address } => {
                check_can_open(change.state, address)?;
                change.state.network.isolation.opened.insert(canonical(address));
            }
            IsolationChange::Close { address } => {
                if !change.state.network.isolation.opened.remove(&canonical(address)) {
                    return Err(RejectionCode::Invalid
                        .with(format!("{address} is not open: `pm cluster isolate show` lists the open addresses")));
                }
            }
            IsolationChange::Exempt { application, from } => {
                change.state.find_application(application)?.check_not_managed()?;
                let applications = &change.state.applications;
                let isolation = &mut change.state.network.isolation;
                isolation.exempt.insert(application, from);
                isolation.exempt.retain(|id, from| *from != Confinement::NONE && applications.contains_key(id));
                queue_restarts(change, vec![application]);
            }
        }

        change.renew_isolation();
        Ok(Outcome::Done)
    }
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Begins the next restart after a change, once the previous restart has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContinueIsolation {
    /// The application to restart.
    pub application: ApplicationId,
}

impl LogCommand for ContinueIsolation {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let application = state.applications.get(&self.application)?;
        let text = "began a restart for a change of the isolation".to_owned();
        needs_restart(state, application).then(|| AuditMessage::application(self.application, text))
    }

    /// Each application gets one attempt. If that is refused or fails, the application stays among the problems of the
    /// cluster.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if next_isolation_restart(change.state) != Some(*self) {
            return Err(RejectionCode::Busy.with("it is not the turn of this application"));
        }

        let application = self.application;
        change.state.network.isolation.waiting.remove(&application);

        // A rollback would bring the instances of the warm release back as they are.
        let record = change.state.applications.get(&application);
        if record.is_some_and(|record| is_warm_outdated(change.state, record)) {
            stop_warm(change, application);
        }

        let record = change.state.applications.get(&application);
        if record.is_some_and(|record| needs_restart(change.state, record))
            && let Ok(Outcome::Job { job, .. }) = (Restart { application }).apply(change)
        {
            change.state.network.isolation.restart = Some(job);
        }
        Ok(Outcome::Done)
    }
}

/// The restart that is due, if any. An application that is busy waits until it is idle.
pub fn next_isolation_restart(state: &State) -> Option<ContinueIsolation> {
    if is_restarting_for_isolation(state) {
        return None;
    }

    let is_ready =
        |id: &ApplicationId| state.applications.get(id).is_none_or(|application| check_idle(application).is_ok());
    let application = state.network.isolation.waiting.iter().copied().find(is_ready)?;
    Some(ContinueIsolation { application })
}

/// True while a job restarts an application because the isolation has changed.
pub fn is_restarting_for_isolation(state: &State) -> bool {
    state
        .network
        .isolation
        .restart
        .and_then(|job| state.jobs.get(&job))
        .is_some_and(|record| record.job.finished.is_none())
}

/// True if an instance of the current release runs with another confinement. Managed servers are not restarted,
/// and the setting does not apply to air-gapped applications.
pub fn runs_without(state: &State, application: &Application, wanted: Confinement) -> bool {
    if application.serves.is_some() || application.is_air_gapped {
        return false;
    }

    application.current_version().is_some_and(|version| {
        state.instances_of(version).any(|instance| instance.wants_process() && instance.confinement != wanted)
    })
}

fn needs_restart(state: &State, application: &Application) -> bool {
    application
        .current_version()
        .is_some_and(|version| runs_without(state, application, confinement::confinement(state, application, version)))
}

/// True if the previous release is still running with another confinement.
fn is_warm_outdated(state: &State, application: &Application) -> bool {
    let warm = application.warm.and_then(|warm| application.versions.get(&warm.version));
    warm.is_some_and(|version| {
        let wanted = confinement::confinement(state, application, version);
        state.instances_of(version).any(|instance| instance.confinement != wanted)
    })
}

fn check_can_isolate(state: &State) -> Result<(), Rejection> {
    let mut hearts = state.nodes_with_role(Role::Heart).map(|node| &node.node.description).peekable();
    if hearts.peek().is_some() && hearts.all(cannot_isolate) {
        let needs = Capability::Isolation.needs();
        return Err(RejectionCode::NotOffered.with(format!("no node can isolate applications: a node needs {needs}")));
    }
    Ok(())
}

fn check_can_open(state: &State, address: SocketAddr) -> Result<(), Rejection> {
    let ip = address.ip().to_canonical();
    let is_ipv6_loopback = ip.is_ipv6() && ip.is_loopback();
    if address.port() == 0 || ip.is_unspecified() || is_ipv6_loopback {
        return Err(RejectionCode::Invalid.with(format!(
            "{address} cannot be opened: name one address with its port, and 127.0.0.1 for the node itself"
        )));
    }
    if state.network.isolation.opened.len() >= OPENED_MAX {
        return Err(RejectionCode::LimitExceeded.with(format!("at most {OPENED_MAX} addresses can be open")));
    }

    Ok(())
}

/// Queues the applications that may need a restart. An application with a job is always queued, because it may be
/// about to switch to earlier instances.
fn queue_restarts(change: &mut Transition<'_>, mut candidates: Vec<ApplicationId>) {
    let state = &*change.state;
    let may_need_restart = |application: &Application| {
        application.job.is_some() || needs_restart(state, application) || is_warm_outdated(state, application)
    };
    candidates.retain(|id| {
        state
            .applications
            .get(id)
            .is_some_and(|application| application.serves.is_none() && may_need_restart(application))
    });

    change.state.network.isolation.waiting.extend(candidates);
}
