//! Managed servers, each for one service of one application.
//!
//! Such a server is also an application, such as `db.shop` for the service `db` of `shop`. So it is placed, monitored,
//! explained and logged like any other, and the rest of the state need not know about it. Its programs come from
//! its node, a toolchain (`toolchains::servers`) or an image (`image_servers`). Its data binds it to its node. It only
//! changes together with its service.

use std::collections::BTreeSet;
use std::net::IpAddr;

use common::application::image::ImageSpec;
use common::application::{
    HttpsSpec, InstanceTypeSpec, Limits, PlacementSpec, Program, RuntimeSpec, SandboxSpec, ServiceSpec, StopSpec,
    TimeoutsSpec, VersionSpec,
};
use common::assignment::PackageReference;
use common::id::{
    ApplicationId, ApplicationName, InstanceTypeName, NameError, PluginName, ServiceName, WorkspaceId, WorkspaceStub,
};
use common::instance::InstanceState;
use common::job::{JobKind, StepName};
use common::manifest::runtime::LATEST;
use common::manifest::service::{ATTACHED, FILESYSTEM, Server, runs_in_image, server, serverless};
use common::protocol::Feature;
use common::settings::VariableName;
use common::time::Span;
use common::toolchain::{Tool, ToolSpec};
use serde::{Deserialize, Serialize};

use super::image_servers::use_image;
use crate::applications::check_busy;
use crate::applications::delete::DeleteApplication;
use crate::applications::deploy::Deploy;
use crate::jobs::abort::AbortJob;
use crate::jobs::steps_of_deployment;
use crate::limits::APPLICATIONS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::check_offered;
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::{Offer, ServiceReference};
use crate::records::settings::{Sealed, Value};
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

/// The source of a service.
#[derive(Clone, Debug, PartialEq)]
pub enum Source {
    /// It needs no server.
    Serverless,
    /// A server that an administrator offers.
    Offered(Offer),
    /// A managed server.
    Own(&'static Server),
    /// Another application's service.
    Borrowed(ServiceReference),
    /// A server whose offer was withdrawn.
    Gone,
}

/// The state of a managed server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerState {
    /// It does not exist.
    Absent,
    /// It accepts connections.
    Running {
        /// The address of its node.
        address: IpAddr,
        /// Its port.
        port: u16,
    },
    /// The server is not running, or not yet. The string is the reason.
    Waiting(String),
    /// It could not be started, and will not be retried. The text says why.
    Failed(String),
}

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

/// Deletes a managed server with its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveServer {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
}

impl LogCommand for MakeServer {
    fn needs(&self) -> Option<Feature> {
        Some(match (&self.tool, &self.image) {
            (Some(_), _) => Feature::Toolchains,
            (None, Some(_)) => Feature::MongoDb,
            (None, None) => Feature::Services,
        })
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Repeating the command changes nothing, unless the server could not be started.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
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
            None => state.name_for_server(owner, &self.service)?,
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
        state.check_instances(1)?;

        let mut application = existing.cloned().unwrap_or_else(|| Application {
            serves: Some(ServiceReference { application: self.application, service: self.service.clone() }),
            ..Application::new(&state.counters, owner.workspace, name)
        });
        if let Ok(name) = PASSWORD_VARIABLE.parse::<VariableName>() {
            let password = Value::Secret(self.password.clone());
            application.settings.all.insert(name, password);
        }
        application.server_major = self.tool.as_ref().and_then(|tool| tool.wanted.parse().ok());

        let id = application.id;
        let outcome = change.deploy_server(application, spec)?;
        if let Some(owner) = change.application(self.application) {
            owner.servers.insert(self.service.clone(), id);
        }
        Ok(outcome)
    }
}

impl Transition<'_> {
    /// Adds a release of a managed server, and begins its job.
    pub(crate) fn deploy_server(&mut self, server: Application, spec: VersionSpec) -> Result<Outcome, Rejection> {
        let mut steps = steps_of_deployment(&spec, true, self.state.protocol);
        if server.is_rolling() {
            // The update starts the servers itself, one at a time.
            steps.retain(|step| [StepName::Services, StepName::Prepare].contains(step));
        }

        let no_package = PackageReference::empty();
        let deploy = Deploy {
            workspace: self.state.stub_of(server.workspace)?,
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

        let (mut server, mut version) = deploy.draft(server, no_package, None, self);
        self.state.bind_to_files(&mut server, &mut version)?;
        let target = self.add_version(server, version, BTreeSet::new());
        Ok(self.begin_job(JobKind::Deploy, target, &steps))
    }
}

impl LogCommand for RemoveServer {
    const NEEDS: Option<Feature> = Some(Feature::Services);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Some(server) = change.state.server_of(self.application, &self.service) else {
            return Ok(Outcome::Done);
        };
        let id = server.id;

        if let Some(running) = server.job.and_then(|job| change.state.job(job)) {
            if running.kind == JobKind::Delete {
                return Ok(Outcome::Done);
            }
            let abort = AbortJob { job: running.id };
            abort.apply(change)?;
        }

        check_busy(change.state.find_application(id)?)?;
        DeleteApplication { application: id }.begin(change, None)
    }
}

impl State {
    /// The source of a service. A service with a managed server keeps it, whatever is offered later.
    pub fn source_of(&self, application: ApplicationId, service: &ServiceSpec) -> Source {
        let plugin = &service.plugin;
        if serverless().any(|name| name == plugin.as_str()) {
            return Source::Serverless;
        }
        if plugin.as_str() == ATTACHED {
            let origin = self.applications.get(&application).and_then(|borrower| borrower.borrowed.get(&service.name));
            return origin.cloned().map_or(Source::Gone, Source::Borrowed);
        }

        let managed = server(plugin.as_str());
        let has_server = self.server_of(application, &service.name).is_some();
        let offer = self.offers.get(plugin).filter(|offer| self.may_have(application, &service.name, offer));
        match (managed, offer) {
            (Some(managed), None) => Source::Own(managed),
            (Some(managed), Some(_)) if has_server => Source::Own(managed),
            (_, Some(offer)) => Source::Offered(offer.clone()),
            (None, None) => Source::Gone,
        }
    }

    /// The kind of a service, whatever its source: every Redis is a `paasmaker.service.redis`.
    pub fn kind_of(&self, application: ApplicationId, service: &ServiceSpec) -> Option<PluginName> {
        match self.source_of(application, service) {
            Source::Serverless => Some(service.plugin.clone()),
            Source::Own(kind) => PluginName::parse(kind.shared).ok(),
            Source::Offered(offer) => Some(offer.plugin),
            Source::Borrowed(origin) => {
                let owner = self.applications.get(&origin.application)?;
                let service = owner.services.iter().find(|owned| owned.name == origin.service)?;
                // An attached service cannot be attached again from there.
                if service.plugin.as_str() == ATTACHED { None } else { self.kind_of(owner.id, service) }
            }
            Source::Gone => None,
        }
    }

    /// The state of a service's managed server.
    pub fn server_state(&self, application: ApplicationId, service: &ServiceName) -> ServerState {
        let Some(server) = self.server_of(application, service) else {
            return ServerState::Absent;
        };
        if let Some(reason) = self.unusable_reason(application, service) {
            return ServerState::Waiting(format!("its data is missing: {reason}"));
        }

        let name = &server.name;
        let mut failure = None;
        for instance in server.versions.values().flat_map(|version| self.instances_of(version)) {
            let is_on_data_node = Some(instance.node) == server.data_node;
            let is_up = match &server.replication {
                None => instance.seen.state == InstanceState::Running && (instance.assigned || is_on_data_node),
                // The leader itself watches a server with a standby, so a silent agent means nothing.
                Some(_) => {
                    is_on_data_node && matches!(instance.seen.state, InstanceState::Running | InstanceState::Lost)
                }
            };
            if is_up
                && let Some(summary) = self.node_summary(instance.node)
                && let Some(port) = instance.seen.port
            {
                return ServerState::Running { address: summary.address, port };
            }
            failure = failure.or(instance.seen.failure.as_ref());
        }

        if server.job.is_none() && server.current.is_none() {
            let jobs = self.jobs(Some(server.id), None, 1);
            let failure = jobs.first().and_then(|job| job.failure.as_ref());
            let reason = failure.map_or("the reason is unknown", |failure| &failure.message);
            return ServerState::Failed(format!(
                "its server could not be started: {reason} (`pm logs {name}` has its output)"
            ));
        }

        let download = self.running_job(server).filter(|record| record.step() == Some(StepName::Prepare));
        ServerState::Waiting(match failure {
            Some(failure) => {
                format!("its server is not running: {} (`pm logs {name}` has its output)", failure.message)
            }
            None if let Some(job) = download.map(|record| record.job.id) => format!(
                "the programs of its server `{name}` are being downloaded, which can take minutes: \
                 `pm job follow {job}` shows the progress"
            ),
            None => format!("its server `{name}` is starting"),
        })
    }

    /// True if some node has the programs of a server, or can fetch them.
    pub(crate) fn can_run(&self, server: &Server) -> bool {
        if Tool::of_runtime(server.runtime).is_some() && self.has_toolchains() {
            return true;
        }

        let is_supported = !runs_in_image(server.shared) || self.supports(Feature::MongoDb);
        is_supported
            && self.nodes.values().any(|node| {
                let runtimes = &node.node.description.runtimes;
                node.takes_instances() && runtimes.keys().any(|name| name.as_str() == server.runtime)
            })
    }

    /// The managed server of a service, if it has one.
    pub(crate) fn server_of(&self, application: ApplicationId, service: &ServiceName) -> Option<&Application> {
        let owner = self.applications.get(&application)?;
        self.applications.get(owner.servers.get(service)?)
    }

    pub(crate) fn stub_of(&self, workspace: WorkspaceId) -> Result<WorkspaceStub, Rejection> {
        self.workspaces.get(&workspace).map(|workspace| workspace.stub.clone()).ok_or_else(|| {
            let reason = "the workspace of the application does not exist";
            RejectionCode::WorkspaceNotFound.with(reason)
        })
    }

    /// A free name for the server of a service, such as `db.shop`, or `db-2.shop` if that name is taken.
    fn name_for_server(&self, owner: &Application, service: &ServiceName) -> Result<ApplicationName, Rejection> {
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
            .find(|name| self.application_by_name(owner.workspace, name).is_none());

        free_name.ok_or_else(|| {
            let reason =
                format!("could not name the server of `{service}`: `{label}.{}` is taken or too long", owner.name);
            RejectionCode::Invalid.with(reason)
        })
    }
}

impl Application {
    /// Refuses to change a managed server separately from its service.
    pub(crate) fn check_not_managed(&self) -> Result<(), Rejection> {
        let Some(serves) = &self.serves else {
            return Ok(());
        };
        Err(RejectionCode::Invalid.with(format!(
            "`{}` is the managed server of the service `{}`, and can only change together with it: \
             `pm service list` shows its application",
            self.name, serves.service
        )))
    }
}

/// The version of the application that represents a server.
fn server_version_spec(server: &Server, name: ApplicationName) -> Result<VersionSpec, NameError> {
    Ok(VersionSpec {
        skips_comparison: false,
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
            crons: Vec::new(),
            rules: common::rules::RulesSpec::default(),
        }],
        services: vec![ServiceSpec::new(ServiceName::parse(DATA_DIRECTORY)?, PluginName::parse(FILESYSTEM)?)],
    })
}
