//! What a node should run, derived from the state.

mod changes;
pub(super) mod commands;

use std::collections::{BTreeMap, BTreeSet};

use common::application::InstanceTypeSpec;
use common::application::image::{ImageSpec, RegistryAccess};
use common::assignment::{
    AssignedBuild, AssignedInstance, AssignedRun, Assignment, PackageReference, PreviewBuild, Subject,
};
use common::changes::Continuity;
use common::id::{InstanceId, InstanceTypeName, JobId, NodeId};
use common::instance::InstanceGoal;
use common::isolation::{Confinement, ISOLATED_VARIABLE};
use common::job::StepName;
use common::manifest::runtime;
use common::manifest::service::settings::SETTINGS_VARIABLE;
use common::replication::{DIRECT_VARIABLE, SLOT_VARIABLE, STANDBY_SLOT};
use common::rules::UPLOAD_LIMIT_VARIABLE;
use common::secret::Secret;
use common::server_sleep::{PERMISSION_VARIABLE, SLEEP_VARIABLE};
use common::time::Span;
use common::toolchain::{MAJOR_VARIABLE, OpenTools};
use pacemaker_core::State;
use pacemaker_core::data::standbys::postgres;
use pacemaker_core::definition::previews;
use pacemaker_core::instances::leases::needs_lease;
use pacemaker_core::limits::BUILD_TIMEOUT;
use pacemaker_core::lookups::previews::original_of;
use pacemaker_core::lookups::previews::roles::{last_template, previewed_original};
use pacemaker_core::lookups::{air_gaps, confinement};
use pacemaker_core::procedures::rehearsing::release::release_for_build;
use pacemaker_core::records::applications::{Application, TypeRef, Version};
use pacemaker_core::records::certificates::Authority;
use pacemaker_core::records::instances::Instance;
use pacemaker_core::records::jobs::JobRecord;
use pacemaker_core::records::nodes::NodeRecord;
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::releases::change::settings_of_application;
use pacemaker_core::services::{service_credentials, with_current_credentials};
use pacemaker_core::toolchains::servers;

use self::changes::AllowedCallers;
use self::commands::assigned_commands;
use crate::changes::Watcher;
use crate::crons::calls;
use crate::data::standbys::files::fence::assigned_fences;
use crate::instances::grace;
use crate::log_drains::assigned_log_drains;
use crate::managed_servers::sleep;
use crate::network::{firewall, peers};
use crate::routes::primary_domains::primary_domain;
use crate::{definition, isolation, kept_paths, services, toolchains, workspaces};

/// The time limit of a command.
const COMMAND_TIME_LIMIT: Span = Span::seconds(24 * 3600);

/// An instance with its goal, its node and its isolation.
#[derive(Clone, Copy)]
pub(super) struct PlacedInstance {
    pub(super) id: InstanceId,
    pub(super) goal: InstanceGoal,
    pub(super) node: NodeId,
    pub(super) confinement: Confinement,
}

/// The environment of a process.
pub(crate) struct Environment {
    /// All variables, by name.
    pub(crate) variables: BTreeMap<String, String>,
    /// The names of the secret variables.
    pub(crate) secrets: BTreeSet<String>,
}

/// Returns the assignment that a node should run. `term` is the leader's term.
pub fn assignment(state: &State, node: NodeId, term: u64) -> Option<Assignment> {
    let record = state.node_records().get(&node)?;
    Some(with_instances(state, record, term, state.instances_of_node(record).filter(|instance| instance.assigned)))
}

/// Like [`assignment`], but without the instances that the node already has.
pub fn assignment_changes(state: &State, node: NodeId, term: u64, watcher: Watcher) -> Option<Assignment> {
    let record = state.node_records().get(&node)?;
    let allowed = AllowedCallers::of(state);
    let mut continuity = watcher.continuity(state, changes::basis(state, node, &allowed, watcher.source));

    let changed = state.instances_of_node(record).filter(|instance| instance.assigned).filter(|instance| {
        let Some(application) = state.applications().get(&instance.application) else { return false };
        let may_run = air_gaps::may_run_on(state, application, node);
        may_run && !continuity.leaves_out(instance.id.0, changes::last_change(state, application, &allowed).0)
    });
    let assignment = with_instances(state, record, term, changed);
    Some(Assignment { continuity, ..assignment })
}

fn with_instances<'a>(
    state: &State,
    record: &NodeRecord,
    term: u64,
    instances: impl Iterator<Item = &'a Instance>,
) -> Assignment {
    let node = record.node.id;
    Assignment {
        cluster: state.cluster_id(),
        node_ttl: state.settings().node_ttl,
        node,
        term,
        generation: record.assignment_generation,
        continuity: Continuity::default(),
        instances: instances.filter_map(|instance| Some(assigned_instance(state, instance)?.into())).collect(),
        builds: record.builds.iter().filter_map(|job| assigned_build(state, *job)).collect(),
        commands: assigned_commands(state, node),
        deleted_applications: record.deleted_applications.clone(),
        deleted_directories: record.deleted_directories.clone(),
        log_drains: assigned_log_drains(state, node),
        admitted: firewall::admitted_networks(state, node),
        boundary: isolation::boundary(state),
        fences: assigned_fences(state, node),
        shortened_grace: grace::shortened_on(state, node),
    }
}

fn assigned_instance(state: &State, instance: &Instance) -> Option<AssignedInstance> {
    let application = state.applications().get(&instance.application)?;
    let version = application.versions.get(&instance.version)?;

    // During a minor update, the servers of a database run the programs of different releases.
    let program_version = match version.adopted.get(&instance.id) {
        Some(origin) if application.serves.is_some() => application.versions.get(origin),
        _ => None,
    };
    let spec = program_version.unwrap_or(version).instance_type(&instance.instance_type)?;

    let confinement = confinement::confinement_of(application, instance);
    let placed = PlacedInstance { id: instance.id, goal: instance.goal, node: instance.node, confinement };

    let mut assigned = instance_of(state, application, version, spec, placed)?;
    assigned.runtime.leave_out_compilers(&spec.startup);
    if assigned.standalone {
        assigned.task_grace = grace::task_grace(version, spec);
        let (name, value) = grace::stop_timeout_variable(assigned.longest_grace());
        assigned.env.insert(name, value);
    }
    Some(assigned)
}

/// An instance of a type, as its node's assignment describes it. None if the node must not run it.
pub(super) fn instance_of(
    state: &State,
    application: &Application,
    version: &Version,
    spec: &InstanceTypeSpec,
    PlacedInstance { id, goal, node, confinement }: PlacedInstance,
) -> Option<AssignedInstance> {
    if !air_gaps::may_run_on(state, application, node) {
        return None;
    }

    let Environment { variables: mut env, secrets } = environment_of(version, spec);
    add_server_variables(state, application, node, &mut env);
    if let Some(tool) = servers::live_tool(application, version) {
        env.insert(MAJOR_VARIABLE.to_owned(), tool.wanted.clone());
    }
    if let Some(bytes) = spec.rules.forwarding.limits.body.filter(|_| spec.runtime.plugin.as_str() == runtime::PHP) {
        env.insert(UPLOAD_LIMIT_VARIABLE.to_owned(), bytes.to_string());
    }

    let mut services = service_credentials(version);
    let origin = version.adopted.get(&id).and_then(|number| application.versions.get(number)).unwrap_or(version);
    env.extend(commit_variable(origin));

    Some(AssignedInstance {
        id,
        goal,
        subject: subject(state, application, origin)?,
        instance_type: spec.name.clone(),
        package: origin.package.clone()?,
        runtime: spec.runtime.clone(),
        startup: spec.startup.clone(),
        directory: spec.directory.clone(),
        static_files: spec.static_files.iter().flat_map(|files| files.directories.clone()).collect(),
        public_files: spec.public_files.clone(),
        sleep: spec.sleep,
        env,
        secrets,
        network: peers::network_of(state, node, TypeRef { application, version, spec }, confinement, &mut services),
        filters_calls: confinement.system_calls,
        services,
        // A managed server has a port, although no router uses it.
        standalone: spec.standalone && application.serves.is_none(),
        is_server: application.serves.is_some(),
        is_observed: pacemaker_core::lookups::plans::is_observed(state, &version.spec),
        copies: None,
        refuses_debugger: refuses_debugger(state, TypeRef { application, version, spec }),
        // Before protocol version 3, only managed servers ran without a lease.
        exclusive: needs_lease(state, version, spec) && application.serves.is_none(),
        home: version.home(),
        directories: services::directories_of(application, version),
        shared_directories: services::shared_directories(state, application, version),
        keep: kept_paths::assigned_keep(application, version),
        limits: spec.limits,
        logs: version.spec.logs,
        health: spec.health.clone(),
        stop: spec.stop.clone(),
        task_grace: None,
        start_timeout: spec.start_timeout,
        standalone_wait: spec.standalone_wait,
        cron_key: has_crons(application, version).then(|| application.cron_key.clone()).flatten(),
        hostname: if spec.standalone { None } else { calls::internal_host(state, application, version, spec) },
    })
}

/// True for a public type of a new release that may run Python. A release that has had visitors must be able to start
/// again, also with the changes that the cluster makes by itself, such as the new address of a database.
fn refuses_debugger(state: &State, TypeRef { application, version, spec }: TypeRef<'_>) -> bool {
    let may_run_python = match spec.runtime.plugin.as_str() {
        runtime::PYTHON | runtime::IMAGE => true,
        runtime::SHELL => version.spec.is_observed,
        _ => false,
    };
    if !may_run_python || !spec.is_public() || !version.is_untried || application.serves.is_some() {
        return false;
    }

    // Going back takes a new release if secrets have been replaced, and must work in an emergency.
    let is_other_code = application.current_version().is_some_and(|current| current.original() != version.original());
    let has_served = |earlier: &Version| !earlier.is_untried && earlier.original() == version.original();
    if is_other_code && application.versions.values().any(has_served) {
        return false;
    }

    let record = application.job.and_then(|job| state.job_records().get(&job));
    let has_author = record.is_some_and(|record| record.job.by.is_some());
    let is_first = application.current.or(application.previous).is_none();
    is_first || version.repeats.is_none() || (has_author && !version.is_restart())
}

/// Tells a managed server its role and settings, whether the cluster is isolated, and whether clients connect directly.
fn add_server_variables(state: &State, application: &Application, node: NodeId, env: &mut BTreeMap<String, String>) {
    let replication = application.replication.as_ref();
    if replication.is_some_and(|replication| replication.members().next().is_some()) {
        let role = if application.data_node == Some(node) { "primary" } else { STANDBY_SLOT };
        env.insert(SLOT_VARIABLE.to_owned(), role.to_owned());
    }

    if let Some(record) = &application.server_settings {
        env.insert(SETTINGS_VARIABLE.to_owned(), serde_json::json!(record.assigned).to_string());
    }

    if application.serves.is_some() && confinement::is_isolated(state) {
        env.insert(ISOLATED_VARIABLE.to_owned(), true.to_string());
    }

    if is_reached_directly(state, application) {
        env.insert(DIRECT_VARIABLE.to_owned(), true.to_string());
    }

    if let Some(limit) = sleep::idle_limit(state, application) {
        env.insert(SLEEP_VARIABLE.to_owned(), limit.0.to_string());
        let permission = serde_json::json!(sleep::permission(state, application));
        env.insert(PERMISSION_VARIABLE.to_owned(), permission.to_string());
    }
}

fn assigned_build(state: &State, job: JobId) -> Option<AssignedBuild> {
    let record = state.job_records().get(&job)?;
    let application = state.applications().get(&record.job.application)?;
    let version = application.versions.get(&record.job.version_number)?;
    if record.builder.is_some_and(|node| !air_gaps::may_run_on(state, application, node)) {
        return None;
    }

    match record.step() {
        Some(StepName::Release) => return assigned_release(state, record, application, version),
        Some(StepName::Run) => return assigned_run(state, record, application, version),
        _ => {}
    }

    let version = &release_for_build(state, application, version);
    let prepare = version.spec.prepare.as_ref()?;
    let mut env = prepare.env.clone();
    let mut secrets = services::add_variables(version, &mut env, None);
    env.extend(commit_variable(version));

    let images: Vec<ImageSpec> = version.spec.images().cloned().collect();
    if !images.is_empty() {
        for (host, registry) in workspaces::registries_of(state, application.workspace) {
            let name = RegistryAccess::variable(host);
            env.insert(name.clone(), registry.access.0.clone());
            secrets.insert(name);
        }
    }

    let mut services = service_credentials(version);
    let confinement = confinement::confinement(state, application, version);
    // If a type asks for its own network, that applies to its program, and not to its build.
    let network = if confinement.network {
        let spec = version.spec.instance_types.first()?;
        let command = TypeRef { application, version, spec };
        Some(peers::network_of_command(state, record.builder?, command, confinement, &mut services)?)
    } else {
        None
    };

    Some(AssignedBuild {
        job,
        subject: subject(state, application, version)?,
        source: PackageReference::clone(&version.source),
        runtime: prepare.runtime.clone(),
        scripts: prepare.scripts.clone(),
        env,
        secrets,
        services,
        home: version.home(),
        timeout: BUILD_TIMEOUT,
        images,
        tools: toolchains::open_tools(state, &version.spec),
        apt: prepare.apt.clone(),
        network,
        filters_calls: confinement.system_calls,
        // The cache of another node is older than the last build, and may have older packages.
        is_clean: prepare.is_clean || application.last_builder.is_some_and(|last| Some(last) != record.builder),
        preview: preview_build(state, application),
        is_release_command: false,
        directories: Vec::new(),
        shared_directories: Vec::new(),
        keep: None,
        run: None,
    })
}

/// Marks the build of a preview or a template, which begins with the cache of the last template.
fn preview_build(state: &State, application: &Application) -> Option<PreviewBuild> {
    let template = last_template(state, original_of(state, application)?);
    Some(PreviewBuild { first_cache: template.map(|template| template.id) })
}

fn assigned_release(
    state: &State,
    record: &JobRecord,
    application: &Application,
    version: &Version,
) -> Option<AssignedBuild> {
    let release_command = version.spec.release.as_ref()?;
    let spec = previews::release_type(version)?;

    let environment = if release_command.instance_type.is_some() {
        environment_of(version, spec)
    } else {
        let mut env = release_command.env.clone();
        let secrets = services::add_variables(version, &mut env, None);
        Environment { variables: env, secrets }
    };

    let type_ref = TypeRef { application, version, spec };
    Some(AssignedBuild {
        scripts: vec![release_command.script.clone()],
        is_release_command: true,
        ..assigned_command(state, record, type_ref, environment, release_command.timeout)?
    })
}

/// The parts that release commands and one-off commands share: the package, services and files of a type.
fn assigned_command(
    state: &State,
    record: &JobRecord,
    type_ref: TypeRef<'_>,
    Environment { variables: mut env, secrets }: Environment,
    timeout: Span,
) -> Option<AssignedBuild> {
    let application = type_ref.application;
    let version = type_ref.version;

    env.extend(commit_variable(version));
    let mut services = service_credentials(version);
    let confinement = confinement::confinement(state, application, version);

    Some(AssignedBuild {
        job: record.job.id,
        subject: subject(state, application, version)?,
        source: version.package.clone()?,
        runtime: Some(type_ref.spec.runtime.clone()),
        scripts: Vec::new(),
        env,
        secrets,
        network: peers::network_of_command(state, record.builder?, type_ref, confinement, &mut services),
        filters_calls: confinement.system_calls,
        services,
        images: Vec::new(),
        tools: OpenTools::default(),
        apt: Vec::new(),
        home: version.home(),
        timeout,
        is_clean: false,
        preview: None,
        is_release_command: false,
        directories: services::directories_of(application, version),
        shared_directories: services::shared_directories(state, application, version),
        keep: kept_paths::assigned_keep(application, version),
        run: None,
    })
}

pub(crate) fn subject(state: &State, application: &Application, version: &Version) -> Option<Subject> {
    let workspace = state.workspace_records().get(&application.workspace)?;
    let origin = version
        .repeats
        .and_then(|number| application.versions.get(&number))
        .filter(|origin| origin.package == version.package);
    // The files of a built package have their own times.
    let is_source = version.package.as_ref().is_none_or(|package| *package == version.source);

    Some(Subject {
        application_id: application.id,
        application: application.name.clone(),
        version: version.number,
        version_id: version.id,
        workspace: workspace.name.clone(),
        workspace_stub: workspace.stub.clone(),
        workspace_tags: workspace.tags.clone(),
        urls: public_urls(state, application, version),
        deployed: Some(origin.unwrap_or(version).created),
        files_of: origin.map(|origin| origin.id),
        part_times: if is_source { origin.unwrap_or(version).part_times.clone() } else { Vec::new() },
        preview_of: previewed_original(state, application).map(|original| original.id),
    })
}

/// The URLs of each type with a port.
/// `Addresses::complete_urls` adds the rest.
fn public_urls(state: &State, application: &Application, version: &Version) -> BTreeMap<InstanceTypeName, String> {
    version
        .types()
        .filter(|spec| spec.is_public())
        .filter_map(|spec| {
            let host = calls::internal_host(state, application, version, spec)?;
            // A domain's certificate may only arrive after the release has started, when its DNS has changed.
            let awaits_certificate = primary_domain(application, version, spec).is_some()
                && matches!(state.certificates().authority, Some(Authority::Acme(_)));
            let scheme = if awaits_certificate { "https" } else { "http" };
            Some((spec.name.clone(), format!("{scheme}://{host}/")))
        })
        .collect()
}

/// The variable with the version's commit. Clients can send any text, so only a hash is passed on.
fn commit_variable(version: &Version) -> Option<(String, String)> {
    let commit = &version.revision.as_ref()?.commit;
    let is_hash = commit.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hash.then(|| ("PM_COMMIT".to_owned(), commit.clone()))
}

/// The variables of a type, including what services and settings add, and the names of the secret variables.
fn environment_of(version: &Version, spec: &InstanceTypeSpec) -> Environment {
    let mut env = spec.env.clone();
    if spec.runtime.image().is_some_and(|image| image.interpolates) {
        common::credentials::mark_templates(&mut env);
    }

    let name = spec.static_files.as_ref().map_or(&spec.name, |files| &files.owner_type);
    let secrets = services::add_variables(version, &mut env, Some(name));
    if let Some(image) = spec.runtime.image() {
        let type_variables = version.settings.types.get(name).into_iter().flatten().map(|(name, _)| name.as_str());
        common::credentials::add_own_templates(&mut env, image, type_variables);
    }

    Environment { variables: env, secrets }
}

/// Every instance of a version with crons can check their signatures, whichever type they call.
fn has_crons(application: &Application, version: &Version) -> bool {
    !application.added_crons.is_empty() || version.types().any(|instance_type| !instance_type.crons.is_empty())
}

/// True for a managed server whose clients need no gate.
fn is_reached_directly(state: &State, server: &Application) -> bool {
    server.replication.is_none()
        && server
            .serves
            .as_ref()
            .is_some_and(|served| !postgres::is_adding_standby(state, served.application, &served.service))
}

/// A release as a command sees it. A failed release gets the variables that were set since, and today's files.
pub(crate) fn for_command(state: &State, application: &Application, version: &Version) -> Version {
    let mut version = with_current_credentials(application, version);
    if version.is_untried && definition::has_changed_since(application, &version) {
        let settings = settings_of_application(application).clone();
        version.settings.all.extend(settings.all);
        version.settings.types.extend(settings.types);
    }

    if version.is_untried && version.directories().next().is_some() {
        version.pin_to_data_node(Some(key_of(state, application.data_node)));
    }

    version
}

/// The key of a node. If the node is gone, no node has its files, so the key is empty and matches no node.
pub(crate) fn key_of(state: &State, node: Option<NodeId>) -> &str {
    node.and_then(|node| state.node_records().get(&node)).map_or("", |node| node.node.description.key.as_str())
}

/// A command, as its node's assignment describes it.
fn assigned_run(
    state: &State,
    record: &JobRecord,
    application: &Application,
    version: &Version,
) -> Option<AssignedBuild> {
    let run = record.run.as_ref()?;
    let spec: &InstanceTypeSpec = version.instance_type(&run.instance_type)?;
    let environment = environment_of(&for_command(state, application, version), spec);
    let type_ref = TypeRef { application, version, spec };
    let command = run.command.as_ref();

    Some(AssignedBuild {
        scripts: spec.startup.clone(),
        run: Some(AssignedRun {
            instance_type: spec.name.clone(),
            command: command.map(|Sealed(text)| Secret::new(text.clone())),
            limits: spec.limits,
            directory: spec.directory.clone(),
        }),
        ..assigned_command(state, record, type_ref, environment, COMMAND_TIME_LIMIT)?
    })
}
