//! Packs and uploads a directory, and tells its owner about surprises in the package.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use common::api::applications::Seeds;
use common::application::image::ImageSource;
use common::application::{Program, VersionSpec};
use common::assignment::PackageReference;
use common::id::ApplicationName;
use common::size::ByteSize;
use package::{Contents, Exemptions, GitIgnored, KnownParts, PMIGNORE, PackError, Packed, PackedParts, SkippedFile};

use super::part_record::PartRecord;
use super::{Deployment, refused_files};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult, code};
use crate::projects::dockerfile::{build_context, hidden_notice};
use crate::projects::manifest::Manifest;
use crate::projects::revision;
use crate::projects::temporary::{TemporaryDirectory, TemporaryFile};

/// Packages up to this size are uploaded whole, without looking for the changes first.
const FULL_UPLOAD_BYTES: u64 = 128 * 1024;

/// The most git-ignored paths that a deployment mentions. The largest come first.
const GIT_IGNORED_LISTED: usize = 3;

/// The most entries of a mounted directory that a warning can name.
const SEED_ENTRIES_MAX: usize = 50;

/// The most notices about rules of a site; the site's log has all of them.
const FORBIDDEN_LISTED: usize = 10;

/// A packed directory, kept until it is dropped.
pub(super) struct Package {
    pub(super) reference: PackageReference,
    pub(super) notices: Vec<String>,
    pub(super) seeds: Seeds,
    archives: Archives,
    record: Option<PartRecord>,
}

/// The files of a package.
enum Archives {
    Whole(TemporaryFile),
    /// The directory has a file for each part that was not known.
    Parts(TemporaryDirectory, PackedParts),
}

impl Archives {
    /// Packs a directory as one archive. Blocks.
    fn whole(contents: &Contents, progress: &(dyn Fn(u64) + Sync)) -> Result<(Self, Packed), PackError> {
        let file = TemporaryFile::new().map_err(temporary_error)?;
        let packed = contents.pack(&file.path(), progress)?;
        Ok((Self::Whole(file), packed))
    }

    /// Packs the parts of a directory that are not `known`. Blocks.
    fn parts(
        contents: &Contents,
        known: &KnownParts,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<(Self, Packed), PackError> {
        let directory = TemporaryDirectory::new().map_err(temporary_error)?;
        let parts = contents.pack_parts(directory.path(), known, progress)?;
        let packed = Packed { reference: parts.list.reference(), left_out: parts.left_out.clone() };
        Ok((Self::Parts(directory, parts), packed))
    }
}

fn temporary_error(source: io::Error) -> PackError {
    PackError::Write { path: std::env::temp_dir(), source }
}

impl Package {
    /// Packs a directory, and prints notices about missing files and probable mistakes.
    pub(super) async fn pack(
        connection: &Connection,
        deployment: &Deployment,
        manifest: &Manifest,
        action: &str,
    ) -> CommandResult<Self> {
        let directory = &deployment.arguments.directory;
        let progress = &connection.progress;
        progress.spin("packing");

        let source = directory.to_owned();
        let is_recognized = manifest.is_recognized();
        let mounted = mounted_paths(&manifest.checked.spec);
        let needed = mounted.clone();
        let images: Vec<ImageSource> = manifest.checked.spec.images().map(|image| image.source.clone()).collect();
        let (contents, git_ignored, build_notice) = run_blocking(action, move || {
            let (mut contents, build_notice) = if is_recognized {
                list_project(&source, needed, &images)?
            } else {
                (Contents::from_source(&source)?, None)
            };
            contents.keeps_modes = images.iter().any(ImageSource::is_built);
            let git_ignored = contents.git_ignored();
            Ok((contents, git_ignored, build_notice))
        })
        .await?;
        check_mounted(&contents, &mounted, action)?;
        let local_data = local_data_notices(&contents, directory, &manifest.checked.spec);

        let record = if deployment.is_local { PartRecord::of(directory, &connection.url) } else { None };
        let known = match &record {
            Some(record) if !deployment.arguments.clean => record.read_for(connection).await,
            Some(_) | None => KnownParts::default(),
        };

        progress.begin_bytes("packing", contents.bytes());
        let position = progress.position();
        let seed_directories = manifest.settings.seeds.clone();
        let source = directory.to_owned();
        let types = manifest.checked.spec.instance_types.clone();
        let ((archives, packed), seeds, refused) = run_blocking(action, move || {
            let packed = if contents.has_parts() {
                Archives::parts(&contents, &known, &position)?
            } else {
                Archives::whole(&contents, &position)?
            };
            let refused = refused_files::notices(&contents, &source, &types)?;
            Ok((packed, fingerprint_seeds(&contents, seed_directories), refused))
        })
        .await?;
        let seeds = seeds.map_err(|error| CommandError::file(action, &error))?;
        progress.clear();

        let mut notices: Vec<String> = SkippedFile::notice(&packed.left_out).into_iter().collect();
        notices.extend(refused);
        notices.extend(build_notice);
        notices.extend(local_data);
        notices.extend(forbidden_notices(directory, &manifest.checked.spec));
        notices.extend(git_ignored.iter().take(GIT_IGNORED_LISTED).map(ignored_notice));
        if is_recognized {
            notices.extend(tracked_notices(directory));
        }

        for notice in &notices {
            progress.line(&format!("notice: {notice}"));
        }
        Ok(Self { reference: packed.reference, notices, seeds, archives, record })
    }

    /// Notes for the next deployment that the cluster has these parts.
    pub(super) fn record_parts(&self) {
        if let (Some(record), Archives::Parts(_, parts)) = (&self.record, &self.archives) {
            // The home directory may be read-only, as in many CI jobs. The next deployment then packs all parts.
            record.write(&parts.known).ok();
        }
    }

    /// Uploads the package. Of a large package, only the changes are sent.
    pub(super) async fn upload(
        &self,
        connection: &Connection,
        application: &ApplicationName,
        action: &str,
    ) -> CommandResult {
        let progress = &connection.progress;
        if let Archives::Whole(file) = &self.archives
            && self.reference.size > FULL_UPLOAD_BYTES
            && self.upload_changes(connection, application, &file.path()).await
        {
            return Ok(());
        }

        progress.begin_bytes("uploading", self.reference.size);
        let client = &connection.client;
        let position = progress.position();
        let uploaded = match &self.archives {
            Archives::Whole(file) => client.upload_package(&self.reference, &file.path(), &position).await,
            Archives::Parts(directory, parts) => client.upload_parts(&parts.list, directory.path(), &position).await,
        };
        uploaded.map_err(connection.failed(action))?;
        progress.clear();
        Ok(())
    }

    /// Returns true if sending the changes of a single archive was enough. After any failure, all of it is sent.
    async fn upload_changes(&self, connection: &Connection, name: &ApplicationName, file: &Path) -> bool {
        let client = &connection.client;
        let applications = client.applications(Some(&connection.workspace), Some(name.as_str())).await;
        let Some(application) = applications.ok().and_then(|applications| applications.into_iter().next()) else {
            return false;
        };

        connection.progress.spin("comparing");
        let is_uploaded = client.upload_changes(application.id, &self.reference, file).await.unwrap_or(false);
        connection.progress.clear();
        is_uploaded
    }
}

fn fingerprint_seeds(contents: &Contents, directories: BTreeSet<String>) -> io::Result<Seeds> {
    directories
        .into_iter()
        .map(|directory| {
            let entries = contents.fingerprints(Path::new(&directory), SEED_ENTRIES_MAX)?;
            Ok((directory, entries))
        })
        .collect()
}

/// The files of the source that images need. The first files of a volume are often ignored on purpose.
fn mounted_paths(spec: &VersionSpec) -> Vec<PathBuf> {
    spec.images()
        .flat_map(|image| {
            image.files.iter().filter(|(target, _)| image.volumes.iter().all(|volume| volume.path != **target))
        })
        .map(|(_, source)| PathBuf::from(source))
        .collect()
}

/// Lists a source without a manifest: .gitignore applies, but not to what git tracks, what is `mounted`, or what a
/// Dockerfile names. Also returns the notice about what a Dockerfile's build does not get.
fn list_project(
    source: &Path,
    mounted: Vec<PathBuf>,
    images: &[ImageSource],
) -> Result<(Contents, Option<String>), PackError> {
    let mut pending = mounted;
    let mut needed = revision::listed_files(source, &["--recurse-submodules"]);
    pending.retain(|path| path != Path::new("."));
    while let Some(path) = pending.pop() {
        // Errors are ignored here, because packing reports what cannot be read.
        let full_path = source.join(&path);
        if !full_path.is_symlink()
            && let Ok(entries) = full_path.read_dir()
        {
            pending.extend(entries.flatten().map(|entry| path.join(entry.file_name())));
        }
        needed.insert(path);
    }

    let contexts = Vec::from_iter(images.iter().filter_map(|image| build_context(source, image)));
    let named = contexts.iter().flat_map(|context| &context.named).cloned().collect();
    let exemptions = Exemptions { tracked: needed, named };
    let contents = Contents::from_project(source, &exemptions)?;
    let notice = hidden_notice(contents.hidden_by_gitignore(), &contexts);
    Ok((contents, notice))
}

/// Notices about kept files that the project has, but its package does not.
fn local_data_notices(contents: &Contents, directory: &Path, spec: &VersionSpec) -> Vec<String> {
    spec.keep
        .iter()
        .filter(|kept| !kept.is_in_image())
        .filter(|kept| directory.join(kept.path()).is_file() && !contents.has(kept.path()))
        .map(|kept| format!("your local {kept} is ignored, so it is not uploaded"))
        .collect()
}

/// Rejects a package if it lacks a path that an image mounts.
fn check_mounted(contents: &Contents, mounted: &[PathBuf], action: &str) -> CommandResult {
    let Some(path) = mounted.iter().find(|path| !contents.has(path)) else {
        return Ok(());
    };
    let reason = format!("an image needs {}, which is missing or not deployed", path.display());
    Err(CommandError::new(code::FILE, action, reason).next(format!("add it, or remove its line from {PMIGNORE}")))
}

/// Notices about paths that sites forbid to everyone, because their rules cannot be evaluated.
fn forbidden_notices(directory: &Path, spec: &VersionSpec) -> Vec<String> {
    // Without the web server, only the site's log has these notices.
    let Some(server) = crate::program::Program::current().server else {
        return Vec::new();
    };

    let roots: BTreeSet<&str> = spec
        .instance_types
        .iter()
        .filter_map(|instance_type| match &instance_type.runtime.program {
            Program::Static { document_root } => Some(document_root.as_str()),
            _ => None,
        })
        .collect();
    roots
        .into_iter()
        // Collecting the components removes the dot of `document_root: .`.
        .map(|root| directory.join(root).components().collect::<PathBuf>())
        .flat_map(|root| (server.unsupported_rules)(&root))
        .take(FORBIDDEN_LISTED)
        .collect()
}

/// Notices about changed files that git tracks although it would ignore them.
fn tracked_notices(directory: &Path) -> Vec<String> {
    let describe = |path: &PathBuf| {
        format!("{} is deployed with your changes, because git tracks it although .gitignore lists it", path.display())
    };
    let changed = revision::listed_files(directory, &["--modified", "--ignored", "--exclude-standard"]);
    changed.iter().filter(|path| directory.join(path).exists()).take(GIT_IGNORED_LISTED).map(describe).collect()
}

fn ignored_notice(ignored: &GitIgnored) -> String {
    let files = match ignored.files {
        1 => String::new(),
        files => format!(", {files} files"),
    };
    format!(
        "{} ({}{files}) is deployed although git ignores it; to leave it out, add `{}` to {PMIGNORE}",
        ignored.path.display(),
        ByteSize(ignored.bytes),
        ignored.pattern,
    )
}

async fn run_blocking<Done: Send + 'static>(
    action: &str,
    work: impl FnOnce() -> Result<Done, PackError> + Send + 'static,
) -> CommandResult<Done> {
    match host::spawn_blocking(work).await {
        Ok(result) => result.map_err(|error| pack_error(action, &error)),
        Err(error) => Err(CommandError::failed(action, error.to_string())),
    }
}

fn pack_error(action: &str, error: &PackError) -> CommandError {
    let failure = CommandError::new(code::FILE, action, host::error_chain(error));
    match error {
        PackError::Read { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
            failure.next(format!("make it readable, or add it to {PMIGNORE} if the application does not need it"))
        }
        PackError::Write { source, .. } => {
            let temp_dir = std::env::temp_dir();
            let reason = format!("could not write the package to {}: {source}", temp_dir.display());
            CommandError::new(code::FILE, action, reason)
                .next("free some space there, or set TMPDIR to a directory with enough space")
        }
        _ if error.exceeds_limit() => {
            failure.next(format!("list what the application does not need in {PMIGNORE}, one pattern per line"))
        }
        _ => failure,
    }
}
