//! The request or command of a run, and the instances that can take a request.

use std::net::SocketAddr;

use common::application::{CronKey, CronMethod, CronSpec, InstanceTypeSpec};
use common::id::{ApplicationId, InstanceId, NodeId, RunId, VersionNumber};
use common::instance::InstanceState;
use common::routing_table::WakeReason;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::crons::specs::cron_spec;
use pacemaker_core::jobs::lifecycle::is_busy_with;
use pacemaker_core::lookups::previews::original_of;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::crons::RunPhase;
use pacemaker_core::records::crons::decision::CronGrant;
use pacemaker_core::records::instances::{Exposure, Instance};
use pacemaker_core::routes::hostnames::{cluster_hostnames, shown_hostnames};

use crate::routes::primary_domains::primary_domain;
use crate::services;

/// The variable whose value the requests of crons send as a bearer token, as on Vercel.
pub const TOKEN_VARIABLE: &str = "CRON_SECRET";

/// An instance that can be called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CronTarget {
    /// The instance.
    pub instance: InstanceId,
    /// The node on which it runs.
    pub node: NodeId,
    /// The address at which it listens.
    pub address: SocketAddr,
}

/// The request to send, or the command to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CronCall {
    /// The run.
    pub run: RunId,
    /// The number of the attempt.
    pub attempt: u32,
    /// The slot. For a run by hand, the time at which it was requested.
    pub scheduled: Timestamp,
    /// The application.
    pub application: ApplicationId,
    /// The cron.
    pub cron: CronKey,
    /// The version whose manifest has the cron.
    pub version: VersionNumber,
    /// The HTTP method.
    pub method: CronMethod,
    /// The path and query, which begin with a slash.
    pub uri: String,
    /// The command to run instead of a request, as the manifest writes it.
    pub command: Option<String>,
    /// The `Host` of the request.
    pub host: String,
    /// The credentials for HTTP basic authentication.
    pub credentials: Option<BasicCredentials>,
    /// The value of [`TOKEN_VARIABLE`], if the cron's type has that variable.
    pub token: Option<CronToken>,
    /// The time limit of the whole attempt.
    pub timeout: Span,
    /// The key that signs the request. None if the application was created by a program without crons.
    pub key: Option<Secret>,
    /// Whether the request counts as a visit of an instance that may sleep.
    pub wake_reason: WakeReason,
}

/// A bearer token, in the form in which the state has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CronToken {
    /// The value of a plain variable.
    Plain(Secret),
    /// The value of a secret, which must be opened first.
    Sealed(Secret),
}

/// The username and password of HTTP basic authentication. A manifest may omit either.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BasicCredentials {
    /// Empty if the manifest has none.
    pub username: String,
    /// None if the manifest has none.
    pub password: Option<Secret>,
}

/// The instances of the current version that can take a cron's request, by ID: those that routers may send
/// requests to.
pub fn cron_targets(state: &State, application: ApplicationId, cron: &CronKey) -> Vec<CronTarget> {
    let Some(version) = state.applications().get(&application).and_then(Application::current_version) else {
        return Vec::new();
    };

    state
        .instances_of(version)
        .filter(|instance| {
            instance.instance_type == cron.instance_type
                && instance.exposure == Exposure::In
                && instance.seen.state == InstanceState::Running
        })
        .filter_map(|instance| {
            let address = state.node_summary(instance.node)?.address;
            Some(CronTarget {
                instance: instance.id,
                node: instance.node,
                address: SocketAddr::new(address, instance.seen.port?),
            })
        })
        .collect()
}

/// True if an instance may be serving a request of a cron. Which instance was called is known only when the
/// request has ended.
pub(crate) fn may_serve_cron(state: &State, instance: &Instance) -> bool {
    if instance.seen.state != InstanceState::Running || !state.cron_index().running.contains_key(&instance.application)
    {
        return false;
    }
    let Some(application) = state.applications().get(&instance.application) else {
        return false;
    };

    let version = application.versions.get(&instance.version);
    let is_request = |key| {
        version.and_then(|version| cron_spec(application, version, key)).is_none_or(|spec| spec.command.is_none())
    };

    application
        .crons
        .iter()
        .filter(|(key, _)| key.instance_type == instance.instance_type && is_request(key))
        .flat_map(|(_, record)| &record.live)
        .filter_map(|run| state.cron_runs().get(run))
        .any(|run| run.phase == RunPhase::Running && run.version == instance.version)
}

/// True if an instance stops only because another version has taken over, so nothing needs to wait for it.
pub(crate) fn is_retired(state: &State, instance: &Instance) -> bool {
    let Some(application) = state.applications().get(&instance.application) else {
        return false;
    };
    let is_draining = state.node_summary(instance.node).is_none_or(|node| node.is_draining);
    application.current != Some(instance.version) && !is_draining && !is_busy_with(state, application, instance.version)
}

/// The request of an attempt that was granted to `runner`. None if the attempt has ended, or was granted to
/// another pacemaker since.
pub fn cron_call(state: &State, grant: CronGrant, runner: NodeId) -> Option<CronCall> {
    let run = state.cron_runs().get(&grant.run)?;
    if !run.is_running(grant.attempt) || run.runner != Some(runner) {
        return None;
    }

    let application = state.applications().get(&run.application)?;
    let version = application.versions.get(&run.version)?;
    let spec = cron_spec(application, version, &run.cron)?;
    let instance_type = version.instance_type(&run.cron.instance_type)?;

    let is_preview = original_of(state, application).is_some();

    Some(CronCall {
        run: run.id,
        attempt: run.attempts,
        scheduled: run.scheduled,
        application: run.application,
        cron: run.cron.clone(),
        version: run.version,
        method: spec.method,
        uri: spec.uri.clone(),
        command: spec.command.clone(),
        host: internal_host(state, application, version, instance_type)?,
        credentials: credentials_of(spec),
        token: token_of(version, instance_type),
        timeout: run.timeout,
        key: application.cron_key.clone(),
        wake_reason: if spec.lets_sleep || is_preview { WakeReason::Background } else { WakeReason::Request },
    })
}

fn token_of(version: &Version, spec: &InstanceTypeSpec) -> Option<CronToken> {
    let mut env = spec.env.clone();
    let secrets = services::add_variables(version, &mut env, Some(&spec.name));

    let value = Secret::new(env.remove(TOKEN_VARIABLE)?);
    Some(if secrets.contains(TOKEN_VARIABLE) { CronToken::Sealed(value) } else { CronToken::Plain(value) })
}

/// The `Host` of requests that the cluster itself sends: the type's primary domain, its first hostname that is not a
/// wildcard, or else the generated hostname that the version began with. It is also the hostname of the type's URL.
pub(crate) fn internal_host(
    state: &State,
    application: &Application,
    version: &Version,
    spec: &InstanceTypeSpec,
) -> Option<String> {
    let declared = spec.hostnames.iter().find(|hostname| !hostname.is_wildcard());
    if let Some(hostname) = primary_domain(application, version, spec).or(declared) {
        return Some(hostname.to_string());
    }

    cluster_hostnames(state)
        .zip(shown_hostnames(state, application, &spec.name))
        .find(|(cluster_hostname, _)| version.former_hostname.as_ref().is_none_or(|former| former == cluster_hostname))
        .map(|(_, generated)| generated)
}

fn credentials_of(spec: &CronSpec) -> Option<BasicCredentials> {
    if spec.username.is_none() && spec.password.is_none() {
        return None;
    }
    Some(BasicCredentials { username: spec.username.clone().unwrap_or_default(), password: spec.password.clone() })
}
