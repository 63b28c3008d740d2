//! The previews of an application as the API shows them.

use common::api::repositories::{PreviewView, PreviewsView};
use common::previews::PreviewStatus;
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;

use super::templates;
use crate::definition::previews::inheritance::lacking_variables;

/// The previews of an original, and the state of their template.
pub fn previews_view(state: &State, original: &Application) -> PreviewsView {
    let records = &original.preview_records;
    let open = records.pull_requests.iter().rev().filter(|(_, record)| record.status != PreviewStatus::Closed);
    let pull_requests = open.map(|(number, record)| PreviewView {
        pull_request: *number,
        status: record.status,
        used: record.used,
        url: record.url.clone(),
        data: record.data,
        verdict: record.rehearsal.as_ref().and_then(|report| report.verdict),
    });

    // A failure no longer matters once previews need no template.
    let attempt = templates::inputs_of(state, original).and(records.attempt.as_ref());
    PreviewsView {
        limit: original.previews.options.limit_or_default(),
        expiry: original.previews.options.expiry_or_default(),
        lacking: lacking_variables(state, original).into_iter().collect(),
        data: templates::template_with_data(state, original).map(|(_, data)| data),
        is_refreshing: attempt.is_some_and(|attempt| attempt.failure.is_none()),
        failure: attempt.and_then(|attempt| attempt.failure.clone()),
        pull_requests: pull_requests.collect(),
    }
}
