//! What a node should run, derived from the state.

use std::collections::{BTreeMap, BTreeSet};

use common::application::InstanceTypeSpec;
use common::application::image::{ImageSpec, RegistryAccess};
use common::assignment::{AssignedBuild, AssignedInstance, Assignment, PackageReference, Subject};
use common::id::{InstanceId, InstanceTypeName, JobId, NodeId};
use common::instance::InstanceGoal;
use common::isolation::{Confinement, ISOLATED_VARIABLE};
use common::job::StepName;
use common::replication::{DIRECT_VARIABLE, SLOT_VARIABLE, STANDBY_SLOT};
use common::time::Span;
use common::toolchain::{MAJOR_VARIABLE, OpenTools};

use crate::limits::BUILD_TIMEOUT;
use crate::records::applications::{Application, TypeRef, Version};
use crate::records::instances::Instance;
use crate::records::jobs::JobRecord;
use crate::state::State;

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

impl State {
    /// Returns the assignment that a node should run. `term` is the leader's term.
    pub fn assignment(&self, node: NodeId, term: u64) -> Option<Assignment> {
        let record = self.nodes.get(&node)?;

        Some(Assignment {
            cluster: self.cluster_id(),
            node_ttl: self.settings().node_ttl,
            node,
            term,
            generation: record.assignment_generation,
            instances: self
                .instances_of_node(record)
                .filter(|instance| instance.assigned)
                .filter_map(|instance| self.assigned_instance(instance))
                .collect(),
            builds: record.builds.iter().filter_map(|job| self.assigned_build(*job)).collect(),
            deleted_applications: record.deleted_applications.clone(),
            deleted_directories: record.deleted_directories.clone(),
            log_drains: self.assigned_log_drains(node),
            admitted: self.admitted_networks(node),
            boundary: self.boundary(),
        })
    }

    /// The cluster's ID. Empty until it is initialized.
    pub fn cluster_id(&self) -> String {
        self.cluster().map_or_else(String::new, |cluster| cluster.id.to_owned())
    }

    fn assigned_instance(&self, instance: &Instance) -> Option<AssignedInstance> {
        let application = self.applications.get(&instance.application)?;
        let version = application.versions.get(&instance.version)?;

        // During a minor update, the servers of a database run the programs of different releases.
        let program_version = match version.adopted.get(&instance.id) {
            Some(origin) if application.serves.is_some() => application.versions.get(origin),
            _ => None,
        };
        let spec = program_version.unwrap_or(version).instance_type(&instance.instance_type)?;

        let placed = PlacedInstance {
            id: instance.id,
            goal: instance.goal,
            node: instance.node,
            confinement: instance.confinement,
        };

        let mut assigned = self.instance_of(application, version, spec, placed)?;
        assigned.runtime.leave_out_compilers(&spec.startup);
        Some(assigned)
    }

    /// An instance of a type, as its node's assignment describes it.
    pub(super) fn instance_of(
        &self,
        application: &Application,
        version: &Version,
        spec: &InstanceTypeSpec,
        PlacedInstance { id, goal, node, confinement }: PlacedInstance,
    ) -> Option<AssignedInstance> {
        let Environment { variables: mut env, secrets } = version.environment_of(spec);
        self.add_server_variables(application, node, &mut env);
        if let Some(tool) = application.live_tool(version) {
            env.insert(MAJOR_VARIABLE.to_owned(), tool.wanted.clone());
        }

        let mut services = version.service_credentials();
        let origin = version.adopted.get(&id).and_then(|number| application.versions.get(number)).unwrap_or(version);
        env.extend(origin.commit_variable());

        Some(AssignedInstance {
            id,
            goal,
            subject: self.subject(application, origin)?,
            instance_type: spec.name.clone(),
            package: origin.package.clone()?,
            runtime: spec.runtime.clone(),
            startup: spec.startup.clone(),
            directory: spec.directory.clone(),
            static_files: spec.static_files.iter().flat_map(|files| files.directories.clone()).collect(),
            sleep: spec.sleep,
            env,
            secrets,
            network: self.network_of(node, TypeRef { application, version, spec }, confinement, &mut services),
            filters_calls: confinement.system_calls,
            services,
            // A managed server has a port, although no router uses it.
            standalone: spec.standalone && application.serves.is_none(),
            is_server: application.serves.is_some(),
            // Before protocol version 3, only managed servers ran without a lease.
            exclusive: self.needs_lease(version, spec) && application.serves.is_none(),
            home: version.home(),
            directories: application.directories_of(version),
            shared_directories: self.shared_directories(application, version),
            keep: application.assigned_keep(version),
            limits: spec.limits,
            logs: version.spec.logs,
            health: spec.health.clone(),
            stop: spec.stop.clone(),
            start_timeout: spec.start_timeout,
            standalone_wait: spec.standalone_wait,
            cron_key: has_crons(application, version).then(|| application.cron_key.clone()).flatten(),
            hostname: if spec.standalone { None } else { self.internal_host(application, version, spec) },
        })
    }

    /// Tells a managed server its role, whether the cluster is isolated, and whether its clients connect directly.
    fn add_server_variables(&self, application: &Application, node: NodeId, env: &mut BTreeMap<String, String>) {
        let replication = application.replication.as_ref();
        if replication.is_some_and(|replication| replication.members().next().is_some()) {
            let role = if application.data_node == Some(node) { "primary" } else { STANDBY_SLOT };
            env.insert(SLOT_VARIABLE.to_owned(), role.to_owned());
        }

        if application.serves.is_some() && self.is_isolated() {
            env.insert(ISOLATED_VARIABLE.to_owned(), true.to_string());
        }

        if self.is_reached_directly(application) {
            env.insert(DIRECT_VARIABLE.to_owned(), true.to_string());
        }
    }

    fn assigned_build(&self, job: JobId) -> Option<AssignedBuild> {
        let record = self.jobs.get(&job)?;
        let application = self.applications.get(&record.job.application)?;
        let version = application.versions.get(&record.job.version_number)?;

        match record.step() {
            Some(StepName::Release) => return self.assigned_release(record, application, version),
            Some(StepName::Run) => return self.assigned_run(record, application, version),
            _ => {}
        }

        let prepare = version.spec.prepare.as_ref()?;
        let mut env = prepare.env.clone();
        let mut secrets = version.add_variables(&mut env, None);
        env.extend(version.commit_variable());

        let images: Vec<ImageSpec> = version.spec.images().cloned().collect();
        if !images.is_empty() {
            for (host, registry) in self.registries_of(application.workspace) {
                let name = RegistryAccess::variable(host);
                env.insert(name.clone(), registry.access.0.clone());
                secrets.insert(name);
            }
        }

        let mut services = version.service_credentials();
        let confinement = self.confinement(application, version);
        // If a type asks for its own network, that applies to its program, and not to its build.
        let network = if confinement.network {
            let spec = version.spec.instance_types.first()?;
            let command = TypeRef { application, version, spec };
            Some(self.network_of_command(record.builder?, command, confinement, &mut services)?)
        } else {
            None
        };

        Some(AssignedBuild {
            job,
            subject: self.subject(application, version)?,
            source: PackageReference::clone(&version.source),
            runtime: prepare.runtime.clone(),
            scripts: prepare.scripts.clone(),
            env,
            secrets,
            services,
            home: version.home(),
            timeout: BUILD_TIMEOUT,
            images,
            tools: self.open_tools(&version.spec),
            apt: prepare.apt.clone(),
            network,
            filters_calls: confinement.system_calls,
            // The cache of another node is older than the last build, and may have older packages.
            is_clean: prepare.is_clean || application.last_builder.is_some_and(|last| Some(last) != record.builder),
            is_release_command: false,
            directories: Vec::new(),
            shared_directories: Vec::new(),
            keep: None,
            run: None,
        })
    }

    fn assigned_release(
        &self,
        record: &JobRecord,
        application: &Application,
        version: &Version,
    ) -> Option<AssignedBuild> {
        let release_command = version.spec.release.as_ref()?;
        let spec = version.release_type()?;

        let environment = if release_command.instance_type.is_some() {
            version.environment_of(spec)
        } else {
            let mut env = release_command.env.clone();
            let secrets = version.add_variables(&mut env, None);
            Environment { variables: env, secrets }
        };

        let type_ref = TypeRef { application, version, spec };
        Some(AssignedBuild {
            scripts: vec![release_command.script.clone()],
            is_release_command: true,
            ..self.assigned_command(record, type_ref, environment, release_command.timeout)?
        })
    }

    /// The parts that release commands and one-off commands share: the package, services and files of a type.
    pub(crate) fn assigned_command(
        &self,
        record: &JobRecord,
        type_ref: TypeRef<'_>,
        Environment { variables: mut env, secrets }: Environment,
        timeout: Span,
    ) -> Option<AssignedBuild> {
        let application = type_ref.application;
        let version = type_ref.version;

        env.extend(version.commit_variable());
        let mut services = version.service_credentials();
        let confinement = self.confinement(application, version);

        Some(AssignedBuild {
            job: record.job.id,
            subject: self.subject(application, version)?,
            source: version.package.clone()?,
            runtime: Some(type_ref.spec.runtime.clone()),
            scripts: Vec::new(),
            env,
            secrets,
            network: self.network_of_command(record.builder?, type_ref, confinement, &mut services),
            filters_calls: confinement.system_calls,
            services,
            images: Vec::new(),
            tools: OpenTools::default(),
            apt: Vec::new(),
            home: version.home(),
            timeout,
            is_clean: false,
            is_release_command: false,
            directories: application.directories_of(version),
            shared_directories: self.shared_directories(application, version),
            keep: application.assigned_keep(version),
            run: None,
        })
    }

    pub(crate) fn subject(&self, application: &Application, version: &Version) -> Option<Subject> {
        let workspace = self.workspaces.get(&application.workspace)?;
        let origin = version
            .repeats
            .and_then(|number| application.versions.get(&number))
            .filter(|origin| origin.package == version.package);

        Some(Subject {
            application_id: application.id,
            application: application.name.clone(),
            version: version.number,
            version_id: version.id,
            workspace: workspace.name.clone(),
            workspace_stub: workspace.stub.clone(),
            workspace_tags: workspace.tags.clone(),
            urls: self.public_urls(application, version),
            deployed: Some(origin.unwrap_or(version).created),
            files_of: origin.map(|origin| origin.id),
        })
    }

    /// The URLs of each type with a port.
    /// [`Addresses::complete_urls`](crate::applications::Addresses::complete_urls) adds the rest.
    fn public_urls(&self, application: &Application, version: &Version) -> BTreeMap<InstanceTypeName, String> {
        version
            .types()
            .filter(|spec| spec.is_public())
            .filter_map(|spec| {
                let host = self.internal_host(application, version, spec)?;
                Some((spec.name.clone(), format!("http://{host}/")))
            })
            .collect()
    }
}

impl Version {
    /// The variable with the version's commit. Clients can send any text, so only a hash is passed on.
    pub(crate) fn commit_variable(&self) -> Option<(String, String)> {
        let commit = &self.revision.as_ref()?.commit;
        let is_hash = commit.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_hash.then(|| ("PM_COMMIT".to_owned(), commit.clone()))
    }

    /// The variables of a type, including what services and settings add, and the names of the secret variables.
    pub(crate) fn environment_of(&self, spec: &InstanceTypeSpec) -> Environment {
        let mut env = spec.env.clone();
        if spec.runtime.image().is_some_and(|image| image.interpolates) {
            common::credentials::mark_templates(&mut env);
        }

        let name = spec.static_files.as_ref().map_or(&spec.name, |files| &files.owner_type);
        let secrets = self.add_variables(&mut env, Some(name));
        if let Some(image) = spec.runtime.image() {
            let type_variables = self.settings.types.get(name).into_iter().flatten().map(|(name, _)| name.as_str());
            common::credentials::add_own_templates(&mut env, image, type_variables);
        }

        Environment { variables: env, secrets }
    }

    /// The type in whose runtime the release commands run.
    pub(crate) fn release_type(&self) -> Option<&InstanceTypeSpec> {
        match self.spec.release.as_ref().and_then(|release| release.instance_type.as_ref()) {
            Some(name) => self.instance_type(name),
            None => self.spec.instance_types.first(),
        }
    }
}

/// Every instance of a version with crons can check their signatures, whichever type they call.
fn has_crons(application: &Application, version: &Version) -> bool {
    !application.added_crons.is_empty() || version.types().any(|instance_type| !instance_type.crons.is_empty())
}
