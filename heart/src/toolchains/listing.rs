//! Lists the versions of a tool outside of a build: for plans, and for the check for newer releases.

use common::application::RuntimeSpec;
use common::id::JobId;
use common::toolchain::Tool;

use super::script::OriginScript;
use crate::instances::execute::Executor;
use crate::machine::removal::discard;

/// The files of a listing are in the directory of this build. Real IDs start at 1.
const NO_JOB: JobId = JobId(0);

/// The versions that the origin offers; none if it does not answer. `runtime` has the toolchains that the origin's
/// script may call.
pub(crate) async fn list_versions(
    heart: &Executor,
    tool: &'static Tool,
    runtime: Option<&RuntimeSpec>,
) -> Vec<Vec<u32>> {
    let _fetching = heart.fetched_toolchains.lock().await;
    let directory = heart.directories.build(NO_JOB);
    let script = OriginScript { heart, tool, subject: None, runtime, directory: &directory };

    let listing = async {
        let _toolchains = heart.hold_toolchains(runtime, &heart.shutdown).await?;
        let commands = script.commands(None);
        script.scripts(&commands, None).await?.run(&heart.runs, &heart.shutdown).await?;
        script.listed_versions()
    };
    let versions = listing.await.unwrap_or_else(|failure| {
        tracing::info!(tool = tool.name, reason = failure.message, "could not list the versions of a tool");
        Vec::new()
    });

    let root = directory.root().to_owned();
    if let Err(error) = host::blocking(move || discard(&root)).await {
        tracing::warn!(%error, "could not remove the files of a listing of versions");
    }
    versions
}
