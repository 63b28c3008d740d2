//! The time series that applications have in the statistics even without any activity.

use std::collections::BTreeSet;

use common::api::statistics::SeriesGrouping;
use common::id::{ApplicationId, ApplicationName, WorkspaceStub};
use common::statistics::Subject;

use crate::state::State;

impl State {
    /// The subjects of all applications, or of one, at this level of detail.
    pub fn subjects(&self, series: SeriesGrouping, application: Option<ApplicationId>) -> BTreeSet<Subject> {
        let is_selected = |id| application.is_none_or(|only| only == id);
        if series == SeriesGrouping::Application {
            return self.applications.keys().copied().filter(|id| is_selected(*id)).map(Subject::of).collect();
        }

        self.instances
            .values()
            .filter(|instance| is_selected(instance.application))
            .map(|instance| {
                let subject = Subject {
                    application: instance.application,
                    instance_type: Some(instance.instance_type.clone()),
                    version: Some(instance.version),
                    instance: Some(instance.id),
                };
                subject.grouped_by(series)
            })
            .collect()
    }

    /// The name of an application, and its workspace.
    pub fn application_name(&self, id: ApplicationId) -> Option<(&ApplicationName, &WorkspaceStub)> {
        let application = self.applications.get(&id)?;
        let workspace = self.workspaces.get(&application.workspace)?;
        Some((&application.name, &workspace.stub))
    }
}
