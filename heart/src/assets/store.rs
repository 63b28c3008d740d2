//! The hashed files that one type has in one release. They are hard links to the release's own files.
//!
//! ```text
//! assets/<application>/<digest of the package and the type>/{index.json,0,1,…}
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use common::assets::SERVED_FOR;
use common::assignment::Assignment;
use common::digest::Digest;
use common::id::{ApplicationId, InstanceTypeName};
use common::instance::InstanceGoal;
use host::remove_if_present;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;
use walkdir::WalkDir;

use super::probe::PublicGroup;
use crate::cluster::follow::Assignments;
use crate::machine::directories::Directories;

/// The time between two looks at which stores are in use.
const CHECK_INTERVAL: Duration = Duration::from_mins(10);
const INDEX_FILE: &str = "index.json";

/// The directory of one store.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AssetStore(PathBuf);

/// The contents of a store.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct AssetIndex {
    /// The different sets of headers.
    headers: Vec<Vec<(String, String)>>,
    /// The files by their URL paths.
    files: BTreeMap<String, StoredFile>,
}

#[derive(Debug, Serialize, Deserialize)]
struct StoredFile {
    /// Its name in the store.
    number: usize,
    /// The position of its headers.
    headers: usize,
}

/// A file as its release has served it.
#[derive(Debug)]
pub(crate) struct Asset {
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) content: Vec<u8>,
}

impl AssetStore {
    pub(crate) fn of(
        directories: &Directories,
        application: ApplicationId,
        package: &Digest,
        instance_type: &InstanceTypeName,
    ) -> Self {
        let name = Digest::of(format!("{package} {instance_type}").as_bytes());
        Self(directories.assets(application).join(name.as_str()))
    }

    pub(crate) fn exists(&self) -> bool {
        self.0.exists()
    }

    /// Links the files, and makes the store appear all at once. Blocks.
    pub(crate) fn create(&self, groups: Vec<PublicGroup>) -> io::Result<()> {
        let partial = self.0.with_extension("partial");
        remove_if_present(&partial)?;
        fs::create_dir_all(&partial)?;

        let mut index = AssetIndex::default();
        let mut number = 0;
        for PublicGroup { group, url, headers } in groups {
            for file in group.files {
                number += 1;
                let link = partial.join(number.to_string());
                fs::hard_link(&file.path, &link)?;

                let linked = link.symlink_metadata()?;
                if linked.is_file() && file.required_owner.is_none_or(|owner| owner == linked.uid()) {
                    index
                        .files
                        .insert(format!("{url}{}", file.name), StoredFile { number, headers: index.headers.len() });
                }
            }
            index.headers.push(headers);
        }

        fs::write(partial.join(INDEX_FILE), serde_json::to_vec(&index)?)?;
        remove_if_present(&self.0)?;
        fs::rename(partial, &self.0)
    }

    /// The URL paths of all files. Blocks.
    pub(crate) fn paths(&self) -> io::Result<Vec<String>> {
        Ok(self.index()?.files.into_keys().collect())
    }

    /// The file at a URL path. Blocks.
    pub(crate) fn read(&self, path: &str) -> io::Result<Asset> {
        let AssetIndex { headers, files } = self.index()?;
        let file = files.get(path).ok_or(io::ErrorKind::NotFound)?;
        let headers = headers.into_iter().nth(file.headers).unwrap_or_default();
        Ok(Asset { headers, content: fs::read(self.0.join(file.number.to_string()))? })
    }

    fn index(&self) -> io::Result<AssetIndex> {
        Ok(serde_json::from_slice(&fs::read(self.0.join(INDEX_FILE))?)?)
    }
}

/// Removes the stores that routers no longer ask for, until the heart ends.
pub(crate) async fn remove_expired(directories: Directories, assignments: Assignments, shutdown: CancellationToken) {
    let mut interval = host::ticker(CHECK_INTERVAL);
    while shutdown.run_until_cancelled(interval.tick()).await.is_some() {
        let Some(in_use) = assignments.borrow().as_deref().map(|assignment| stores_in_use(&directories, assignment))
        else {
            continue;
        };
        let root = directories.all_assets();
        if let Err(error) = host::blocking(move || prune(&root, &in_use, SystemTime::now())).await {
            tracing::warn!(%error, "could not remove the hashed files of old releases");
        }
    }
}

fn stores_in_use(directories: &Directories, assignment: &Assignment) -> BTreeSet<AssetStore> {
    let running = assignment.instances.iter().filter(|assigned| assigned.goal == InstanceGoal::Running);
    running
        .map(|assigned| {
            AssetStore::of(
                directories,
                assigned.subject.application_id,
                &assigned.package.digest,
                &assigned.instance_type,
            )
        })
        .collect()
}

/// Records the time in the stores that are in use, and removes those whose time is over. Blocks.
fn prune(root: &Path, in_use: &BTreeSet<AssetStore>, now: SystemTime) -> io::Result<()> {
    if !root.exists() {
        return Ok(());
    }

    // A release may have run for a whole interval after its last mark.
    let kept_for = SERVED_FOR.duration() + CHECK_INTERVAL * 2;
    for entry in WalkDir::new(root).min_depth(2).max_depth(2) {
        let store = AssetStore(entry?.into_path());
        if in_use.contains(&store) {
            File::open(&store.0)?.set_modified(now)?;
        } else if now.duration_since(store.0.metadata()?.modified()?).is_ok_and(|age| age > kept_for) {
            remove_if_present(&store.0)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_is_removed_a_day_after_its_release_has_last_run() {
        let root = tempfile::tempdir().unwrap();
        let [current, replaced] = ["1/a", "1/b"].map(|name| AssetStore(root.path().join(name)));
        current.create(Vec::new()).unwrap();
        replaced.create(Vec::new()).unwrap();
        let after = |hours: u64| SystemTime::now() + Duration::from_hours(hours);

        prune(root.path(), &[current.clone()].into(), after(23)).unwrap();
        assert!(replaced.exists());
        prune(root.path(), &BTreeSet::new(), after(25)).unwrap();

        assert_eq!([current.exists(), replaced.exists()], [true, false]);
    }
}
