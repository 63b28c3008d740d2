//! Plans sandboxes with the features of this node, which are tested once, when the heart starts.

pub(crate) mod system;

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use common::application::{Limits, StopSignal};
use common::assignment::{self, Isolation};
use common::id::{ApplicationId, InstanceId};
use common::instance::{Failure, FailureCode};
use common::time::Span;
use host::{remove_if_present, set_owner};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

use crate::config::{self, Config, HostDirectory};
use crate::failure::failure;
use crate::machine::directories::{Directories, LAYER_FILES, WorkDirectory};
use crate::machine::processes::ProcessIdentity;
use crate::process::shim::{LogLimits, Secrets, SpawnError, Spawner, Specification, Started};
use crate::records;
use crate::sandbox::build::NEW_ROOT;
use crate::sandbox::group::Groups;
use crate::sandbox::{Files, LAYER_WORK, MemoryRank, Mount, PLATFORM, Priority, Sandbox, apparmor, chown_all, quota};

/// Directories for temporary files; the last one is where Debian's PHP stores sessions.
const TEMPORARY_DIRECTORIES: [&str; 3] = ["/tmp", "/var/tmp", "/var/lib/php/sessions"];

/// A program that does nothing.
const NO_OP_PROGRAM: &str = "true";

/// Plans sandboxes.
#[derive(Debug)]
pub(crate) struct SandboxPlanner {
    directories: Directories,
    pm: PathBuf,
    settings: config::SandboxSettings,
    /// How an application's files get into its sandbox.
    files: assignment::Files,
    groups: Option<Groups>,
    /// Whether the file system enforces disk quotas.
    has_quotas: bool,
    limitations: Vec<String>,
}

/// The inputs for testing which sandbox features the node supports.
#[derive(Debug)]
pub(crate) struct NodeProbe<'a> {
    /// The heart's configuration.
    pub(crate) config: &'a Config,
    /// Starts the test process.
    pub(crate) spawner: &'a Spawner,
}

/// The run that needs a sandbox.
#[derive(Debug)]
pub(crate) struct SandboxInputs<'a> {
    /// The application of the run.
    pub(crate) application: ApplicationId,
    /// Where the processes see their package.
    pub(crate) home: &'a str,
    /// The heart's directory for the run.
    pub(crate) directory: &'a WorkDirectory,
    /// A name that no other run of this heart has.
    pub(crate) run: String,
    /// The limits in the manifest.
    pub(crate) limits: Limits,
    /// The run's share of a busy processor.
    pub(crate) priority: Priority,
    /// The run's importance when memory runs out.
    pub(crate) rank: MemoryRank,
    /// True if its system calls are filtered.
    pub(crate) filters_calls: bool,
    /// Additional mounts.
    pub(crate) mounts: Vec<Mount>,
}

/// An ordinary sandbox for measurements. Its files are created below the heart's directory.
///
/// # Errors
/// Says which feature this machine lacks.
pub fn sample(config: &Config, spawner: &Spawner) -> Result<Sandbox, String> {
    let probe = NodeProbe { config, spawner };
    let planner = probe.planner()?;
    if planner.files == assignment::Files::Shared {
        return Err(planner.limitations.join("; "));
    }
    planner.sample_sandbox().map_err(|error| host::error_chain(&error))
}

/// The reason why there are no sandboxes for ordinary users of Ubuntu 24.04 and later.
fn blocked_by_apparmor() -> Option<String> {
    let setting = fs::read_to_string("/proc/sys/kernel/apparmor_restrict_unprivileged_userns").ok()?;
    (setting.trim() == "1" && !geteuid().is_root()).then(|| {
        "AppArmor forbids user namespaces; the package of Paasmaker has a profile that allows them for /usr/bin/pm"
            .to_owned()
    })
}

/// The consequences of having no sandboxes.
fn describe_exposure(reason: &str) -> String {
    let rights = if geteuid().is_root() { ", run as root, and can read the keys of the cluster" } else { "" };
    format!("applications can see the files and processes of each other and of this machine{rights}: {reason}")
}

/// A record that sandboxes with this kind of files could be built since the machine was booted.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ProbeRecord {
    boot_id: String,
    files: assignment::Files,
}

impl ProbeRecord {
    fn of(files: assignment::Files) -> io::Result<Self> {
        let boot_id = ProcessIdentity::current()?.boot_id;
        Ok(Self { boot_id, files })
    }
}

/// Why the test of a sandbox failed.
#[derive(Debug, thiserror::Error)]
enum ProbeError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{0}")]
    Plan(String),
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    /// The shim could not start the program, and sent this message.
    #[error("{0}")]
    Start(String),
}

impl ProbeError {
    fn is_disk_full(&self) -> bool {
        match self {
            Self::Io(source) | Self::Spawn(SpawnError::Execute { source, .. } | SpawnError::Request(source)) => {
                source.kind() == io::ErrorKind::StorageFull
            }
            // The shim's response has no error number, only the system's text for it.
            Self::Start(message) => message.contains(&io::Error::from_raw_os_error(libc::ENOSPC).to_string()),
            Self::Plan(_) | Self::Spawn(_) => false,
        }
    }
}

impl NodeProbe<'_> {
    /// Tests what this node can do; blocks. An error says why applications cannot be isolated, if the configuration
    /// requires it.
    pub(crate) fn planner(&self) -> Result<SandboxPlanner, String> {
        let mut planner = SandboxPlanner::idle(self.config);
        if planner.settings.isolation == config::Isolation::None {
            return Ok(planner);
        }

        planner.prepare_groups();
        if !geteuid().is_root() {
            let text = "applications run as the agent's user, because the agent is not root";
            planner.limitations.push(text.to_owned());
        } else {
            match self.has_quotas() {
                Ok(has_quotas) => planner.has_quotas = has_quotas,
                Err(error) => {
                    planner.limitations.push(format!("disk space is measured, but not limited by quotas: {error}"));
                }
            }
        }
        if let Err(error) = apparmor::load_profile() {
            planner
                .limitations
                .push(format!("the machine's AppArmor profiles apply to programs in sandboxes: {error}"));
        }

        let mut reasons = Vec::new();
        for files in [assignment::Files::Layered, assignment::Files::Copied] {
            planner.files = files;
            match self.probe(&planner) {
                Ok(()) => {
                    let limitation = |reason| format!("each instance has a copy of its package: {reason}");
                    planner.limitations.extend(reasons.into_iter().map(limitation));
                    return Ok(planner);
                }
                Err(error) => reasons.push(host::error_chain(&error)),
            }
        }

        planner.files = assignment::Files::Shared;
        let reason = crate::machine::kernel::too_old()
            .or_else(blocked_by_apparmor)
            .or_else(|| reasons.pop())
            .unwrap_or_default();
        if planner.settings.isolation == config::Isolation::Require {
            return Err(reason);
        }
        planner.limitations.push(describe_exposure(&reason));
        crate::runtimes::record_missing_sandboxes();
        Ok(planner)
    }

    fn has_quotas(&self) -> io::Result<bool> {
        let empty = self.config.data_dir.join(NEW_ROOT);
        fs::create_dir_all(&empty)?;
        quota::is_supported(&self.config.data_dir, &empty)
    }

    /// Runs a program that does nothing in an ordinary sandbox.
    ///
    /// If the test succeeded before in this boot, sandboxes still work: the failure is temporary, and must not cost
    /// instances their sandboxes. A full disk says nothing about what the machine can do, so then a success from an
    /// earlier boot is enough too.
    fn probe(&self, planner: &SandboxPlanner) -> Result<(), ProbeError> {
        let directory = planner.directories.sandbox_probe();
        let record_path = planner.directories.probe_record();
        let record = ProbeRecord::of(planner.files)?;

        let result = self.run_in(planner);
        if let Err(error) = remove_if_present(directory.root()) {
            tracing::warn!(%error, "could not remove the files of the sandbox test");
        }

        let stored = records::read::<ProbeRecord>(&record_path).ok();
        let has_worked_before = |error: &ProbeError| {
            let is_disk_full = error.is_disk_full();
            stored.as_ref().is_some_and(|stored| stored == &record || (stored.files == record.files && is_disk_full))
        };

        match result {
            Err(error) if has_worked_before(&error) => {
                tracing::warn!(
                    reason = host::error_chain(&error),
                    "could not test the sandbox: using sandboxes anyway, because an earlier test succeeded"
                );
                Ok(())
            }
            Ok(()) if stored.as_ref() != Some(&record) => {
                let written = serde_json::to_vec(&record).map_err(io::Error::from);
                if let Err(error) = written.and_then(|text| fs::write(&record_path, text)) {
                    tracing::warn!(%error, "could not record that the sandbox test succeeded");
                }
                Ok(())
            }
            result => result,
        }
    }

    fn run_in(&self, planner: &SandboxPlanner) -> Result<(), ProbeError> {
        let directory = planner.directories.sandbox_probe();
        let sandbox = planner.sample_sandbox()?;

        let specification = Specification {
            instance: InstanceId(0),
            arguments: vec![NO_OP_PROGRAM.to_owned()],
            environment: BTreeMap::new(),
            directory: common::application::HOME.into(),
            secrets: Secrets::default(),
            streams: None,
            stop_signal: StopSignal::Kill,
            grace: Span(0),
            task_grace: None,
            log_directory: directory.log(),
            log_limits: LogLimits::default(),
            lease: None,
            sandbox: Some(sandbox),
        };

        let request = specification.write(&directory.run())?;
        match self.spawner.spawn(&request)? {
            Started::Running(record) => {
                if let Some(shim) = record.shim.open_pidfd()? {
                    poll(&mut [PollFd::new(&shim, PollFlags::IN)], None).map_err(io::Error::from)?;
                }
                Ok(())
            }
            Started::Failed { message } => Err(ProbeError::Start(message)),
        }
    }
}

impl SandboxPlanner {
    /// A planner for a node without sandboxes.
    pub(crate) fn idle(config: &Config) -> Self {
        Self {
            directories: Directories::new(config.data_dir.clone()),
            pm: config.shim_program.clone(),
            settings: config.sandboxes.clone(),
            files: assignment::Files::Shared,
            groups: None,
            has_quotas: false,
            limitations: Vec::new(),
        }
    }

    /// A planner with these default limits that plans sandboxes on any machine.
    #[cfg(test)]
    pub(crate) fn without_probe(config: &Config, limits: Limits) -> Self {
        let settings = config::SandboxSettings { limits, ..config.sandboxes.clone() };
        Self { settings, files: assignment::Files::Copied, ..Self::idle(config) }
    }

    /// Creates the heart's control groups, and notes the limits that they cannot enforce.
    fn prepare_groups(&mut self) {
        let groups = match Groups::prepare(self.directories.root()) {
            Ok(groups) => groups,
            Err(reason) => {
                self.limitations.push(format!("limits are not enforced: {reason}"));
                return;
            }
        };

        self.limitations.extend(groups.missing_controllers().into_iter().map(|controller| {
            format!("`limits.{controller}` is not enforced: the kernel does not offer this cgroup controller")
        }));
        if let Err(error) = groups.limit_memory() {
            self.limitations.push(format!("applications together can use all memory: {error}"));
        }
        self.groups = Some(groups);
    }

    /// A sandbox of no application, with every feature of an ordinary one.
    fn sample_sandbox(&self) -> Result<Sandbox, ProbeError> {
        let directory = self.directories.sandbox_probe();
        remove_if_present(directory.root())?;
        fs::create_dir_all(self.directories.root().join(NEW_ROOT))?;
        fs::create_dir_all(directory.tree())?;
        fs::create_dir_all(directory.code())?;

        let user = geteuid().is_root().then(|| *self.settings.users.start());
        self.make_layer(&directory, user)?;
        self.make_writable(&directory, user)?;

        let inputs = SandboxInputs {
            application: ApplicationId(0),
            home: common::application::HOME,
            directory: &directory,
            run: "trial".to_owned(),
            limits: Limits::default(),
            priority: Priority::Serving,
            rank: MemoryRank::Application,
            filters_calls: false,
            mounts: Vec::new(),
        };
        self.plan(inputs).map_err(|failure| ProbeError::Plan(failure.message))
    }

    /// How this node isolates applications, for the cluster.
    pub(crate) fn isolation(&self) -> Isolation {
        let has_sandboxes = self.files != assignment::Files::Shared;
        let groups = if has_sandboxes { self.groups.as_ref() } else { None };
        Isolation {
            files: self.files,
            has_users: has_sandboxes && geteuid().is_root(),
            control_groups: groups.map(Groups::version),
            has_quotas: self.has_quotas && self.has_layers(),
            lacks: self.limitations.clone(),
            firewall_failure: None,
        }
    }

    /// True if the package of an instance is unpacked in a way that this node can use with its current configuration.
    pub(crate) fn can_use(&self, directory: &WorkDirectory, application: ApplicationId) -> bool {
        if directory.code().is_dir() {
            return true;
        }

        let user = self.user(application).ok().flatten().unwrap_or_else(|| geteuid().as_raw());
        let owner = fs::metadata(directory.tree()).map(|tree| tree.uid());
        self.has_layers() && directory.layer().is_dir() && owner.is_ok_and(|owner| owner == user)
    }

    /// True if instances share one copy of their package.
    pub(crate) fn has_layers(&self) -> bool {
        self.files == assignment::Files::Layered
    }

    /// The owner of an application's files; none if the heart cannot change owners.
    pub(crate) fn user(&self, application: ApplicationId) -> Result<Option<u32>, Failure> {
        if self.files == assignment::Files::Shared || !geteuid().is_root() {
            return Ok(None);
        }

        let users = &self.settings.users;
        if let Ok(number) = u32::try_from(application.0)
            && let Some(user) = users.start().checked_add(number)
            && users.contains(&user)
        {
            return Ok(Some(user));
        }

        let text = format!(
            "`application_users` in paasmaker.yml ({}-{}) has no user ID for the application: widen the range",
            users.start(),
            users.end()
        );
        Err(failure(FailureCode::LaunchFailed, text))
    }

    /// Where processes with a sandbox see the package; none on a node without sandboxes.
    pub(crate) fn home<'a>(&self, wanted: Option<&'a str>) -> Option<&'a str> {
        if self.files == assignment::Files::Shared { None } else { wanted }
    }

    /// The limits of an instance: the limits in its manifest, then the defaults of the node.
    pub(crate) fn limits(&self, requested: Limits) -> Limits {
        requested.or(self.settings.limits)
    }

    /// Plans the sandbox of a run, on a node that has sandboxes.
    pub(crate) fn plan(&self, inputs: SandboxInputs<'_>) -> Result<Sandbox, Failure> {
        let directory = inputs.directory;
        let heart = self.directories.root();
        let relative = |path: PathBuf| path.strip_prefix(heart).map(Path::to_owned).unwrap_or(path);
        let files = if directory.layer().is_dir() && self.has_layers() {
            Files::Layered { tree: relative(directory.tree()), layer: relative(directory.layer()) }
        } else {
            Files::Own(relative(directory.code()))
        };
        let quota = match &files {
            Files::Layered { .. } if self.has_quotas => {
                let layer = directory.layer();
                // The first directory has the project's number, so it must be one that the application cannot change.
                let changed = [LAYER_WORK, LAYER_FILES].map(|name| layer.join(name));
                changed.into_iter().chain([directory.temporary()]).collect()
            }
            _ => Vec::new(),
        };

        let mut mounts: Vec<Mount> = system::mounts().collect();
        let platform = Path::new(PLATFORM);
        mounts.push(Mount::read(&self.pm, platform.join("pm")));
        if directory.commands().is_dir() {
            mounts.push(Mount::read(directory.commands(), platform.join("bin")));
        }
        mounts.extend(inputs.mounts);
        let temp_dirs = TEMPORARY_DIRECTORIES.iter().filter(|dir| Path::new(dir).is_dir());
        mounts.extend(temp_dirs.map(|dir| Mount::write(directory.temporary(), dir)));
        for HostDirectory { path, is_writable } in &self.settings.host_directories {
            if path.exists() {
                mounts.push(Mount { is_writable: *is_writable, ..system::read_only_mount(path.clone()) });
            }
        }

        Ok(Sandbox {
            beside: None,
            image: None,
            users: None,
            network: None,
            rank: Some(inputs.rank),
            ignores_apt_layer: false,
            filters_calls: inputs.filters_calls,
            kept: None,
            heart: heart.to_owned(),
            home: inputs.home.into(),
            files,
            user: self.user(inputs.application)?,
            mounts,
            hidden: self.settings.hidden.clone(),
            limits: inputs.limits,
            group: self.groups.as_ref().map(|groups| groups.group(inputs.priority, &inputs.run)),
            quota,
        })
    }

    /// Keeps an air-gapped process from reaching the outside through the node's directories.
    pub(crate) fn restrict_for_air_gap(&self, mounts: &mut Vec<Mount>) {
        system::restrict_for_air_gap(mounts, &self.settings.host_directories);
    }

    /// Creates the layer for the instance's changes.
    pub(crate) fn make_layer(&self, directory: &WorkDirectory, user: Option<u32>) -> io::Result<()> {
        let partial = directory.partial_layer();
        for stale in [&partial, &directory.layer()] {
            remove_if_present(stale)?;
        }
        for name in [LAYER_FILES, LAYER_WORK] {
            fs::create_dir_all(partial.join(name))?;
        }

        // This directory replaces the tree's root directory, so it needs the same mode.
        let files = partial.join(LAYER_FILES);
        fs::set_permissions(&files, fs::metadata(directory.tree())?.permissions())?;
        set_owner(&files, user)?;
        fs::rename(partial, directory.layer())
    }

    /// Creates the directory that is `/tmp` inside, and gives a copy of the package to the application's user.
    pub(crate) fn make_writable(&self, directory: &WorkDirectory, user: Option<u32>) -> io::Result<()> {
        let temporary = directory.temporary();
        fs::create_dir_all(&temporary)?;
        // The usual mode of `/tmp`.
        fs::set_permissions(&temporary, Permissions::from_mode(0o1777))?;
        set_owner(&temporary, user)?;

        // If the package was unpacked when the node had no sandboxes, the copy belongs to the heart.
        let code = directory.code();
        if code.is_dir() { chown_all(&code, user) } else { Ok(()) }
    }

    /// The control groups of all runs, if the node has them.
    pub(crate) const fn groups(&self) -> Option<&Groups> {
        self.groups.as_ref()
    }

    /// Removes control groups whose shims were killed.
    pub(crate) fn sweep(&self) {
        if let Some(groups) = &self.groups {
            groups.sweep();
        }
    }
}
