//! Simple lookups of records, which all subjects use. Questions that need a subject's rules are in `crate::lookups`.

use common::application::InstanceTypeSpec;
use common::assignment::PackageReference;
use common::digest::Digest;
use common::id::{ApplicationId, ApplicationName, ChannelId, InstanceId, NodeId, ServiceName, WorkspaceStub};
use common::node::Role;
use common::workspace::DEFAULT_WORKSPACE;

use crate::records::applications::{Application, PackageRecord, Version};
use crate::records::certificates::DnsZone;
use crate::records::instances::Instance;
use crate::records::jobs::JobRecord;
use crate::records::log_drains::LogDrain;
use crate::records::nodes::NodeRecord;
use crate::records::notifications::Channel;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::users::Scope;
use crate::state::State;

impl State {
    /// True if a firewall limits who may reach the ports of instances and databases.
    pub fn has_closed_ports(&self) -> bool {
        self.network.is_closed == Some(true)
    }

    /// The application with this ID, or the refusal for an unknown application.
    pub fn find_application(&self, id: ApplicationId) -> Result<&Application, Rejection> {
        self.applications
            .get(&id)
            .ok_or_else(|| RejectionCode::ApplicationNotFound.with(format!("there is no application {id}")))
    }

    /// The node with this key.
    pub fn node_of_key(&self, key: &str) -> Option<&NodeRecord> {
        self.nodes.get(&self.node_by_key(key)?)
    }

    /// The application that a deployment is for, if it exists.
    pub fn deployed_to(&self, workspace: &WorkspaceStub, name: &ApplicationName) -> Option<&Application> {
        self.application_by_name(self.workspace_by_stub(workspace)?.id, name)
    }

    /// True if the package was committed.
    pub fn has_package(&self, digest: &Digest) -> bool {
        self.packages.contains_key(digest)
    }

    /// The parts of a package; none if it is an archive, or unknown.
    pub fn parts_of(&self, digest: &Digest) -> &[Digest] {
        self.packages.get(digest).map_or(&[], |record| &record.parts)
    }

    /// The packages that have bytes of their own, which pacemakers store. Lists of parts are only in the state.
    pub fn archives(&self) -> impl Iterator<Item = (&Digest, &PackageRecord)> {
        self.packages.iter().filter(|(digest, _)| !digest.is_list())
    }

    /// The archives with the files of a package, and their sizes: its parts, or else the package itself.
    pub fn archives_of<'a>(&'a self, package: &'a PackageReference) -> impl Iterator<Item = (&'a Digest, u64)> {
        let whole = (!package.digest.is_list()).then_some((&package.digest, package.size));
        let parts = self.parts_of(&package.digest).iter();
        parts.filter_map(|part| Some((part, self.packages.get(part)?.size))).chain(whole)
    }

    pub(crate) fn package(&self, digest: &Digest) -> Option<PackageReference> {
        let record = self.packages.get(digest)?;
        Some(PackageReference { digest: digest.clone(), size: record.size })
    }

    /// The name of an application, and its workspace.
    pub fn application_name(&self, id: ApplicationId) -> Option<(&ApplicationName, &WorkspaceStub)> {
        let application = self.applications.get(&id)?;
        let workspace = self.workspaces.get(&application.workspace)?;
        Some((&application.name, &workspace.stub))
    }

    /// The outcome of the request with this idempotency key and fingerprint, if it has been applied.
    pub fn outcome_of(&self, key: &str, fingerprint: &Digest) -> Option<&Outcome> {
        let record = self.once.get(key)?;
        (record.fingerprint == *fingerprint).then_some(&record.outcome)
    }

    /// The innermost zone that contains a hostname or wildcard, with its name.
    pub fn dns_zone_of(&self, hostname: &str) -> Option<(&String, &DnsZone)> {
        std::iter::successors(Some(hostname), |name| Some(name.split_once('.')?.1))
            .find_map(|name| self.certificates.zones.get_key_value(name))
    }

    /// True for a node whose heart does not respond, or that was removed.
    pub fn is_silent(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_none_or(|node| node.silent.contains(&Role::Heart))
    }

    /// The cluster's ID. Empty until it is initialized.
    pub fn cluster_id(&self) -> String {
        self.cluster().map_or_else(String::new, |cluster| cluster.id.to_owned())
    }

    /// An application as an argument of `pm`: with its workspace, unless that is the default.
    pub fn application_argument(&self, application: ApplicationId) -> String {
        let Some(application) = self.applications.get(&application) else {
            return String::new();
        };
        let workspace = self.workspaces.get(&application.workspace);
        match workspace.map(|workspace| workspace.stub.as_str()) {
            None | Some(DEFAULT_WORKSPACE) => application.name.to_string(),
            Some(workspace) => format!("{} --workspace {workspace}", application.name),
        }
    }

    /// Every instance of a version that is not forgotten.
    pub fn instances_of(&self, version: &Version) -> impl Iterator<Item = &Instance> {
        version.instances.iter().filter_map(|instance| self.instances.get(instance))
    }

    /// The assigned instances of one type of a version.
    pub fn assigned_of_type(&self, version: &Version, spec: &InstanceTypeSpec) -> impl Iterator<Item = &Instance> {
        self.instances_of(version).filter(|instance| instance.assigned && instance.instance_type == spec.name)
    }

    /// The instances of all versions of an application.
    pub fn instances_of_application<'a>(&'a self, application: &'a Application) -> impl Iterator<Item = &'a Instance> {
        application.versions.values().flat_map(|version| self.instances_of(version))
    }

    /// The job that an application is busy with.
    pub fn running_job(&self, application: &Application) -> Option<&JobRecord> {
        self.jobs.get(&application.job?)
    }

    /// The log drains of an application, oldest first.
    pub fn log_drains(&self, application: ApplicationId) -> &[LogDrain] {
        self.log_drains.by_application.get(&application).map_or(&[], Vec::as_slice)
    }

    /// Names a node in a message, such as `node 3 (web-1)`.
    pub fn describe_node(&self, node: NodeId) -> String {
        match self.nodes.get(&node) {
            Some(record) => format!("node {node} ({})", record.node.description.name),
            None => format!("node {node}"),
        }
    }

    /// The instances that are placed on a node. An unknown node has none.
    pub fn placed_on(&self, node: NodeId) -> impl Iterator<Item = &InstanceId> {
        self.nodes.get(&node).into_iter().flat_map(|record| &record.instances)
    }

    /// The channels, except the channels of deleted users, workspaces and applications.
    pub fn channels(&self) -> impl Iterator<Item = (ChannelId, &Channel)> {
        self.notifications.channels.keys().filter_map(|id| Some((*id, self.channel(*id)?)))
    }

    /// A channel, unless its user, workspace or application was deleted.
    pub fn channel(&self, id: ChannelId) -> Option<&Channel> {
        let channel = self.notifications.channels.get(&id)?;
        // A user who was invited later under the same name may be another person.
        let has_user = channel
            .subscription
            .user
            .as_ref()
            .is_none_or(|name| self.people.persons.get(name).is_some_and(|user| user.created <= channel.created));
        (has_user && self.has_scope(channel.subscription.scope)).then_some(channel)
    }

    /// The managed server of a service, if it has one.
    pub fn server_of(&self, application: ApplicationId, service: &ServiceName) -> Option<&Application> {
        let owner = self.applications.get(&application)?;
        self.applications.get(owner.servers.get(service)?)
    }

    /// True while the scope of a role exists.
    pub(crate) fn has_scope(&self, scope: Scope) -> bool {
        match scope {
            Scope::Cluster => true,
            Scope::Workspace(id) => self.workspaces.contains_key(&id),
            Scope::Application(id) => self.applications.contains_key(&id),
        }
    }
}
