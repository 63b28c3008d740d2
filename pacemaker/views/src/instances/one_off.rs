//! Instances for one-off commands. They are not part of the state, and end with the command.

use std::collections::BTreeMap;

use common::application::keep::KeptPath;
use common::application::{Program, ServiceSpec};
use common::assignment::{AssignedInstance, PackageReference};
use common::id::{ApplicationId, InstanceId, InstanceTypeName, NodeId, ServiceName, VersionNumber};
use common::instance::{InstanceGoal, InstanceState};
use common::isolation::Confinement;
use common::replication::CREDENTIAL;
use common::secret::Hidden;
use common::server_copies::CopyAccess;
use pacemaker_core::command::{Rejection, RejectionCode};
use pacemaker_core::lookups::confinement;
use pacemaker_core::lookups::credentials::{self, all_credentials};
use pacemaker_core::lookups::suitable_nodes::{check_isolation, suits};
use pacemaker_core::procedures::rehearsing::release::find_release;
use pacemaker_core::records::applications::{Application, TypeRef, Version, VersionTarget};
use pacemaker_core::{State, services};

use crate::data::server_copies::CopyHost;
use crate::instances::assignment::commands::command_instance;
use crate::instances::assignment::{self, PlacedInstance};
use crate::toolchains::servers;

/// The purpose of a service's client, which decides where it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientPurpose {
    /// A user's command, which sees the services as the application does.
    User,
    /// A user's command that does not name the service.
    UserWithoutName,
    /// The leader's work on a database. It does not need the machine with the application's files, which may be lost.
    Database,
    /// The leader's work on the files.
    Files,
    /// Receiving the files on this node.
    FilesOn(NodeId),
}

/// A release with its application, and the isolation of a command in it.
#[derive(Clone, Copy)]
struct ReleaseRef<'a> {
    application: &'a Application,
    version: &'a Version,
    confinement: Confinement,
}

/// An instance of a release and a node for it, preferably a node that already has the release. Nodes in `tried` are
/// left out. The default is the current release, or else the newest release.
///
/// # Errors
/// If there is no release, no such type, or no node that could run it.
pub fn one_off(
    state: &State,
    (application, release): (ApplicationId, Option<VersionNumber>),
    instance_type: Option<&InstanceTypeName>,
    id: InstanceId,
    tried: &[NodeId],
) -> Result<(NodeId, AssignedInstance), Rejection> {
    let application = state.find_application(application)?;
    let default_number = application.current_or_newest().map(|latest| latest.number);
    let version = match release.or(default_number) {
        Some(number) => release_for_commands(state, application, number)?,
        None => runnable_version(application)?,
    };

    let version = &assignment::for_command(state, application, version);
    one_off_of(
        state,
        ReleaseRef { application, version, confinement: confinement::confinement(state, application, version) },
        instance_type,
        id,
        tried,
    )
}

/// A release in which commands can run: the current release, or a built release that has never been current.
pub(crate) fn release_for_commands<'a>(
    state: &State,
    application: &'a Application,
    number: VersionNumber,
) -> Result<&'a Version, Rejection> {
    // A command would fill a newly kept path before the files of the running instances are carried over.
    let kept_paths = application.current_version().map(|current| &current.spec.keep);
    let is_new = |path: &KeptPath| kept_paths.is_some_and(|kept_paths| !path.is_in(kept_paths));
    let problem = match application.versions.get(&number) {
        None => "does not exist",
        Some(version) if application.current == Some(number) => return Ok(version),
        Some(version) if !version.is_untried => "has been replaced",
        Some(version) if version.package.is_none() => "was not built",
        Some(version) if version.spec.keep.iter().any(is_new) => "keeps new paths",
        Some(version) => return Ok(version),
    };

    Err(RejectionCode::VersionState.with(format!(
        "no command can run in release {number}, which {problem}: `pm release list {}` shows the others",
        state.application_argument(application.id)
    )))
}

/// An instance and a node for the client of a service, even if the current version no longer uses that service.
///
/// # Errors
/// If there is no release, or no node that could run it.
pub fn one_off_client(
    state: &State,
    application: ApplicationId,
    purpose: ClientPurpose,
    id: InstanceId,
    tried: &[NodeId],
) -> Result<(NodeId, AssignedInstance), Rejection> {
    let application = state.find_application(application)?;
    let is_user = matches!(purpose, ClientPurpose::User | ClientPurpose::UserWithoutName);

    let mut version = without_image(with_client_services(state, application, runnable_version(application)?, purpose));
    if let Some(credentials) = &mut version.credentials {
        credentials::add_current_addresses(state, application.id, credentials);
        if !is_user {
            credentials.values_mut().for_each(connect_directly);
        }
    }
    servers::add_client_programs(state, application, &mut version);

    match purpose {
        ClientPurpose::User | ClientPurpose::UserWithoutName | ClientPurpose::Files => {}
        ClientPurpose::Database => {
            version.pin_to_data_node(None);
            version.spec.services.retain(|service| !service.is_directory());
            version.spec.keep.clear();
        }
        ClientPurpose::FilesOn(node) => version.pin_to_data_node(Some(assignment::key_of(state, Some(node)))),
    }

    // The shell of a database can run any program. The leader's tasks need the pacemakers and new servers, so they
    // stay in the machine's network. They get neither the package nor the variables, which could replace `tar`.
    let mut confinement = confinement::confinement(state, application, &version);
    let is_stripped = !is_user && confinement != Confinement::NONE && application.serves.is_none();
    if !is_user {
        confinement = Confinement::NONE;
    }
    if is_stripped {
        version.package = Some(PackageReference::empty());
    }

    let release = ReleaseRef { application, version: &version, confinement };
    let (node, mut assigned) = one_off_of(state, release, None, id, tried)?;
    assigned.runtime.leave_out_compilers(&assigned.startup);
    if is_stripped {
        assigned.env.clear();
        assigned.secrets.clear();
    }
    Ok((node, assigned))
}

/// An instance and a node for reading one database. The shell of a database can run any program, so the instance has
/// no other service, and none of the application's code, files and variables. The caller must replace the login.
///
/// # Errors
/// If there is no release, or no node that could run it.
pub fn one_off_reader(
    state: &State,
    application: ApplicationId,
    service: &ServiceName,
    id: InstanceId,
) -> Result<(NodeId, AssignedInstance), Rejection> {
    let application = state.find_application(application)?;
    let version = with_client_services(state, application, runnable_version(application)?, ClientPurpose::User);

    let mut version = without_image(version);
    version.pin_to_data_node(None);
    version.spec.services.retain(|spec| spec.name == *service);
    version.spec.keep.clear();
    if let Some(credentials) = &mut version.credentials {
        credentials.retain(|name, _| name.as_str() == service.as_str());
        credentials::add_current_addresses(state, application.id, credentials);
    }
    servers::add_client_programs(state, application, &mut version);
    let confinement = confinement::confinement(state, application, &version);
    version.package = Some(PackageReference::empty());

    let release = ReleaseRef { application, version: &version, confinement };
    let (node, mut assigned) = one_off_of(state, release, None, id, &[])?;
    assigned.startup.clear();
    assigned.runtime.leave_out_compilers(&assigned.startup);
    assigned.directory = None;
    assigned.env.clear();
    assigned.secrets.clear();
    assigned.cron_key = None;
    Ok((node, assigned))
}

/// An instance and a node for searching the package of a release. It has no services, files and variables.
///
/// # Errors
/// If the release is gone or runs an image, or no node could run it.
pub fn one_off_for_search(
    state: &State,
    target: VersionTarget,
    id: InstanceId,
) -> Result<(NodeId, AssignedInstance), Rejection> {
    let application = state.find_application(target.application)?;
    let mut version = find_release(application, target.version)?.clone();
    if version.spec.images().next().is_some() {
        return Err(RejectionCode::VersionState.with("the code of an image cannot be searched"));
    }

    version.spec.services.clear();
    version.spec.keep.clear();
    version.credentials = Some(BTreeMap::new());
    let confinement = confinement::confinement(state, application, &version);

    let release = ReleaseRef { application, version: &without_image(version), confinement };
    let (node, mut assigned) = one_off_of(state, release, None, id, &[])?;
    assigned.startup.clear();
    assigned.env.clear();
    assigned.secrets.clear();
    assigned.cron_key = None;
    Ok((node, assigned))
}

/// An instance of a managed PostgreSQL for work on its copies. Unless it works on their files, it has neither the
/// server's data nor its password.
///
/// # Errors
/// If the node cannot run it.
pub fn one_off_for_copies(
    state: &State,
    host: CopyHost,
    access: CopyAccess,
    id: InstanceId,
) -> Result<(NodeId, AssignedInstance), Rejection> {
    let application = state.find_application(host.server)?;
    let purpose = ClientPurpose::FilesOn(host.node);
    let mut version = with_client_services(state, application, runnable_version(application)?, purpose);
    version.pin_to_data_node(Some(assignment::key_of(state, Some(host.node))));

    // A client can run any program, so it is confined like the application that the server belongs to.
    let confinement = match (access, &application.serves) {
        (CopyAccess::Sockets, Some(served)) => {
            let owner = state.find_application(served.application)?;
            confinement::confinement(state, owner, runnable_version(owner)?)
        }
        _ => Confinement::NONE,
    };

    let release = ReleaseRef { application, version: &version, confinement };
    let (node, mut assigned) = one_off_of(state, release, None, id, &[])?;
    assigned.copies = Some(access);
    if !matches!(access, CopyAccess::Files { .. }) {
        assigned.directories.clear();
        assigned.services.clear();
        assigned.env.clear();
        assigned.secrets.clear();
    }
    Ok((node, assigned))
}

/// The version with the credentials of the services that a client may be asked for. By name, that is any service
/// whose data is kept, including services that only earlier versions use.
fn with_client_services(
    state: &State,
    application: &Application,
    version: &Version,
    purpose: ClientPurpose,
) -> Version {
    let mut version = version.clone();
    let mut credentials = services::service_credentials(&version);
    let mut services = version.spec.services.clone();
    let nameable_services =
        if purpose == ClientPurpose::UserWithoutName { &[] } else { application.services.as_slice() };

    for service in nameable_services {
        let is_left_out = services.iter().all(|listed| listed.name != service.name);
        if is_left_out && let Some(service_credentials) = all_credentials(state, application.id, service).pop() {
            credentials.insert(service.name.to_string(), service_credentials);
            services.push(ServiceSpec { env: BTreeMap::new(), ..service.clone() });
        }
    }

    version.credentials = Some(credentials);
    version.spec.services = services;
    version.pin_to_data_node(Some(assignment::key_of(state, application.data_node)));
    version
}

fn one_off_of(
    state: &State,
    ReleaseRef { application, version, confinement }: ReleaseRef<'_>,
    instance_type: Option<&InstanceTypeName>,
    id: InstanceId,
    tried: &[NodeId],
) -> Result<(NodeId, AssignedInstance), Rejection> {
    let name = &application.name;
    let spec = match instance_type {
        None => version.spec.instance_types.first(),
        Some(wanted) => version.instance_type(wanted),
    };
    let Some(spec) = spec else {
        let types: Vec<&str> = version.quantities.keys().map(InstanceTypeName::as_str).collect();
        return Err(RejectionCode::InstanceTypeNotFound
            .with(format!("`{name}` has no such instance type; it has {}", types.join(", "))));
    };

    let candidates = state.node_records().values().filter(|node| {
        let can_confine = !node.lacks_isolation || confinement == Confinement::NONE;
        !tried.contains(&node.node.id) && node.takes_commands() && can_confine && suits(&node.node.description, spec)
    });
    let has_version = |node: NodeId| state.instances_of(version).any(|instance| instance.node == node);
    let node = candidates.min_by_key(|node| {
        let id = node.node.id;
        (node.is_draining, !has_version(id), node.instances.len(), id)
    });

    let assigned = node.and_then(|node| {
        let placed = PlacedInstance { id, goal: InstanceGoal::Running, node: node.node.id, confinement };
        command_instance(state, TypeRef { application, version, spec }, placed)
    });

    let Some((node, assigned)) = node.zip(assigned) else {
        if confinement != Confinement::NONE {
            check_isolation(state, spec)?;
        }
        return Err(RejectionCode::NotOffered
            .with(format!("no node can run `{}` of `{name}` now: `pm why {name}` explains why", spec.name)));
    };
    Ok((node.node.id, assigned))
}

/// A copy of a running instance under another number, for a command next to it.
///
/// # Errors
/// If the application has no running instance with this number.
pub fn one_off_next_to(
    state: &State,
    application: ApplicationId,
    target: InstanceId,
    id: InstanceId,
) -> Result<(NodeId, AssignedInstance), Rejection> {
    let application = state.find_application(application)?;

    let copy_of_target = || {
        let instance = state.instances().get(&target)?;
        if instance.application != application.id || instance.seen.state != InstanceState::Running {
            return None;
        }

        let version = application.versions.get(&instance.version)?;
        let spec = version.instance_type(&instance.instance_type)?;
        let confinement = confinement::confinement_of(application, instance);
        let placed = PlacedInstance { id, goal: InstanceGoal::Running, node: instance.node, confinement };
        let assigned = assignment::instance_of(state, application, version, spec, placed)?;
        Some((instance.node, assigned))
    };

    copy_of_target().ok_or_else(|| {
        let name = &application.name;
        RejectionCode::VersionState
            .with(format!("`{name}` has no running instance {target}: `pm status {name}` lists them"))
    })
}

/// The version for the client of a service, which needs the programs and the network of the node, and no image.
fn without_image(mut version: Version) -> Version {
    let has_images = version.spec.images().next().is_some();
    for spec in &mut version.spec.instance_types {
        spec.sandbox.port = None;
        spec.sandbox.has_own_network = false;
        if has_images {
            spec.runtime.program = Program::Environment;
            spec.startup.clear();
        }
    }

    if has_images {
        version.package = Some(PackageReference::empty());
    }
    version
}

fn runnable_version(application: &Application) -> Result<&Version, Rejection> {
    application.current_version().ok_or_else(|| {
        let reason = format!(
            "application `{}` has no current release, so no command can run in it: deploy a release",
            application.name
        );
        RejectionCode::VersionState.with(reason)
    })
}

/// Removes the mark that gives a process its own network, in which the new server of a lost database is unreachable.
fn connect_directly(credentials: &mut Hidden<serde_json::Value>) {
    if let Some(mut fields) = credentials.reveal().as_object().cloned() {
        fields.remove(CREDENTIAL);
        *credentials = Hidden::new(fields.into());
    }
}
