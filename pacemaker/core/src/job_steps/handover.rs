//! The switchover from one version to another, and the handover of its exclusive types.

use common::id::{ApplicationId, VersionNumber};

use crate::crons::versions;
use crate::definition::update::complete_update;
use crate::health::installer::begin_installer_check;
use crate::instances::progress::{Level, has_reached, is_type_settled};
use crate::jobs::lifecycle::end_canary;
use crate::records::applications::{Switch, SwitchPhase};
use crate::records::health::ReleaseWatch;
use crate::releases::assets::record_replacement;
use crate::releases::crashes::record_stable_types;
use crate::releases::untouched::adopt_untouched;
use crate::transition::Transition;

/// Routes the hostnames to both versions.
pub(crate) fn begin_switch(change: &mut Transition<'_>, id: ApplicationId, to: VersionNumber) {
    let generation = change.index();
    let since = change.now();
    record_stable_types(change, id);
    begin_installer_check(change, id, to);
    if let Some(application) = change.application(id) {
        application.switch =
            Some(Switch { from: application.current, to, phase: SwitchPhase::Both, generation, since });
    }
}

pub(crate) fn enter_phase(change: &mut Transition<'_>, id: ApplicationId, phase: SwitchPhase) {
    let generation = change.index();
    let since = change.now();
    if let Some(application) = change.application(id)
        && let Some(switch) = &mut application.switch
    {
        switch.phase = phase;
        switch.generation = generation;
        switch.since = since;
    }
}

/// Begins the handover of exclusive types: the exclusive instances of the old version must stop now.
pub(crate) fn begin_handover(change: &mut Transition<'_>, id: ApplicationId) {
    enter_phase(change, id, SwitchPhase::Handover);
    if let Some(application) = change.application(id)
        && let Some(switch) = application.switch
    {
        application.exclusive_owner = Some(switch.to);
        application.handover = true;
    }
}

/// Makes the new version current once its exclusive types run.
pub(crate) fn hand_over(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };
    let Some(switch) = application.switch else {
        return;
    };
    if switch.phase != SwitchPhase::Handover
        || application.awaits_pages()
        || application.awaits_installer_check()
        || !has_reached(change.state, application, switch.to, Level::Healthy)
    {
        return;
    }

    let is_restart = application.is_restart(switch);
    let since = change.now();
    record_replacement(change, id, switch.to);
    enter_phase(change, id, SwitchPhase::OnlyNew);
    if let Some(application) = change.application(id) {
        // A rollback after a restart should not return to the processes from before it.
        if !is_restart {
            application.previous = switch.from.or(application.previous);
        }
        application.current = Some(switch.to);

        let had_page_check = application.page_check.take().is_some();
        let baseline = if had_page_check && switch.from.is_some() {
            switch.from
        } else if is_restart {
            application.watch.map(|watch| watch.baseline)
        } else {
            None
        };
        application.watch = baseline.map(|baseline| ReleaseWatch { version: switch.to, baseline, since });
        application.baseline_starts.clear();

        if let Some(version) = application.versions.get_mut(&switch.to) {
            version.is_untried = false;
        }
        if application.warm.map(|warm| warm.version) == Some(switch.to) {
            application.warm = None;
        }
    }

    if let Some(from) = switch.from {
        adopt_untouched(change, id, from, switch.to);
    }
    complete_update(change, id);
    end_canary(change, id);
    versions::adopt_crons(change, id);
}

/// Ends the holding of requests once the owner's exclusive types run, or have evidently failed to.
pub(crate) fn end_handover(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };
    if !application.handover || application.awaits_pages() || !application.carry_over.stopping.is_empty() {
        return;
    }

    let owner = application.exclusive_owner.and_then(|number| application.versions.get(&number));
    let is_settled = owner.is_none_or(|version| {
        version
            .types()
            .filter(|spec| spec.exclusive)
            .all(|spec| is_type_settled(change.state, application, version, spec))
    });

    if is_settled && let Some(application) = change.application(id) {
        application.handover = false;
    }
}
