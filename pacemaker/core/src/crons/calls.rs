//! The request or command of a run, and the instances that can take a request.

use std::net::SocketAddr;

use common::application::{CronKey, CronMethod, CronSpec, InstanceTypeSpec};
use common::id::{ApplicationId, InstanceId, NodeId, RunId, VersionNumber};
use common::instance::InstanceState;
use common::secret::Secret;
use common::time::{Span, Timestamp};

use crate::records::applications::{Application, Version};
use crate::records::crons::{CronGrant, RunPhase};
use crate::records::instances::{Exposure, Instance};
use crate::state::State;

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
    /// The time limit of the whole attempt.
    pub timeout: Span,
    /// The key that signs the request. None if the application was created by a program without crons.
    pub key: Option<Secret>,
}

/// The username and password of HTTP basic authentication. A manifest may omit either.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BasicCredentials {
    /// Empty if the manifest has none.
    pub username: String,
    /// None if the manifest has none.
    pub password: Option<Secret>,
}

impl State {
    /// The instances of the current version that can take a cron's request, by ID: those that routers may send
    /// requests to.
    pub fn cron_targets(&self, application: ApplicationId, cron: &CronKey) -> Vec<CronTarget> {
        let Some(version) = self.applications.get(&application).and_then(Application::current_version) else {
            return Vec::new();
        };

        self.instances_of(version)
            .filter(|instance| {
                instance.instance_type == cron.instance_type
                    && instance.exposure == Exposure::In
                    && instance.seen.state == InstanceState::Running
            })
            .filter_map(|instance| {
                let address = self.node_summary(instance.node)?.address;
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
    pub(crate) fn may_serve_cron(&self, instance: &Instance) -> bool {
        if instance.seen.state != InstanceState::Running || !self.cron_index.running.contains_key(&instance.application)
        {
            return false;
        }
        let Some(application) = self.applications.get(&instance.application) else {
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
            .filter_map(|run| self.cron_runs.get(run))
            .any(|run| run.phase == RunPhase::Running && run.version == instance.version)
    }

    /// True if an instance stops only because another version has taken over, so nothing needs to wait for it.
    pub(crate) fn is_retired(&self, instance: &Instance) -> bool {
        let Some(application) = self.applications.get(&instance.application) else {
            return false;
        };
        let is_draining = self.node_summary(instance.node).is_none_or(|node| node.is_draining);
        application.current != Some(instance.version)
            && !is_draining
            && !self.is_busy_with(application, instance.version)
    }

    /// The request of an attempt that was granted to `runner`. None if the attempt has ended, or was granted to
    /// another pacemaker since.
    pub fn cron_call(&self, grant: CronGrant, runner: NodeId) -> Option<CronCall> {
        let run = self.cron_runs.get(&grant.run)?;
        if !run.is_running(grant.attempt) || run.runner != Some(runner) {
            return None;
        }

        let application = self.applications.get(&run.application)?;
        let version = application.versions.get(&run.version)?;
        let spec = cron_spec(application, version, &run.cron)?;
        let instance_type = version.instance_type(&run.cron.instance_type)?;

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
            host: self.internal_host(application, version, instance_type)?,
            credentials: credentials_of(spec),
            timeout: run.timeout,
            key: application.cron_key.clone(),
        })
    }

    /// The `Host` of requests that the cluster itself sends: the type's first hostname that is not a wildcard, or else
    /// the generated hostname that the version began with.
    pub(crate) fn internal_host(
        &self,
        application: &Application,
        version: &Version,
        spec: &InstanceTypeSpec,
    ) -> Option<String> {
        if let Some(hostname) = spec.hostnames.iter().find(|hostname| !hostname.is_wildcard()) {
            return Some(hostname.to_string());
        }

        self.cluster_hostnames()
            .zip(self.type_hostnames(application, &spec.name))
            .find(|(cluster_hostname, _)| {
                version.former_hostname.as_ref().is_none_or(|former| former == cluster_hostname)
            })
            .map(|(_, generated)| generated)
    }
}

/// The definition of a cron while a version is current: the added cron, or else the cron of the manifest.
pub(crate) fn cron_spec<'a>(
    application: &'a Application,
    version: &'a Version,
    cron: &CronKey,
) -> Option<&'a CronSpec> {
    let declared = &version.instance_type(&cron.instance_type)?.crons;
    application.added_crons.get(cron).or_else(|| declared.iter().find(|spec| spec.name == cron.name))
}

/// The crons that run while a version is current.
pub(crate) fn cron_specs<'a>(
    application: &'a Application,
    version: &'a Version,
) -> impl Iterator<Item = (CronKey, &'a CronSpec)> {
    let declared = version.types().flat_map(|instance_type| {
        instance_type.crons.iter().map(|spec| {
            let key = CronKey { instance_type: instance_type.name.clone(), name: spec.name.clone() };
            (key, spec)
        })
    });
    let added = application.added_crons.iter().filter(|(key, _)| version.instance_type(&key.instance_type).is_some());

    declared
        .filter(|(key, _)| !application.added_crons.contains_key(key))
        .chain(added.map(|(key, spec)| (key.clone(), spec)))
}

fn credentials_of(spec: &CronSpec) -> Option<BasicCredentials> {
    if spec.username.is_none() && spec.password.is_none() {
        return None;
    }
    Some(BasicCredentials { username: spec.username.clone().unwrap_or_default(), password: spec.password.clone() })
}
