//! Unpacked versions: all instances of a version on this node read the same tree, and so do versions with the same
//! files.
//!
//! ```text
//! packages/… ──link or copy──► trees/<version>-<digest>-<user> ◄── instances/7/tree
//!                                                              ◄── instances/8/tree
//!                                                              ◄── builds/12/tree
//! ```
//! A tree belongs to its application's user, and has the times of its version. It is only ever the lower layer of a
//! sandbox, so its files may be links that other trees share. A tree is needed as long as an instance links to it, or a
//! job has reserved it.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

use common::application::image::ImageSpec;
use common::digest::Digest;
use common::id::{ApplicationId, JobId, VersionId};
use common::instance::Failure;
use host::remove_if_present;
use parking_lot::Mutex;

use super::fetch::Release;
use crate::machine::directories::{Directories, WorkDirectory};

/// How long the tree of release commands waits for the release's instances, which are assigned within seconds.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// How much of a digest to use in names. It distinguishes two packages of the same version, which can exist after
/// restoring a backup.
const DIGEST_CHARACTERS: usize = 16;

/// The number of locks, so that trees of different versions can usually be created at the same time.
const LOCK_COUNT: usize = 16;

/// The identity of a tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TreeName {
    application: ApplicationId,
    version: VersionId,
    /// The name of its directory.
    text: String,
}

impl TreeName {
    /// The tree of a release, or of one of its images.
    pub(crate) fn of(release: &Release, image: Option<&ImageSpec>) -> Self {
        let subject = &release.subject;
        // Versions with the same files share a tree, so a restart or a changed variable makes none.
        let version = subject.files_of.unwrap_or(subject.version_id);
        let digest = release.package.digest.as_str();
        let digest = &digest[..DIGEST_CHARACTERS.min(digest.len())];
        // The owner is in the name, because a change of the node's configuration changes the application's user.
        let mut text = format!("{version}-{digest}-{}", release.owner.unwrap_or_default());
        if let Some(image) = image {
            // Types with the same image share a tree, unless they add different files.
            let files = Digest::of(format!("{:?}", (image.source.key(), &image.files, &image.user)).as_bytes());
            text = format!("{text}-{files}");
        }

        Self { application: subject.application_id, version, text }
    }
}

/// A tree that the commands of a job use. It is only in memory, because they end with the heart.
#[derive(Debug)]
struct Reservation {
    tree: TreeName,
    /// The time until which the tree waits for an instance; none while the commands run.
    handover_deadline: Option<Instant>,
}

/// The trees of a heart.
#[derive(Debug)]
pub(crate) struct Trees {
    directories: Directories,
    /// Held while creating a tree. Other instances of the same version wait for it.
    create_locks: [Mutex<()>; LOCK_COUNT],
    /// Also held while changing or reading the links to trees.
    reservations: Mutex<BTreeMap<JobId, Reservation>>,
}

impl Trees {
    pub(crate) fn new(directories: Directories) -> Self {
        Self { directories, create_locks: Default::default(), reservations: Mutex::default() }
    }

    /// Keeps a tree for the commands of a job.
    pub(crate) fn reserve(&self, job: JobId, tree: TreeName) {
        self.reservations.lock().insert(job, Reservation { tree, handover_deadline: None });
    }

    /// Keeps the tree of a job whose commands have ended until an instance links to it.
    pub(crate) fn hand_over(&self, job: JobId) {
        if let Some(reservation) = self.reservations.lock().get_mut(&job) {
            reservation.handover_deadline = Some(Instant::now() + HANDOVER_TIMEOUT);
        }
    }

    pub(crate) fn end_reservation(&self, job: JobId) {
        self.reservations.lock().remove(&job);
    }

    /// Links the directory of an instance or a job to a tree. `create` creates the tree if it does not exist. Blocks.
    pub(crate) fn link(
        &self,
        tree: &TreeName,
        directory: &WorkDirectory,
        create: impl FnOnce(&Path) -> Result<(), Failure>,
        disk: impl Fn(io::Error) -> Failure,
    ) -> Result<(), Failure> {
        let name = &tree.text;
        let link = || {
            let mut reservations = self.reservations.lock();
            remove_if_present(&directory.tree())?;
            symlink(Path::new("../../trees").join(name), directory.tree())?;
            reservations.retain(|_, reserved| reserved.handover_deadline.is_none() || reserved.tree != *tree);
            fs::create_dir_all(self.directories.trees())
        };
        link().map_err(&disk)?;

        let lock_index = usize::try_from(tree.version.0).unwrap_or_default() % LOCK_COUNT;
        let _guard = self.create_locks[lock_index].lock();
        let tree = self.directories.trees().join(name);
        if tree.is_dir() {
            return Ok(());
        }

        let partial = self.directories.trees().join(format!("{name}.partial"));
        remove_if_present(&partial).map_err(&disk)?;
        create(&partial)?;
        fs::rename(partial, tree).map_err(&disk)
    }

    /// Removes trees that no instance or job uses. No instance will come for the trees of `deleted` applications. Blocks.
    pub(crate) fn sweep(&self, deleted: &[ApplicationId]) -> io::Result<()> {
        let mut unneeded = Vec::new();
        {
            let mut reservations = self.reservations.lock();
            reservations.retain(|_, Reservation { tree, handover_deadline }| {
                handover_deadline
                    .is_none_or(|deadline| Instant::now() < deadline && !deleted.contains(&tree.application))
            });

            let mut needed = self.linked_tree_names()?;
            needed.extend(reservations.values().map(|reserved| OsString::from(&reserved.tree.text)));
            for name in list_names(&self.directories.trees())? {
                let tree = self.directories.trees().join(&name);
                let is_complete = tree.extension().is_none();
                if is_complete && !needed.contains(&name) {
                    // Instances that are laid out from now on do not find the tree, and create it again.
                    let trash = tree.with_extension("removed");
                    remove_if_present(&trash)?;
                    fs::rename(&tree, &trash)?;
                    unneeded.push(trash);
                }
            }
        }

        unneeded.iter().try_for_each(|trash| remove_if_present(trash))
    }

    /// Removes the incomplete trees of a killed heart, then those that no instance uses.
    pub(crate) fn clean_up(&self) -> io::Result<()> {
        for name in list_names(&self.directories.trees())? {
            let path = self.directories.trees().join(name);
            if path.extension().is_some() {
                remove_if_present(&path)?;
            }
        }
        self.sweep(&[])
    }

    /// The names of the trees that instances link to.
    fn linked_tree_names(&self) -> io::Result<BTreeSet<OsString>> {
        let instances = list_names(&self.directories.instances())?;
        let links = instances.into_iter().filter_map(|name| {
            let directory = WorkDirectory::at(self.directories.instances().join(name));
            fs::read_link(directory.tree()).ok()
        });
        Ok(links.filter_map(|link| link.file_name().map(ToOwned::to_owned)).collect())
    }
}

/// The names in a directory; none if it does not exist.
fn list_names(directory: &Path) -> io::Result<Vec<OsString>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.file_name())).collect(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use common::assignment::AssignedInstance;
    use common::instance::FailureCode;

    use super::*;
    use crate::failure::failure_of;
    use crate::tests::samples;

    #[expect(clippy::needless_pass_by_value, reason = "the signature that `map_err` needs")]
    fn disk(error: io::Error) -> Failure {
        failure_of(FailureCode::Disk, &error)
    }

    fn tree_of(assigned: &AssignedInstance) -> TreeName {
        TreeName::of(
            &Release { package: assigned.package.clone(), subject: assigned.subject.clone(), owner: None },
            None,
        )
    }

    /// Links an instance to its tree. Returns true if the tree had to be created.
    fn link(trees: &Trees, id: u64) -> (bool, WorkDirectory) {
        let assigned = samples::instance(id);
        let directory = trees.directories.instance(assigned.id);
        fs::create_dir_all(directory.root()).unwrap();

        let mut was_created = false;
        let create = |path: &Path| {
            was_created = true;
            fs::create_dir(path).map_err(disk)
        };
        trees.link(&tree_of(&assigned), &directory, create, disk).unwrap();
        (was_created, directory)
    }

    #[test]
    fn releases_with_the_same_files_share_a_tree() {
        let temp_dir = tempfile::tempdir().unwrap();
        let trees = Trees::new(Directories::new(temp_dir.path().to_owned()));
        let (was_created, _) = link(&trees, 1);
        assert!(was_created);

        let mut assigned = samples::instance(2);
        assigned.subject.files_of = Some(assigned.subject.version_id);
        assigned.subject.version_id = VersionId(99);
        let directory = trees.directories.instance(assigned.id);
        fs::create_dir_all(directory.root()).unwrap();

        let create = |_: &Path| unreachable!("it is there");
        trees.link(&tree_of(&assigned), &directory, create, disk).unwrap();

        assert!(directory.tree().is_dir());
    }

    fn remaining(trees: &Trees) -> Vec<PathBuf> {
        list_names(&trees.directories.trees()).unwrap().into_iter().map(PathBuf::from).collect()
    }

    #[test]
    fn tree_of_release_commands_waits_for_an_instance_unless_its_application_is_deleted() {
        let temp_dir = tempfile::tempdir().unwrap();
        let trees = Trees::new(Directories::new(temp_dir.path().to_owned()));
        let tree = tree_of(&samples::instance(1));
        let run_commands = |job| {
            let directory = trees.directories.build(job);
            fs::create_dir_all(directory.root()).unwrap();
            trees.reserve(job, tree.clone());
            trees.link(&tree, &directory, |path| fs::create_dir(path).map_err(disk), disk).unwrap();
            trees.hand_over(job);
        };

        run_commands(JobId(1));
        trees.sweep(&[]).unwrap();
        let (was_created, instance) = link(&trees, 1);
        assert!(!was_created);

        remove_if_present(instance.root()).unwrap();
        trees.sweep(&[]).unwrap();
        assert!(remaining(&trees).is_empty());

        run_commands(JobId(2));
        trees.sweep(&[tree.application]).unwrap();
        assert!(remaining(&trees).is_empty());
    }

    #[test]
    fn tree_is_created_once_and_kept_while_an_instance_uses_it() {
        let temp_dir = tempfile::tempdir().unwrap();
        let trees = Trees::new(Directories::new(temp_dir.path().to_owned()));

        let (was_created, first) = link(&trees, 1);
        assert!(was_created && first.tree().is_dir());
        let (was_created, second) = link(&trees, 2);
        assert!(!was_created);

        remove_if_present(first.root()).unwrap();
        trees.sweep(&[]).unwrap();
        assert!(second.tree().is_dir());

        remove_if_present(second.root()).unwrap();
        fs::create_dir(trees.directories.trees().join("7-half.partial")).unwrap();
        trees.clean_up().unwrap();
        assert!(remaining(&trees).is_empty(), "{:?}", remaining(&trees));
    }
}
