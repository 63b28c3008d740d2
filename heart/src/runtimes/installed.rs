//! The versions of languages and servers on this machine, including those that are installed while the agent runs.
//!
//! A version is never forgotten before the agent restarts: a program that is being updated, or is slow to print its
//! version, must not cost running applications their node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use parking_lot::Mutex;

use super::{Installed, Language, Versions, runtimes};

/// These change at the end of an installation, when a program has its libraries.
const PACKAGE_DATABASES: [&str; 2] = ["/var/lib/dpkg/status", "/var/lib/rpm/rpmdb.sqlite"];

/// The machine is searched on first use.
static KNOWN: LazyLock<Mutex<Search>> = LazyLock::new(|| Mutex::new(Search::run()));

/// False once the heart has found that it cannot build sandboxes.
static HAS_SANDBOXES: AtomicBool = AtomicBool::new(true);

struct Search {
    /// The times of the directories before the search.
    modified: Vec<SystemTime>,
    /// The versions of each runtime, oldest first.
    versions: BTreeMap<&'static str, Vec<Installed>>,
}

impl Search {
    fn run() -> Self {
        Self {
            modified: modified(),
            versions: languages()
                .map(|(name, language)| (name, language.installed()))
                .collect(),
        }
    }
}

/// The versions of a runtime, oldest first.
pub(super) fn versions(runtime: &str) -> Vec<Installed> {
    KNOWN
        .lock()
        .versions
        .get(runtime)
        .cloned()
        .unwrap_or_default()
}

/// Searches the machine if its directories of programs have changed, and returns true then. Blocks.
pub fn search_again() -> bool {
    let modified = modified();
    if KNOWN.lock().modified == modified {
        return false;
    }
    let mut search = Search::run();
    for (runtime, found) in &mut search.versions {
        found.extend(versions(runtime));
        found.sort_by(|one, other| one.version.cmp(&other.version));
        found.dedup_by(|one, other| one.version == other.version);
    }
    *KNOWN.lock() = search;
    true
}

/// False if toolchains cannot be mounted here.
pub(super) fn has_sandboxes() -> bool {
    HAS_SANDBOXES.load(Ordering::Relaxed)
}

/// Makes the agent describe its node again. Its first description is older than the heart's test of sandboxes.
pub(crate) fn record_missing_sandboxes() {
    HAS_SANDBOXES.store(false, Ordering::Relaxed);
    KNOWN.lock().modified.clear();
}

fn languages() -> impl Iterator<Item = (&'static str, &'static Language)> {
    runtimes().filter_map(|runtime| match runtime.versions() {
        Versions::Installed(language) => Some((runtime.name(), language)),
        Versions::Own(_) => None,
    })
}

fn modified() -> Vec<SystemTime> {
    // All languages share the directories of `PATH`.
    let paths: BTreeSet<PathBuf> = languages()
        .flat_map(|(_, language)| language.directories())
        .chain(PACKAGE_DATABASES.map(PathBuf::from))
        .collect();
    paths
        .iter()
        .filter_map(|path| path.metadata().ok()?.modified().ok())
        .collect()
}
