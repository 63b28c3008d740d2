//! The time series that applications have in the statistics even without any activity.

use std::collections::BTreeSet;

use common::api::statistics::SeriesGrouping;
use common::id::ApplicationId;
use common::statistics::Subject;
use pacemaker_core::State;

/// The subjects of all applications, or of one, at this level of detail.
pub fn subjects(state: &State, series: SeriesGrouping, application: Option<ApplicationId>) -> BTreeSet<Subject> {
    let is_selected = |id| application.is_none_or(|only| only == id);
    if series == SeriesGrouping::Application {
        return state.applications().keys().copied().filter(|id| is_selected(*id)).map(Subject::of).collect();
    }

    state
        .instances()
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
