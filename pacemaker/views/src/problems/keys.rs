//! A key in the code that still signs an application's sessions, because its owner has not agreed to replace it.

use common::api::application_problems::{ApplicationProblem, ProblemKind, ProblemSeverity};
use common::manifest;
use common::suggestions::{SAMPLE_KEY_IN_IMAGE, SAMPLE_KEY_PURPOSE, SECRET_KEY, SECRET_KEY_PIN};
use pacemaker_core::records::applications::Version;

use super::Subject;

pub(super) fn problem(subject: Subject<'_>) -> Option<ApplicationProblem> {
    let version = subject.application.current_version()?;
    let argument = subject.state.application_argument(subject.application.id);

    let remedy = if has_pinned_key(&version.manifest) {
        "run `pm deploy --replan` in the project's directory, so that the variable SECRET_KEY takes effect".to_owned()
    } else if version.manifest.contains(SAMPLE_KEY_PURPOSE) && !has_variable(version) {
        format!("run `pm env set {argument} SECRET_KEY --generate`")
    } else if version.manifest.contains(SAMPLE_KEY_IN_IMAGE) {
        "let the code read the key from the variable SECRET_KEY, and deploy it again".to_owned()
    } else {
        return None;
    };

    let summary = "sessions are signed with the key in the code, so anyone who knows it can forge a login".to_owned();
    Some(ApplicationProblem {
        detail: format!("unless data is encrypted with that key, {remedy}. All sessions end once"),
        ..subject.problem(ProblemKind::KeyInCode, ProblemSeverity::Incident, summary)
    })
}

fn has_pinned_key(text: &str) -> bool {
    // Most manifests need not be parsed.
    if !text.contains(SECRET_KEY_PIN) {
        return false;
    }

    let pointer = format!("/application/plan/pins/{SECRET_KEY_PIN}");
    manifest::as_json(text).is_some_and(|manifest| manifest.pointer(&pointer).is_some())
}

fn has_variable(version: &Version) -> bool {
    let mut names = version.settings.all.keys().chain(version.workspace_secrets.keys());
    names.any(|name| name.as_str() == SECRET_KEY) || version.types().any(|spec| spec.env.contains_key(SECRET_KEY))
}
