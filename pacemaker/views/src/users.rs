//! Lookups for authorizing requests: scopes, `roles`, `tokens` and `ssh_keys`. `changes` reads the audit log.

pub mod changes;
pub mod roles;
pub mod ssh_keys;
pub mod tokens;

use common::id::{InstanceId, RunId};
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::users::Scope;

/// The scope of an instance, including a removed instance that has left a log, and that of a cron's command.
pub fn instance_scope(state: &State, instance: InstanceId) -> Option<Scope> {
    if let Some(placed) = state.instances().get(&instance) {
        return Some(Scope::Application(placed.application));
    }

    let had_instance = |application: &&Application| application.gone.iter().any(|gone| gone.id == instance);
    match state.applications().values().find(had_instance) {
        Some(application) => Some(Scope::Application(application.id)),
        None => Some(Scope::Application(state.cron_run_in(instance)?.application)),
    }
}

/// The scope of a cron's run.
pub fn run_scope(state: &State, run: RunId) -> Option<Scope> {
    Some(Scope::Application(state.cron_runs().get(&run)?.application))
}
