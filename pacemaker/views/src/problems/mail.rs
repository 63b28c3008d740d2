//! Mail that an application could not send.

use common::api::application_problems::{ApplicationProblem, ProblemKind, ProblemSeverity, RemedyAction};
use common::assignment::{MailFailure, SMTP_VARIABLE};

use super::Subject;

pub(super) fn problem(subject: Subject<'_>) -> Option<ApplicationProblem> {
    let version = subject.application.current_version()?;
    let failure = version.instances.iter().find_map(|id| subject.observed.mail_failures.get(id))?;
    let argument = subject.state.application_argument(subject.application.id);

    let detail = match failure {
        MailFailure::NoServer => format!(
            "it has no mail server. Run `pm env set {argument} {SMTP_VARIABLE}`, and enter smtp://USER:PASSWORD@HOST"
        ),
        MailFailure::NotAccepted => format!("the server in {SMTP_VARIABLE} has not accepted it, and the log says why"),
    };
    Some(ApplicationProblem {
        detail,
        remedies: subject.remedies([RemedyAction::ShowLogs]),
        ..subject.problem(ProblemKind::UnsentMail, ProblemSeverity::Incident, "the last mail was not sent".to_owned())
    })
}
