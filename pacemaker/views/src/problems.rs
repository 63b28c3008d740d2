//! The current problems of applications, for `pm status`, `pm why` and the console.
//!
//! No problem is stored. Each follows from the state and from what a pacemaker has just observed, so it leaves the list
//! when it is over. `instances`, `nodes`, `data`, `locks`, `releases`, `crons`, `mail` and `keys` each find those of
//! one subject. `onsets` remembers when a problem was first noticed, if the state does not say when it began.

pub mod crons;
mod data;
mod instances;
mod keys;
mod locks;
mod mail;
pub mod nodes;
pub mod onsets;
mod releases;

use std::collections::BTreeMap;

use common::api::application_problems::{ApplicationProblem, ProblemKind, ProblemSeverity, Remedy, RemedyAction};
use common::api::conditions::Condition;
use common::api::standby::SlowSession;
use common::application::InstanceTypeSpec;
use common::assignment::MailFailure;
use common::id::{ApplicationId, InstanceId, NodeId, ServiceName};
use common::job::Job;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::lookups::rehearsals::is_copy;
use pacemaker_core::records::applications::{Application, Version};

use crate::health::condition::condition;

/// The most problems of one application. If a hundred crons fail, they have the same cause.
const PROBLEMS_MAX: usize = 20;

/// The facts that are not in the state.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// The present time.
    pub now: Timestamp,
    /// The free bytes on the disk of each node that has reported them.
    pub free_disk: BTreeMap<NodeId, u64>,
    /// The instances whose last mail could not be sent.
    pub mail_failures: BTreeMap<InstanceId, MailFailure>,
    /// The responses of the databases that were asked about their locks.
    pub databases: BTreeMap<(ApplicationId, ServiceName), DatabaseCheck>,
    /// The last output of the commands of failed crons, if their nodes have answered.
    pub cron_outputs: BTreeMap<InstanceId, String>,
}

/// The response of a database that was asked about its locks.
#[derive(Clone, Debug)]
pub enum DatabaseCheck {
    /// Its sessions that wait for a lock or hold one, oldest first. There may be others among them.
    Sessions(Vec<SlowSession>),
    /// There was no response within this time.
    TimedOut(Span),
}

/// The problems of these applications, worst first.
pub fn problems_of(state: &State, applications: &[ApplicationId], observed: &Observations) -> Vec<ApplicationProblem> {
    let last_deployments = releases::last_deployments(state);

    let mut problems = Vec::new();
    for application in applications.iter().filter_map(|id| state.applications().get(id)) {
        // The failures of a copy are the result of its rehearsal.
        if is_copy(state, application) {
            continue;
        }

        let subject = Subject { state, application, observed };
        problems.extend(subject.problems(last_deployments.get(&application.id).copied()));
    }

    problems.sort_by_key(urgency);
    problems
}

fn urgency(problem: &ApplicationProblem) -> (ProblemSeverity, ProblemKind) {
    (problem.severity, problem.kind)
}

/// The application whose problems are being found.
#[derive(Clone, Copy)]
struct Subject<'a> {
    state: &'a State,
    application: &'a Application,
    observed: &'a Observations,
}

impl<'a> Subject<'a> {
    fn problems(self, last_deployment: Option<&Job>) -> Vec<ApplicationProblem> {
        let mut problems = data::problems(self);
        problems.extend(nodes::problems(self));
        problems.extend(locks::problems(self));
        problems.extend(instances::problems(self));
        problems.extend(releases::problems(self, last_deployment));
        problems.extend(crons::problems(self));
        problems.extend(mail::problem(self));
        problems.extend(keys::problem(self));

        let is_explained = problems.iter().any(|problem| problem.severity == ProblemSeverity::Outage);
        if !is_explained {
            problems.extend(self.unexplained_state());
        }

        problems.sort_by_key(urgency);
        problems.truncate(PROBLEMS_MAX);
        problems
    }

    /// The state itself, if it is a problem.
    fn unexplained_state(self) -> Option<ApplicationProblem> {
        let condition = condition(self.state, self.application);
        if !condition.state.is_problem() {
            return None;
        }

        let severity =
            if condition.state == Condition::Slow { ProblemSeverity::Incident } else { ProblemSeverity::Outage };
        let summary = format!("the application is {}", condition.state);
        Some(ApplicationProblem {
            detail: condition.reason,
            remedies: self.remedies([RemedyAction::ShowLogs]),
            ..self.problem(ProblemKind::Unexplained, severity, summary)
        })
    }

    /// The types of the current release that should have running instances.
    fn wanted_types(self) -> Vec<(&'a Version, &'a InstanceTypeSpec)> {
        let Some(version) = self.application.current_version() else {
            return Vec::new();
        };

        version
            .types()
            .filter(|spec| version.quantity(&spec.name) > 0 && !self.application.has_stopped(spec))
            .map(|spec| (version, spec))
            .collect()
    }

    /// A problem without details, time or remedies.
    fn problem(self, kind: ProblemKind, severity: ProblemSeverity, summary: String) -> ApplicationProblem {
        ApplicationProblem {
            application: self.application.id,
            kind,
            severity,
            summary,
            detail: String::new(),
            output: String::new(),
            at: None,
            remedies: Vec::new(),
        }
    }

    fn remedies(self, actions: impl IntoIterator<Item = RemedyAction>) -> Vec<Remedy> {
        let argument = self.state.application_argument(self.application.id);
        actions.into_iter().map(|action| Remedy::new(action, &argument)).collect()
    }
}
