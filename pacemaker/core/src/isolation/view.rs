//! Shows the isolation, and reports where it differs from what an administrator has chosen.

use common::api::isolation::{ApplicationIsolation, IsolationView};
use common::application::image::Capability;
use common::isolation::Confinement;
use common::protocol::Feature;

use crate::records::applications::{Application, Version, VersionGoal};
use crate::state::State;

impl State {
    /// The isolation setting, its exceptions and its problems.
    pub fn isolation_view(&self) -> IsolationView {
        let isolation = &self.network.isolation;
        IsolationView {
            is_on: self.is_isolated(),
            opened: isolation.opened.iter().copied().collect(),
            applications: self.applications.values().filter_map(|application| self.isolation_of(application)).collect(),
            is_restarting: !isolation.waiting.is_empty() || self.is_restarting_for_isolation(),
            problems: self.isolation_problems(),
        }
    }

    fn isolation_of(&self, application: &Application) -> Option<ApplicationIsolation> {
        let (name, workspace) = self.application_name(application.id)?;
        let wanted = application.current_version().map(|version| self.confinement_if_on(application, version));
        let view = ApplicationIsolation {
            workspace: workspace.clone(),
            name: name.clone(),
            exempt: self.exemption(application.id),
            restarts_if_on: self.runs_without(application, wanted.unwrap_or_default()),
            restarts_if_off: self.runs_without(application, Confinement::NONE),
        };

        (view.restarts_if_on || view.restarts_if_off || view.exempt != Confinement::NONE).then_some(view)
    }

    /// The problems, one sentence each.
    pub fn isolation_problems(&self) -> Vec<String> {
        let Some(is_on) = self.network.isolation.is_on else {
            return self.undecided_isolation().into_iter().collect();
        };

        let node_problems = self.nodes.values().filter(|node| node.lacks_isolation).map(|node| {
            format!(
                "No new processes start on {}, because it cannot isolate them: it needs {}.",
                self.describe_node(node.node.id),
                Capability::Isolation.needs()
            )
        });

        let idle_applications = self.applications.values().filter(|application| {
            application.serves.is_none()
                && application.job.is_none()
                && !self.network.isolation.waiting.contains(&application.id)
        });
        let application_problems = idle_applications.filter_map(|application| {
            let version = application
                .versions
                .values()
                .rev()
                .find(|version| self.deviates_from_isolation(application, version))?;

            let argument = self.application_argument(application.id);
            let number = version.number;
            let remedy = if !version.has_sandbox {
                "it is older than sandboxes, so deploy it again".to_owned()
            } else if application.current == Some(number) {
                format!("`pm restart {argument}` changes that, or says why it cannot")
            } else {
                format!("`pm release stop {argument} {number}` stops it")
            };
            let state = if is_on { "does not run with the chosen isolation" } else { "is still isolated" };
            Some(format!("Release {number} of `{argument}` {state}: {remedy}."))
        });

        node_problems.chain(application_problems).collect()
    }

    /// True if a release has instances that do not follow the setting. Warm and retired releases are about to stop.
    fn deviates_from_isolation(&self, application: &Application, version: &Version) -> bool {
        let wanted = if self.is_isolated() {
            Confinement::FULL.without(self.exemption(application.id))
        } else {
            Confinement::NONE
        };
        let is_warm = application.warm.as_ref().is_some_and(|warm| warm.version == version.number);
        version.goal == VersionGoal::Running
            && !is_warm
            && self.instances_of(version).any(|instance| instance.wants_process() && instance.confinement != wanted)
    }

    /// The reminder for a real cluster whose administrator has not chosen yet.
    fn undecided_isolation(&self) -> Option<String> {
        let is_real_cluster = self.nodes.values().any(|node| !node.node.description.address.is_loopback());
        (is_real_cluster && self.supports(Feature::Isolation)).then(|| {
            "Applications are not isolated: they can reach each other past the passwords at the routers, and the \
             cloud's metadata. `pm cluster isolate` separates them; \
             if they all trust each other, `pm cluster isolate --off` ends this message."
                .to_owned()
        })
    }

    /// True if the processes of some other application are in a machine's network, where they reach all instances.
    pub(crate) fn has_open_neighbors(&self, application: &Application) -> bool {
        !self.is_isolated()
            || self
                .network
                .isolation
                .exempt
                .iter()
                .any(|(id, from)| from.network && *id != application.id && self.applications.contains_key(id))
    }
}
