//! The versions of languages and servers on this machine, including those that are installed while the agent runs.
//!
//! A version is never forgotten before the agent restarts: a program that is being updated, or is slow to print its
//! version, must not cost running applications their node. The search for a language is repeated until all its
//! programs have answered.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};
use std::path::PathBuf;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;

use super::{Installed, Language, Versions, runtimes};

/// These files change at the end of an installation, when a program has its libraries.
const PACKAGE_DATABASES: [&str; 2] = ["/var/lib/dpkg/status", "/var/lib/rpm/rpmdb.sqlite"];

/// The time for which a slow program delays starts and builds. Then the language's other versions are used.
const SLOW_LIMIT: Duration = Duration::from_mins(2);
/// The time between two looks at the search meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The machine is searched on first use.
static LAST_SEARCH: LazyLock<Mutex<Search>> =
    LazyLock::new(|| Mutex::new(Search::default().repeat(modification_times())));

/// False once the heart has found that it cannot build sandboxes.
static HAS_SANDBOXES: AtomicBool = AtomicBool::new(true);

#[derive(Clone, Default)]
struct Search {
    /// The times of the directories before the search.
    modified: Vec<SystemTime>,
    /// The versions of each runtime, oldest first.
    versions: BTreeMap<&'static str, Vec<Installed>>,
    /// The value of `HAS_SANDBOXES` before the search.
    has_sandboxes: bool,
    /// The runtimes with a program that has not answered yet, and since when.
    slow: BTreeMap<&'static str, Instant>,
}

impl Search {
    /// Searches for the slow languages, or for all if the directories have changed.
    fn repeat(mut self, modified: Vec<SystemTime>) -> Self {
        self.has_sandboxes = has_sandboxes();
        for (name, language) in languages() {
            if self.modified == modified && !self.slow.contains_key(name) {
                continue;
            }

            let found = language.installed();
            if found.is_complete {
                self.slow.remove(name);
            } else if let Entry::Vacant(entry) = self.slow.entry(name) {
                tracing::warn!(runtime = name, "a program is slow to print its version");
                entry.insert(Instant::now());
            }

            let mut versions = found.installed;
            versions.extend(self.versions.remove(name).unwrap_or_default());
            versions.sort_by(|left, right| left.version.cmp(&right.version));
            versions.dedup_by(|left, right| left.version == right.version);
            self.versions.insert(name, versions);
        }
        Self { modified, ..self }
    }
}

/// Waits while the agent's search for a runtime is incomplete, so that a slow version is not taken for a missing one.
pub(crate) async fn wait_for_versions(runtime: &str) {
    let slow_since = || LAST_SEARCH.lock().slow.get(runtime).copied();
    while slow_since().is_some_and(|since| since.elapsed() < SLOW_LIMIT) {
        host::delay(POLL_INTERVAL).await;
    }
}

/// The versions of a runtime, oldest first.
pub(super) fn versions(runtime: &str) -> Vec<Installed> {
    LAST_SEARCH.lock().versions.get(runtime).cloned().unwrap_or_default()
}

/// Searches the machine if its directories have changed or a program was slow, and returns true then. Blocks.
pub fn search_again() -> bool {
    let modified = modification_times();
    let last_search = LAST_SEARCH.lock().clone();
    if last_search.modified == modified && last_search.slow.is_empty() && last_search.has_sandboxes == has_sandboxes() {
        return false;
    }

    let search = last_search.repeat(modified);
    *LAST_SEARCH.lock() = search;
    true
}

/// False if toolchains cannot be mounted here.
pub(super) fn has_sandboxes() -> bool {
    HAS_SANDBOXES.load(Ordering::Relaxed)
}

/// Makes the agent describe its node again. Its first description is older than the heart's test of sandboxes.
pub(crate) fn record_missing_sandboxes() {
    HAS_SANDBOXES.store(false, Ordering::Relaxed);
}

fn languages() -> impl Iterator<Item = (&'static str, &'static Language)> {
    runtimes().filter_map(|runtime| match runtime.versions() {
        Versions::Installed(language) => Some((runtime.name(), language)),
        Versions::BuiltIn(_) => None,
    })
}

fn modification_times() -> Vec<SystemTime> {
    // All languages share the directories of `PATH`.
    let paths: BTreeSet<PathBuf> = languages()
        .flat_map(|(_, language)| language.directories())
        .chain(PACKAGE_DATABASES.map(PathBuf::from))
        .collect();
    paths.iter().filter_map(|path| path.metadata().ok()?.modified().ok()).collect()
}
