//! The one state of an application, for all views.

use common::api::conditions::{Condition, ConditionView};
use common::api::definitions::Stopped;
use common::application::InstanceTypeSpec;
use common::id::ApplicationId;
use common::instance::InstanceState;
use common::job::JobKind;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Records that the requests to an application have begun or ceased to fail or to be slow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordTrouble {
    /// The application.
    pub application: ApplicationId,
    /// The trouble, if there is any.
    pub trouble: Option<ConditionView>,
}

impl LogCommand for RecordTrouble {
    const NEEDS: Option<Feature> = Some(Feature::ReleaseComparison);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?;
        if let Some(application) = change.application(self.application) {
            application.trouble.clone_from(&self.trouble);
        }
        Ok(Outcome::Done)
    }
}

impl State {
    /// The state of an application. What visitors notice comes before what its developers are doing.
    pub fn condition(&self, application: &Application) -> ConditionView {
        let is_switching =
            application.handover || application.is_held || application.is_resuming || application.is_updating();
        let Some(version) = application.current_version() else {
            return self.condition_without_release(application);
        };
        let types = version.types();
        let mut wanted = types.filter(|one| version.quantity(&one.name) > 0 && !application.has_stopped(one));
        let running =
            || self.instances_of(version).filter(|one| one.assigned && one.seen.state == InstanceState::Running);
        let unhealthy = running().find_map(|one| {
            one.seen.unready.as_ref().filter(|_| {
                running().all(|other| other.instance_type != one.instance_type || other.seen.unready.is_some())
            })
        });
        let public = || {
            running().filter(|one| version.instance_type(&one.instance_type).is_some_and(InstanceTypeSpec::is_public))
        };
        if wanted.clone().next().is_none() {
            view(Condition::Stopped, application.stopped.map_or("it is scaled to 0", |_| ""))
        } else if application.rules.maintenance.is_some() {
            view(Condition::InMaintenance, "")
        } else if let Some(down) = wanted.find(|spec| self.is_down(version, spec)) {
            if is_switching {
                view(Condition::Deploying, "requests wait")
            } else {
                view(Condition::Down, &format!("no instance of `{}` is running", down.name))
            }
        } else if let Some(reason) = self.database_trouble(application, version) {
            view(Condition::FailingRequests, &reason)
        } else if let Some(trouble) = &application.trouble {
            trouble.clone()
        } else if let Some(reason) = unhealthy {
            view(Condition::FailingRequests, reason)
        } else if let Some(slow) = running().find(|one| one.is_overloaded()) {
            view(Condition::Slow, &format!("`{}` cannot keep up with its load", slow.instance_type))
        } else if application.busy_with().is_some() {
            view(Condition::Deploying, "")
        } else if public().next().is_some() && public().all(|one| self.is_asleep(one)) {
            view(Condition::Asleep, "")
        } else {
            view(Condition::Running, application.stopped.map_or("", Stopped::describe))
        }
    }

    fn database_trouble(&self, application: &Application, version: &Version) -> Option<String> {
        if let Some((database, _)) = self.dead_databases(application).next() {
            return Some(format!("its database `{database}` is down"));
        }
        let mut names = version.spec.services.iter().map(|service| &service.name);
        let dropped = names.find(|name| self.is_dropped(application.id, name))?;
        Some(format!("its database `{dropped}` is missing"))
    }

    fn condition_without_release(&self, application: &Application) -> ConditionView {
        match (self.running_job(application).map(|record| record.job.kind), application.versions.is_empty()) {
            (Some(JobKind::Delete), _) => view(Condition::Stopped, "it is being deleted"),
            (Some(_), _) => view(Condition::Deploying, ""),
            (None, true) => view(Condition::Stopped, "it was never deployed"),
            (None, false) => view(Condition::Down, "no release is current"),
        }
    }

    /// True if no instance of a type runs.
    pub(crate) fn is_down(&self, version: &Version, spec: &InstanceTypeSpec) -> bool {
        !self
            .instances_of(version)
            .any(|one| one.assigned && one.instance_type == spec.name && one.seen.state == InstanceState::Running)
    }
}

fn view(state: Condition, reason: &str) -> ConditionView {
    ConditionView { state, reason: reason.to_owned() }
}
