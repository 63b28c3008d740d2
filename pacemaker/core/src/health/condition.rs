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
        let Some(version) = application.current_version() else {
            return self.condition_without_release(application);
        };

        let mut wanted_types =
            version.types().filter(|spec| version.quantity(&spec.name) > 0 && !application.has_stopped(spec));
        if wanted_types.clone().next().is_none() {
            let reason = if application.stopped.is_some() { "" } else { "it is scaled to 0" };
            return view(Condition::Stopped, reason);
        }
        if application.rules.maintenance.is_some() {
            return view(Condition::InMaintenance, "");
        }

        if let Some(down) = wanted_types.find(|spec| self.is_down(version, spec)) {
            let is_switching =
                application.handover || application.is_held || application.is_resuming || application.is_updating();
            if is_switching {
                return view(Condition::Deploying, "requests wait");
            }
            return view(Condition::Down, &format!("no instance of `{}` is running", down.name));
        }
        if let Some(reason) = self.database_trouble(application, version) {
            return view(Condition::FailingRequests, &reason);
        }
        if let Some(trouble) = &application.trouble {
            return trouble.clone();
        }

        let running = || {
            self.instances_of(version)
                .filter(|instance| instance.assigned && instance.seen.state == InstanceState::Running)
        };
        let unready_reason = running().find_map(|instance| {
            let reason = instance.seen.unready.as_ref()?;
            let is_whole_type_unready =
                running().all(|other| other.instance_type != instance.instance_type || other.seen.unready.is_some());
            is_whole_type_unready.then_some(reason)
        });
        if let Some(reason) = unready_reason {
            return view(Condition::FailingRequests, reason);
        }
        if let Some(slow) = running().find(|instance| instance.is_overloaded()) {
            return view(Condition::Slow, &format!("`{}` cannot keep up with its load", slow.instance_type));
        }

        if application.busy_with().is_some() {
            return view(Condition::Deploying, "");
        }
        let public = || {
            running().filter(|instance| {
                version.instance_type(&instance.instance_type).is_some_and(InstanceTypeSpec::is_public)
            })
        };
        if public().next().is_some() && public().all(|instance| self.is_asleep(instance)) {
            return view(Condition::Asleep, "");
        }

        view(Condition::Running, application.stopped.map_or("", Stopped::describe))
    }

    fn database_trouble(&self, application: &Application, version: &Version) -> Option<String> {
        if let Some((database, _)) = self.dead_databases(application).next() {
            return Some(format!("its database `{database}` is down"));
        }

        let dropped = version
            .spec
            .services
            .iter()
            .map(|service| &service.name)
            .find(|name| self.is_dropped(application.id, name))?;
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
        !self.instances_of(version).any(|instance| {
            instance.assigned && instance.instance_type == spec.name && instance.seen.state == InstanceState::Running
        })
    }
}

fn view(state: Condition, reason: &str) -> ConditionView {
    ConditionView { state, reason: reason.to_owned() }
}
