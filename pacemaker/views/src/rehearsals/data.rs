//! Chooses the copy of each service that a rehearsal restores: the copy that a recovery would use today.

use common::api::backups::BackupReason;
use common::api::data_copies::DataCopy;
use common::api::rehearsals::RehearsedService;
use common::application::ServiceSpec;
use common::manifest::service::{PARAMETERS, REDIS};
use pacemaker_core::State;
use pacemaker_core::data::backups::nightly::schedule_of;
use pacemaker_core::definition::transfer::backup_for;
use pacemaker_core::lookups::previews::roles::original_of_template;
use pacemaker_core::lookups::{copies, service_kinds};
use pacemaker_core::procedures::rehearsing::release::plugin_in_copy;
use pacemaker_core::records::applications::{Application, Version};

use crate::data::restores::migration_time;

/// The services of which the copy gets its own, each with the source of its data.
pub(super) fn choose_data(state: &State, original: &Application, current: &Version) -> Vec<RehearsedService> {
    let has_own = |service: &&ServiceSpec| {
        plugin_in_copy(state, original, service).is_some_and(|plugin| plugin.as_str() != PARAMETERS)
    };
    current.spec.services.iter().filter(has_own).map(|service| choose_source(state, original, service)).collect()
}

fn choose_source(state: &State, original: &Application, service: &ServiceSpec) -> RehearsedService {
    let name = &service.name;
    let newest = copies::copies_of(state, original, name).into_iter().find(DataCopy::is_stored);
    let is_redis = service_kinds::kind_of(state, original.id, service).is_some_and(|kind| kind.as_str() == REDIS);

    if original_of_template(state, original).is_some() {
        // The data of a template never changes, and is as new as its code.
        let is_copied_as_files = service_kinds::is_copied_as_files(state, original.id, name);
        let backup = if is_copied_as_files { None } else { backup_for(state, original.id, name, BackupReason::Clone) };
        let has_data = is_copied_as_files || backup.is_some();
        let at = original.current_version().map(|version| version.migrated_at.unwrap_or(version.created));
        return RehearsedService {
            service: name.clone(),
            at: if has_data { at } else { None },
            backup,
            is_cache: !has_data,
        };
    }

    RehearsedService {
        service: name.clone(),
        at: newest.as_ref().and_then(|copy| copy.at),
        backup: newest.and_then(|copy| copy.backup),
        is_cache: is_redis && schedule_of(state, original, name).is_none(),
    }
}

/// True if some data is missing, or is older than the migrations of the current release.
pub(super) fn lacks_migrations(original: &Application, data: &[RehearsedService]) -> bool {
    let Some(migrated_at) = migration_time(original) else {
        return false;
    };
    data.iter().filter(|service| !service.is_cache).any(|service| service.at.is_none_or(|at| at < migrated_at))
}

/// The bytes that a service takes once it is restored, as far as its backups say.
pub(super) fn restored_size(original: &Application, data: &RehearsedService) -> u64 {
    if data.at.is_none() {
        return 0;
    }
    let Some(backups) = original.backups.get(&data.service) else {
        return 0;
    };

    // An archive does not record that size, so the last backup stands in for it, or else the archive's base.
    let backup = backups.kept.iter().rfind(|backup| data.backup.is_none_or(|number| backup.number == number));
    let base = backups.archive.chains.last().and_then(|chain| chain.files.first());
    backup.or(base).map_or(0, |backup| backup.restored_size.unwrap_or(backup.content.size))
}
