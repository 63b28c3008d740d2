//! Adapts a Dockerfile to the node's `buildah`, which is often years older than the syntax that users write.
//!
//! ```text
//! Dockerfile ──parse──► instructions ──rewrite──► <build>/rewritten/{Dockerfile, <digest>/<here-document>}
//! ```
//! `buildah.sh` builds the rewritten file if there is one. Its directory is a second build context, so the source stays
//! as it is.

mod rewrite;

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::SystemTime;

use common::application::image::RegistryAccess;
use common::instance::{Failure, FailureCode};
use host::remove_if_present;
use node::registry::{RegistryError, RemoteImage};
use package::{ImageTree, Limits};
use rustix::fs::OFlags;

use super::blocking;
use super::images::node_architecture;
use crate::failure::failure;
use crate::machine::directories::WorkDirectory;
use crate::machine::tools::run_tool;
use crate::sandbox::Mount;
use rewrite::{BuildInputs, Rewritten, SCRIPT, Variables, WORKING_DIRECTORY, rewrite};

/// The directory in which `buildah.sh` expects the rewritten file.
const SANDBOX_PATH: &str = "/run/paasmaker/rewritten";

/// A larger file is built as it is. The longest real ones have some ten kilobytes.
const FILE_MAX_BYTES: u64 = 1 << 20;

/// Rewrites the Dockerfile at `file` in the source for the stage `target`. Returns the mount of the result; none if
/// nothing had to change.
pub(super) async fn adapt(
    directory: &WorkDirectory,
    (file, target): (&str, Option<&str>),
    arguments: Variables,
    registries: &[RegistryAccess],
) -> Result<Option<Mount>, Failure> {
    let (code, path) = (directory.code(), file.to_owned());
    let reading = host::blocking(move || Ok((read(&code, &path)?, buildah_version())));
    // If the file is missing or is not text, `buildah.sh` deals with it.
    let Ok((text, version)) = reading.await else {
        return Ok(None);
    };
    let mut inputs = BuildInputs {
        version,
        architecture: node_architecture(),
        arguments,
        target: target.unwrap_or_default().to_owned(),
        images: BTreeMap::new(),
    };
    let refused = |error| failure(FailureCode::PrepareFailed, format!("{file}:{error}"));
    let mut rewritten = rewrite(&text, &inputs).map_err(refused)?;
    if !rewritten.needed_images.is_empty() {
        for name in rewritten.needed_images {
            let variables = Box::pin(variables_of(&name, registries)).await;
            let variables = variables.map_err(|error| {
                let text = format!("could not read the variables of {name}: {error}");
                failure(FailureCode::FetchFailed, text)
            })?;
            inputs.images.insert(name, variables);
        }
        rewritten = rewrite(&text, &inputs).map_err(refused)?;
    }
    if rewritten.text == text.trim_start_matches('\u{feff}') {
        return Ok(None);
    }
    let outside = directory.root().join("rewritten");
    let mount = Mount::read(&outside, SANDBOX_PATH);
    blocking(move || write(&rewritten, &outside)).await?;
    Ok(Some(mount))
}

/// Reads a file of the source, whose links must not lead to the node's files.
fn read(source: &Path, file: &str) -> io::Result<String> {
    let tree = ImageTree::open(source, None, Limits::default())?;
    let mut limited = tree
        .resolve(Path::new(file), OFlags::NONBLOCK)?
        .take(FILE_MAX_BYTES);
    let mut text = String::new();
    limited.read_to_string(&mut text)?;
    if limited.limit() == 0 {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(text)
}

/// The minor version of `buildah`. An unknown one counts as new, so that nothing is refused by mistake.
fn buildah_version() -> u32 {
    let output = run_tool("buildah", &["--version"], "").unwrap_or_default();
    let rest = output.strip_prefix("buildah version 1.");
    rest.and_then(|rest| rest.split('.').next()?.parse().ok())
        .unwrap_or(u32::MAX)
}

async fn variables_of(
    name: &str,
    registries: &[RegistryAccess],
) -> Result<Variables, RegistryError> {
    let image = RemoteImage::new(name, registries)?;
    let config = image.config(&image.digest().await?).await?;
    let pairs = config
        .variables()
        .chain([(WORKING_DIRECTORY, config.directory())]);
    Ok(pairs
        .map(|(name, value)| (name.into(), value.into()))
        .collect())
}

/// Writes the files with Docker's modes, whatever the agent's umask is.
fn write(rewritten: &Rewritten, target: &Path) -> io::Result<()> {
    remove_if_present(target)?;
    let documents = rewritten.documents.iter();
    let files = documents.map(|(path, text)| (path.as_str(), text));
    for (path, text) in files.chain([("Dockerfile", &rewritten.text)]) {
        let path = target.join(path);
        for directory in [target, path.parent().unwrap_or(target)] {
            fs::create_dir_all(directory)?;
            fs::set_permissions(directory, Permissions::from_mode(0o755))?;
        }
        let mut file = File::create(&path)?;
        file.write_all(text.as_bytes())?;
        let is_script = path.ends_with(SCRIPT);
        file.set_permissions(Permissions::from_mode(if is_script {
            0o755
        } else {
            0o644
        }))?;
        if is_script {
            // Some versions of buildah put the time of a mounted file into the key of their cache.
            file.set_modified(SystemTime::UNIX_EPOCH)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
