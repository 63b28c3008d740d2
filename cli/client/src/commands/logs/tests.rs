//! Which logs are shown if no instance is given.

use common::api::background::{FinishingWorker, WarmRelease};
use common::api::{InstanceTypeView, VersionState, VersionView};
use common::id::{ApplicationId, NodeId, VersionId, VersionNumber, WorkspaceStub};
use common::instance::{InstanceGoal, InstanceState};
use common::time::Timestamp;

use super::*;

/// A version with these instances of type `web`.
fn version(number: u64, state: VersionState, instances: &[u64]) -> VersionView {
    let instances = instances.iter().map(|id| InstanceView {
        id: InstanceId(*id),
        node: NodeId(1),
        goal: InstanceGoal::Running,
        state: InstanceState::Running,
        port: None,
        pid: None,
        restarts: 0,
        failure: None,
        since: Timestamp(0),
        unreachable_from: Vec::new(),
        unready: None,
        is_overloaded: false,
        is_moving: false,
        is_asleep: false,
        is_completed: false,
        usage: None,
    });
    VersionView {
        urls: Vec::new(),
        id: VersionId(number),
        number: VersionNumber(number),
        state,
        is_current: false,
        created: Timestamp(0),
        by: None,
        repeats: None,
        change: None,
        changed_variables: std::collections::BTreeMap::new(),
        auto_rollback_reason: None,
        revision: None,
        is_untried: false,
        recipe: None,
        instance_types: vec![InstanceTypeView {
            image: None,
            interpolates: false,
            has_environment: false,
            volumes: Vec::new(),
            is_public: None,
            auto_update: false,
            port: None,
            name: "web".parse().unwrap(),
            quantity: 1,
            is_worker: false,
            is_unscaled_worker: false,
            hostnames: Vec::new(),
            instances: instances.collect(),
        }],
        tools: Vec::new(),
    }
}

fn gone_instance(id: u64, version: u64) -> GoneInstance {
    GoneInstance {
        id: InstanceId(id),
        instance_type: "web".parse().unwrap(),
        version: VersionNumber(version),
        node: NodeId(1),
        at: Timestamp(id),
    }
}

/// An application with these versions, newest first.
fn application(current: Option<u64>, versions: Vec<VersionView>) -> ApplicationView {
    ApplicationView {
        services: Vec::new(),
        id: ApplicationId(1),
        name: "shop".to_owned(),
        workspace: WorkspaceStub::parse("default").unwrap(),
        current: current.map(VersionNumber),
        previous: None,
        versions,
        job: None,
        urls: Vec::new(),
        failing_crons: Vec::new(),
        failing_backups: Vec::new(),
        gone: Vec::new(),
        origins: Vec::new(),
        keep: Vec::new(),
        expires: None,
        routing: Vec::new(),
        is_in_maintenance: false,
        weight: None,
        stopped: None,
        is_held_for_restore: false,
        has_older_queue: false,
        condition: None,
        uses_installed_tools: false,
        is_server: false,
        is_disposable: false,
        held_commit: None,
        warm: None,
        finishing: Vec::new(),
        killed: Vec::new(),
        set_aside: Vec::new(),
        commands: Vec::new(),
        cron_commands: Vec::new(),
        is_routing_pending: false,
    }
}

fn shown_instances(view: &ApplicationView, instance: Option<u64>) -> Vec<u64> {
    let arguments = LogsArguments {
        application: "shop".parse().unwrap(),
        follow: false,
        instance_type: None,
        instance: instance.map(InstanceId),
        lines: None,
        since: None,
        until: None,
        grep: None,
        requests: false,
        request: None,
        timestamps: false,
    };
    sources(view, &arguments).iter().map(|source| source.instance.0).collect()
}

#[test]
fn current_instances_are_shown_and_their_predecessors_are_not() {
    use VersionState::{Ready, Running};
    let versions = vec![version(2, Running, &[5, 6]), version(1, Ready, &[])];
    let mut view = application(Some(2), versions);
    view.gone = vec![gone_instance(1, 1), gone_instance(4, 2)];

    assert_eq!(shown_instances(&view, None), [5, 6]);
    assert_eq!(shown_instances(&view, Some(1)), [1], "unless it is named");
    assert_eq!(shown_instances(&view, Some(9)), [0; 0]);
}

#[test]
fn warm_release_is_shown_without_its_stopped_instances() {
    use VersionState::Running;
    let mut view = application(Some(2), vec![version(2, Running, &[5]), version(1, Running, &[1, 2])]);
    view.versions[1].instance_types[0].instances[0].pid = Some(100);
    assert_eq!(shown_instances(&view, None), [5]);

    view.warm = Some(WarmRelease { version: VersionNumber(1), until: Timestamp(0) });

    assert_eq!(shown_instances(&view, None), [5, 1]);
}

#[test]
fn finishing_worker_of_an_earlier_release_is_shown() {
    use VersionState::{Ready, Running};
    let mut view = application(Some(2), vec![version(2, Running, &[5]), version(1, Ready, &[1, 2])]);

    view.finishing = vec![FinishingWorker {
        instance: InstanceId(2),
        instance_type: "web".parse().unwrap(),
        version: VersionNumber(1),
        node: NodeId(1),
        deadline: Timestamp(0),
    }];

    assert_eq!(shown_instances(&view, None), [5, 2]);
}

#[test]
fn command_of_a_cron_is_shown_after_the_instances() {
    let mut view = application(Some(2), vec![version(2, VersionState::Running, &[5])]);
    let run = serde_json::json!({"id": 3, "application": 1, "cron": "web/purge", "version": 2, "instance": 8,
        "scheduled": 0, "last_scheduled": 0, "trigger": "manual", "state": "running", "attempts": 1, "outcome": "",
        "count": 1});

    view.cron_commands = vec![serde_json::from_value(run).unwrap()];

    assert_eq!(shown_instances(&view, None), [5, 8]);
    assert_eq!(shown_instances(&view, Some(8)), [8]);
}

#[test]
fn type_that_is_scaled_to_zero_shows_its_last_instances() {
    let mut view = application(Some(2), vec![version(2, VersionState::Running, &[])]);
    view.gone =
        vec![gone_instance(1, 1), gone_instance(3, 2), gone_instance(4, 2), gone_instance(5, 2), gone_instance(6, 2)];

    assert_eq!(shown_instances(&view, None), [4, 5, 6]);
    assert_eq!(view.last_gone(1), [&gone_instance(6, 2)]);
}

#[test]
fn release_that_failed_to_start_is_shown_with_the_current_one() {
    use VersionState::{Prepared, Running};
    let versions = vec![version(3, Prepared, &[]), version(2, Running, &[5])];
    let mut view = application(Some(2), versions);
    view.gone = vec![gone_instance(4, 1), gone_instance(6, 3)];
    assert_eq!(shown_instances(&view, None), [6, 5]);

    // A version that was rolled back has not failed.
    view.previous = Some(VersionNumber(3));
    assert_eq!(shown_instances(&view, None), [5]);
}

#[test]
fn failed_first_deployment_shows_its_output() {
    let mut view = application(None, vec![version(1, VersionState::Prepared, &[])]);
    view.gone = vec![gone_instance(1, 1)];

    assert_eq!(shown_instances(&view, None), [1]);
}
