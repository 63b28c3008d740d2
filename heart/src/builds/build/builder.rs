//! Fetches BuildKit, the toolchain that builds Dockerfiles.
//!
//! No release depends on it, because images run without it. So each node that builds keeps its own copy, and renews it
//! without being asked.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, fs, io};

use common::assignment::AssignedBuild;
use common::instance::{Failure, FailureCode};
use common::toolchain::range;
use common::toolchain::tools::BUILDKIT;
use host::remove_if_present;
use tokio_util::sync::CancellationToken;

use super::{Shared, aborted, blocking};
use crate::config::ToolchainChannel;
use crate::failure::failure;
use crate::machine::directories::{BUILDER_VERSION_FILE, WorkDirectory};
use crate::machine::tools::find_tool;
use crate::toolchains::OriginScript;

/// The age at which BuildKit is fetched again. Debian's fixes do not change its version.
const RENEWAL_AGE: Duration = Duration::from_hours(30 * 24);
/// The pause after a failed attempt, if the node can build anyway. A firewall may make each attempt take minutes.
const RETRY_DELAY: Duration = Duration::from_hours(1);
/// The time for which the replaced copy stays for the builds that use it.
const REPLACED_AGE: Duration = Duration::from_hours(24);

/// The version of Docker's engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EngineVersion {
    pub(super) major: u32,
    minor: u32,
}

impl EngineVersion {
    /// The first engine that accepts letters in `--chmod`, and applies the mode to the directories that a copy creates.
    pub(super) const FULL_CHMOD: Self = Self::new(28, 1);

    pub(super) const fn new(major: u32, minor: u32) -> Self {
        Self { major, minor }
    }

    /// Reads the beginning of a text such as `28.5.2+dfsg4`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.trim().split('.');
        Some(Self::new(numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
    }
}

impl fmt::Display for EngineVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

/// The copy of BuildKit on this node.
pub(super) struct FetchedBuilder {
    pub(super) directory: PathBuf,
    pub(super) version: EngineVersion,
}

impl FetchedBuilder {
    fn find(store: &Path) -> Option<Self> {
        let version = fs::read_to_string(store.join(BUILDER_VERSION_FILE)).ok()?;
        Some(Self { directory: store.join("current"), version: EngineVersion::parse(&version)? })
    }
}

fn is_younger(path: &Path, age: Duration) -> bool {
    let modified = fs::metadata(path).and_then(|metadata| metadata.modified());
    modified.is_ok_and(|time| time.elapsed().unwrap_or_default() < age)
}

/// True if the node's copy is missing, is old, or would have to refuse `--chmod`.
fn needs_fetching(store: &Path) -> bool {
    let Some(builder) = FetchedBuilder::find(store) else { return true };
    builder.version < EngineVersion::FULL_CHMOD || !is_younger(&store.join(BUILDER_VERSION_FILE), RENEWAL_AGE)
}

impl Shared {
    /// Returns this node's BuildKit, after fetching it if it is missing or old.
    pub(super) async fn image_builder(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<FetchedBuilder, Failure> {
        let store = self.directories.builder();
        let is_due = || needs_fetching(&store);
        let can_build_anyway = FetchedBuilder::find(&store).is_some() || find_tool("dockerd").is_some();
        let may_postpone = || can_build_anyway && is_younger(&store.join("failed"), RETRY_DELAY);

        let mut cause = failure(FailureCode::FetchFailed, "the last attempt failed less than an hour ago");
        if self.toolchain_channel == ToolchainChannel::Off {
            "`toolchains` is off".clone_into(&mut cause.message);
        } else if is_due() && !may_postpone() {
            let _fetching = cancelled.run_until_cancelled(self.fetched_toolchains.lock()).await.ok_or_else(aborted)?;
            let script = OriginScript {
                heart: self,
                tool: &BUILDKIT,
                subject: Some(&assigned.subject),
                runtime: None,
                directory,
            };
            // Another build may have fetched BuildKit in the meantime.
            if is_due()
                && let Err(failure) = fetch(&script, assigned, cancelled).await
            {
                cause = failure;
                if !cancelled.is_cancelled() {
                    tracing::warn!(reason = cause.message, "could not fetch BuildKit");
                    let store = store.clone();
                    blocking(move || fs::create_dir_all(&store).and_then(|()| fs::write(store.join("failed"), "\n")))
                        .await?;
                }
            }
        }

        if !is_younger(&store.join(BUILDER_VERSION_FILE), REPLACED_AGE) {
            let replaced = store.join("replaced");
            blocking(move || remove_if_present(&replaced)).await?;
        }

        cause.message = format!("could not fetch BuildKit ({})", cause.message);
        FetchedBuilder::find(&store).ok_or(cause)
    }
}

async fn fetch(
    script: &OriginScript<'_>,
    assigned: &AssignedBuild,
    cancelled: &CancellationToken,
) -> Result<(), Failure> {
    script.run_for(assigned, None, cancelled).await?;
    let version = script.listed_versions()?.pop().unwrap_or_default();
    script.run_for(assigned, Some(&range::dotted(&version)), cancelled).await?;

    let fetched = script.prefix();
    let store = script.heart.directories.builder();
    blocking(move || replace(&fetched, &store)).await
}

fn replace(fetched: &Path, store: &Path) -> io::Result<()> {
    let current = store.join("current");
    let replaced = store.join("replaced");
    rustix::fs::syncfs(fs::File::open(fetched)?)?;

    fs::create_dir_all(store)?;
    if current.exists() {
        remove_if_present(&replaced)?;
        fs::rename(&current, replaced)?;
    }
    fs::rename(fetched, current)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_copy_is_replaced_if_its_engine_gets_chmod_wrong() {
        let store = tempfile::tempdir().unwrap();

        for (version, is_replaced) in [("26.1.5\n", true), ("28.0.4\n", true), ("28.5.2\n", false), ("29.0.0\n", false)]
        {
            host::write_private(&store.path().join(BUILDER_VERSION_FILE), version.as_bytes()).unwrap();

            assert_eq!(needs_fetching(store.path()), is_replaced, "{version}");
        }
    }
}
