//! Managed servers, each for one service of one application.
//!
//! Such a server is also an application, such as `db.shop` for the service `db` of `shop`. So it is placed, monitored,
//! explained and logged like any other, and the rest of the state need not know about it. Its programs come from its
//! node, a toolchain (`toolchains::servers`) or an image (`pacemaker_views::managed_servers::images`). Its data binds
//! it to its node. It only changes together with its service.

pub mod settings;
pub(crate) mod sleep;

use std::collections::BTreeSet;

use common::application::image::{Capability, ImageSpec, VOLUMES};
use common::application::{
    HttpsSpec, InstanceTypeSpec, Limits, PlacementSpec, PrepareSpec, Program, RuntimeSpec, SandboxSpec, ServiceSpec,
    StopSpec, TimeoutsSpec, VersionSpec,
};
use common::assignment::PackageReference;
use common::id::{
    ApplicationId, ApplicationName, InstanceTypeName, NameError, PluginName, ServiceName, WorkspaceId, WorkspaceStub,
};
use common::job::{JobKind, StepName};
use common::manifest::runtime::LATEST;
use common::manifest::service::{FILESYSTEM, Server, server};
use common::settings::VariableName;
use common::time::Span;
use common::toolchain::ToolSpec;
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_instances;
use crate::applications::files::bind_to_files;
use crate::jobs::lifecycle::begin_job;
use crate::jobs::sequences::steps_of_deployment;
use crate::limits::APPLICATIONS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::service_kinds;
use crate::lookups::suitable_nodes::check_offered;
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::ServiceReference;
use crate::records::settings::{Sealed, Value};
use crate::releases::add::add_version;
use crate::releases::deploy::Deploy;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// The only instance type of a server.
const INSTANCE_TYPE: &str = "server";
/// The directory with a server's data.
const DATA_DIRECTORY: &str = "data";
/// The variable with the password of the account that creates other accounts.
const PASSWORD_VARIABLE: &str = "SERVER_PASSWORD";
/// How long a server may take until it listens. After a power cut, it reads its log again, and must not be stopped
/// meanwhile.
const START_TIMEOUT: Span = Span::seconds(3_600);
/// How long a server may take to stop.
const STOP_GRACE_PERIOD: Span = Span::seconds(60);
/// The number of names to try. Nobody has more applications whose names differ only in a number.
const NAMES_MAX: u32 = 100;

/// Creates a managed server for a service that needs one.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MakeServer {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The plugin that provides it.
    pub plugin: PluginName,
    /// The password of the account that creates other accounts.
    pub password: Sealed,
    /// The server's image, if it has one. The image is in the log, so that every pacemaker derives the same release.
    pub image: Option<Box<ImageSpec>>,
    /// The server's toolchain, if it does not run the node's program.
    pub tool: Option<Box<ToolSpec>>,
}

impl LogCommand for MakeServer {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Repeating the command changes nothing, unless the server could not be started.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        // A leader could write this into the log before the protocol version had such servers.
        if self.image.is_some() && self.tool.is_none() && !state.follows(ReplayRule::MongoDb) {
            return Err(RejectionCode::ProtocolNotActive.with("the cluster does not support servers in images yet"));
        }

        let owner = state.find_application(self.application)?;
        let existing = state.server_of(self.application, &self.service);
        if existing.is_some_and(|existing| existing.job.is_some() || existing.current.is_some()) {
            return Ok(Outcome::Done);
        }

        let Some(server) = server(self.plugin.as_str()) else {
            let reason = format!("the cluster cannot run a server for `{}`", self.plugin);
            return Err(RejectionCode::Invalid.with(reason));
        };
        if existing.is_none() && state.applications.len() >= APPLICATIONS_MAX {
            let reason = format!("the cluster has {APPLICATIONS_MAX} applications, which is the limit");
            return Err(RejectionCode::LimitExceeded.with(reason));
        }

        let name = match existing {
            Some(existing) => existing.name.clone(),
            None => name_for_server(state, owner, &self.service)?,
        };
        let invalid = |error: NameError| RejectionCode::Invalid.with(error.to_string());
        let mut spec = server_version_spec(server, name.clone()).map_err(invalid)?;
        if let Some(image) = &self.image {
            use_image(&mut spec, image).map_err(invalid)?;
        }
        if let Some(tool) = &self.tool {
            spec.set_tools(std::slice::from_ref(tool));
        }

        check_offered(state, &spec)?;
        check_instances(state, 1)?;

        let mut application = existing.cloned().unwrap_or_else(|| Application {
            serves: Some(ServiceReference { application: self.application, service: self.service.clone() }),
            is_air_gapped: owner.is_air_gapped,
            ..Application::new(&state.counters, owner.workspace, name)
        });
        if let Ok(name) = PASSWORD_VARIABLE.parse::<VariableName>() {
            let password = Value::Secret(self.password.clone());
            application.settings.all.insert(name, password);
        }
        application.server_major = self.tool.as_ref().and_then(|tool| tool.wanted.parse().ok());

        let id = application.id;
        let outcome = deploy_server(change, application, spec)?;
        if let Some(owner) = change.application(self.application) {
            owner.servers.insert(self.service.clone(), id);
        }
        Ok(outcome)
    }
}

/// Adds a release of a managed server, and begins its job.
pub(crate) fn deploy_server(
    change: &mut Transition<'_>,
    server: Application,
    spec: VersionSpec,
) -> Result<Outcome, Rejection> {
    let mut steps = steps_of_deployment(&spec, true, change.state.protocol);
    if server.is_rolling() {
        // The update starts the servers itself, one at a time.
        steps.retain(|step| [StepName::Services, StepName::Prepare].contains(step));
    }

    let no_package = PackageReference::empty();
    let deploy = Deploy {
        workspace: stub_of(change.state, server.workspace)?,
        spec: Box::new(spec),
        manifest: String::new(),
        source: no_package.digest.clone(),
        promote: true,
        cron_key: None,
        revision: None,
        origin: None,
        package: None,
        settings_of: None,
        secrets: std::collections::BTreeMap::new(),
        backs_up: false,
    };

    let (mut server, mut version) = deploy.draft(server, no_package, None, change);
    bind_to_files(change.state, &mut server, &mut version)?;
    let target = add_version(change, server, version, BTreeSet::new());
    Ok(begin_job(change, JobKind::Deploy, target, &steps))
}

/// The stub of an application's workspace. Refuses a workspace that does not exist.
pub fn stub_of(state: &State, workspace: WorkspaceId) -> Result<WorkspaceStub, Rejection> {
    state.workspaces.get(&workspace).map(|workspace| workspace.stub.clone()).ok_or_else(|| {
        let reason = "the workspace of the application does not exist";
        RejectionCode::WorkspaceNotFound.with(reason)
    })
}

/// A free name for the server of a service, such as `db.shop`, or `db-2.shop` if that name is taken.
fn name_for_server(state: &State, owner: &Application, service: &ServiceName) -> Result<ApplicationName, Rejection> {
    let label: String = service
        .as_str()
        .chars()
        .map(|character| if character.is_ascii_alphanumeric() { character } else { '-' })
        .take(32)
        .collect();
    let label = match label.trim_matches('-') {
        "" => DATA_DIRECTORY,
        label => label,
    };

    let plain_name = format!("{label}.{}", owner.name);
    let numbered_names = (2..NAMES_MAX).map(|number| format!("{label}-{number}.{}", owner.name));
    let free_name = std::iter::once(plain_name)
        .chain(numbered_names)
        .filter_map(|name| ApplicationName::parse(&name).ok())
        .find(|name| state.application_by_name(owner.workspace, name).is_none());

    free_name.ok_or_else(|| {
        let reason = format!("could not name the server of `{service}`: `{label}.{}` is taken or too long", owner.name);
        RejectionCode::Invalid.with(reason)
    })
}

/// The version of the application that represents a server.
fn server_version_spec(server: &Server, name: ApplicationName) -> Result<VersionSpec, NameError> {
    Ok(VersionSpec {
        skips_comparison: false,
        stops_previous_release: false,
        is_observed: false,
        standby: false,
        backs_up: false,
        recipe: None,
        application: name,
        home: None,
        logs: None,
        keep: Vec::new(),
        prepare: None,
        release: None,
        instance_types: vec![InstanceTypeSpec {
            name: InstanceTypeName::parse(INSTANCE_TYPE)?,
            quantity: 1,
            runtime: RuntimeSpec {
                plugin: PluginName::parse(server.runtime)?,
                version: LATEST.to_owned(),
                program: Program::Environment,
                tools: Vec::new(),
            },
            startup: Vec::new(),
            sandbox: SandboxSpec::default(),
            placement: PlacementSpec::default(),
            hostnames: Vec::new(),
            // No router sends requests to the server, but its heart still gives it a port.
            standalone: true,
            exclusive: true,
            leased: false,
            overlap: None,
            env: std::collections::BTreeMap::new(),
            health: None,
            stop: StopSpec { signal: server.stop, grace: STOP_GRACE_PERIOD },
            limits: Limits::default(),
            timeouts: TimeoutsSpec::default(),
            https: HttpsSpec::default(),
            start_timeout: START_TIMEOUT,
            standalone_wait: Span(0),
            scale: None,
            sleep: None,
            directory: None,
            static_files: None,
            public_files: Vec::new(),
            crons: Vec::new(),
            rules: common::rules::RulesSpec::default(),
        }],
        services: vec![ServiceSpec::new(ServiceName::parse(DATA_DIRECTORY)?, PluginName::parse(FILESYSTEM)?)],
    })
}

/// The managed server of a service for a change, if it runs from an image.
pub(crate) fn image_server_mut<'a>(
    change: &'a mut Transition<'_>,
    id: ApplicationId,
    service: &ServiceName,
) -> Option<&'a mut Application> {
    let server = service_kinds::image_server(change.state, id, service)?.id;
    change.application(server)
}

/// Changes the version of a server so that it runs an image. The version's build pulls the image.
fn use_image(spec: &mut VersionSpec, image: &ImageSpec) -> Result<(), NameError> {
    spec.prepare = Some(PrepareSpec::default());
    for instance_type in &mut spec.instance_types {
        instance_type.runtime.version = Capability::Images.version().to_owned();
        instance_type.runtime.program = Program::Image(Box::new(image.clone()));
    }
    for directory in &mut spec.services {
        directory.name = ServiceName::parse(VOLUMES)?;
    }
    Ok(())
}
