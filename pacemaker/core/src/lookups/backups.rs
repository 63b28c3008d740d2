//! Finds the services that can be backed up, and the backups that a deletion or a deployment needs first.

use common::api::backups::BackupReason;
use common::id::{ApplicationId, ServiceName};

use crate::lookups::credentials::all_credentials;
use crate::lookups::{copies, data_owners, losses, previews, service_kinds};
use crate::records::applications::{Application, Version};
use crate::records::backups::orders::{BackupOrder, OrderKind};
use crate::records::outcome::Rejection;
use crate::replay::ReplayRule;
use crate::state::State;

/// True if a service is backed up before it is deleted.
pub fn needs_final_backup(state: &State, application: ApplicationId, service: &ServiceName) -> bool {
    state.follows(ReplayRule::TemporaryBackups) && can_back_up(state, application, service)
}

/// The services that are backed up before their application is deleted.
pub(crate) fn final_backup_services(state: &State, application: &Application) -> Vec<ServiceName> {
    application
        .services
        .iter()
        .map(|service| &service.name)
        .filter(|name| needs_final_backup(state, application.id, name))
        .cloned()
        .collect()
}

/// True if the deletion of an application begins with backups. Refuses it while they cannot be ordered.
pub(crate) fn check_final_backups(state: &State, application: &Application) -> Result<bool, Rejection> {
    let services = final_backup_services(state, application);
    for service in &services {
        data_owners::check_not_moving(state, application, service)?;

        // The final backup takes the place of a scheduled backup, whose data may be hours old by now.
        let running = application.backups.get(service).and_then(|backups| backups.wanted.as_ref());
        if !running.is_some_and(BackupOrder::is_scheduled_backup) {
            // Called only for its refusal, in case another action is running.
            application.is_new_order(service, &final_order())?;
        }
    }

    Ok(!services.is_empty())
}

pub(crate) const fn final_order() -> BackupOrder {
    BackupOrder::new(OrderKind::BackUp(Some(BackupReason::Deletion)))
}

/// True if a backup of the service can be made: it has data, and a version of the application can reach the data.
/// The copy of a rehearsal is never backed up.
pub fn can_back_up(state: &State, id: ApplicationId, service: &ServiceName) -> bool {
    state.applications.get(&id).is_some_and(|application| {
        let spec = application.services.iter().find(|spec| spec.name == *service);
        spec.is_some_and(|spec| !all_credentials(state, id, spec).is_empty())
            && application.current.is_some()
            && application.copy_of.is_none()
            && service_kinds::kind_by_name(state, application, service).is_some()
            && copies::check_backed_up(state, application, service).is_ok()
            && losses::check_not_lost(state, application, service).is_ok()
    })
}

/// True if the backups of the cluster include the data of a service.
pub fn is_backed_up_with_cluster(state: &State, application: &Application, service: &ServiceName) -> bool {
    can_back_up(state, application.id, service) && !previews::is_disposable(state, application)
}

/// The services whose data can be copied. The list is used from its end, so databases come last in order to be
/// copied first.
pub fn copied_services(state: &State, application: &Application) -> Vec<ServiceName> {
    let mut names: Vec<_> = application
        .current_services()
        .map(|service| service.name.clone())
        .filter(|name| can_back_up(state, application.id, name))
        .collect();
    names.sort_by_key(|name| !service_kinds::is_directory(state, application.id, name));
    names
}

/// True if a version is deployed as a safe update: by request, or because it has other code and its manifest says
/// so.
pub(crate) fn needs_backup_first(state: &State, application: &Application, next: &Version, is_requested: bool) -> bool {
    let Some(current) = application.current_version() else {
        return false;
    };

    let has_other_code = current.source != next.source || current.spec.image_sources() != next.spec.image_sources();
    let wants_backups = next.spec.backs_up || next.spec.images().any(|image| image.is_updated);
    let is_due = is_requested || (has_other_code && wants_backups);

    is_due && state.follows(ReplayRule::SafeUpdates) && !copied_services(state, application).is_empty()
}
