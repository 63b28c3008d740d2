//! The core from a user's point of view: one story per test, on a modelled cluster without faults.

mod air_gaps;
mod approvals;
mod archives;
mod automatic_takeover;
mod background;
mod backups;
mod broken_servers;
mod bucket_encryption;
mod buckets;
mod builds;
mod certificates;
mod cut_links;
mod data_jobs;
mod deleted_servers;
mod deletion;
mod deployments;
mod domains;
mod exchanges;
mod exclusive;
mod file_packs;
mod file_standby;
mod files;
mod final_backups;
mod gone;
mod history;
mod incomplete_restores;
mod instances;
mod joins;
mod keep;
mod log_drains;
mod lost_data;
mod migrations;
mod names;
mod nightly;
mod nodes;
mod notifications;
mod notified_commits;
pub(crate) mod notified_endings;
mod packages;
mod placement;
mod policies;
mod primary_domains;
mod problems;
pub(crate) mod protection;
mod proxies;
mod reach;
mod read_only;
mod recovery;
mod release_backups;
mod releases;
mod replaced_data;
mod restored_clusters;
mod retries;
mod runs;
mod server_copies;
mod server_settings;
mod services;
mod settings;
mod shared_directories;
mod shutdowns;
mod spread;
mod standby;
mod supervisors;
mod switchovers;
mod tokens;
mod toolchains;
mod updates;
mod upgrades;
mod uploads;
mod users;
mod watches;
mod weights;
mod workers;

use common::api::VersionState;
use common::application::VersionSpec;
use common::id::{ApplicationId, VersionNumber};
use common::routing_table::Route;
use pacemaker_core::command::Outcome;
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_views::applications::view::application_view;

use crate::generators::{instance_type, version_spec};
use crate::world::World;

pub(crate) const MAIN: &str = "web.hello.default.cluster.test";

pub(crate) fn hello(quantity: u32) -> VersionSpec {
    version_spec("hello", vec![instance_type("web", quantity)])
}

pub(crate) fn job_of(outcome: &Outcome) -> common::id::JobId {
    let Outcome::Job { job, .. } = outcome else {
        panic!("a job, not {outcome:?}");
    };
    *job
}

pub(crate) fn versions_in(route: &Route) -> Vec<u64> {
    let mut versions: Vec<u64> = route.backends.iter().map(|backend| backend.version.0).collect();
    versions.dedup();
    versions
}

pub(crate) fn state_of(world: &World, target: VersionTarget) -> VersionState {
    application_view(&world.state, target.application, common::public_url::RouterPorts::plain(80))
        .unwrap()
        .versions
        .into_iter()
        .find(|version| version.number == target.version)
        .unwrap()
        .state
}

pub(crate) fn current(world: &World, application: ApplicationId) -> Option<VersionNumber> {
    world.state.applications()[&application].current
}
