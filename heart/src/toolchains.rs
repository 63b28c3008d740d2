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
pub(crate) use self::script::OriginScript;
pub(crate) use self::updates::watch_updates;

impl Shared {
    /// Makes sure that the toolchains of a runtime are on this node, and keeps them there for the caller.
    pub(crate) async fn hold_toolchains(
        &self,
        runtime: Option<&RuntimeSpec>,
        cancelled: &CancellationToken,
    ) -> Result<Vec<Lease>, Failure> {
        let mut leases = Vec::new();
        for toolchain in runtime.into_iter().flat_map(RuntimeSpec::toolchains) {
            leases.push(self.packages.ensure(&toolchain.package, cancelled).await?);
        }
        Ok(leases)
    }

    /// The mounts of a runtime's toolchains, which must be on this node.
    pub(crate) fn toolchain_mounts(&self, runtime: Option<&RuntimeSpec>) -> Vec<Mount> {
        let toolchains = runtime.into_iter().flat_map(RuntimeSpec::toolchains);
        let mounts = toolchains.map(|toolchain| {
            Mount::read(
                self.packages.tree(&toolchain.package.digest),
                toolchain.directory(),
            )
        });
        mounts.collect()
    }
}
