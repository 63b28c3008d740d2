//! The definitions of deleted applications, which are kept as long as their final backups.

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::PackageReference;
use common::id::{ApplicationId, ServiceName};
use common::protocol::Feature;
use common::time::Timestamp;

use crate::definition::schedules::schedules_of;
use crate::definition::undelete::accounts_of;
use crate::limits::{DELETED_DEFINITIONS_MAX, REPLACED_DATA_KEPT};
use crate::lookups::definitions::definition_of;
use crate::lookups::deletions::{deleted_with_name, is_created_by_platform};
use crate::records::applications::Application;
use crate::records::definitions::DeletedApplication;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::toolchains::servers::server_tools;
use crate::transition::Transition;

/// The description of a release that undoes a deletion.
pub const UNDELETE_DESCRIPTION: &str = "undid its deletion";

/// The packages that deleted applications need to come back.
pub(crate) fn deleted_packages(state: &State) -> impl Iterator<Item = &PackageReference> {
    state.deleted.iter().flat_map(DeletedApplication::packages)
}

/// Keeps the definition of an application that is being deleted, unless the platform had created it.
pub(crate) fn remember_deleted(change: &mut Transition<'_>, id: ApplicationId) {
    let state = &*change.state;
    if state.follows(ReplayRule::DeletedApplications)
        && let Some(application) = state.applications.get(&id)
        && application.current.is_some()
        && !is_created_by_platform(state, application)
    {
        let remembers_servers = state.follows(ReplayRule::DeletedServers);
        let remembers_accounts = state.supports(Feature::CompleteUndeletes);
        let deleted = DeletedApplication {
            id: remembers_accounts.then_some(id),
            accounts: if remembers_accounts { accounts_of(state, application) } else { BTreeMap::new() },
            backups: if remembers_accounts { unrestored_backups(state, application) } else { None },
            workspace: application.workspace,
            name: application.name.clone(),
            definition: definition_of(state, application),
            expires: change.now().after(REPLACED_DATA_KEPT),
            servers: if remembers_servers { server_tools(state, application) } else { BTreeMap::new() },
            schedules: schedules_of(state, application),
        };
        change.state.deleted.push(deleted);
    }

    let surplus = change.state.deleted.len().saturating_sub(DELETED_DEFINITIONS_MAX);
    change.state.deleted.drain(..surplus);
}

/// The backups that an application was meant to get, if it is a failed undelete.
fn unrestored_backups(state: &State, application: &Application) -> Option<BTreeSet<(ServiceName, Timestamp)>> {
    let is_failed_undelete =
        application.versions.values().any(|version| version.change.as_deref() == Some(UNDELETE_DESCRIPTION));
    if !is_failed_undelete {
        return None;
    }

    deleted_with_name(state, application.workspace, &application.name).pop()?.backups.clone()
}

/// Removes a restored application's definition from the list of deleted applications.
pub(crate) fn forget_deleted(change: &mut Transition<'_>, id: ApplicationId) {
    let State { applications, deleted, .. } = &mut *change.state;
    if let Some(application) = applications.get(&id)
        && let Some(position) = deleted.iter().rposition(|entry| {
            entry.workspace == application.workspace && entry.name.is_same(application.name.as_str())
        })
    {
        deleted.remove(position);
    }

    // Replace `UNDELETE_DESCRIPTION`, so that `undeleted` does not mistake the application for a failed attempt
    // later.
    for version in applications.get_mut(&id).into_iter().flat_map(|application| application.versions.values_mut()) {
        version.change = Some("came back after its deletion".to_owned());
    }
}
