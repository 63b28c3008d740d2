//! The record of what really ran. A task appends `started NAME INSTANCE` and `finished NAME INSTANCE` to a file.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use common::id::InstanceId;
use integration::eventually;

/// A file that the applications of all machines append to.
pub(super) struct Ledger {
    path: PathBuf,
}

/// A line of the ledger.
struct Entry {
    name: String,
    instance: InstanceId,
}

/// What became of some tasks.
#[derive(Debug, Default)]
pub(super) struct TaskCount {
    pub(super) total: usize,
    /// The tasks that have not finished.
    pub(super) lost: usize,
    /// The tasks that have started more than once.
    pub(super) doubled: usize,
}

impl TaskCount {
    pub(super) fn is_exactly_once(&self) -> bool {
        self.lost == 0 && self.doubled == 0
    }
}

impl Ledger {
    pub(super) fn create(directory: &Path, name: &str) -> Result<Self> {
        let path = directory.join(name);
        create_for_everyone(&path)?;
        Ok(Self { path })
    }

    /// Takes the lock that the task with this name waits for. Closing the file lets the task finish.
    pub(super) fn lock(&self, name: &str) -> Result<File> {
        let file = create_for_everyone(&self.path.with_file_name(format!("{name}.lock")))?;
        file.lock()?;
        Ok(file)
    }

    /// The name of each start, in order.
    pub(super) fn started(&self) -> Result<Vec<String>> {
        Ok(self.entries("started")?.into_iter().map(|entry| entry.name).collect())
    }

    /// The name of each finish, in order.
    pub(super) fn finished(&self) -> Result<Vec<String>> {
        Ok(self.entries("finished")?.into_iter().map(|entry| entry.name).collect())
    }

    /// The instances in which a task has started.
    pub(super) fn starts_of(&self, number: u32) -> Result<Vec<InstanceId>> {
        let name = number.to_string();
        let starts = self.entries("started")?;
        Ok(starts.iter().filter(|entry| entry.name == name).map(|entry| entry.instance).collect())
    }

    pub(super) fn count(&self, names: impl IntoIterator<Item = impl ToString>) -> Result<TaskCount> {
        let started = self.started()?;
        let finished = self.finished()?;

        let mut count = TaskCount::default();
        for name in names {
            let name = name.to_string();
            let starts = started.iter().filter(|started| **started == name).count();
            count.total += 1;
            count.lost += usize::from(!finished.contains(&name));
            count.doubled += usize::from(starts > 1);
        }
        Ok(count)
    }

    pub(super) async fn wait_for_finish(&self, number: u32) -> Result<()> {
        let name = number.to_string();
        eventually(&format!("task {name} has finished"), || async {
            self.finished().ok()?.contains(&name).then_some(())
        })
        .await
    }

    /// Waits until a task has started but not finished, and returns its name.
    pub(super) async fn wait_for_unfinished(&self) -> Result<String> {
        eventually("a task is running", || async {
            let started = self.started().ok()?;
            let finished = self.finished().ok()?;
            started.into_iter().find(|name| !finished.contains(name))
        })
        .await
    }

    fn entries(&self, wanted_event: &str) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for line in fs::read_to_string(&self.path)?.lines() {
            let words: Vec<&str> = line.split(' ').collect();
            let [event, name, instance] = words[..] else { bail!("the ledger has the line {line:?}") };
            if event == wanted_event {
                entries.push(Entry { name: name.to_owned(), instance: InstanceId(instance.parse()?) });
            }
        }
        Ok(entries)
    }
}

/// Applications run as other users, so the permissions must not depend on the umask.
fn create_for_everyone(path: &Path) -> Result<File> {
    let file = File::create(path).with_context(|| format!("creating {}", path.display()))?;
    file.set_permissions(Permissions::from_mode(0o666))?;
    Ok(file)
}
