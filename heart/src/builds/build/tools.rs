//! Chooses the versions of a build's tools, and fetches the versions that the cluster does not have yet.

use std::env::consts::ARCH;
use std::time::Instant;

use common::application::ShellScript;
use common::assignment::AssignedBuild;
use common::instance::{Failure, FailureCode};
use common::toolchain::tools::Origin;
use common::toolchain::{Tool, ToolSpec, Toolchain, range};
use node::tls::wall_clock;
use tokio_util::sync::CancellationToken;

use super::packing::list;
use super::{Scripts, aborted};
use crate::failure::failure;
use crate::instances::execute::{FetchedToolchain, Shared};
use crate::instances::local::Event;
use crate::machine::directories::WorkDirectory;
use crate::machine::tools::find_tool;
use crate::packages::fetch::Lease;
use crate::process::kind::SERVER_PREFIX;
use crate::runtimes;
use crate::toolchains::{LIST_TIMEOUT, OriginScript};

/// The number of series that a message names, the newest first.
const NAMED_SERIES_MAX: usize = 8;

/// The attempts at a listing that times out. Each continues with what the previous attempt has cached.
const LIST_ATTEMPTS: usize = 3;

/// The choice of one tool for a build.
struct ToolChoice<'a> {
    script: OriginScript<'a>,
    request: &'a ToolSpec,
    assigned: &'a AssignedBuild,
    cancelled: &'a CancellationToken,
}

impl Shared {
    /// Returns the build with toolchains for all its tools, which stay on this node while the leases exist.
    pub(super) async fn add_toolchains(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<(AssignedBuild, Vec<Lease>), Failure> {
        let mut pinned_build = assigned.clone();
        let started = Instant::now();
        let mut leases = self.hold_toolchains(pinned_build.runtime.as_ref(), cancelled).await?;

        for request in &assigned.tools.wanted {
            let tool = Tool::find(&request.name).ok_or_else(|| {
                failure(
                    FailureCode::Unsupported,
                    format!("this node does not know the tool `{}`: upgrade its agent", request.name),
                )
            })?;
            let script = OriginScript {
                heart: self,
                tool,
                subject: Some(&assigned.subject),
                runtime: pinned_build.runtime.as_ref(),
                directory,
            };
            let choice = ToolChoice { script, request, assigned, cancelled };
            let chosen = ToolSpec { toolchain: choice.obtain_toolchain(started).await?, ..request.clone() };

            if let Some(runtime) = &mut pinned_build.runtime {
                runtime.pin_tools(std::slice::from_ref(&chosen));
            }
            self.send_event(Event::ToolChosen { job: assigned.job, tool: chosen }).await;
            leases.extend(self.hold_toolchains(pinned_build.runtime.as_ref(), cancelled).await?);
        }

        Ok((pinned_build, leases))
    }
}

impl OriginScript<'_> {
    /// Lists the versions or installs a version, with the output in the log of a build.
    pub(super) async fn run_for(
        &self,
        assigned: &AssignedBuild,
        version: Option<&str>,
        cancelled: &CancellationToken,
    ) -> Result<(), Failure> {
        let commands = self.commands(version);
        let scripts = self.scripts(&commands, version).await?;
        self.heart.run_with_job_log(assigned, self.directory, &scripts, cancelled).await.map(drop)
    }
}

impl ToolChoice<'_> {
    /// The best toolchain; none to use the node's own program. `started` is when the build got its assignment.
    async fn obtain_toolchain(&self, started: Instant) -> Result<Option<Toolchain>, Failure> {
        let tool = self.script.tool;
        let wanted = &self.request.wanted;
        let mut fetched = self
            .cancelled
            .run_until_cancelled(self.script.heart.fetched_toolchains.lock())
            .await
            .ok_or_else(aborted)?;

        // The assignment lacks what other builds have fetched since. Anything older may have been deleted.
        let recent = fetched.iter().filter(|entry| entry.fetched_at > started).map(|entry| &entry.toolchain);
        let stored: Vec<&Toolchain> = self
            .assigned
            .tools
            .stored
            .iter()
            .chain(recent)
            .filter(|toolchain| toolchain.name == tool.name && toolchain.architecture == ARCH)
            .collect();

        let mut available: Vec<_> = stored.iter().map(|toolchain| range::numbers(&toolchain.version)).collect();
        let is_stored = tool.choose(self.request, &available).is_some();
        let listing = self.list(is_stored).await?;
        if self.cancelled.is_cancelled() {
            return Err(aborted());
        }

        available.extend_from_slice(listing.as_deref().unwrap_or_default());
        let Some(numbers) = tool.choose(self.request, &available) else {
            self.fall_back(listing.err(), &available).await?;
            return Ok(None);
        };

        let mut lines = tool.explain(wanted, numbers, wall_clock());
        if listing.is_err() {
            lines.push(format!(
                "notice: could not look for a newer {}, so one that the cluster has is used",
                tool.title
            ));
        }
        self.print(lines).await?;

        let version = range::dotted(numbers);
        if let Some(toolchain) = stored.into_iter().find(|toolchain| toolchain.version == version) {
            return Ok(Some(toolchain.clone()));
        }
        let toolchain = self.install(version).await?;
        fetched.retain(|old| old.toolchain.directory() != toolchain.directory());
        fetched.push(FetchedToolchain { fetched_at: Instant::now(), toolchain: toolchain.clone() });
        Ok(Some(toolchain))
    }

    /// The origin's answer: its versions, or an error. Mere slowness fails the build instead, because a release keeps
    /// whatever a fallback chooses. A stored toolchain that fits is good enough, though.
    async fn list(&self, is_stored: bool) -> Result<Result<Vec<Vec<u32>>, Failure>, Failure> {
        let title = self.script.tool.title;
        let too_slow = format!("could not list the versions of {title} in time");
        for _ in 0..LIST_ATTEMPTS {
            let started = Instant::now();
            let outcome = self.run(None).await;
            if is_stored || !outcome.as_ref().is_err_and(|error| is_slow(error, started)) {
                return Ok(outcome.and_then(|()| self.script.listed_versions()));
            }
            self.print(vec![too_slow.clone()]).await?;
        }

        let text = format!("{too_slow}: set `toolchains` in paasmaker.yml to a mirror, or to `off`");
        Err(failure(FailureCode::PrepareFailed, text))
    }

    /// Accepts the node's own program if it fits, and fails otherwise. `list_failure` is why the origin gave no answer.
    async fn fall_back(&self, list_failure: Option<Failure>, available: &[Vec<u32>]) -> Result<(), Failure> {
        let tool = self.script.tool;
        let wanted = &self.request.wanted;
        let reason = match &list_failure {
            Some(failure) => format!("could not list its versions ({})", failure.message),
            None => format!("there is no such version; there are {}", describe_series(tool, available)),
        };

        let is_installed = match tool.runtime {
            // The request of a new database has the default version, unless the nodes have the version that it names.
            Some(plugin) if plugin.starts_with(SERVER_PREFIX) => runtimes::newest_program(plugin).is_some(),
            Some(plugin) => runtimes::installed_versions(plugin).any(|version| tool.allows(wanted, &version)),
            None => find_tool(tool.program).is_some() && tool.allows(wanted, &[0]),
        };

        let title = tool.title;
        if self.request.is_optional && is_installed {
            let cause =
                if list_failure.is_some() { "this node could not list its versions" } else { "no toolchain fits" };
            let retry = retry_command(tool, self.assigned.subject.application.as_str(), wanted);
            let notice = format!(
                "notice: using the {title} of the nodes instead of a toolchain, because {cause}; `{retry}` tries again"
            );
            return self.print(vec![notice]).await;
        }

        let advice = match tool.origin {
            Origin::Debian if tool.runtime.is_none() => "",
            Origin::Debian => ". `pm runtime add php` installs the PHP of the nodes' system",
            _ if list_failure.is_none() => "",
            Origin::CondaForge => ". Without a way out, `toolchains` in paasmaker.yml names a mirror",
            Origin::Npm => ". If this node has no internet access, set `registry` in /etc/npmrc to a mirror",
        };

        let mut refusal =
            failure(FailureCode::PrepareFailed, format!("could not fetch {title} `{wanted}`: {reason}{advice}"));
        refusal.output_tail = list_failure.map(|failure| failure.output_tail).unwrap_or_default();
        Err(refusal)
    }

    /// Installs a version, and stores it in the cluster.
    async fn install(&self, version: String) -> Result<Toolchain, Failure> {
        let tool = self.script.tool;
        let heart = self.script.heart;
        self.run(Some(&version)).await.map_err(|mut failure| {
            failure.message = format!("could not fetch {} {version}: {}", tool.title, failure.message);
            failure
        })?;

        let file = self.script.prefix().with_extension("package");
        let contents = list(self.script.prefix()).await?;
        let package = heart.store_whole(contents, file, self.cancelled).await?.reference;
        Ok(Toolchain { name: tool.name.to_owned(), version, architecture: ARCH.to_owned(), package })
    }

    /// Lists the versions, or installs a version.
    async fn run(&self, version: Option<&str>) -> Result<(), Failure> {
        self.script.run_for(self.assigned, version, self.cancelled).await
    }

    /// Adds lines to the log of the build.
    async fn print(&self, lines: Vec<String>) -> Result<(), Failure> {
        let heart = self.script.heart;
        let directory = self.script.directory;
        let commands = ShellScript::single(r#"printf '%s\n' "$@""#);
        let scripts = Scripts { arguments: lines, ..self.script.scripts(&commands, None).await? };
        heart.run_with_job_log(self.assigned, directory, &scripts, self.cancelled).await.map(drop)
    }
}

/// True if a listing ran out of time, or if its origin accepted the connection and then stalled. A failure to connect
/// means that the node has no way out.
fn is_slow(error: &Failure, started: Instant) -> bool {
    let signs = ["Read timed out", "read operation timed out"];
    started.elapsed() >= LIST_TIMEOUT.duration() || signs.iter().any(|sign| error.output_tail.contains(sign))
}

/// The command that replaces the nodes' program with a toolchain. A managed server has the name `SERVICE.APP`.
fn retry_command(tool: &Tool, application: &str, wanted: &str) -> String {
    let is_server = tool.runtime.unwrap_or_default().starts_with(SERVER_PREFIX);
    match application.split_once('.') {
        Some((service, owner)) if is_server => {
            format!("pm service upgrade {owner} {service} --to {wanted}")
        }
        _ => "pm deploy --update-tools".to_owned(),
    }
}

/// The newest series among some versions, as a list.
fn describe_series(tool: &Tool, versions: &[Vec<u32>]) -> String {
    let series: std::collections::BTreeSet<&[u32]> = versions.iter().map(|version| tool.series(version)).collect();
    let newest: Vec<String> = series.into_iter().rev().take(NAMED_SERIES_MAX).map(range::dotted).collect();
    newest.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalled_origin_is_slow_but_an_unreachable_origin_is_not() {
        let are_slow = ["Read timed out.", "Connection to mirror timed out."].map(|output| {
            let mut error = failure(FailureCode::PrepareFailed, "pip failed");
            error.output_tail.push_str(output);
            is_slow(&error, Instant::now())
        });

        assert_eq!(are_slow, [true, false]);
    }

    /// S8
    #[test]
    fn database_without_a_toolchain_is_advised_to_upgrade_its_service() {
        let postgres = Tool::of_runtime("paasmaker.server.postgres").unwrap();

        let command = retry_command(postgres, "db.shop", "18");

        assert_eq!(command, "pm service upgrade shop db --to 18");
    }
}
