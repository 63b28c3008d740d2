//! One folder of a repository or an archive, and its manifest.

use std::path::{Path, PathBuf};

use clap::Args;
use common::repository::ProjectFolder;

use super::Source;
use crate::error::{CommandError, CommandResult, code};

/// The place of an application in a repository.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct FolderArguments {
    /// Deploy only this directory of the repository, and only if its files or the manifest have changed.
    #[arg(long, value_name = "PATH")]
    pub(crate) dir: Option<String>,
    /// The manifest, relative to that directory or else to the repository [default: manifest.yml].
    #[arg(long, value_name = "PATH")]
    pub(crate) manifest: Option<String>,
}

impl From<FolderArguments> for ProjectFolder {
    fn from(arguments: FolderArguments) -> Self {
        Self { directory: arguments.dir, manifest: arguments.manifest }
    }
}

impl Source {
    /// Narrows the source to a folder. Returns the folder's manifest, if it names one.
    pub(crate) fn enter(&mut self, folder: &ProjectFolder) -> CommandResult<Option<PathBuf>> {
        let top = self.directory.clone();
        let missing = |what: &str, path: &str| {
            CommandError::new(code::FILE, "find the application", format!("the source has no {what} `{path}`"))
                .next("correct --dir or --manifest")
        };

        if let Some(path) = &folder.directory {
            let resolved = resolve_within(&top, &top, path);
            if let Some(file) = resolved.as_deref().map(Self::from_compose_file).transpose()?.flatten() {
                *self = file;
                return Ok(None);
            }
            self.directory = resolved.filter(|resolved| resolved.is_dir()).ok_or_else(|| missing("directory", path))?;
        }

        let find = |path: &String| {
            [&self.directory, &top]
                .into_iter()
                .filter_map(|base| resolve_within(&top, base, path))
                .find(|file| file.is_file())
                .ok_or_else(|| missing("file", path))
        };
        folder.manifest.as_ref().map(find).transpose()
    }
}

/// The real path of `path` below `base`, unless it leads out of `top`: the files may be from strangers.
fn resolve_within(top: &Path, base: &Path, path: &str) -> Option<PathBuf> {
    let real = base.join(path.replace('\\', "/").trim_start_matches('/')).canonicalize().ok()?;
    real.starts_with(top.canonicalize().ok()?).then_some(real)
}
