//! Toolchains on this node: fetching them for builds, and mounting them in sandboxes.
//!
//! ```text
//! list the origin's versions ─► choose ─► install at the final path ─► pack ─► upload     (`builds::build::tools`)
//! download like a package ─► mount read-only (this file) ─► PATH and variables (`runtimes`)
//! ```
//! Each origin has a script in `sources`, which `script` runs. `updates` looks for newer patch releases.

mod listing;
mod script;
mod updates;

use common::application::RuntimeSpec;
use common::instance::Failure;
use tokio_util::sync::CancellationToken;

use crate::instances::execute::Shared;
use crate::packages::fetch::Lease;
use crate::sandbox::Mount;

pub(crate) use self::listing::list_versions;
pub(crate) use self::script::{LIST_TIMEOUT, OriginScript};
pub(crate) use self::updates::watch_updates;

impl Shared {
    /// Makes sure that the toolchains of a runtime are on this node, and keeps them there for the caller. If the
    /// runtime uses the node's own programs, waits until their versions are known.
    pub(crate) async fn hold_toolchains(
        &self,
        runtime: Option<&RuntimeSpec>,
        cancelled: &CancellationToken,
    ) -> Result<Vec<Lease>, Failure> {
        if let Some(runtime) = runtime.filter(|runtime| !runtime.has_own_language()) {
            let waiting = crate::runtimes::wait_for_versions(runtime.plugin.as_str());
            cancelled.run_until_cancelled(waiting).await;
        }

        let mut leases = Vec::new();
        for toolchain in runtime.into_iter().flat_map(RuntimeSpec::toolchains) {
            leases.push(self.packages.ensure(&toolchain.package, cancelled).await?);
        }
        Ok(leases)
    }

    /// The mounts of a runtime's toolchains, which must be on this node.
    pub(crate) fn toolchain_mounts(&self, runtime: Option<&RuntimeSpec>) -> Vec<Mount> {
        runtime
            .into_iter()
            .flat_map(RuntimeSpec::toolchains)
            .map(|toolchain| Mount::read(self.packages.tree(&toolchain.package.digest), toolchain.directory()))
            .collect()
    }
}
