//! The read-only account of a database: who gets it, and which of its passwords is valid.
//!
//! A database gets the account when it is first needed. The state only has the number of its password. The leader
//! compares each server with that, so the account is the same after a restore, a move or a takeover.

use common::application::ServiceSpec;
use common::id::{ApplicationId, Generation, ServiceName};
use common::manifest::service::{ATTACHED, MYSQL, POSTGRES};
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::service_kinds::{self, Source, check_service};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::ServiceReference;
use crate::services::attached::AttachService;
use crate::state::State;
use crate::transition::Transition;

/// Gives a database a read-only account, unless it has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddReadOnlyAccount {
    /// The database.
    pub database: ServiceReference,
}

/// Replaces the password of a database's read-only account. Applications that use it get a new release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeReadOnlyPassword {
    /// The database.
    pub database: ServiceReference,
}

/// Lets an application use the read-only account of another application's database.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AttachReadOnly {
    /// The application that reads.
    pub application: ApplicationId,
    /// The service in that application.
    pub service: ServiceSpec,
    /// The database.
    pub database: ServiceReference,
}

impl LogCommand for AddReadOnlyAccount {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("created the read-only account of `{}`", self.database.service);
        Some(AuditMessage::application(self.database.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        check_own_database(change.state, &self.database)?;
        add_account(change, &self.database);
        Ok(Outcome::Done)
    }
}

impl LogCommand for RevokeReadOnlyPassword {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("revoked the read-only password of `{}`", self.database.service);
        Some(AuditMessage::application(self.database.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        check_own_database(change.state, &self.database)?;
        if password_number(change.state, &self.database).is_none() {
            let reason = format!("there is nothing to revoke: `{}` has no read-only account", self.database.service);
            return Err(RejectionCode::Invalid.with(reason));
        }

        issue_password(change, &self.database);
        Ok(Outcome::Done)
    }
}

impl LogCommand for AttachReadOnly {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("attached the service `{}` (read-only)", self.service.name);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        check_own_database(change.state, &self.database)?;
        let attach = AttachService {
            application: self.application,
            name: self.service.name.clone(),
            service: Some(self.service.clone()),
            belongs_to: Some(self.database.clone()),
        };
        let outcome = attach.apply(change)?;

        if let Some(application) = change.application(self.application)
            && let Some(borrowed) = application.borrowed.get_mut(&self.service.name)
        {
            borrowed.is_read_only = true;
        }
        add_account(change, &self.database);
        Ok(outcome)
    }
}

/// The number of the valid password of a database's read-only account; none if it has no such account.
pub fn password_number(state: &State, database: &ServiceReference) -> Option<Generation> {
    state.applications.get(&database.application)?.read_only_passwords.get(&database.service).copied()
}

/// The database that an application uses under this name. It may belong to another application.
///
/// # Errors
/// If there is no such service, it cannot have a read-only account, or it was borrowed and then detached.
pub fn find_database(state: &State, id: ApplicationId, name: &ServiceName) -> Result<ServiceReference, Rejection> {
    let application = state.find_application(id)?;
    check_service(application, name)?;

    let kind = service_kinds::kind_by_name(state, application, name);
    if kind.is_none_or(|kind| ![POSTGRES, MYSQL].contains(&kind.as_str())) {
        let reason = format!("`{name}` cannot have a read-only account: only PostgreSQL and MySQL have one");
        return Err(RejectionCode::Invalid.with(reason));
    }

    let service = application.services.iter().find(|service| service.name == *name);
    let Some(Source::Borrowed(origin)) = service.map(|service| service_kinds::source_of(state, id, service)) else {
        return Ok(ServiceReference { application: id, service: name.clone() });
    };

    // The origin is still known after detaching, but a former borrower must not get the next password.
    if !application.current_services().any(|used| used.name == *name && used.plugin.as_str() == ATTACHED) {
        let reason =
            format!("`{name}` is not attached to `{}`: name the application that it belongs to", application.name);
        return Err(RejectionCode::Invalid.with(reason));
    }
    Ok(origin)
}

fn check_own_database(state: &State, database: &ServiceReference) -> Result<(), Rejection> {
    if find_database(state, database.application, &database.service)? == *database {
        return Ok(());
    }
    let reason = format!("`{}` belongs to another application: name that application instead", database.service);
    Err(RejectionCode::Invalid.with(reason))
}

fn add_account(change: &mut Transition<'_>, database: &ServiceReference) {
    if password_number(change.state, database).is_none() {
        issue_password(change, database);
    }
}

/// The number is the position in the log, so that not even a later service with this name repeats a password.
fn issue_password(change: &mut Transition<'_>, database: &ServiceReference) {
    let number = change.index();
    if let Some(application) = change.application(database.application) {
        application.read_only_passwords.insert(database.service.clone(), number);
    }
}
