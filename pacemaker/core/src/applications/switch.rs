//! The switchover from one version to another, and the handover of its exclusive types.

use common::id::{ApplicationId, VersionNumber};

use crate::instances::{Level, has_reached, is_type_settled};
use crate::records::applications::{Switch, SwitchPhase};
use crate::records::health::ReleaseWatch;
use crate::transition::Transition;

impl Transition<'_> {
    /// Routes the hostnames to both versions.
    pub(crate) fn begin_switch(&mut self, id: ApplicationId, to: VersionNumber) {
        let generation = self.index();
        let since = self.now();
        if let Some(application) = self.application(id) {
            application.switch =
                Some(Switch { from: application.current, to, phase: SwitchPhase::Both, generation, since });
        }
    }

    pub(crate) fn enter_phase(&mut self, id: ApplicationId, phase: SwitchPhase) {
        let generation = self.index();
        let since = self.now();
        if let Some(application) = self.application(id)
            && let Some(switch) = &mut application.switch
        {
            switch.phase = phase;
            switch.generation = generation;
            switch.since = since;
        }
    }

    /// Begins the handover of exclusive types: the exclusive instances of the old version must stop now.
    pub(crate) fn begin_handover(&mut self, id: ApplicationId) {
        self.enter_phase(id, SwitchPhase::Handover);
        if let Some(application) = self.application(id)
            && let Some(switch) = application.switch
        {
            application.exclusive_owner = Some(switch.to);
            application.handover = true;
        }
    }

    /// Makes the new version current once its exclusive types run.
    pub(crate) fn hand_over(&mut self, id: ApplicationId) {
        let Some(application) = self.state.applications.get(&id) else {
            return;
        };
        let Some(switch) = application.switch else {
            return;
        };
        if switch.phase != SwitchPhase::Handover
            || application.awaits_pages()
            || !has_reached(self.state, application, switch.to, Level::Healthy)
        {
            return;
        }

        let is_restart = application.is_restart(switch);
        let since = self.now();
        self.enter_phase(id, SwitchPhase::OnlyNew);
        if let Some(application) = self.application(id) {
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

            if let Some(version) = application.versions.get_mut(&switch.to) {
                version.is_untried = false;
            }
            if application.warm.map(|warm| warm.version) == Some(switch.to) {
                application.warm = None;
            }
        }

        if let Some(from) = switch.from {
            self.adopt_untouched(id, from, switch.to);
        }
        self.complete_update(id);
        self.end_canary(id);
        self.adopt_crons(id);
    }

    /// Ends the holding of requests once the owner's exclusive types run, or have evidently failed to.
    pub(crate) fn end_handover(&mut self, id: ApplicationId) {
        let Some(application) = self.state.applications.get(&id) else {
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
                .all(|spec| is_type_settled(self.state, application, version, spec))
        });

        if is_settled && let Some(application) = self.application(id) {
            application.handover = false;
        }
    }
}
