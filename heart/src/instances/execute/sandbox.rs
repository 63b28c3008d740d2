//! Prepares the sandbox of a process according to its kind.
//!
//! Two later steps may have to wait: `container` adds an image and an own network, and `kept_paths` adds its mounts.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use common::application::image::VOLUMES;
use common::application::{Limits, Program};
use common::assignment::service_of_directory;
use common::digest::Digest;
use common::id::ApplicationId;
use common::instance::Failure;
use common::manifest::runtime::{PHP, STATIC};
use static_site::SESSIONS_VARIABLE;

use super::Shared;
use crate::builds::cache::Cache;
use crate::failure::disk_failure;
use crate::instances::sandbox_planner::SandboxInputs;
use crate::instances::server_copies::CopyDirectories;
use crate::instances::shared_directories;
use crate::process::kind::{AssignedProcess, ProcessKind};
use crate::process::locales;
use crate::sandbox::{DataDirectories, MemoryRank, Mount, PM, Priority, Sandbox, UserRange, chown_all};
use crate::sendmail;

/// The directory for the sessions of a PHP site, inside its sandbox.
const SESSIONS: &str = "/run/paasmaker/sessions";
/// The directory with the locales that the node lacks, inside a sandbox.
const LOCALES: &str = "/run/paasmaker/locales";

/// The sandbox of a process, and the cache that the process uses.
#[derive(Debug)]
pub(crate) struct PreparedSandbox {
    /// None on a node without sandboxes.
    pub(crate) sandbox: Option<Sandbox>,
    pub(crate) cache: Option<Cache>,
}

impl Shared {
    /// Creates the directories that a process uses, puts their paths into its environment, and plans its sandbox. The
    /// runtime's commands must exist already, or they are not mounted.
    pub(crate) fn prepare_sandbox(
        &self,
        process: &AssignedProcess<'_>,
        environment: &mut BTreeMap<String, String>,
    ) -> Result<PreparedSandbox, Failure> {
        let application = process.subject.application_id;
        let home = self.planner.home(process.home);
        let user = self.owner(home, process.subject)?;

        let data = DataDirectories { directory: self.directories.data(application), names: process.directories };
        let mut mounts = create_data_directories(process.kind, &data, user)
            .map_err(disk_failure("create the application's directories"))?;

        let cache = if has_cache(process) { Some(self.cache(application, user)?) } else { None };
        if let Some(cache) = &cache {
            cache.set_variables(environment, home.is_some());
            mounts.push(cache.mounts());
        }

        if let Some(sessions) = self.session_directory(process) {
            create_private_directory(&sessions, user).map_err(disk_failure("create the directory for sessions"))?;
            let path = if home.is_some() { Path::new(SESSIONS) } else { sessions.as_path() };
            environment.insert(SESSIONS_VARIABLE.to_owned(), path.to_string_lossy().into_owned());
            mounts.push(Mount::write(&sessions, SESSIONS));
        }

        if runs_users_program(process) {
            if let Some(locales) = locales::provide(environment, &self.directories.locales()) {
                let path = if home.is_some() { Path::new(LOCALES) } else { locales.as_path() };
                environment.insert("LOCPATH".to_owned(), path.to_string_lossy().into_owned());
                mounts.push(Mount::read(&locales, LOCALES));
            }
            if process.kind != ProcessKind::Build {
                let pm = if home.is_some() { Path::new(PM) } else { &self.shim_program };
                sendmail::install(process, pm, environment).map_err(disk_failure("set up the command `sendmail`"))?;
            }
        }

        let copies = process.copies.map(|access| CopyDirectories::create(&self.directories, application, access, user));
        let copies = copies.transpose().map_err(disk_failure("create the directories for copies"))?;

        let Some(home) = home else {
            if let Some(copies) = &copies {
                copies.use_host_paths(environment);
            }
            data.use_host_paths(environment);
            shared_directories::use_host_paths(process.shared_directories, environment);
            return Ok(PreparedSandbox { sandbox: None, cache });
        };

        if let Some(copies) = copies {
            mounts.extend(copies.mount(environment));
        }
        mounts.extend(shared_directories::mounts(process.shared_directories));
        if process.kind.is_service_client() {
            mounts.extend(shared_directories::client_mounts(process.shared_directories));
        }
        mounts.extend(self.toolchain_mounts(process.runtime));

        let mut sandbox = self.planner.plan(SandboxInputs {
            application,
            home,
            directory: process.directory,
            run: process.run_name.clone(),
            limits: applicable_limits(process.kind, self.planner.limits(process.limits)),
            priority: priority(process),
            rank: memory_rank(process),
            filters_calls: process.filters_calls,
            mounts,
        })?;

        // The files of volumes belong to many users, which backups must read and restore.
        let has_volumes = process.directories.iter().any(|name| service_of_directory(name) == VOLUMES);
        if process.kind.is_service_client() && has_volumes && user.is_some() {
            sandbox.users = Some(UserRange::of(application, user));
        }

        Ok(PreparedSandbox { sandbox: Some(sandbox), cache })
    }

    /// The directory for the sessions of a PHP site; none for other processes.
    ///
    /// All releases of a type share it, so that visitors stay signed in. Other types have their own, because a
    /// session of one site must not be valid at another.
    fn session_directory(&self, process: &AssignedProcess<'_>) -> Option<PathBuf> {
        let runtime = process.runtime?;
        let is_php_site = runtime.plugin.as_str() == PHP && matches!(runtime.program, Program::Static { .. });
        if process.kind != ProcessKind::Instance || !is_php_site {
            return None;
        }

        let name = Digest::of(process.instance_type?.as_str().as_bytes());
        Some(self.directories.sessions(process.subject.application_id).join(name.as_str()))
    }

    /// The application's cache on this node, which can be deleted at any time.
    pub(crate) fn cache(&self, application: ApplicationId, user: Option<u32>) -> Result<Cache, Failure> {
        let cache = Cache(self.directories.cache(application));
        cache.create(user).map_err(disk_failure("create the build cache"))?;
        Ok(cache)
    }
}

/// Creates the directories of the application's services, and returns their mounts.
fn create_data_directories(kind: ProcessKind, data: &DataDirectories<'_>, user: Option<u32>) -> io::Result<Vec<Mount>> {
    data.create(user)?;

    let mut mounts: Vec<Mount> = data.mounts().collect();
    if kind.is_service_client() && !data.names.is_empty() {
        mounts.push(data.mount_for_client(user)?);
    }
    Ok(mounts)
}

/// Creates a directory that only its user can list, unless it exists.
fn create_private_directory(path: &Path, user: Option<u32>) -> io::Result<()> {
    fs::create_dir_all(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o700))?;
    chown_all(path, user)
}

/// True for an application's own programs, unless they come with their own system in an image.
fn runs_users_program(process: &AssignedProcess<'_>) -> bool {
    let is_ours = process.is_server || process.kind.is_task() || process.kind.is_service_client();
    !is_ours && process.runtime.is_none_or(|runtime| runtime.image().is_none() && runtime.plugin.as_str() != STATIC)
}

/// True for builds, and for tasks that belong to an application.
fn has_cache(process: &AssignedProcess<'_>) -> bool {
    let has_application = process.subject.application_id != ApplicationId(0);
    // The client of a copy runs a user's commands, and must leave nothing behind for the server's tasks.
    let is_trusted = process.copies.is_none();
    process.kind == ProcessKind::Build || (process.kind.is_task() && has_application && is_trusted)
}

/// The limits that apply to a kind of process, out of the limits of the manifest and the node.
fn applicable_limits(kind: ProcessKind, limits: Limits) -> Limits {
    match kind {
        ProcessKind::Instance | ProcessKind::OneOff | ProcessKind::Task => limits,
        // A compiler needs more memory than the program that it compiles.
        ProcessKind::Build | ProcessKind::ReleaseCommand => Limits { pids: limits.pids, ..Limits::default() },
        // A backup copies databases to `/tmp`, so the disk limit must not apply.
        ProcessKind::ServiceClient { .. } => Limits { disk: None, ..limits },
    }
}

/// True for the processes of a rehearsal's copy, which no visitor waits for.
fn is_air_gapped(process: &AssignedProcess<'_>) -> bool {
    process.network.is_some_and(|network| network.is_air_gapped)
}

fn priority(process: &AssignedProcess<'_>) -> Priority {
    let serves_visitors = process.kind == ProcessKind::Instance && !is_air_gapped(process);
    if serves_visitors { Priority::Serving } else { Priority::Background }
}

fn memory_rank(process: &AssignedProcess<'_>) -> MemoryRank {
    if process.kind == ProcessKind::Build {
        MemoryRank::Build
    } else if is_air_gapped(process) || process.copies.is_some() {
        MemoryRank::Rehearsal
    } else if process.is_server {
        MemoryRank::Server
    } else {
        MemoryRank::Application
    }
}

#[cfg(test)]
mod tests;
