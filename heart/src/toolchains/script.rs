//! Runs the script of a tool's origin, which lists its versions or installs one.
//!
//! All applications share the result, so none of them may influence it. The script runs as a user that no application
//! has, without their variables and caches, and in the machine's network, where a mirror may be.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use common::application::{HOME, Limits, RuntimeSpec, ShellScript};
use common::assignment::Subject;
use common::id::{ApplicationId, InstanceId};
use common::instance::{Failure, FailureCode};
use common::manifest::runtime::PYTHON;
use common::time::Span;
use common::toolchain::tools::{BUILDKIT, Origin};
use common::toolchain::{Tool, directory, range};
use host::{remove_if_present, set_owner};

use crate::failure::failure_of;
use crate::instances::execute::Shared;
use crate::instances::sandbox_planner::SandboxInputs;
use crate::machine::directories::WorkDirectory;
use crate::packages::image::needs_sandbox;
use crate::process::environment::{ProcessPaths, for_own_script, machine};
use crate::process::script::Scripts;
use crate::process::shim::{LogLimits, Secrets};
use crate::runtimes;
use crate::sandbox::{MemoryRank, Mount, Priority};

/// The owner of the files, and of the cache with the installer and the lists of packages. Real IDs start at 1.
const NO_APPLICATION: ApplicationId = ApplicationId(0);
/// The time limit for a list of versions. The first listing also installs the installer, which takes minutes on a slow
/// machine. Without internet access, the package managers usually give up sooner.
pub(crate) const LIST_TIMEOUT: Span = Span::seconds(300);
/// The time limit for an installation: the largest has 250 MB.
const INSTALL_TIMEOUT: Span = Span::seconds(1_200);
/// The file to which the script writes the versions.
const VERSIONS_FILE: &str = "versions";
/// The variables of the agent that the script gets too.
const AGENT_VARIABLES: [&str; 8] = [
    "DEBIAN_CHECK_VALID_UNTIL",
    "DEBIAN_MIRROR",
    "http_proxy",
    "https_proxy",
    "no_proxy",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "NO_PROXY",
];

/// A run of an origin's script.
pub(crate) struct OriginScript<'a> {
    pub(crate) heart: &'a Shared,
    pub(crate) tool: &'static Tool,
    /// The application that waits for the script, if any.
    pub(crate) subject: Option<&'a Subject>,
    /// The runtime with the toolchains that the script may call, such as Node.js for npm.
    pub(crate) runtime: Option<&'a RuntimeSpec>,
    /// The directory of the build, which has its log.
    pub(crate) directory: &'a WorkDirectory,
}

impl OriginScript<'_> {
    /// The commands that list the versions, or that install one.
    pub(crate) fn commands(&self, version: Option<&str>) -> ShellScript {
        let source = match self.tool.origin {
            Origin::CondaForge => include_str!("sources/conda.sh"),
            Origin::Npm => include_str!("sources/npm.sh"),
            Origin::Debian if self.tool.name == BUILDKIT.name => {
                concat!(include_str!("sources/apt.sh"), include_str!("sources/buildkit.sh"))
            }
            Origin::Debian if self.tool.runtime.is_some() => {
                concat!(include_str!("sources/apt.sh"), include_str!("sources/php.sh"))
            }
            Origin::Debian => concat!(include_str!("sources/apt.sh"), include_str!("sources/debian.sh")),
        };

        let call = match version {
            Some(_) => "install_version \"$@\"\nchmod -R a+rX,go-w \"$PREFIX\"".to_owned(),
            None => format!("list_versions \"$@\" > {HOME}/{VERSIONS_FILE}"),
        };
        ShellScript { commands: vec![source.to_owned(), call] }
    }

    /// The sandbox and the environment for these commands, with empty directories.
    pub(crate) async fn scripts<'a>(
        &self,
        commands: &'a ShellScript,
        version: Option<&str>,
    ) -> Result<Scripts<'a>, Failure> {
        let heart = self.heart;
        let files = self.files();
        let home = heart.planner.home(Some(HOME)).ok_or_else(needs_sandbox)?;
        let user = heart.planner.user(NO_APPLICATION)?;

        let planner = heart.planner.clone();
        let work = files.clone();
        let prefix = self.prefix();
        let created = host::blocking(move || {
            remove_if_present(work.root())?;
            fs::create_dir_all(work.code())?;
            fs::create_dir(&prefix)?;
            set_owner(&prefix, user)?;
            planner.make_writable(&work, user)
        });
        created.await.map_err(|error| failure_of(FailureCode::Disk, &error))?;

        let mut environment = self.environment(&ProcessPaths::of(Some(home), &files))?;
        let mut mounts = heart.toolchain_mounts(self.runtime);
        let cache = heart.cache(NO_APPLICATION, user)?;
        cache.mark_used();
        mounts.push(cache.mounts());
        if let Some(version) = version {
            let inside = directory(self.tool.name, version);
            mounts.push(Mount::write(self.prefix(), &inside));
            environment.extend([("PREFIX".to_owned(), inside), ("VERSION".to_owned(), version.to_owned())]);
        }

        let sandbox = heart.planner.plan(SandboxInputs {
            application: NO_APPLICATION,
            home,
            directory: &files,
            run: "toolchain".to_owned(),
            limits: Limits::default(),
            priority: Priority::Background,
            rank: MemoryRank::Build,
            filters_calls: false,
            mounts,
        })?;

        // URLs may contain passwords.
        let secret_names: BTreeSet<String> = environment
            .iter()
            .filter(|(_, value)| value.contains("://") && value.contains('@'))
            .filter(|(name, _)| *name != "INSTALLER")
            .map(|(name, _)| name.clone())
            .collect();

        Ok(Scripts {
            scripts: std::slice::from_ref(commands),
            arguments: self.tool.packages.iter().map(|name| (*name).to_owned()).collect(),
            instance: InstanceId(0),
            run_directory: self.directory.run(),
            directory: home.into(),
            secrets: Secrets::extract_from(&mut environment, &secret_names),
            environment,
            log_directory: self.directory.log(),
            log_limits: LogLimits::default(),
            limit: if version.is_some() { INSTALL_TIMEOUT } else { LIST_TIMEOUT },
            code: FailureCode::PrepareFailed,
            lease: None,
            sandbox: Some(sandbox),
        })
    }

    fn environment(&self, paths: &ProcessPaths) -> Result<BTreeMap<String, String>, Failure> {
        let mut environment = self.subject.map(|subject| for_own_script(subject, "")).unwrap_or_default();
        environment.extend(machine(paths));
        environment.extend(AGENT_VARIABLES.iter().filter_map(|name| Some(((*name).to_owned(), env::var(name).ok()?))));
        if let Some(runtime) = self.runtime {
            runtimes::add_toolchains(runtime, &mut environment, true)?;
        }

        let path = environment.entry("PATH".to_owned()).or_default();
        path.extend(runtimes::package_manager_directories().map(|directory| format!(":{}", directory.display())));

        let installer = match self.tool.origin {
            Origin::CondaForge => Some(include_str!("sources/conda.py")),
            Origin::Debian => Some(include_str!("sources/debian.py")),
            Origin::Npm => None,
        };
        if self.tool.origin == Origin::Debian {
            environment.insert("DEBIAN_KEYS".to_owned(), include_str!("sources/debian-keys.txt").to_owned());
        }
        if let Some(installer) = installer {
            let python = runtimes::newest_program(PYTHON).unwrap_or_else(|| "python3".into());
            environment.extend([
                ("PYTHON".to_owned(), python.to_string_lossy().into_owned()),
                ("INSTALLER".to_owned(), installer.to_owned()),
                ("CHANNEL".to_owned(), self.heart.toolchain_channel.clone().into()),
            ]);
        }

        Ok(environment)
    }

    /// The releases that the script has listed.
    pub(crate) fn listed_versions(&self) -> Result<Vec<Vec<u32>>, Failure> {
        let text = read_without_links(&self.files().code().join(VERSIONS_FILE))
            .map_err(|error| failure_of(FailureCode::Disk, &error))?;
        Ok(text.lines().filter_map(range::release).collect())
    }

    /// The directory on the node into which the script installs.
    pub(crate) fn prefix(&self) -> PathBuf {
        self.files().root().join("prefix")
    }

    fn files(&self) -> WorkDirectory {
        WorkDirectory::at(self.directory.root().join("toolchain"))
    }
}

fn read_without_links(path: &Path) -> io::Result<String> {
    use rustix::fs::{Mode, OFlags, open};
    let file = open(path, OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
    io::read_to_string(fs::File::from(file))
}
