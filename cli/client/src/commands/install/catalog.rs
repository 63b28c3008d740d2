//! Catalogs of recipes, which are built into `pm` or read from a repository or directory.

use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::Args;
use common::api::ApplicationView;
use common::manifest::{self, nearest};
use common::origin::Origin;
use common::recipe::Recipe;
use host::printable;

use crate::error::{CommandError, CommandResult, code};
use crate::projects::origin::Project;
use crate::projects::source::Source;
use crate::terminal::progress::write_stderr;
use crate::terminal::{session, value};

/// The texts of the files in `manifests/catalog`, which `build.rs` lists.
const BUILT_IN: &[&str] = include!(concat!(env!("OUT_DIR"), "/catalog.rs"));

/// The directories of a repository in which recipes are.
const RECIPE_DIRECTORIES: [&str; 3] = [".", "catalog", "manifests/catalog"];

const ACTION: &str = "read the catalog";

/// The flag that names a further catalog.
#[derive(Debug, Default, Args)]
pub(crate) struct CatalogArguments {
    /// A repository or directory with further recipes, which replace those of `pm` with the same names.
    #[arg(long, env = "PM_CATALOG", hide_env_values = true, value_name = "ADDRESS", value_parser = value::path())]
    catalog: Option<PathBuf>,
}

impl CatalogArguments {
    pub(crate) const fn is_given(&self) -> bool {
        self.catalog.is_some()
    }
}

/// A recipe with the text of its manifest.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) recipe: Recipe,
    pub(super) text: String,
    /// The origins of its catalog; empty for a recipe of `pm`.
    origins: Vec<Origin>,
}

/// The recipes that a user can install.
#[derive(Debug)]
pub(super) struct Catalog(Vec<Entry>);

impl Catalog {
    pub(super) fn open(arguments: &CatalogArguments) -> CommandResult<Self> {
        let mut entries = arguments.catalog.as_deref().map(read).transpose()?.unwrap_or_default();
        entries.extend(BUILT_IN.iter().filter_map(|text| {
            Some(Entry { recipe: manifest::parse(text).ok()?.recipe?, text: (*text).to_owned(), origins: Vec::new() })
        }));
        entries.sort_by_key(|entry| entry.recipe.id.name.to_string());
        entries.dedup_by_key(|entry| entry.recipe.id.name.clone());
        Ok(Self(entries))
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.0.iter()
    }

    pub(super) fn find(&self, name: &str) -> CommandResult<&Entry> {
        self.entries().find(|entry| entry.recipe.id.name.is_same(name)).ok_or_else(|| {
            let names = self.entries().map(|entry| entry.recipe.id.name.as_str());
            let similar = nearest(name, names).map(|name| format!("try `{name}`; "));
            CommandError::usage("find the recipe", format!("there is no recipe `{name:.60}`"))
                .next(format!("{}`pm install` lists them", similar.unwrap_or_default()))
        })
    }
}

impl Entry {
    /// The origin that an application gets from this recipe.
    pub(super) fn origin(&self) -> Option<Origin> {
        self.origins.first().cloned()
    }

    /// True if an application was installed from the same catalog.
    pub(super) fn is_origin_of(&self, view: &ApplicationView) -> bool {
        match view.origins.last() {
            Some(last) => self.origins.contains(last),
            None => self.origins.is_empty(),
        }
    }
}

/// Fetches a catalog, and reads its recipes.
fn read(location: &Path) -> CommandResult<Vec<Entry>> {
    if session::is_active() && !location.to_string_lossy().starts_with("https://") {
        return Err(CommandError::usage(ACTION, "over SSH, a catalog must be the https:// URL of a repository"));
    }

    let source = Source::open(location, None, None)?;
    let failed = |error| CommandError::file(format!("{ACTION} {}", source.directory.display()), &error);
    let root = source.directory.canonicalize().map_err(failed)?;
    let project = Project { directory: &source.directory, named: location };
    let origins: Vec<Origin> = project.origins().collect();

    let directories = RECIPE_DIRECTORIES.iter().filter_map(|name| fs::read_dir(root.join(name)).ok());
    let mut entries = Vec::new();
    for file in directories.flatten() {
        // The files may be from strangers, so links must not lead outside.
        if let Ok(path) = file.map_err(failed)?.path().canonicalize()
            && path.starts_with(&root)
            && is_readable_recipe(&path)
        {
            let manifest = crate::projects::manifest::read(ACTION, &path, None)?;
            if let Some(recipe) = manifest.checked.recipe {
                entries.push(Entry { recipe, text: manifest.text, origins: origins.clone() });
            }
        }
    }

    if entries.is_empty() {
        let reason = "it has no manifest with a section `recipe` at its top, or in catalog/";
        return Err(CommandError::new(code::FILE, ACTION, reason));
    }
    Ok(entries)
}

/// Like [`is_recipe`], but only warns about a file that cannot be read, because it may belong to another tool.
fn is_readable_recipe(path: &Path) -> bool {
    is_recipe(path).unwrap_or_else(|error| {
        let error = CommandError::file(format!("read {}, which may be a recipe", path.display()), &error);
        write_stderr(&printable(&format!("warning: {error}")));
        false
    })
}

/// True for a YAML file with a line that begins the section `recipe`, even if it has faults.
fn is_recipe(path: &Path) -> io::Result<bool> {
    let is_yaml = path
        .extension()
        .is_some_and(|extension| ["yml", "yaml"].iter().any(|yaml| extension.eq_ignore_ascii_case(yaml)));
    if !is_yaml {
        return Ok(false);
    }

    let metadata = fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > manifest::MANIFEST_MAX_BYTES as u64 {
        return Ok(false);
    }

    let bytes = fs::read(path)?;
    Ok(common::text::decode_lossy(&bytes).lines().any(|line| line.starts_with("recipe:")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_yaml_file_that_cannot_be_read_is_an_error() {
        let directory = tempfile::tempdir().unwrap();

        assert_eq!(is_recipe(&directory.path().join("gone.yml")).unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(!is_recipe(&directory.path().join("gone.txt")).unwrap());
    }

    #[test]
    fn clusters_know_the_version_of_every_built_in_recipe() {
        let catalog = Catalog::open(&CatalogArguments::default()).unwrap();

        for entry in catalog.entries() {
            let mut old = entry.recipe.id.clone();
            let current = std::mem::take(&mut old.version);
            assert_eq!(old.newer_built_in(), Some(&*current), "{}", old.name);
        }
    }

    #[test]
    fn every_built_in_recipe_is_valid_and_backs_up_before_an_update() {
        for text in BUILT_IN {
            let checked = manifest::parse(text).unwrap_or_else(|faults| panic!("{faults:?}\n{text}"));

            assert_eq!(checked.notices, [], "{text}");
            assert_eq!(checked.recipe.unwrap().id.name, checked.spec.application);
            assert!(checked.spec.backs_up, "{text}");
        }
        assert!(BUILT_IN.len() >= 10);
    }
}
