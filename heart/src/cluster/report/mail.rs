//! Finds the instances whose last mail could not be sent.

use std::collections::BTreeMap;
use std::time::Duration;

use common::assignment::{InstanceReport, MailFailure};
use common::id::InstanceId;
use tokio::time::Instant;

use crate::machine::directories::Directories;
use crate::sendmail::last_failure;

/// The shortest time between two looks at all instances.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The result of the last look.
#[derive(Debug, Default)]
pub(super) struct MailFailures {
    found: BTreeMap<InstanceId, MailFailure>,
    last_check: Option<Instant>,
}

impl MailFailures {
    pub(super) fn check(
        &mut self,
        instances: &[InstanceReport],
        directories: &Directories,
    ) -> BTreeMap<InstanceId, MailFailure> {
        if self.last_check.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL) {
            self.last_check = Some(Instant::now());
            let failure_of =
                |instance: &InstanceReport| Some((instance.id, last_failure(&directories.instance(instance.id))?));
            self.found = instances.iter().filter_map(failure_of).collect();
        }
        self.found.clone()
    }
}
