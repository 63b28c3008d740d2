//! Records the toolchains that the build of a release has chosen. `servers` covers managed servers.
//!
//! There is no list of toolchains. They are packages that releases refer to, so they are replicated, backed up and
//! deleted like any other.

pub mod servers;

use common::id::{JobId, NodeId};
use common::toolchain::ToolSpec;

use crate::jobs::build::check_building;
use crate::jobs::lifecycle::{target_of, touch_job};
use crate::records::outcome::{Rejection, stale};
use crate::transition::Transition;

/// Records the toolchains that a build has chosen. They stay even if the build fails, so that the next attempt
/// fetches nothing.
pub(crate) fn pin_tools(
    change: &mut Transition<'_>,
    job: JobId,
    node: NodeId,
    choices: &[ToolSpec],
) -> Result<(), Rejection> {
    check_building(change, job, Some(node))?;
    let mut toolchains = choices.iter().filter_map(|choice| choice.toolchain.as_ref());
    if !toolchains.all(|toolchain| change.state.has_package(&toolchain.package.digest)) {
        return Err(stale("a toolchain is not in the store"));
    }

    let (id, number) = target_of(change, job).ok_or_else(|| stale(format!("there is no job {job}")))?;
    if let Some(application) = change.application(id)
        && let Some(version) = application.versions.get_mut(&number)
    {
        for runtime in version.spec.runtimes_mut() {
            runtime.pin_tools(choices);
            // The next release requires the pinned tools, and must not differ from this release only in that.
            for tool in &mut runtime.tools {
                tool.is_optional &= tool.toolchain.is_none();
            }
        }
        if version.spec.tools().is_empty() {
            application.server_major = None;
        }
    }

    touch_job(change, job);
    Ok(())
}
