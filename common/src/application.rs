//! The parts of an application's version, as its checked manifest describes them.
//!
//! [`manifest::parse`](crate::manifest::parse) creates a [`VersionSpec`] from text. Everything here has passed the
//! checks and includes the defaults, so the core never has to handle missing values.

mod cron;
mod demand;
pub mod image;
mod image_path;
pub mod keep;
pub mod overlap;
pub mod public_files;
pub mod written;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::application::image::ImageSpec;
use crate::application::keep::KeptPath;
use crate::id::{ApplicationName, HostPattern, InstanceTypeName, PluginName, ServiceName};
use crate::recipe::RecipeVersion;
use crate::rules::{RulesSpec, is_default};
use crate::secret::Hidden;
use crate::time::Span;
use crate::toolchain::ToolSpec;

pub use cron::{CronKey, CronMethod, CronSpec, MissedPolicy, Overlap};

pub use demand::{SLEEP_MIN, ScaleSpec, renewal};

/// The default directory in which processes see the package.
pub const HOME: &str = "/app";

/// A version of an application as its manifest describes it, with defaults filled in.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VersionSpec {
    /// The name of the application.
    pub application: ApplicationName,
    /// The directory in which processes see the package; [`HOME`] by default.
    pub home: Option<String>,
    /// The paths of the package that persist across versions. None is below another.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keep: Vec<KeptPath>,
    /// The limits for the application's logs, if the manifest sets them.
    pub logs: Option<LogRetention>,
    /// How to build the package from the source. Without this, the source is the package.
    #[serde(default)]
    #[serialize_always]
    pub prepare: Option<PrepareSpec>,
    /// Commands that run before a release becomes current, such as migrations.
    pub release: Option<ReleaseSpec>,
    /// The instance types, in the order of the manifest. Their names are unique.
    pub instance_types: Vec<InstanceTypeSpec>,
    /// The services, in the order of the manifest. Their names are unique.
    #[serde(default)]
    pub services: Vec<ServiceSpec>,
    /// True if the release's pages and its error rate are not compared with those of the release before it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_comparison: bool,
    /// True for `keep_warm: false`: the previous release stops even if it is a static or PHP site.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stops_previous_release: bool,
    /// True if its deployment ends with a visit of the first page, and a first start is corrected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_observed: bool,
    /// True if a deployment of other code backs up the data first, and returns to it if it fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backs_up: bool,
    /// True if another node keeps a copy of its directories.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
    /// The recipe that it was installed from.
    pub recipe: Option<RecipeVersion>,
}

impl VersionSpec {
    /// Adds the services that commands have added, unless the manifest has one of the same name.
    pub fn add_services(&mut self, added: &[ServiceSpec]) {
        for service in added {
            if self.services.iter().all(|existing| existing.name != service.name) {
                self.services.push(service.clone());
            }
        }
    }
}

/// The commands that build a package from the source, run on a builder node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PrepareSpec {
    /// The runtime whose environment the commands use.
    #[serde(default)]
    pub runtime: Option<RuntimeSpec>,
    /// The scripts to run, in order, in the unpacked source.
    pub scripts: Vec<ShellScript>,
    /// The Debian packages to install before. A name that ends with `?` is skipped if there is no such package.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apt: Vec<String>,
    /// True if the build begins with an empty cache.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_clean: bool,
    /// The variables for the commands: the application's `env`.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
}

/// True for the name of a Debian package. `apt-get` would interpret other strings as options, files or removals.
pub fn is_debian_package(name: &str) -> bool {
    (2..=128).contains(&name.len())
        && !name.starts_with(['-', '+', '.'])
        && !name.ends_with('-')
        && name.chars().all(|character| matches!(character, 'a'..='z' | '0'..='9' | '-' | '+' | '.'))
}

/// Commands that run once for each release, in the application's package.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReleaseSpec {
    /// The script with the commands.
    pub script: ShellScript,
    /// The type whose runtime and variables the commands use. Without commands, its own program runs once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance_type: Option<InstanceTypeName>,
    /// How long all commands together may take.
    pub timeout: Span,
    /// The variables for the commands: the application's `env`.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
}

/// One `commands` list: the lines of one bash script that stops at the first failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShellScript {
    /// The lines, as written.
    pub commands: Vec<String>,
}

impl ShellScript {
    /// A script of one command.
    pub fn single(command: impl Into<String>) -> Self {
        Self { commands: vec![command.into()] }
    }
}

/// A runtime plugin, the version asked for, and its parameters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RuntimeSpec {
    /// For example `paasmaker.runtime.shell`.
    pub plugin: PluginName,
    /// The version, always as text: `1` in the manifest is `"1"` here.
    pub version: String,
    /// What to run.
    pub program: Program,
    /// The tools that come from toolchains, instead of from the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tools: Vec<ToolSpec>,
}

/// What a runtime runs, as its parameters say.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Program {
    /// Nothing: the runtime only provides an environment (`prepare.runtime`).
    Environment,
    /// A command, split into words that still contain `%(port)d`, and executed without a shell.
    Command {
        /// The command as written in the manifest.
        launch_command: String,
    },
    /// Files served by `pm` itself.
    Static {
        /// The directory to serve, relative to the instance's directory and always inside it.
        document_root: String,
    },
    /// A container image.
    Image(Box<ImageSpec>),
    /// A plugin that this release does not support. No node offers it, so the core refuses the version and lists the
    /// available ones. Its parameters are not kept.
    Unsupported,
}

/// A set of identical processes of a version, such as a web server or a worker.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceTypeSpec {
    /// The name, unique within the version.
    pub name: InstanceTypeName,
    /// How many instances the manifest asks for.
    pub quantity: u32,
    /// How the number of instances follows the load.
    pub scale: Option<ScaleSpec>,
    /// The time without requests after which an instance stops until the next one.
    pub sleep: Option<Span>,
    /// The directory of the package in which its program, crons and one-off commands start.
    pub directory: Option<String>,
    /// Set for a type that serves the `static` files of another, instead of running its program.
    pub static_files: Option<StaticFiles>,
    /// The URL paths of files that are served although they have secrets or data, and of kept pages that may run
    /// scripts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub public_files: Vec<String>,
    /// How to run an instance.
    pub runtime: RuntimeSpec,
    /// Scripts that run in the instance's directory before each start that the cluster orders, but not when the
    /// instance restarts in place after a crash.
    #[serde(default)]
    pub startup: Vec<ShellScript>,
    /// Which nodes may run the instances.
    #[serde(default)]
    pub placement: PlacementSpec,
    /// The type's network and its system packages.
    #[serde(default, skip_serializing_if = "SandboxSpec::is_usual")]
    pub sandbox: SandboxSpec,
    /// The hostnames whose requests go to the current version.
    #[serde(default)]
    pub hostnames: Vec<HostPattern>,
    /// True if the processes have no port and receive no requests.
    #[serde(default)]
    pub standalone: bool,
    /// True if only the current version may run: old instances stop before new ones start.
    #[serde(default)]
    pub exclusive: bool,
    /// True if the manifest says `exclusive: true`. A type with a directory service is exclusive too, but needs no
    /// lease, because no other node has its files.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leased: bool,
    /// Set if kept paths do not make it exclusive.
    pub overlap: Option<overlap::Overlap>,
    /// `application.env`, overridden by the type's own `env`.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// The health probes. Without them, an instance is healthy when it listens on its port.
    #[serde(default)]
    #[serialize_always]
    pub health: Option<HealthSpec>,
    /// How to stop an instance.
    #[serde(default)]
    pub stop: StopSpec,
    /// The resources that an instance may use.
    #[serde(default, skip_serializing_if = "Limits::is_empty")]
    pub limits: Limits,
    /// How long routers wait for an instance.
    #[serde(default, skip_serializing_if = "TimeoutsSpec::is_usual")]
    pub timeouts: TimeoutsSpec,
    /// How routers make browsers use HTTPS.
    #[serde(default, skip_serializing_if = "HttpsSpec::is_usual")]
    pub https: HttpsSpec,
    /// The rules that routers apply to its requests.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rules: RulesSpec,
    /// How long the program may take until it listens on its port (`start_timeout`).
    pub start_timeout: Span,
    /// How long a standalone process must run until it is considered started (`standalone_wait`).
    pub standalone_wait: Span,
    /// The crons, in the order of the manifest. Their names are unique.
    #[serde(default)]
    pub crons: Vec<CronSpec>,
}

impl InstanceTypeSpec {
    /// True if it has hostnames.
    pub const fn is_public(&self) -> bool {
        !self.standalone && !self.sandbox.is_private && self.static_files.is_none()
    }
}

/// The files that are served next to an instance type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StaticFiles {
    /// The type whose hostnames have them.
    #[serde(rename = "of")]
    pub owner_type: InstanceTypeName,
    /// The directory for each beginning of a URL's path, which does not end with a slash.
    pub directories: BTreeMap<String, String>,
}

/// The ways in which the sandboxes of a type differ from ordinary ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SandboxSpec {
    /// The port on which the program listens in its own network.
    pub port: Option<u16>,
    /// True if it has no public address.
    pub is_private: bool,
    /// More names by which other types reach it.
    pub aliases: Vec<String>,
    /// The types that must be ready before it starts.
    pub after: Vec<InstanceTypeName>,
    /// True if the package has a layer with Debian packages.
    pub has_apt: bool,
    /// True if it has own networks even without an image or a port.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_own_network: bool,
    /// The other applications of the workspace that reach it by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow_from: Vec<ApplicationName>,
}

impl SandboxSpec {
    /// True if nothing is set. The field is then omitted.
    pub fn is_usual(&self) -> bool {
        *self == Self::default()
    }
}

/// Constraints of the default placement plugin.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlacementSpec {
    /// Tags that a node must have, with the same values.
    #[serde(default)]
    pub tags: BTreeMap<String, Value>,
    /// The zone that instances must run in.
    #[serde(default)]
    pub zone: Option<String>,
    /// The key of the node that instances must run on, because it has the application's files. Not part of the
    /// manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// True to spread instances over zones first, and then over nodes.
    #[serde(default)]
    pub spread_zones: bool,
    /// True if the node must be able to run air-gapped applications. Not part of the manifest.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_air_gap: bool,
}

/// When an instance is healthy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HealthSpec {
    /// The path to request, with a leading slash. A healthy instance responds with a status below 400.
    pub path: String,
    /// Time between probes.
    pub interval: Span,
    /// How long a response may take.
    pub timeout: Span,
    /// How many probes must fail in a row before the instance gets no more requests.
    pub unhealthy_after: u32,
    /// How many probes must fail in a row before the instance is restarted; 0 for never.
    pub restart_after: u32,
}

/// How to stop a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StopSpec {
    /// The number of the signal that asks it to exit.
    pub signal: StopSignal,
    /// How long to wait before SIGKILL.
    pub grace: Span,
}

impl Default for StopSpec {
    fn default() -> Self {
        Self { signal: StopSignal::Term, grace: crate::grace::SHORT_GRACE }
    }
}

/// How long a router waits for an instance. The router's own limits apply to missing values.
#[serde_with::skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TimeoutsSpec {
    /// The time from the end of a request to the head of its response.
    pub answer: Option<Span>,
    /// The time between two parts of a response, or of the data on an upgraded connection.
    pub idle: Option<Span>,
}

impl TimeoutsSpec {
    /// True if nothing is set. The field is then omitted.
    pub fn is_usual(&self) -> bool {
        *self == Self::default()
    }
}

/// How routers make browsers use HTTPS, for hostnames with a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HttpsSpec {
    /// True to redirect HTTP requests to HTTPS with any certificate. False also stands for a key that is not set.
    #[serde(default)]
    pub redirect: bool,
    /// How long browsers must use only HTTPS (`Strict-Transport-Security`); zero revokes this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hsts: Option<Span>,
}

impl HttpsSpec {
    /// True if nothing is set. The field is then omitted.
    pub fn is_usual(&self) -> bool {
        *self == Self::default()
    }
}

/// The limits for the logs of an application on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogRetention {
    /// The size of the logs of all the application's instances together, including those that are gone.
    pub bytes: u64,
    /// The age after which lines are removed.
    pub age: Span,
}

impl Default for LogRetention {
    /// Two weeks, so that any day of last week can be found, and room for two lines per second over that time.
    fn default() -> Self {
        Self { bytes: 256 << 20, age: Span::seconds(14 * 24 * 60 * 60) }
    }
}

/// The resources that an instance may use. The node's own limits apply to missing values.
#[serde_with::skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Limits {
    /// Memory in bytes.
    pub memory: Option<u64>,
    /// Processor time in thousandths of a core.
    pub cpu_milli: Option<u32>,
    /// The number of processes and threads.
    pub pids: Option<u32>,
    /// Disk space for what the instance writes in addition to its package, in bytes.
    pub disk: Option<u64>,
}

impl Limits {
    /// True if nothing is limited. The field is then omitted.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// These limits, with missing values taken from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            memory: self.memory.or(other.memory),
            cpu_milli: self.cpu_milli.or(other.cpu_milli),
            pids: self.pids.or(other.pids),
            disk: self.disk.or(other.disk),
        }
    }
}

/// The signals that a manifest may name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum StopSignal {
    /// SIGTERM, the default.
    Term,
    /// SIGINT.
    Int,
    /// SIGQUIT.
    Quit,
    /// SIGHUP.
    Hup,
    /// SIGUSR1.
    Usr1,
    /// SIGUSR2.
    Usr2,
    /// SIGWINCH, the stop signal of Apache images. Manifests cannot specify it.
    Winch,
    /// SIGKILL: ends the process immediately.
    Kill,
}

impl StopSignal {
    /// Reads a name, with or without `SIG`, or a number.
    pub fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_uppercase().trim_start_matches("SIG") {
            "TERM" | "15" => Some(Self::Term),
            "INT" | "2" => Some(Self::Int),
            "QUIT" | "3" => Some(Self::Quit),
            "HUP" | "1" => Some(Self::Hup),
            "USR1" | "10" => Some(Self::Usr1),
            "USR2" | "12" => Some(Self::Usr2),
            "WINCH" | "28" => Some(Self::Winch),
            "KILL" | "9" => Some(Self::Kill),
            _ => None,
        }
    }
}

/// A service that an application uses.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceSpec {
    /// The name of the service in `PM_SERVICES`.
    pub name: ServiceName,
    /// The plugin or offer that provides it.
    pub plugin: PluginName,
    /// The parameters of the plugin, which may include passwords.
    #[serde(default)]
    pub parameters: Hidden<BTreeMap<String, Value>>,
    /// Variables made from its credentials: `{url}` is replaced by the credential `url`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Extensions of PostgreSQL that the platform creates in the database.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extensions: Vec<String>,
    /// The major version of PostgreSQL for a new managed server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// True if the service's managed server or its directory has a standby.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
    /// The settings of the service's managed server, as the manifest writes them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
}

impl ServiceSpec {
    /// A service without any options.
    pub fn new(name: ServiceName, plugin: PluginName) -> Self {
        Self {
            name,
            plugin,
            parameters: Hidden::default(),
            env: BTreeMap::new(),
            extensions: Vec::new(),
            standby: false,
            version: None,
            settings: BTreeMap::new(),
        }
    }

    /// True if it has data that only the platform stores.
    pub fn has_data(&self) -> bool {
        ![PARAMETERS, ATTACHED].contains(&self.plugin.as_str())
    }

    /// True for a directory service.
    pub fn is_directory(&self) -> bool {
        self.plugin.as_str() == FILESYSTEM
    }
}

/// A service that exists outside the platform. Its parameters are its credentials.
pub const PARAMETERS: &str = "paasmaker.service.parameters";

/// A directory that persists across versions, on the node where it was first used.
pub const FILESYSTEM: &str = "paasmaker.service.filesystem";

/// A service of another application, added by `pm service attach`.
pub const ATTACHED: &str = "paasmaker.service.attached";
