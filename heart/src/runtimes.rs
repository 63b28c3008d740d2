//! Runtimes: what runs applications, and which versions this node has.
//!
//! Each runtime has its own file and a line in `RUNTIMES`. [`common::manifest::runtime`] declares its parameters in
//! manifests. A node searches for installed versions, and offers each under all its prefixes: `3.11.7` as `3`,
//! `3.11` and `3.11.7`. So pacemakers only compare strings, and the node chooses the newest version that fits.

mod go;
mod image;
mod installed;
mod java;
mod language;
mod managed;
mod node;
mod php;
mod python;
mod ruby;
pub mod server;
mod shell;
mod static_files;
mod version_query;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use common::application::image::Capability;
use common::application::{Program, RuntimeSpec};
use common::assignment::AssignedInstance;
use common::fetched_language::{self, FETCHED, FetchableLanguage};
use common::id::PluginName;
use common::instance::{Failure, FailureCode};
use common::manifest::runtime::{IMAGE, LATEST, NODE, PYTHON};
use common::toolchain::Tool;
use common::toolchain::tools::NODE_HEADERS;

pub(crate) use self::language::write_command;
use crate::config::{Isolation, SandboxSettings, ToolchainChannel};
use crate::failure::{disk_failure, failure, failure_of};
use crate::machine::directories::WorkDirectory;
use crate::sandbox::COMMANDS;

pub use installed::search_again;
pub(crate) use installed::{record_missing_sandboxes, wait_for_versions};
pub use language::{Installed, Language, Version};
pub use managed::is_managed_server;

/// The runtimes that manifests can name.
const RUNTIMES: &[&dyn Runtime] = &[
    &shell::Shell,
    &static_files::StaticFiles,
    &python::Python,
    &node::Node,
    &ruby::Ruby,
    &php::Php,
    &java::Java,
    &go::Go,
    &image::Image,
];

/// All runtimes of this release, including the runtimes of managed servers.
fn runtimes() -> impl Iterator<Item = &'static dyn Runtime> {
    let servers = server::KINDS.iter().map(|kind| kind as &dyn Runtime);
    RUNTIMES.iter().copied().chain(servers)
}

/// A way to run applications.
pub trait Runtime: Sync {
    /// The name in a manifest.
    fn name(&self) -> &'static str;

    /// The runtime's versions, and what they add to the environment of commands.
    fn versions(&self) -> Versions;

    /// The program to execute and its arguments: by default, the launch command. `_program` is the chosen version's
    /// program, if versions are installed on the node.
    ///
    /// # Errors
    /// If the instance cannot be started with this runtime.
    fn arguments(&self, start: &Start<'_>, _program: Option<&Path>) -> Result<Vec<String>, Failure> {
        start.launch_command()
    }
}

/// The versions of a runtime.
#[derive(Clone, Copy, Debug)]
pub enum Versions {
    /// A part of `pm`: every node of this release has this version, and the environment does not change.
    BuiltIn(&'static str),
    /// The versions that are installed on the node.
    Installed(&'static Language),
}

/// The instance to start.
#[derive(Debug)]
pub struct Start<'a> {
    pub(crate) assigned: &'a AssignedInstance,
    /// `None` if the instance type is standalone.
    pub(crate) port: Option<u16>,
    /// The package, as the agent sees it.
    pub(crate) code: PathBuf,
    /// The `pm` binary.
    pub(crate) pm: &'a Path,
    /// True if only this machine needs to reach the instance.
    pub(crate) is_local: bool,
}

impl Start<'_> {
    fn launch_command(&self) -> Result<Vec<String>, Failure> {
        match &self.assigned.runtime.program {
            Program::Command { launch_command } => common::launch::arguments(launch_command, self.port)
                .map_err(|error| failure_of(FailureCode::LaunchFailed, &error)),
            Program::Static { .. } | Program::Image(_) | Program::Environment | Program::Unsupported => {
                Err(self.nothing_to_run())
            }
        }
    }

    /// Reports a version without parameters for its runtime: a pacemaker drops the parameters that its release does not
    /// know.
    fn nothing_to_run(&self) -> Failure {
        let text = format!(
            "the version was deployed through a pacemaker whose release does not know {}: \
             upgrade all pacemakers, then deploy it again",
            self.assigned.runtime.plugin
        );
        failure(FailureCode::Unsupported, text)
    }
}

/// A runtime in the version that a manifest requests.
pub(crate) struct NodeRuntime<'a> {
    spec: &'a RuntimeSpec,
    runtime: &'static dyn Runtime,
    language: Option<(&'static Language, Installed)>,
    /// Replaces `language` if the language is in the package.
    fetched: Option<&'static FetchableLanguage>,
}

impl<'a> NodeRuntime<'a> {
    /// Chooses the newest matching version on this node, unless a toolchain provides it.
    pub(crate) fn of(spec: &'a RuntimeSpec) -> Result<Self, Failure> {
        let plugin = spec.plugin.as_str();
        let Some(runtime) = runtimes().find(|runtime| runtime.name() == plugin) else {
            let text = format!("this node does not support the runtime {plugin}: upgrade its agent");
            return Err(failure(FailureCode::Unsupported, text));
        };

        let language = match runtime.versions() {
            Versions::BuiltIn(_) => None,
            Versions::Installed(_) if spec.has_own_language() => None,
            Versions::Installed(_) if spec.version == FETCHED && fetchable(plugin).is_some() => {
                let fetched = fetchable(plugin);
                return Ok(Self { spec, runtime, language: None, fetched });
            }
            Versions::Installed(language) => {
                let installed = installed::versions(plugin);
                let newest = language::newest(&installed, &spec.version).ok_or_else(|| {
                    let text = format!("this node has no version {} of {plugin}", spec.version);
                    failure(FailureCode::Unsupported, text)
                })?;
                Some((language, newest.clone()))
            }
        };

        Ok(Self { spec, runtime, language, fetched: None })
    }

    /// Puts this version first in the `PATH` of commands. `directory` gets a directory with the runtime's commands.
    pub(crate) fn add_to(
        &self,
        environment: &mut BTreeMap<String, String>,
        directory: &WorkDirectory,
        has_sandbox: bool,
    ) -> Result<(), Failure> {
        self.add_language(environment, directory, has_sandbox)?;
        add_toolchains(self.spec, environment, has_sandbox)?;
        if let Versions::Installed(language) = self.runtime.versions() {
            // Programs that the application has installed itself take precedence.
            let home = environment.get("HOME").cloned().unwrap_or_default();
            let path = environment.entry("PATH".to_owned()).or_default();
            *path = format!("{home}/{}:{path}", language.local_bin);
        }
        Ok(())
    }

    /// Adds the language of the node, or the language in the package.
    fn add_language(
        &self,
        environment: &mut BTreeMap<String, String>,
        directory: &WorkDirectory,
        has_sandbox: bool,
    ) -> Result<(), Failure> {
        let home = environment.get("HOME").cloned().unwrap_or_default();
        if let Some(fetched) = self.fetched {
            if fetched.plugin == PYTHON && !has_sandbox {
                let text = "a fetched Python needs a sandbox, which this node lacks: install that version there";
                return Err(failure(FailureCode::Unsupported, text));
            }
            let root = format!("{home}/{}/{}", fetched_language::DIRECTORY, fetched.name);
            let path = environment.entry("PATH".to_owned()).or_default();
            *path = format!("{root}/bin:{path}");
            if fetched.plugin == NODE {
                // Native modules need the headers of this version, whose node-gyp may only know this name.
                environment.entry("npm_config_nodedir".to_owned()).or_insert(root);
            }
        }

        let Some((language, installed)) = &self.language else {
            return add_python_alias(environment, directory, has_sandbox);
        };
        let prefix = installed.program.ancestors().nth(2).filter(|prefix| prefix.join("include/node/node.h").exists());
        if let Some(prefix) = prefix
            && self.runtime.name() == NODE
        {
            environment.entry(NODE_HEADERS.to_owned()).or_insert_with(|| prefix.display().to_string());
        }

        let commands = directory.commands();
        let path = environment.entry("PATH".to_owned()).or_default();
        let new_path =
            language.path(installed, &commands, path).map_err(disk_failure("set up the runtime's commands"))?;
        // In a sandbox, the commands have another path.
        *path = if has_sandbox { new_path.replacen(&*commands.to_string_lossy(), COMMANDS, 1) } else { new_path };
        Ok(())
    }

    /// The program to execute and its arguments.
    pub(crate) fn arguments(&self, start: &Start<'_>) -> Result<Vec<String>, Failure> {
        let installed = self.language.as_ref().map(|(_, installed)| installed.program.clone());
        let program = installed.or_else(|| {
            self.spec.toolchains().find_map(|toolchain| {
                let tool = Tool::find(&toolchain.name).filter(|tool| tool.runtime == Some(self.runtime.name()))?;
                Some(Path::new(&toolchain.directory()).join("bin").join(tool.program))
            })
        });
        self.runtime.arguments(start, program.as_deref())
    }
}

/// Puts the programs of a runtime's toolchains first in the `PATH`, and adds their variables unless they are set.
pub(crate) fn add_toolchains(
    runtime: &RuntimeSpec,
    environment: &mut BTreeMap<String, String>,
    has_sandbox: bool,
) -> Result<(), Failure> {
    for toolchain in runtime.toolchains() {
        if !has_sandbox {
            let text = "toolchains need a sandbox, which this node lacks: `pm node show` says why";
            return Err(failure(FailureCode::Unsupported, text));
        }

        let directory = toolchain.directory();
        let path = environment.entry("PATH".to_owned()).or_default();
        *path = format!("{directory}/bin:{path}");
        for (name, value) in Tool::find(&toolchain.name).into_iter().flat_map(|tool| tool.variables) {
            environment.entry((*name).to_owned()).or_insert_with(|| value.replace("{}", &directory));
        }
    }
    Ok(())
}

/// Adds a command `python` if the machine has only `python3`, because many programs still use the old name. It comes
/// last in the `PATH`.
pub(crate) fn add_python_alias(
    environment: &mut BTreeMap<String, String>,
    directory: &WorkDirectory,
    has_sandbox: bool,
) -> Result<(), Failure> {
    let path = environment.entry("PATH".to_owned()).or_default();
    let has_program = |name| std::env::split_paths(&*path).any(|location| location.join(name).exists());
    if has_program("python") || !has_program("python3") {
        return Ok(());
    }

    let commands = directory.commands();
    write_command(&commands, "python", "python3", "").map_err(disk_failure("set up the command `python`"))?;
    let commands = if has_sandbox { COMMANDS.into() } else { commands.to_string_lossy() };
    path.push_str(&format!(":{commands}"));
    Ok(())
}

fn fetchable(plugin: &str) -> Option<&'static FetchableLanguage> {
    fetched_language::LANGUAGES.iter().find(|language| language.plugin == plugin)
}

/// Defines the command that fetches a language, with the package managers of this node's newest Node.js and Python.
pub(crate) fn fetch_command() -> String {
    let directories: Vec<String> =
        package_manager_directories().map(|directory| common::launch::quoted(&directory.to_string_lossy())).collect();
    format!("PATH={}:$PATH\n{}", directories.join(":"), include_str!("runtimes/fetch.sh"))
}

/// The directories of this node's newest Node.js and Python.
pub(crate) fn package_manager_directories() -> impl Iterator<Item = PathBuf> {
    [NODE, PYTHON].into_iter().filter_map(newest_program).filter_map(|program| Some(program.parent()?.to_owned()))
}

/// The program of a runtime's newest version on this node.
pub(crate) fn newest_program(plugin: &str) -> Option<PathBuf> {
    language::newest(&installed::versions(plugin), LATEST).map(|installed| installed.program.clone())
}

/// The versions of a runtime on this node.
pub(crate) fn installed_versions(plugin: &str) -> impl Iterator<Item = Vec<u32>> {
    installed::versions(plugin).into_iter().map(|installed| installed.version.into())
}

/// The programs of all installed versions on this node.
pub(crate) fn programs() -> impl Iterator<Item = PathBuf> {
    runtimes().flat_map(|runtime| installed::versions(runtime.name())).map(|installed| installed.program)
}

/// The versions that this node offers, by runtime, as manifests can request them. The first call searches the machine.
pub fn offered(settings: &SandboxSettings, heart_directory: &Path) -> BTreeMap<PluginName, Vec<String>> {
    let offered = runtimes().map(|runtime| {
        let installed = installed::versions(runtime.name());
        let mut versions = match runtime.versions() {
            Versions::BuiltIn(version) => vec![version.to_owned()],
            Versions::Installed(_) => language::prefixes(&installed),
        };
        if fetchable(runtime.name()).is_some() {
            versions.push(FETCHED.to_owned());
        }
        versions.extend(server::icu_version(runtime.name(), &installed));
        versions.extend(server::valkey_version(runtime.name(), &installed));
        if runtime.name() == IMAGE {
            let capabilities = crate::packages::image::capabilities(settings, heart_directory);
            versions.extend(capabilities.map(|capability| capability.version().to_owned()));
            versions.extend(toolchain_capabilities(settings).map(str::to_owned));
        }

        let name = PluginName::parse(runtime.name()).expect("our own names keep the rule");
        (name, versions)
    });
    offered.filter(|(_, versions)| !versions.is_empty()).collect()
}

/// The architecture of the toolchains that this node can mount, and whether it fetches them.
fn toolchain_capabilities(settings: &SandboxSettings) -> impl Iterator<Item = &'static str> {
    let can_mount = settings.isolation != Isolation::None && installed::has_sandboxes();
    // The installer is a library for Python.
    let has_installer = installed_versions(PYTHON).any(|version| version.as_slice() >= [3, 10].as_slice());
    let can_fetch = can_mount && has_installer && settings.toolchains != ToolchainChannel::Off;
    let architecture = can_mount.then_some(std::env::consts::ARCH);
    architecture.into_iter().chain(can_fetch.then(|| Capability::Toolchains.version()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn clients_know_the_versions_of_all_runtimes() {
        let offered = runtimes().map(|runtime| match runtime.versions() {
            Versions::BuiltIn(version) => (runtime.name(), Some(version)),
            Versions::Installed(_) => (runtime.name(), None),
        });

        let known_to_clients = common::version_checks::built_in_runtimes();

        assert_eq!(BTreeSet::from_iter(known_to_clients), BTreeSet::from_iter(offered));
    }

    #[test]
    fn each_runtime_is_declared_run_and_documented() {
        let implemented: BTreeSet<&str> = runtimes().map(|runtime| runtime.name()).collect();
        let servers: Vec<&str> = common::manifest::service::servers().map(|server| server.runtime).collect();
        let declared: BTreeSet<&str> = common::manifest::runtime::names().collect();
        let schema = common::manifest::schema().to_string();
        let manual = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/manifest.md");
        let manual = std::fs::read_to_string(manual).unwrap();

        assert_eq!(implemented.len(), runtimes().count(), "a name is given twice");
        let expected: BTreeSet<&str> = declared.iter().chain(&servers).copied().collect();
        assert_eq!(implemented, expected, "heart/src/runtimes.rs and common/src/manifest");
        for name in declared {
            assert!(schema.contains(&format!("\"{name}\"")), "{name}: no schema");
            let row = format!("\n| `{name}` |");
            assert!(manual.contains(&row), "{name}: no row in docs/reference/manifest.md");
        }
    }

    #[test]
    fn native_modules_get_the_headers_of_the_chosen_node() {
        let prefix = tempfile::tempdir().unwrap();
        host::write_private(&prefix.path().join("include/node/node.h"), b"").unwrap();
        let Versions::Installed(language) = node::Node.versions() else { unreachable!() };
        let installed = Installed { version: Version::default(), program: prefix.path().join("bin/node") };
        let runtime = NodeRuntime {
            spec: &crate::tests::samples::instance(1).runtime,
            runtime: &node::Node,
            language: Some((language, installed)),
            fetched: None,
        };
        let directory = crate::machine::directories::Directories::new(prefix.path().to_owned()).sandbox_probe();
        let mut environment = BTreeMap::new();

        runtime.add_to(&mut environment, &directory, true).unwrap();

        assert_eq!(Path::new(&environment[NODE_HEADERS]), prefix.path());
    }
}
