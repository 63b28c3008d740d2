//! Announces the written files that were set aside.

use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::notifications::alert::Alert;

use crate::kept_paths::set_aside::set_aside_files;
use crate::notifications::alert::alert;

/// An alert for each instance whose files were set aside.
pub fn set_aside_alerts(state: &State, reports: &NodeReports) -> Vec<Alert> {
    let mut alerts = Vec::new();
    for (id, instances) in set_aside_files(state, reports) {
        let argument = state.application_argument(id);
        for files in instances {
            let cause = format!("set-aside/{}", files.instance);
            let text = format!("The instance was replaced, and {}.", files.describe(&argument));
            alerts.extend(alert(state, id, &cause, "written files were set aside", &text));
        }
    }
    alerts
}
