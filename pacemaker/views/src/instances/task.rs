//! A sandbox in which `pm` itself handles input from strangers: a repository that is pushed or fetched.

use std::collections::{BTreeMap, BTreeSet};

use common::application::{HOME, Limits, Program, RuntimeSpec, StopSpec};
use common::assignment::{AssignedInstance, PackageReference, Subject};
use common::digest::Digest;
use common::id::{
    ApplicationId, ApplicationName, InstanceId, InstanceTypeName, NodeId, PluginName, VersionId, VersionNumber,
    WorkspaceStub,
};
use common::instance::InstanceGoal;
use common::node::Role;
use common::time::Span;
use pacemaker_core::State;
use pacemaker_core::command::{Rejection, RejectionCode};
use pacemaker_core::workspaces::lifecycle::find_workspace;

/// The runtime of `pm`.
const PM_RUNTIME: &str = "paasmaker.runtime.shell";
/// The instance type of a task's instance, as nodes know it.
const INSTANCE_TYPE: &str = "errand";

/// An empty instance for a task of an application, which need not exist yet, and a node for it. All tasks of an
/// application get the same node while it lives, because that node keeps what later tasks may need. Nodes in
/// `tried` are left out.
///
/// # Errors
/// If there is no such workspace, or no node.
pub fn task(
    state: &State,
    stub: &WorkspaceStub,
    name: &ApplicationName,
    id: InstanceId,
    tried: &[NodeId],
) -> Result<(NodeId, AssignedInstance), Rejection> {
    let workspace = find_workspace(state, stub)?;
    let application = state.application_by_name(workspace.id, name);

    let hash = |node: NodeId| Digest::of(format!("{stub} {name} {node}").as_bytes());
    let chosen = state
        .node_records()
        .values()
        .filter(|node| node.takes_commands() && !tried.contains(&node.node.id))
        .map(|node| node.node.id)
        .min_by_key(|node| (state.is_draining(*node), hash(*node)));
    let instance_type = InstanceTypeName::parse(INSTANCE_TYPE);
    let plugin = PluginName::parse(PM_RUNTIME);
    let (Some(node), Ok(instance_type), Ok(plugin)) = (chosen, instance_type, plugin) else {
        let reason = "no live heart can do this: `pm node list` shows the nodes";
        return Err(RejectionCode::NotOffered.with(reason));
    };

    let assigned = AssignedInstance {
        id,
        goal: InstanceGoal::Running,
        subject: Subject {
            application_id: application.map_or(ApplicationId(0), |application| application.id),
            application: name.clone(),
            version: VersionNumber(0),
            version_id: VersionId(0),
            workspace: workspace.name.clone(),
            workspace_stub: stub.clone(),
            workspace_tags: BTreeMap::new(),
            urls: BTreeMap::new(),
            deployed: None,
            files_of: None,
            part_times: Vec::new(),
            preview_of: None,
        },
        instance_type,
        package: PackageReference::empty(),
        runtime: RuntimeSpec { plugin, version: "1".to_owned(), program: Program::Environment, tools: Vec::new() },
        startup: Vec::new(),
        env: BTreeMap::from([
            ("PM_URL".to_owned(), pacemaker_urls(state)),
            ("PM_WORKSPACE".to_owned(), stub.to_string()),
        ]),
        secrets: BTreeSet::new(),
        services: BTreeMap::new(),
        standalone: true,
        is_server: false,
        is_observed: false,
        refuses_debugger: false,
        copies: None,
        exclusive: false,
        home: Some(HOME.to_owned()),
        logs: None,
        directories: Vec::new(),
        shared_directories: Vec::new(),
        keep: None,
        network: None,
        filters_calls: false,
        limits: Limits::default(),
        health: None,
        stop: StopSpec::default(),
        task_grace: None,
        start_timeout: Span(0),
        standalone_wait: Span(0),
        directory: None,
        static_files: BTreeMap::new(),
        public_files: Vec::new(),
        sleep: None,
        cron_key: None,
        hostname: None,
    };
    Ok((node, assigned))
}

/// The URLs of the API, separated by commas.
fn pacemaker_urls(state: &State) -> String {
    state
        .node_records()
        .values()
        .filter(|node| node.has_role(Role::Pacemaker))
        .map(|node| node.node.description.api.as_str())
        .collect::<Vec<_>>()
        .join(",")
}
