//! The login in front of an application whose first page leads to an installer, which would obey any visitor.
//!
//! An exclusive type only starts during the switch, so a first release cannot be checked before it is routed. Its routes
//! hold all requests instead, until the leader has seen the page. Later releases are checked when their pages are
//! compared.

use common::application::InstanceTypeSpec;
use common::id::{ApplicationId, VersionNumber};
use common::manifest::runtime::STATIC;
use common::plan::PlanItem;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::health::pages::has_pages;
use crate::jobs::story;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::health::InstallerCheck;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::transition::Transition;

/// Records whether the first page of a release leads to an installer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordInstaller {
    /// The application.
    pub application: ApplicationId,
    /// Fence: the release whose page was requested.
    pub release: VersionNumber,
    /// True to require the login, and false to open the application.
    pub is_found: bool,
}

impl LogCommand for RecordInstaller {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::ClosedInstallers)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        let job = application.job;
        if application.installer == Some(InstallerCheck::Waived) || !self.is_about_latest(change.state, application) {
            return Err(stale("the application does not wait for this page"));
        }

        if self.is_found
            && let Some(job) = job
        {
            let notice = PlanItem::notice(describe_installer(change.state, self.application));
            story::add_findings(change, job, &[notice]);
        }
        if let Some(application) = change.application(self.application) {
            application.installer = self.is_found.then_some(InstallerCheck::Found);
        }
        Ok(Outcome::Done)
    }
}

impl RecordInstaller {
    /// During a job, only its release counts: the current release must not open the way to its successor's installer.
    fn is_about_latest(&self, state: &State, application: &Application) -> bool {
        match state.running_job(application) {
            Some(record) => record.job.version_number == self.release,
            None => application.current == Some(self.release),
        }
    }
}

/// True for a type that can have an installer. A static site cannot, whatever its pages are called.
pub fn can_have_installer(spec: &InstanceTypeSpec) -> bool {
    has_pages(spec) && spec.runtime.plugin.as_str() != STATIC
}

/// The sentence about an application that is closed because of its installer.
pub fn describe_installer(state: &State, id: ApplicationId) -> String {
    let argument = state.application_argument(id);
    format!(
        "the site needs the login while its first page leads to an installer: `pm open {argument}` signs you in. If \
         it has no installer, run `pm route access login {argument} off`"
    )
}

/// Holds the requests to a first release, as its switch begins.
pub(crate) fn begin_installer_check(change: &mut Transition<'_>, id: ApplicationId, release: VersionNumber) {
    let is_needed = needs_check(change.state, id, release);
    // An aborted switch may have left a pending check.
    if let Some(application) = change.application(id)
        && matches!(application.installer, None | Some(InstallerCheck::Pending))
    {
        application.installer = is_needed.then_some(InstallerCheck::Pending);
    }
}

fn needs_check(state: &State, id: ApplicationId, release: VersionNumber) -> bool {
    let Some(application) = state.applications.get(&id) else {
        return false;
    };
    let Some(version) = application.versions.get(&release) else {
        return false;
    };

    let is_first = application.current.is_none() && version.is_untried;
    let has_routes = application.copy_of.is_none();
    // Jobs without an author only bring new addresses of services, which must not wait.
    let can_wait = state.running_job(application).is_some_and(|record| record.job.by.is_some());

    state.supports(Feature::ClosedInstallers)
        && is_first
        && has_routes
        && can_wait
        && version.types().any(can_have_installer)
}
