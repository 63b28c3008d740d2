//! Finds the instances whose first page may lead to an installer, and recognizes an installer by its path.

use common::id::{ApplicationId, JobId, VersionNumber};
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::health::installer::can_have_installer;
use pacemaker_core::instances::progress::{Level, has_reached};
use pacemaker_core::records::applications::{Application, SwitchPhase, Version};
use pacemaker_core::routes::hostnames::current_hostnames;

use crate::health::{PageSource, source_in};

/// The names of the directories and pages in which applications are installed.
const INSTALLER_NAMES: [&str; 5] = ["install", "installation", "installer", "setup", "setup-config"];
/// The directories of manuals, whose first chapter often has the name of an installer.
const MANUAL_NAMES: [&str; 9] =
    ["doc", "docs", "documentation", "getting-started", "guide", "guides", "help", "manual", "tutorial"];

/// The first pages of a release that the leader requests.
#[derive(Clone, Debug)]
pub struct InstallerSearch {
    /// The application.
    pub application: ApplicationId,
    /// The release.
    pub release: VersionNumber,
    /// A running instance of each type that can have an installer.
    pub sources: Vec<PageSource>,
    /// True if each of these types has a running instance.
    pub is_complete: bool,
    /// The application's hostnames. A redirect to any other site is not followed.
    pub hostnames: Vec<String>,
}

/// True for a path such as `/setup.php`. The cluster never requests it: some installers belong to their first visitor,
/// and would lock the user out.
pub fn is_installer(path: &str) -> bool {
    let has_name =
        |names: &[&str]| path.split(['/', '.']).any(|part| names.iter().any(|name| part.eq_ignore_ascii_case(name)));
    let is_manual = has_name(&MANUAL_NAMES) && !has_name(&["php"]);
    has_name(&INSTALLER_NAMES) && !is_manual
}

/// The first releases that run, and whose requests are held until they have been searched.
pub fn due_first_searches(state: &State) -> Vec<InstallerSearch> {
    state.applications().values().filter_map(|application| first_search(state, application)).collect()
}

fn first_search(state: &State, application: &Application) -> Option<InstallerSearch> {
    let switch = application.switch?;
    let is_due = application.awaits_installer_check()
        && switch.phase == SwitchPhase::Handover
        && has_reached(state, application, switch.to, Level::Healthy);
    if !is_due {
        return None;
    }
    Some(search_in(state, application, application.versions.get(&switch.to)?))
}

/// The search in the release of a job whose pages are compared. None if the application is already closed, or if its
/// user has opened it.
pub fn search_of_job(state: &State, job: JobId) -> Option<InstallerSearch> {
    let job = &state.job_records().get(&job)?.job;
    let application = state.applications().get(&job.application)?;
    if application.installer.is_some() || !state.supports(Feature::ClosedInstallers) {
        return None;
    }
    Some(search_in(state, application, application.versions.get(&job.version_number)?))
}

/// The searches that show whether closed applications have been installed.
pub fn due_repeated_searches(state: &State) -> Vec<InstallerSearch> {
    state
        .applications()
        .values()
        .filter(|application| application.has_installer() && application.job.is_none())
        .filter_map(|application| Some(search_in(state, application, application.current_version()?)))
        .filter(|search| search.is_complete)
        .collect()
}

fn search_in(state: &State, application: &Application, version: &Version) -> InstallerSearch {
    let types = || version.types().filter(|spec| can_have_installer(spec));
    let sources: Vec<PageSource> = types().filter_map(|spec| source_in(state, version, &spec.name)).collect();

    InstallerSearch {
        application: application.id,
        release: version.number,
        is_complete: sources.len() == types().count(),
        sources,
        hostnames: version.types().flat_map(|spec| current_hostnames(state, application, version, spec)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn installer_is_recognized_by_its_path() {
        for (path, expected) in [
            ("/setup.php", true),
            ("/wp-admin/install.php", true),
            ("/wp-admin/setup-config.php", true),
            ("/Install/index.php", true),
            ("/docs/install.php", true),
            ("/docs/installation", false),
            ("/en/getting-started/setup.html", false),
            ("/login", false),
            ("/installments", false),
        ] {
            assert_eq!(is_installer(path), expected, "{path}");
        }
    }
}
