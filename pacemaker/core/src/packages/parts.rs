//! Packages that consist of other packages.

use common::assignment::PACKAGE_MAX_BYTES;
use common::parts::{PARTS_MAX, PartList};
use serde::{Deserialize, Serialize};

use super::stored::CommitPackage;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::releases::no_package;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Commits a package whose parts are committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitParts {
    /// The parts.
    pub list: PartList,
}

impl LogCommand for CommitParts {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Adds the package to the store, or renews its age. From then on, the parts stay as long as a list needs them.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        check_list(&self.list)?;
        let parts = &self.list.parts;
        if let Some(missing) = parts.iter().find(|part| change.state.package(&part.digest).as_ref() != Some(part)) {
            return Err(no_package(&missing.digest));
        }

        let package = self.list.reference();
        let digest = package.digest.clone();
        CommitPackage { package }.apply(change)?;

        let packages = &mut change.state.packages;
        if let Some(record) = packages.get_mut(&digest) {
            record.parts = parts.iter().map(|part| part.digest.clone()).collect();
        }
        for part in parts {
            if let Some(record) = packages.get_mut(&part.digest) {
                record.was_used = true;
            }
        }
        Ok(Outcome::Done)
    }
}

/// Checks what does not depend on the state.
///
/// # Errors
/// If the list is empty, exceeds a limit, or has another list as a part.
pub fn check_list(list: &PartList) -> Result<(), Rejection> {
    let count = list.parts.len();
    if !(1..=PARTS_MAX).contains(&count) {
        return Err(RejectionCode::Invalid.with(format!("a package has 1 to {PARTS_MAX} parts, not {count}")));
    }
    if let Some(nested) = list.parts.iter().find(|part| part.digest.is_list()) {
        return Err(RejectionCode::Invalid.with(format!("part {} is not an archive, but a list", nested.digest)));
    }

    let size = list.reference().size;
    if size > PACKAGE_MAX_BYTES {
        let text = format!("the parts have {size} bytes, but the limit for a package is {PACKAGE_MAX_BYTES}");
        return Err(RejectionCode::LimitExceeded.with(text));
    }
    Ok(())
}
