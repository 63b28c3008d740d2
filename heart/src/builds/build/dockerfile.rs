//! Builds a Dockerfile inside the build's sandbox, with the fetched BuildKit, or else with the node's own Docker.
//!
//! An engine turns the file into a [`Recipe`], or refuses a line. `setup.sh` and `buildkit.sh` then run with the
//! variables of `environment`, and leave the image in `/tmp/image`.

mod buildkit;
mod environment;
mod export;

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use common::application::ShellScript;
use common::application::image::RegistryAccess;
use common::assignment::AssignedBuild;
use common::instance::{Failure, FailureCode};
use common::text;
use host::remove_if_present;
use package::{ImageTree, Limits};
use rustix::fs::OFlags;
use tokio_util::sync::CancellationToken;

use self::buildkit::Engine;
use super::{Shared, aborted, blocking};
use crate::failure::{disk_failure, failure};
use crate::instances::execute::own_network::OwnPorts;
use crate::machine::directories::WorkDirectory;
use crate::packages::image::needs_sandbox;
use crate::process::kind::AssignedProcess;
use crate::sandbox::{Mount, UserRange};

/// The directory in which `setup.sh` expects the Dockerfile.
const SANDBOX_PATH: &str = "/run/paasmaker/dockerfile";

/// The largest Dockerfile. The longest real ones have some ten kilobytes.
const FILE_MAX_BYTES: u64 = 16 << 20;

/// The two parts of the build's script.
const SCRIPTS: [&str; 2] = [include_str!("dockerfile/setup.sh"), include_str!("dockerfile/buildkit.sh")];

type Variables = BTreeMap<String, String>;

/// The build of one Dockerfile.
pub(super) struct DockerfileBuild<'a> {
    pub(super) heart: &'a Shared,
    pub(super) assigned: &'a AssignedBuild,
    pub(super) directory: &'a WorkDirectory,
    pub(super) cancelled: &'a CancellationToken,
    pub(super) registries: &'a [RegistryAccess],
    pub(super) context: &'a str,
    pub(super) file: &'a str,
    /// The stage to build; empty for the last one.
    pub(super) target: &'a str,
    /// The build arguments of the manifest.
    pub(super) arguments: &'a Variables,
}

/// Everything that an engine needs for a Dockerfile.
#[derive(Debug)]
struct Recipe {
    dockerfile: Vec<u8>,
    variables: Variables,
    /// The builder's programs, unless the node has installed them.
    programs: Option<Mount>,
    notices: Vec<String>,
}

/// An instruction that a builder lacks, or would get wrong.
#[derive(Debug, thiserror::Error)]
#[error("{line}: {reason}")]
struct Refusal {
    line: usize,
    reason: String,
}

impl DockerfileBuild<'_> {
    /// Builds the image into the build's `/tmp/image`. Returns the length of the job's log.
    pub(super) async fn run(&self) -> Result<u64, Failure> {
        let dockerfile = self.read().await?;
        let fetching = self.heart.image_builder(self.assigned, self.directory, self.cancelled);
        let fetched = Box::pin(fetching).await;
        let engines = Vec::from_iter(fetched.iter().map(Engine::fetched).chain(Engine::installed().await));
        let fetch_failure = fetched.err();

        // The first reason why an engine did not build the Dockerfile.
        let mut obstacle: Option<Failure> = None;
        for engine in engines {
            let reason = obstacle.as_ref().or(fetch_failure.as_ref());
            let notice = reason.map(|reason| format!("building with this node's Docker: {}", reason.message));
            let planning = Box::pin(engine.recipe(self, &dockerfile));

            let failure = match self.cancelled.run_until_cancelled(planning).await.ok_or_else(aborted)? {
                Ok(recipe) => match self.follow(recipe, notice).await {
                    Err(failure) if fs::remove_file(self.directory.temporary().join("not-started")).is_ok() => {
                        Failure { message: "could not start BuildKit".to_owned(), ..failure }
                    }
                    outcome => {
                        return outcome.map_err(|failure| buildkit::explain(failure, self.file));
                    }
                },
                Err(refusal) => refusal,
            };
            obstacle.get_or_insert(failure);
        }

        Err(obstacle.unwrap_or_else(|| without_builder(fetch_failure)))
    }

    async fn read(&self) -> Result<Vec<u8>, Failure> {
        let source = self.directory.code();
        let file = self.file.to_owned();
        host::blocking(move || read(&source, &file)).await.map_err(|error| {
            let text = if error.kind() == io::ErrorKind::NotFound {
                format!("the source has no {}", self.file)
            } else {
                format!("could not read {}: {error}", self.file)
            };
            failure(FailureCode::PrepareFailed, text)
        })
    }

    fn refused(&self, refusal: &Refusal) -> Failure {
        failure(FailureCode::PrepareFailed, format!("{}:{refusal}", self.file))
    }

    /// Runs the build's script.
    async fn follow(&self, mut recipe: Recipe, notice: Option<String>) -> Result<u64, Failure> {
        let heart = self.heart;
        let assigned = self.assigned;
        let directory = self.directory;
        let script = [ShellScript { commands: SCRIPTS.map(str::to_owned).into() }];
        let process = AssignedProcess::of_build(assigned, directory);
        let (mut scripts, _) = heart.scripts_of(assigned, &process)?;
        recipe.notices.extend(notice);
        (scripts.environment, scripts.secrets) = self.environment(&recipe);
        scripts.arguments = [self.context, self.file, self.target].map(str::to_owned).into();
        scripts.scripts = &script;

        let sandbox = scripts.sandbox.as_mut().ok_or_else(needs_sandbox)?;
        sandbox.users =
            Some(UserRange { may_mount: true, ..UserRange::of(assigned.subject.application_id, sandbox.user) });
        heart.add_network(sandbox, &process, &OwnPorts::default()).await?;
        let recipe_directory = directory.root().join("dockerfile");
        sandbox.mounts.push(Mount::read(&recipe_directory, SANDBOX_PATH));
        sandbox.mounts.extend(recipe.programs);
        blocking(move || write(&recipe.dockerfile, &recipe_directory)).await?;

        let log_length = Box::pin(heart.run_with_job_log(assigned, directory, &scripts, self.cancelled)).await?;
        let temporary = directory.temporary();
        let cache = heart.directories.cache(assigned.subject.application_id);
        let linking = host::blocking(move || export::link_cached_layers(&temporary, &cache));
        linking.await.map_err(disk_failure("take the layers of an image from the build cache"))?;
        Ok(log_length)
    }
}

/// Opens a file of the source. Symlinks must not resolve to the node's files.
fn open(source: &Path, file: &str) -> io::Result<File> {
    ImageTree::open(source, None, Limits::default())?.resolve(Path::new(file), OFlags::NONBLOCK)
}

/// Reads a Dockerfile. Its bytes stay as they are, except for UTF-16, which BuildKit cannot read.
fn read(source: &Path, file: &str) -> io::Result<Vec<u8>> {
    let mut limited = open(source, file)?.take(FILE_MAX_BYTES);
    let mut bytes = Vec::new();
    limited.read_to_end(&mut bytes)?;
    if limited.limit() == 0 {
        return Err(io::ErrorKind::FileTooLarge.into());
    }

    if !text::is_utf_16(&bytes) {
        return Ok(bytes);
    }
    let decoded = text::decode(&bytes).map_err(|error| io::Error::other(format!("line {}: {error}", error.line)))?;
    Ok(decoded.into_bytes())
}

fn without_builder(fetch_failure: Option<Failure>) -> Failure {
    let mut failure = fetch_failure.unwrap_or_else(aborted);
    failure.message.push_str(". Install Docker on the node, or use `pm deploy --translate`, which needs no builder");
    failure
}

/// Writes the Dockerfile into a new directory that the sandbox can read, whatever the agent's umask is.
fn write(dockerfile: &[u8], directory: &Path) -> io::Result<()> {
    remove_if_present(directory)?;
    fs::create_dir_all(directory)?;
    fs::set_permissions(directory, Permissions::from_mode(0o755))?;

    let path = directory.join("Dockerfile");
    fs::write(&path, dockerfile)?;
    fs::set_permissions(path, Permissions::from_mode(0o644))
}

/// Adds the remedy if the builder was refused by a registry in a confined network. The operators of a workspace choose
/// its registries, so they are not opened automatically.
pub(super) fn explain_closed_registry(mut failure: Failure, assigned: &AssignedBuild) -> Failure {
    let is_confined = assigned.network.as_ref().is_some_and(|network| network.is_confined);
    let refused_address = failure.message.lines().chain(failure.output_tail.lines()).find_map(|line| {
        let (_, rest) = line.split_once("/v2/")?.1.split_once("dial tcp ")?;
        let (address, _) = rest.split_once(": connect: connection refused")?;
        address.parse::<SocketAddr>().ok()
    });

    if let Some(address) = refused_address
        && is_confined
    {
        failure.message = format!(
            "{}: if the registry is on a node, an administrator must open it with `pm cluster isolate open {address}`",
            failure.message
        );
    }
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_linked_dockerfile_is_read_only_inside_the_source() {
        let root = tempfile::tempdir().unwrap();
        let source = root.path().join("source");
        fs::create_dir(&source).unwrap();
        for (file, link) in [("source/real", "inside"), ("other", "outside")] {
            fs::write(root.path().join(file), "FROM a").unwrap();
            let target = file.strip_prefix("source/").unwrap_or("../other");
            std::os::unix::fs::symlink(target, source.join(link)).unwrap();
        }

        assert_eq!(read(&source, "inside").unwrap(), b"FROM a");
        assert!(read(&source, "outside").is_err());
    }

    #[test]
    fn dockerfile_keeps_its_bytes_unless_it_is_utf_16() {
        let source = tempfile::tempdir().unwrap();
        let read_back = |bytes: &[u8]| {
            fs::write(source.path().join("Dockerfile"), bytes).unwrap();
            read(source.path(), "Dockerfile").map_err(|error| error.to_string())
        };

        for bytes in [&b"\xef\xbb\xbf#\xc3\xa9"[..], b"#\xe9\r\n"] {
            assert_eq!(read_back(bytes).unwrap(), bytes);
        }
        assert_eq!(read_back(b"\xff\xfe#\0\xe9\0").unwrap(), "#é".as_bytes());
        assert!(read_back(b"\xff\xfe#\0\n\0\0\xd8").unwrap_err().starts_with("line 2: "));
    }
}
