//! Symfony's Messenger. Its worker is not planned, because a transport needs tables or a server that are not checked.

use common::pattern::pattern;

use super::Work;
use crate::draft::Draft;
use crate::needs::Survey;
use crate::needs::variables::Variables;

const CONFIGURATION: &str = "config/packages/messenger.yaml";

/// Says that no worker is needed if the configuration has no transport that stores messages.
pub(super) fn messenger(survey: &Survey<'_>, _: &Variables, draft: &mut Draft) -> Option<Work> {
    let text = survey.source.text(CONFIGURATION)?;
    let has_transport =
        pattern!(r"(?m)^[^#\n]*(%env\(|\b(doctrine|rediss?|amqps?|sqs|beanstalkd|https)://)").is_match(&text);
    let has_other_files =
        survey.source.find(|path| path.starts_with("config/") && path.contains("messenger")).count() > 1;
    if has_transport || has_other_files {
        return None;
    }

    draft.explain(CONFIGURATION, "Symfony Messenger handles its messages inside requests".to_owned());
    Some(Work::without_programs())
}
