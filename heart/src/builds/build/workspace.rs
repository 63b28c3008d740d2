//! Hands installed packages and the caches of frameworks from one build to the next, without copying them.
//!
//! `cached` stores an original of each directory in the cache, which no later command touches. The directory that the
//! build has worked with becomes a *spare*: it is moved into the cache after packing, and the next build moves it back.
//! Before that, `spares.sh` compares it with a listing, and copies from the original only what has changed. So
//! unchanged files keep their inodes and times. The spare of `restore_cache` has no original, and is used as it is.
//!
//! Files can be moved only within one mount, so the commands get a workspace with both the package and the spares:
//!
//! ```text
//! code                      the package, which the sandbox also shows at its usual place
//! spare/NAME/directory      a spare, next to its listing
//! claimed/NAME              a link with the path in the package that becomes this spare
//! trash                     outdated spares
//! system, debian-packages   inputs for the keys of `cached`
//! ```
//! A build takes all spares out of the cache, so two builds never share one. The application controls these files, so
//! the heart only renames them, and follows no link.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use common::assignment::AssignedBuild;
use common::instance::Failure;
use host::{remove_if_present, set_owner};
use rustix::fs::{OFlags, renameat};
use tokio_util::sync::CancellationToken;

use super::source::BuildSource;
use super::{Scripts, Shared, apt, blocking};
use crate::builds::cache::SPARES;
use crate::machine::directories::WorkDirectory;
use crate::machine::removal::discard;
use crate::sandbox::{Files, Mount, PLATFORM, open_below};

/// The variable that tells `cached.sh` where the workspace is.
const VARIABLE: &str = "PM_BUILD_WORKSPACE";
const CLAIMS: &str = "claimed";
/// The most directories that a build hands on. A repository with many applications has a few for each of them.
const CLAIMS_MAX: usize = 1000;

/// The workspace of a build.
#[derive(Clone, Debug)]
struct Workspace {
    root: PathBuf,
    /// Where the package is while no commands run.
    code: PathBuf,
}

impl Shared {
    /// Runs the `prepare` commands in a workspace. Returns the length of the job's log.
    pub(super) async fn run_in_workspace(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        mut scripts: Scripts<'_>,
        cancelled: &CancellationToken,
    ) -> Result<u64, Failure> {
        let workspace = Workspace::of(directory);
        let cache = self.directories.cache(assigned.subject.application_id);
        let user = scripts.sandbox.as_ref().and_then(|sandbox| sandbox.user);
        let has_sandbox = scripts.sandbox.is_some();
        let debian_packages = assigned.apt.join("\n");
        workspace.show_to(&mut scripts);

        let created = workspace.clone();
        blocking(move || {
            created.create(&cache, user)?;
            created.write_input("debian-packages", &debian_packages)?;
            created.write_input("system", apt::system_digest().as_str())?;
            // Without a sandbox, the commands use the package's own path.
            let inside = created.root.join("code");
            if has_sandbox { fs::rename(&created.code, inside) } else { symlink(&created.code, inside) }
        })
        .await?;

        let outcome = self.run_with_job_log(assigned, directory, &scripts, cancelled).await;
        if has_sandbox {
            blocking(move || fs::rename(workspace.directory("code")?, &workspace.code)).await?;
        }
        outcome
    }

    /// Moves what the next build can use into the cache, after the package has been packed or the build has failed.
    pub(super) async fn keep_for_next_build(&self, assigned: &AssignedBuild, has_succeeded: bool) {
        let directory = self.directories.build(assigned.job);
        let cache = self.directories.cache(assigned.subject.application_id);
        let source = BuildSource::of(assigned, &self.directories, &directory);

        let keeping = move || {
            let workspace = Workspace::of(&directory);
            if workspace.root.exists() {
                workspace.collect_spares()?;
                // A build that has failed may not have reached the commands that use the other spares.
                if has_succeeded {
                    workspace.drop_unclaimed_spares()?;
                }
                discard(&cache.join(SPARES))?;
                fs::rename(workspace.root.join(SPARES), cache.join(SPARES))?;
            }
            apt::keep_layer(&directory, &cache)?;
            source.keep()
        };
        if let Err(error) = host::blocking(keeping).await {
            tracing::warn!(job = %assigned.job, %error, "could not keep the files of a build: the next one is slower");
        }
    }
}

impl Workspace {
    fn of(directory: &WorkDirectory) -> Self {
        Self { root: directory.root().join("workspace"), code: directory.code() }
    }

    /// Adds the workspace to the sandbox and the variables of the commands.
    fn show_to(&self, scripts: &mut Scripts<'_>) {
        let mut path = self.root.clone();
        if let Some(sandbox) = &mut scripts.sandbox {
            path = Path::new(PLATFORM).join("build");
            let relative = self.root.strip_prefix(&sandbox.heart).unwrap_or(&self.root);
            sandbox.files = Files::Own(relative.join("code"));
            sandbox.mounts.push(Mount::write(&self.root, &path));
        }
        scripts.environment.insert(VARIABLE.to_owned(), path.to_string_lossy().into_owned());
    }

    /// Creates the workspace with the spares of the cache.
    fn create(&self, cache: &Path, user: Option<u32>) -> io::Result<()> {
        fs::create_dir(&self.root)?;
        fs::set_permissions(&self.root, Permissions::from_mode(0o755))?;

        let spares = self.root.join(SPARES);
        let has_spares = fs::rename(cache.join(SPARES), &spares).is_ok() && spares.symlink_metadata()?.is_dir();
        if !has_spares {
            remove_if_present(&spares)?;
        }

        for name in [SPARES, CLAIMS, "trash"] {
            fs::create_dir_all(self.root.join(name))?;
            set_owner(&self.root.join(name), user)?;
        }
        Ok(())
    }

    /// The path of a directory at the top, after the commands have ended. If they ran as the heart's own user, they may
    /// have replaced it with a link.
    fn directory(&self, name: &str) -> io::Result<PathBuf> {
        let path = self.root.join(name);
        if !path.symlink_metadata()?.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        Ok(path)
    }

    fn write_input(&self, name: &str, text: &str) -> io::Result<()> {
        fs::write(self.root.join(name), text)?;
        fs::set_permissions(self.root.join(name), Permissions::from_mode(0o644))
    }

    /// The claimed paths in the package, and the names of their spares.
    fn claims(&self) -> io::Result<Vec<(PathBuf, PathBuf)>> {
        let mut claims = Vec::new();
        for entry in fs::read_dir(self.directory(CLAIMS)?)?.take(CLAIMS_MAX) {
            let entry = entry?;
            if let Ok(path) = fs::read_link(entry.path()) {
                claims.push((path, entry.file_name().into()));
            }
        }
        claims.sort();
        Ok(claims)
    }

    /// Moves the claimed directories out of the package.
    fn collect_spares(&self) -> io::Result<()> {
        let code = File::open(&self.code)?;
        let spares = File::open(self.directory(SPARES)?)?;

        // A cache inside `node_modules` must be moved first.
        for (path, name) in self.claims()?.iter().rev() {
            let move_out = || {
                let flags = OFlags::PATH | OFlags::DIRECTORY;
                let parent = open_below(&code, &Path::new(".").join(path.parent().unwrap_or(path)), flags)?;
                let spare = open_below(&spares, name, flags)?;
                renameat(parent, path.file_name().unwrap_or_default(), spare, "directory")
            };
            // The commands may have saved or removed the directory.
            move_out().ok();
        }
        Ok(())
    }

    fn drop_unclaimed_spares(&self) -> io::Result<()> {
        let unclaimed = self.root.join("unclaimed");
        fs::create_dir(&unclaimed)?;

        for entry in fs::read_dir(self.directory(SPARES)?)?.collect::<io::Result<Vec<_>>>()? {
            if !self.root.join(CLAIMS).join(entry.file_name()).is_symlink() {
                fs::rename(entry.path(), unclaimed.join(entry.file_name()))?;
            }
        }
        Ok(())
    }
}
