//! Databases that are missing on a working server, because they were dropped or the server has lost its files.
//!
//! Unlike data that was lost with its node, this stops nothing: the application may create its database again.

use std::collections::BTreeSet;

use common::api::data_copies::DataCopy;
use common::id::{ApplicationId, ServiceName};
use common::job::JobState;
use common::manifest::service::{MYSQL, POSTGRES};
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::transition::Transition;

/// Records whether the server of a service lacks its database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordDropped {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The number of the service's last order before the server was asked.
    pub last_order: u64,
    /// False if the database exists again.
    pub is_dropped: bool,
}

impl LogCommand for RecordDropped {
    const NEEDS: Option<Feature> = Some(Feature::IndependentRestores);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if change.state.last_order_if_idle(self.application, &self.service) != Some(self.last_order) {
            return Err(stale("the database may have been restored since"));
        }
        if let Some(backups) = change.backups(self.application, &self.service) {
            backups.is_dropped = self.is_dropped;
        }
        Ok(Outcome::Done)
    }
}

impl State {
    /// The services that have a PostgreSQL or MySQL database.
    pub fn sql_databases(&self) -> impl Iterator<Item = (ApplicationId, &ServiceName)> {
        self.applications.values().flat_map(move |application| {
            let databases = application.services.iter().filter(move |service| {
                self.kind_of(application.id, service).is_some_and(|kind| [POSTGRES, MYSQL].contains(&kind.as_str()))
            });
            databases.map(|service| (application.id, &service.name))
        })
    }

    /// The applications with a job that has failed or was aborted within this time.
    pub fn recently_failed(&self, within: Span, now: Timestamp) -> BTreeSet<ApplicationId> {
        self.jobs
            .values()
            .map(|record| &record.job)
            .filter(|job| job.state != JobState::Succeeded && job.finished.is_some_and(|at| now.since(at) < within))
            .map(|job| job.application)
            .collect()
    }

    /// The number of a service's last order. None while its database may be missing for a reason that the cluster
    /// knows.
    pub fn last_order_if_idle(&self, id: ApplicationId, service: &ServiceName) -> Option<u64> {
        let application = self.applications.get(&id)?;
        let backups = application.backups.get(service);
        let is_idle = self.can_back_up(id, service)
            && !self.is_being_deleted(application)
            && !application.needs_release
            && backups.is_none_or(|backups| backups.wanted.is_none());
        is_idle.then(|| backups.map_or(0, |backups| backups.orders))
    }

    /// True if the leader has found that the server of a service lacks its database.
    pub fn is_dropped(&self, id: ApplicationId, service: &ServiceName) -> bool {
        self.backups_of(id, service).is_some_and(|backups| backups.is_dropped)
    }

    /// Why the data of a service is missing, whether it was lost or dropped, and what to do.
    pub(crate) fn absence_of(&self, application: &Application, service: &ServiceName) -> Option<String> {
        self.loss_of(application, service).or_else(|| self.describe_drop(application, service))
    }

    /// One sentence for each dropped database.
    pub(crate) fn problems_of_drops(&self) -> impl Iterator<Item = String> {
        self.all_backups().filter_map(|(application, service, _)| {
            let reason = self.describe_drop(application, service)?;
            Some(format!("The data of `{service}` of `{}` is missing: {reason}.", application.name))
        })
    }

    fn describe_drop(&self, application: &Application, service: &ServiceName) -> Option<String> {
        if !self.is_dropped(application.id, service) {
            return None;
        }

        let restore = format!("pm service restore {} {service}", self.application_argument(application.id));
        let best = self.copies_of(application, service).into_iter().find(DataCopy::is_stored);
        let advice = best.map_or_else(
            || "there is no backup".to_owned(),
            |copy| format!("`{restore}` restores {}", copy.dated_name()),
        );
        Some(format!("its server no longer has the database; {advice}, and `{restore} --empty` creates an empty one"))
    }
}

impl Transition<'_> {
    /// Asks for a release, which creates a dropped database again and runs the release commands in it.
    pub(crate) fn recreate_dropped(&mut self, id: ApplicationId) {
        let Some(application) = self.application(id) else {
            return;
        };

        application.needs_release = true;
        if let Some(version) = application.current.and_then(|current| application.versions.get_mut(&current)) {
            version.is_released = false;
        }
    }
}
