//! The limits that the applications of a workspace share.
//!
//! Usage is what running versions, and those about to run, ask for. The warm version, the second one during a
//! switch, and the servers of `static` files are free.

use std::collections::BTreeSet;

use common::id::{ApplicationId, VersionNumber, WorkspaceId, WorkspaceStub};
use common::job::{JobKind, StepName};
use common::protocol::Feature;
use common::size::ByteSize;
use common::workspace::WorkspaceLimits;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Sets the limits of a workspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitWorkspace {
    /// The workspace.
    pub workspace: WorkspaceStub,
    /// The new limits. What already exists continues to run.
    pub limits: WorkspaceLimits,
}

impl LogCommand for LimitWorkspace {
    const NEEDS: Option<Feature> = Some(Feature::WorkspaceLimits);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let scope = state.workspace_scope(&self.workspace)?;
        let before = state.workspace_by_stub(&self.workspace);
        let before = before.map(|workspace| workspace.limits).unwrap_or_default();
        let text = format!("changed its limits from {} to {}", describe_limits(before), describe_limits(self.limits));
        Some(AuditMessage::new(scope, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let mut workspaces = change.state.workspaces.values_mut();
        let Some(workspace) = workspaces.find(|one| one.stub == self.workspace) else {
            return Err(RejectionCode::WorkspaceNotFound.with(format!("there is no workspace `{}`", self.workspace)));
        };
        workspace.limits = self.limits;
        Ok(Outcome::Done)
    }
}

/// The resources that a version, an application or a workspace asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    instances: u64,
    memory: u64,
    services: u64,
}

impl Usage {
    /// The usage of a version at its current scale, without services, which versions share.
    fn of(version: &Version) -> Self {
        let mut usage = Self::default();
        for spec in version.types().filter(|spec| spec.static_files.is_none()) {
            let count = u64::from(version.quantity(&spec.name));
            let memory = spec.limits.memory.unwrap_or_default();
            usage.instances = usage.instances.saturating_add(count);
            usage.memory = usage.memory.saturating_add(memory.saturating_mul(count));
        }
        usage
    }

    fn plus(self, other: Self) -> Self {
        Self {
            instances: self.instances.saturating_add(other.instances),
            memory: self.memory.saturating_add(other.memory),
            services: self.services.saturating_add(other.services),
        }
    }

    fn larger(self, other: Self) -> Self {
        Self {
            instances: self.instances.max(other.instances),
            memory: self.memory.max(other.memory),
            services: self.services.max(other.services),
        }
    }
}

impl State {
    /// What the applications of a workspace use.
    pub fn used_in(&self, workspace: &WorkspaceStub) -> Option<WorkspaceLimits> {
        let used = self.usage(self.workspace_by_stub(workspace)?.id, None);
        Some(WorkspaceLimits {
            instances: Some(used.instances),
            memory: Some(used.memory),
            services: Some(used.services),
        })
    }

    fn usage(&self, workspace: WorkspaceId, excluded: Option<ApplicationId>) -> Usage {
        let applications = self.applications.values();
        let counted =
            applications.filter(|application| application.workspace == workspace && Some(application.id) != excluded);
        counted.fold(Usage::default(), |sum, application| sum.plus(self.usage_of(application)))
    }

    fn usage_of(&self, application: &Application) -> Usage {
        let (main, extra) = self.split_usage(application, None);
        let mut usage = main.plus(extra);
        usage.services = services_of(application, self.incoming_version(application));
        usage
    }

    /// The version that a job is starting, and whether it will replace the current one.
    fn incoming_version<'a>(&self, application: &'a Application) -> Option<(&'a Version, bool)> {
        let job = &self.jobs.get(&application.job?)?.job;
        let version = application.versions.get(&job.version_number)?;
        let mut steps = job.steps.iter();
        let is_starting = matches!(job.kind, JobKind::Deploy | JobKind::Promote | JobKind::Rollback | JobKind::Start);
        let takes_over = steps.any(|step| step.name == StepName::Promote);
        is_starting.then_some((version, takes_over))
    }

    /// The usage of the current version, or of its successor if that is larger, and the usage of other running
    /// versions. Leaves out the version `excluded`.
    fn split_usage(&self, application: &Application, excluded: Option<VersionNumber>) -> (Usage, Usage) {
        let incoming = self.incoming_version(application);
        let mut main = Usage::default();
        let mut extra = Usage::default();
        let versions = application.versions.values();
        for version in versions.filter(|version| Some(version.number) != excluded) {
            let usage = Usage::of(version);
            let is_incoming = incoming.filter(|(incoming, _)| incoming.number == version.number);
            let takes_over = is_incoming.is_some_and(|(_, takes_over)| takes_over);
            let runs = version.goal == VersionGoal::Running && !application.is_standing_by(version.number);
            if application.current == Some(version.number) || takes_over {
                main = main.larger(usage);
            } else if is_incoming.is_some() || runs {
                extra = extra.plus(usage);
            }
        }
        (main, extra)
    }

    /// Refuses a version that asks for more than its workspace may have. `version` already has its future scale.
    pub(crate) fn check_quota(
        &self,
        application: &Application,
        version: &Version,
        placement: VersionPlacement,
    ) -> Result<(), Rejection> {
        let Some(workspace) = self.home_workspace(application) else {
            return Ok(());
        };
        let limits = workspace.limits;
        if limits.is_empty() {
            return Ok(());
        }
        let name = &application.name;
        let stored = self.applications.get(&application.id);
        let before = stored.map_or_else(Usage::default, |stored| self.usage_of(stored));
        let (main, extra) = self.split_usage(application, Some(version.number));
        let mut requested = Usage::of(version).plus(extra);
        if placement == VersionPlacement::Beside {
            requested = requested.plus(main);
        }
        requested.services = services_of(application, Some((version, true)));
        let mut types = version.types();
        if limits.memory.is_some()
            && requested.instances > before.instances
            && let Some(spec) = types.find(|spec| spec.limits.memory.is_none())
        {
            return Err(RejectionCode::LimitExceeded.with(format!(
                    "workspace `{}` limits memory, so `{}` of `{name}` needs a limit of its own: add `limits: {{ memory: … }}` to it",
                    workspace.stub, spec.name
                ),
            ));
        }
        let others = self.usage(application.workspace, Some(application.id));
        let of = |usage: Usage| [usage.instances, usage.memory, usage.services];
        let limit = [limits.instances, limits.memory, limits.services];
        let amounts = of(others).into_iter().zip(of(before)).zip(of(requested));
        for ((resource, limit), ((others, before), requested)) in RESOURCES.into_iter().zip(limit).zip(amounts) {
            // Existing usage that does not grow is allowed.
            let is_exceeded = |limit: &u64| requested > before && others.saturating_add(requested) > *limit;
            let Some(limit) = limit.filter(is_exceeded) else {
                continue;
            };
            return Err(RejectionCode::LimitExceeded.with(format!(
                    "workspace `{}` may have {limit} {resource}: `{name}` asks for {requested}, and its other applications have {others}. Ask for less, or ask an administrator to run `pm workspace limit`",
                    workspace.stub
                ),
            ));
        }
        Ok(())
    }
}

/// The limited resources, in the order of the fields.
const RESOURCES: [&str; 3] = ["instances", "bytes of memory", "services"];

/// Where a version will run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VersionPlacement {
    /// It replaces the current version.
    Current,
    /// It runs next to the current version.
    Beside,
}

/// The number of services that exist for any version, or that the current and the coming version ask for.
fn services_of(application: &Application, incoming: Option<(&Version, bool)>) -> u64 {
    let existing = application.services.iter();
    let versions = application.current_version().into_iter();
    let versions = versions.chain(incoming.map(|(version, _)| version));
    let requested = versions.flat_map(|version| &version.spec.services);
    let names: BTreeSet<&str> = existing.chain(requested).map(|service| service.name.as_str()).collect();
    u64::try_from(names.len()).unwrap_or(u64::MAX)
}

fn describe_limits(limits: WorkspaceLimits) -> String {
    let all = [
        limits.instances.map(|count| format!("{count} instances")),
        limits.memory.map(|bytes| format!("{} of memory", ByteSize(bytes))),
        limits.services.map(|count| format!("{count} services")),
    ];
    let all: Vec<String> = all.into_iter().flatten().collect();
    if all.is_empty() {
        return "no limits".to_owned();
    }
    all.join(", ")
}
