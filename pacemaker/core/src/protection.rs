//! Protected applications: whatever a token does to such an application can be undone for a week.
//!
//! ```text
//! a request that may write to data ────────► MakePoint, after backups if needed ──► the request
//! a request that would end the guarantee ──► AskApproval ──► DecideApproval ──► the same request ──► UseApproval
//! ```
//! `pacemaker_views::protection::policy` says which endpoints are of which kind, and `pacemaker/src/http/protection`
//! applies that. This file begins and ends a protection; read `plan`, `points` and `approvals` next.
//! `procedures::returning` restores a point.

pub mod approvals;
pub(crate) mod budget;
pub mod marks;
pub mod plan;
pub mod points;

use std::collections::BTreeSet;

use common::api::protection::ReturnPoint;
use common::id::ApplicationId;
use common::time::Timestamp;
use common::user::UserName;
use serde::{Deserialize, Serialize};

use crate::limits::PROTECTED_PERIOD;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::protection::Protection;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Begins or ends the protection of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protect {
    /// The application.
    pub application: ApplicationId,
    /// The approvers, which only the first protected application may change. None ends the protection.
    pub approvers: Option<BTreeSet<UserName>>,
}

/// Replaces the approvers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetApprovers {
    /// The new approvers.
    pub approvers: BTreeSet<UserName>,
}

impl LogCommand for Protect {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = match self.approvers {
            Some(_) => "protected it",
            None => "ended its protection",
        };
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let since = change.now();
        let state = &mut *change.state;
        let application = state.find_application(self.application)?;
        application.check_not_managed()?;

        match &self.approvers {
            Some(_) if application.followed.is_some() => {
                let reason = "a preview cannot be protected, because it is deleted with its pull request";
                return Err(RejectionCode::Invalid.with(reason));
            }
            Some(approvers) if !has_protection(state) => set_approvers(state, approvers)?,
            Some(approvers) if !approvers.is_empty() && *approvers != state.approvals.approvers => {
                return Err(RejectionCode::Invalid.with(
                    "all protected applications have the same approvers: \
                     leave them out, or change them with `pm protect --approver NAME`",
                ));
            }
            Some(_) | None => {}
        }

        let uncovered = plan::services_without_backups(state, state.find_application(self.application)?);
        let accepted = state.follows(ReplayRule::WholePoints).then_some(uncovered);
        if let Some(application) = change.application(self.application) {
            let mut protection = application
                .protection
                .take()
                .unwrap_or_else(|| Box::new(Protection { since, ..Protection::default() }));
            // Any token may repeat this command, so repeating it must not accept services that were added later.
            protection.accepted = protection.accepted.or(accepted);
            application.protection = self.approvers.is_some().then_some(protection);
            for backups in application.backups.values_mut() {
                backups.is_protected = self.approvers.is_some();
            }
        }

        Ok(Outcome::Done)
    }
}

impl LogCommand for SetApprovers {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let names: Vec<&str> = self.approvers.iter().map(UserName::as_str).collect();
        let text = format!("made {} the approvers", names.join(", "));
        Some(AuditMessage::access(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if !has_protection(change.state) {
            let reason = "no application is protected: name the one to protect";
            return Err(RejectionCode::Invalid.with(reason));
        }
        set_approvers(change.state, &self.approvers)?;
        Ok(Outcome::Done)
    }
}

/// Sets the approvers, and revokes what a token may have prepared: invitations of the approvers, join tokens, and
/// earlier approvals.
fn set_approvers(state: &mut State, approvers: &BTreeSet<UserName>) -> Result<(), Rejection> {
    if approvers.is_empty() {
        let reason = "protection needs a user who approves risky requests: add `--approver NAME`";
        return Err(RejectionCode::Invalid.with(reason));
    }

    let users = &mut state.people.persons;
    let has_signed_in = |name: &&UserName| users.get(name).is_some_and(|user| user.last_login.is_some());
    if let Some(name) = approvers.iter().find(|name| !has_signed_in(name)) {
        return Err(RejectionCode::PersonNotFound.with(format!(
            "`{name}` is not a user who has signed in: run `pm user invite {name}`, and let them open the link"
        )));
    }

    for (_, user) in users.iter_mut().filter(|(name, _)| approvers.contains(name)) {
        user.invitation = None;
    }
    if let Some(cluster) = &mut state.cluster {
        cluster.join_tokens.retain(|_, grant| grant.used_by.is_some());
    }

    state.approvals.approvers.clone_from(approvers);
    state.approvals.requests.clear();
    Ok(())
}

/// The protected applications.
pub fn protected(state: &State) -> impl Iterator<Item = &Application> {
    state.applications.values().filter(|application| application.protection.is_some())
}

/// True if any application is protected.
pub fn has_protection(state: &State) -> bool {
    protected(state).next().is_some()
}

/// True for a user who may approve requests.
pub fn is_approver(state: &State, name: &UserName) -> bool {
    state.approvals.approvers.contains(name) && has_protection(state)
}

/// A point of the last week.
pub(crate) fn find_point<'a>(
    state: &State,
    application: &'a Application,
    number: u64,
    now: Timestamp,
) -> Result<&'a ReturnPoint, Rejection> {
    application.point(number).filter(|point| now.since(point.at) <= PROTECTED_PERIOD).ok_or_else(|| {
        let name = state.application_argument(application.id);
        RejectionCode::Invalid
            .with(format!("there is no point {number} from the last week: `pm protect {name}` lists the points"))
    })
}
