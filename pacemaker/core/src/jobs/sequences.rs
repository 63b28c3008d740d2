//! The steps of the jobs that deploy, start and promote a version, in their order.

use common::api::VersionState;
use common::application::VersionSpec;
use common::job::StepName;
use common::protocol::ProtocolVersion;

use crate::records::applications::Version;
use crate::replay::ReplayRule;

/// From a package to running instances.
pub(crate) const STARTING_STEPS: [StepName; 4] =
    [StepName::Place, StepName::Register, StepName::Start, StepName::Healthy];

/// From running instances to a current version.
const PROMOTING_STEPS: [StepName; 4] = [StepName::Route, StepName::Promote, StepName::Drain, StepName::Retire];

/// From a package to a current version.
pub(crate) fn switching_steps() -> Vec<StepName> {
    STARTING_STEPS.into_iter().chain(PROMOTING_STEPS).collect()
}

/// The steps of a deployment.
pub(crate) fn steps_of_deployment(spec: &VersionSpec, promote: bool, protocol: ProtocolVersion) -> Vec<StepName> {
    let has_idle_steps = !ReplayRule::ShortJobs.applies_in(protocol);
    let mut steps = Vec::new();
    if has_idle_steps {
        steps.extend([StepName::Source, StepName::Manifest]);
    }
    if has_idle_steps || !spec.services.is_empty() {
        steps.push(StepName::Services);
    }
    if spec.prepare.is_some() {
        steps.push(StepName::Prepare);
    }
    if has_idle_steps {
        steps.push(StepName::Package);
    }

    // A version that is only being tried must not change what the current version uses.
    if spec.release.is_some() && promote {
        steps.push(StepName::Release);
    }

    steps.extend(STARTING_STEPS);
    if promote {
        steps.extend(PROMOTING_STEPS);
    }

    steps
}

/// The steps that start a version. Its services come first if an aborted deployment did not create them.
pub(crate) fn with_services(version: &Version, protocol: ProtocolVersion, steps: &[StepName]) -> Vec<StepName> {
    let needs_services = ReplayRule::Services.applies_in(protocol)
        && version.state != VersionState::Running
        && version.credentials.is_none()
        && !version.spec.services.is_empty();
    let first = needs_services.then_some(StepName::Services);
    first.into_iter().chain(steps.iter().copied()).collect()
}

/// The steps that make a version current. Its release commands come first if they have not run yet.
pub(crate) fn with_release_commands(version: &Version, steps: &[StepName]) -> Vec<StepName> {
    let is_due = version.spec.release.is_some() && !version.is_released;
    let first = is_due.then_some(StepName::Release);
    first.into_iter().chain(steps.iter().copied()).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use common::application::{PrepareSpec, ServiceSpec};
    use common::id::{ApplicationName, PluginName, ServiceName};

    use super::*;

    #[test]
    fn deployment_has_only_the_steps_that_it_needs() {
        let mut spec = VersionSpec {
            skips_comparison: false,
            stops_previous_release: false,
            is_observed: false,
            standby: false,
            backs_up: false,
            recipe: None,
            application: ApplicationName::parse("shop").unwrap(),
            home: None,
            logs: None,
            keep: Vec::new(),
            prepare: None,
            release: None,
            instance_types: Vec::new(),
            services: Vec::new(),
        };
        let short_steps = steps_of_deployment(&spec, false, ProtocolVersion::CURRENT);
        assert_eq!(short_steps, STARTING_STEPS);

        spec.prepare = Some(PrepareSpec {
            apt: Vec::new(),
            runtime: None,
            scripts: Vec::new(),
            env: BTreeMap::new(),
            is_clean: false,
        });
        spec.services =
            vec![ServiceSpec::new(ServiceName::parse("db").unwrap(), PluginName::parse("example.database").unwrap())];
        let all_steps = steps_of_deployment(&spec, true, ProtocolVersion::CURRENT);
        assert!(all_steps.starts_with(&[StepName::Services, StepName::Prepare]));
        assert!(all_steps.ends_with(&[StepName::Retire]) && all_steps.is_sorted());
    }
}
