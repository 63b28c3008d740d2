//! The limits that the applications of a workspace share.
//!
//! Usage is what running versions, and those about to run, ask for. The warm version, the second version during a
//! switch, and the servers of `static` files are free. The copy of a rehearsal must fit into the limits, but never
//! keeps production from growing.

use std::collections::BTreeSet;

use common::id::{ApplicationId, VersionNumber, WorkspaceId, WorkspaceStub};
use common::job::{JobKind, StepName};
use common::size::ByteSize;
use common::workspace::WorkspaceLimits;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::scopes::workspace_scope;
use crate::lookups::{previews, rehearsals};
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
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let scope = workspace_scope(state, &self.workspace)?;
        let before = state.workspace_by_stub(&self.workspace).map(|workspace| workspace.limits).unwrap_or_default();
        let text = format!("changed its limits from {} to {}", describe_limits(before), describe_limits(self.limits));
        Some(AuditMessage::new(scope, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Some(workspace) = change.state.workspaces.values_mut().find(|workspace| workspace.stub == self.workspace)
        else {
            return Err(RejectionCode::WorkspaceNotFound.with(format!("there is no workspace `{}`", self.workspace)));
        };
        workspace.limits = self.limits;
        Ok(Outcome::Done)
    }
}

/// The resources that a version, an application or a workspace asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The number of instances.
    pub instances: u64,
    /// The sum of the instances' memory limits, in bytes.
    pub memory: u64,
    /// The number of services.
    pub services: u64,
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

/// The version that a job is starting.
#[derive(Clone, Copy)]
struct IncomingVersion<'a> {
    version: &'a Version,
    /// True if it will replace the current version.
    takes_over: bool,
}

/// The usage of an application's versions, in two parts.
struct SplitUsage {
    /// The usage of the current version, or of its successor if that is larger.
    main: Usage,
    /// The usage of the other versions that run or are about to run.
    extra: Usage,
}

/// The resources that the applications of a workspace ask for, without the `excluded` application.
pub fn usage(state: &State, workspace: WorkspaceId, excluded: Option<ApplicationId>) -> Usage {
    state
        .applications
        .values()
        .filter(|application| application.workspace == workspace && Some(application.id) != excluded)
        .filter(|application| !rehearsals::is_copy(state, application))
        .fold(Usage::default(), |sum, application| sum.plus(usage_of(state, application)))
}

fn usage_of(state: &State, application: &Application) -> Usage {
    let SplitUsage { main, extra } = split_usage(state, application, None);
    let mut usage = main.plus(extra);
    usage.services = services_of(application, incoming_version(state, application).map(|incoming| incoming.version));
    usage
}

fn incoming_version<'a>(state: &State, application: &'a Application) -> Option<IncomingVersion<'a>> {
    let job = &state.jobs.get(&application.job?)?.job;
    let version = application.versions.get(&job.version_number)?;
    let is_starting = matches!(job.kind, JobKind::Deploy | JobKind::Promote | JobKind::Rollback | JobKind::Start);
    let takes_over = job.steps.iter().any(|step| step.name == StepName::Promote);
    is_starting.then_some(IncomingVersion { version, takes_over })
}

/// The usage of an application's versions, except the version `excluded`.
fn split_usage(state: &State, application: &Application, excluded: Option<VersionNumber>) -> SplitUsage {
    let incoming = incoming_version(state, application);
    let mut main = Usage::default();
    let mut extra = Usage::default();

    for version in application.versions.values().filter(|version| Some(version.number) != excluded) {
        let usage = Usage::of(version);
        let is_incoming = incoming.is_some_and(|incoming| incoming.version.number == version.number);
        let takes_over = is_incoming && incoming.is_some_and(|incoming| incoming.takes_over);
        let is_running = version.goal == VersionGoal::Running && !application.is_standing_by(version.number);
        if application.current == Some(version.number) || takes_over {
            main = main.larger(usage);
        } else if is_incoming || is_running {
            extra = extra.plus(usage);
        }
    }

    SplitUsage { main, extra }
}

/// Refuses a version that asks for more than its workspace may have. `version` already has its future scale.
pub fn check_quota(
    state: &State,
    application: &Application,
    version: &Version,
    placement: VersionPlacement,
) -> Result<(), Rejection> {
    let Some(workspace) = previews::home_workspace(state, application) else {
        return Ok(());
    };
    let limits = workspace.limits;
    if limits.is_empty() {
        return Ok(());
    }

    let name = &application.name;
    let before = state.applications.get(&application.id).map_or_else(Usage::default, |stored| usage_of(state, stored));
    let SplitUsage { main, extra } = split_usage(state, application, Some(version.number));
    let mut requested = Usage::of(version).plus(extra);
    if placement == VersionPlacement::Beside {
        requested = requested.plus(main);
    }
    requested.services = services_of(application, Some(version));

    if limits.memory.is_some()
        && requested.instances > before.instances
        && let Some(spec) = version.types().find(|spec| spec.limits.memory.is_none())
    {
        return Err(RejectionCode::LimitExceeded.with(format!(
            "workspace `{}` limits memory, so `{}` of `{name}` needs a limit of its own: \
             add `limits: {{ memory: … }}` to it",
            workspace.stub, spec.name
        )));
    }

    let others = usage(state, application.workspace, Some(application.id));
    for (resource, limit, others, before, requested) in [
        ("instances", limits.instances, others.instances, before.instances, requested.instances),
        ("bytes of memory", limits.memory, others.memory, before.memory, requested.memory),
        ("services", limits.services, others.services, before.services, requested.services),
    ] {
        // Existing usage that does not grow is allowed.
        if let Some(limit) = limit
            && requested > before
            && others.saturating_add(requested) > limit
        {
            return Err(RejectionCode::LimitExceeded.with(format!(
                "workspace `{}` may have {limit} {resource}: `{name}` asks for {requested}, and its other \
                 applications have {others}. Ask for less, or ask an administrator to run `pm workspace limit`",
                workspace.stub
            )));
        }
    }

    Ok(())
}

/// Where a version will run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionPlacement {
    /// It replaces the current version.
    Current,
    /// It runs next to the current version.
    Beside,
}

/// The number of services that exist for any version, or that the current and the incoming version ask for.
fn services_of(application: &Application, incoming: Option<&Version>) -> u64 {
    let requested =
        application.current_version().into_iter().chain(incoming).flat_map(|version| &version.spec.services);
    let names: BTreeSet<&str> =
        application.services.iter().chain(requested).map(|service| service.name.as_str()).collect();
    u64::try_from(names.len()).unwrap_or(u64::MAX)
}

fn describe_limits(limits: WorkspaceLimits) -> String {
    let parts = [
        limits.instances.map(|count| format!("{count} instances")),
        limits.memory.map(|bytes| format!("{} of memory", ByteSize(bytes))),
        limits.services.map(|count| format!("{count} services")),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() {
        return "no limits".to_owned();
    }
    parts.join(", ")
}
