//! `pm kept-paths STEP STORE PATH…`: moves files from the working directory into the store of an application's kept
//! paths.
//!
//! ```text
//! first, collect, recover: files ─copy─► stage/one ─merge─► stage/all      store: stage/all ─merge─► the store
//! ```
//! The heart runs these steps as the application's user, in the sandbox that has the files. Only copies are moved, and
//! each step can be repeated after it was killed. A path that ends with a slash is created as a directory.

mod merge;

use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::UNIX_EPOCH;
use std::{env, fs};

use common::application::keep::{EARLIER_FILES, STAGE};
use host::{remove_if_present, sync_directory};

use self::merge::{Replacing, exists, files_below, is_directory, merge};
use crate::directory::{sync, with_suffix};

/// Runs the step that the arguments name.
pub fn main() -> ExitCode {
    let words: Vec<String> = env::args().skip(2).collect();
    let Err(error) = run(&words) else {
        return ExitCode::SUCCESS;
    };
    // If stderr is closed, there is still the exit code.
    writeln!(io::stderr(), "{error}").ok();
    ExitCode::FAILURE
}

fn run(words: &[String]) -> io::Result<()> {
    let usage = || io::Error::other("`pm kept-paths` is started by the heart: STEP STORE PATH…");
    let [step, root, arguments @ ..] = words else {
        return Err(usage());
    };
    let store = Store { root: root.into(), stage: Path::new(root).join(STAGE) };
    let paths: Vec<&Path> = arguments.iter().map(|path| Path::new(path.trim_end_matches('/'))).collect();

    let outcome = match step.as_str() {
        "first" => remove_if_present(&store.stage).and_then(|()| store.collect(&paths)),
        "collect" => store.collect(&paths),
        "recover" => store.recover(&paths),
        "store" => return store.commit(),
        "link" | "mount" => store.add_package_files(&paths).and_then(|()| {
            for (path, argument) in paths.iter().zip(arguments) {
                let kept = store.create(path, argument)?;
                if step == "mount" && is_directory(&kept) {
                    make_mount_point(path)?;
                } else {
                    make_link(path, &kept)?;
                }
            }
            Ok(())
        }),
        _ => return Err(usage()),
    };

    // An incomplete copy must not keep the disk full. The first error is the one to report.
    if outcome.is_err() {
        remove_if_present(&store.stage).ok();
    }
    outcome
}

/// The directory with the kept paths of an application.
struct Store {
    root: PathBuf,
    stage: PathBuf,
}

impl Store {
    fn collected_directory(&self) -> PathBuf {
        self.stage.join("all")
    }

    /// Copies paths to the stage. Of several copies of a file, the newest stays.
    fn collect(&self, paths: &[&Path]) -> io::Result<()> {
        let copies = self.stage.join("one");
        remove_if_present(&copies)?;
        fs::create_dir_all(&copies)?;
        fs::create_dir_all(self.collected_directory())?;

        let identity = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
        for path in paths {
            if !path.exists() || identity(path) == identity(&self.root.join(path)) {
                continue;
            }

            copy(path, &copies)?;
            for log in ["-wal", "-journal"].map(|suffix| with_suffix(path, suffix)) {
                if path.is_file() && log.is_file() {
                    copy(&log, &copies)?;
                }
            }
        }

        // Drop symlinks to files that are already kept: once merged, they would point to themselves.
        for file in files_below(&copies)? {
            if fs::read_link(copies.join(&file)).is_ok_and(|target| target == self.root.join(&file)) {
                fs::remove_file(copies.join(file))?;
            }
        }

        merge(&copies, &self.collected_directory(), Replacing::Older)
    }

    /// Adds the files of earlier instances. No current instance has written them, so they only replace the package's
    /// files.
    fn recover(&self, paths: &[&Path]) -> io::Result<()> {
        let earlier = self.root.join(EARLIER_FILES);
        let is_new = |path: &&Path| !exists(&self.root.join(path)) && !exists(&self.collected_directory().join(path));
        let new_paths: Vec<&Path> = paths.iter().copied().filter(is_new).collect();

        self.collect(&new_paths)?;
        merge(&earlier.join("files"), &self.collected_directory(), Replacing::All)?;
        self.set_aside(&earlier, "earlier", "several instances had written the same files; the older ones are in")
    }

    /// Moves the collected files into the store, once they are on disk. Files that the store has are never replaced.
    fn commit(&self) -> io::Result<()> {
        sync(&self.root)?;
        merge(&self.collected_directory(), &self.root, Replacing::Nothing)?;
        self.set_aside(
            &self.collected_directory(),
            "own",
            "some files were kept before, and stay as they are; the instance's own are in",
        )?;
        remove_if_present(&self.stage)?;
        sync(&self.root)
    }

    /// Keeps the files that a merge has left in a directory, and says where.
    fn set_aside(&self, rest: &Path, label: &str, message: &str) -> io::Result<()> {
        if files_below(rest)?.is_empty() {
            return remove_if_present(rest);
        }

        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let mut names = (now..u64::MAX).map(|time| self.root.join(format!(".pm-not-carried-{time}-{label}")));
        let aside = names.find(|name| !exists(name)).unwrap_or_default();
        fs::rename(rest, &aside)?;
        writeln!(io::stderr(), "{message} {}", aside.display())
    }

    /// Lets the paths that the store lacks begin with the files of the package.
    fn add_package_files(&self, paths: &[&Path]) -> io::Result<()> {
        remove_if_present(&self.stage)?;
        let is_new = |path: &&Path| path.exists() && !exists(&self.root.join(path));
        let new_paths: Vec<&Path> = paths.iter().copied().filter(is_new).collect();
        if new_paths.is_empty() {
            return Ok(());
        }
        self.collect(&new_paths)?;
        self.commit()
    }

    /// Creates the directories for a path, and returns its place in the store.
    fn create(&self, path: &Path, argument: &str) -> io::Result<PathBuf> {
        let kept = self.root.join(path);
        let mut parents = path.ancestors().skip(1).filter(|parent| parent.file_name().is_some());
        if parents.any(|parent| self.root.join(parent).is_symlink()) {
            let reason = format!("a directory above {} is a link: replace it with a directory", kept.display());
            return Err(io::Error::other(reason));
        }

        create_parent(&kept)?;
        if argument.ends_with('/') && !exists(&kept) {
            fs::create_dir(&kept)?;
        }
        Ok(kept)
    }
}

/// Copies a path into a directory. `cp` keeps times, holes, hard links and extended attributes.
fn copy(path: &Path, directory: &Path) -> io::Result<()> {
    let target = directory.join(path);
    create_parent(&target)?;
    let output = Command::new("cp").args(["-aHT", "--"]).args([path, &target]).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim()))
}

fn create_parent(path: &Path) -> io::Result<PathBuf> {
    let parent = Path::new(".").join(path).with_file_name("");
    fs::create_dir_all(&parent)
        .map_err(|error| io::Error::new(error.kind(), format!("could not create {}: {error}", parent.display())))?;
    Ok(parent)
}

/// A relative link to another directory of the package stays, so that both names show the kept files.
fn make_mount_point(path: &Path) -> io::Result<()> {
    create_parent(path)?;

    let mut mount_point = path.to_owned();
    if fs::read_link(path).is_ok_and(|target| target.is_relative()) {
        // Unlike `canonicalize`, this also resolves a link whose target does not exist yet.
        let resolved = Command::new("realpath").args(["-m", "--"]).arg(path).output()?.stdout;
        let target = PathBuf::from(String::from_utf8_lossy(&resolved).trim_end());
        let home = env::current_dir()?;
        if target.starts_with(&home) && target != home {
            mount_point = target;
        }
    }

    if !is_directory(&mount_point) {
        remove_if_present(&mount_point)?;
    }
    fs::create_dir_all(mount_point)
}

fn make_link(path: &Path, kept: &Path) -> io::Result<()> {
    if fs::read_link(path).is_ok_and(|target| target == kept) {
        return Ok(());
    }

    let parent = create_parent(path)?;
    remove_if_present(path)?;
    symlink(kept, path)?;
    sync_directory(&parent)
}
