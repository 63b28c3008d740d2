//! Decides which managed servers sleep while they have no clients.

use common::id::{ApplicationId, ServiceName};
use common::time::Span;
use pacemaker_core::State;
use pacemaker_core::lookups::{previews, service_kinds};
use pacemaker_core::records::applications::Application;

/// The variable with the milliseconds without clients after which a server sleeps, as in the heart.
pub(crate) const SLEEP_VARIABLE: &str = "SERVER_SLEEP";
/// The longest time for which a server stays awake without clients. It outlasts the gaps between the steps of a job.
const IDLE_MAX: Span = Span::seconds(60);

/// The time without clients after which a managed server sleeps. None if it never does.
pub(crate) fn idle_limit(state: &State, server: &Application) -> Option<Span> {
    let served = server.serves.as_ref()?;
    let owner = state.applications().get(&served.application)?;
    if !previews::is_disposable(state, owner) || owner.is_air_gapped {
        return None;
    }

    let has_standby = server.replication.is_some() || server.file_standby.copies().next().is_some();
    let runs_in_image = service_kinds::image_server(state, owner.id, &served.service).is_some();
    if has_standby || runs_in_image {
        return None;
    }

    let types = owner.current_or_newest().into_iter().flat_map(|version| &version.spec.instance_types);
    Some(types.filter_map(|spec| spec.sleep).fold(IDLE_MAX, Span::min))
}

/// True if the server of a service may be asleep. A regular duty must not connect to it, because that wakes it.
pub fn may_sleep(state: &State, application: ApplicationId, service: &ServiceName) -> bool {
    state.server_of(application, service).is_some_and(|server| idle_limit(state, server).is_some())
}
