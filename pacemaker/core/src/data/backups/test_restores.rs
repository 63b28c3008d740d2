//! Records the result of a test restore. A backup that cannot be restored does not count as a backup.

use common::api::backups::{TestDepth, TestRestore};
use common::id::{ApplicationId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::data::backups::plans::{self, backups_mut};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::copies;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Records the result of a test restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordTestRestore {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The result.
    pub test: TestRestore,
}

impl LogCommand for RecordTestRestore {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if copies::backups_of(change.state, self.application, &self.service).is_none() {
            return Err(stale(format!("`{}` was deleted", self.service)));
        }

        let shortened = |text: &String| truncate_message(text);
        let test = TestRestore {
            contents: self.test.contents.as_ref().map(shortened),
            failure: self.test.failure.as_ref().map(shortened),
            ..self.test
        };

        if let Some(backups) = backups_mut(change, self.application, &self.service) {
            if test.is_of_archive() {
                backups.archive.tested = Some(test);
                return Ok(Outcome::Done);
            }
            if test.failure.is_none() && test.depth == TestDepth::Full {
                backups.proven = Some(test.clone());
            }
            backups.tested = Some(test);
            plans::prune(backups, ReplayRule::TemporaryBackups.since());
        }
        Ok(Outcome::Done)
    }
}
