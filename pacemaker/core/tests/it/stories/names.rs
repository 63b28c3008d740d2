//! Hostnames, and sentences that name what is waited for.

use common::protocol::ProtocolVersion;
use std::collections::BTreeMap;

use pacemaker_core::command::{Command, CreateWorkspace, Deploy, RejectionCode};
use pacemaker_views::instances::explain::explain_instance;
use pacemaker_views::jobs::explain::explain_job;
use pacemaker_views::routes::table;

use crate::generators::{instance_type, version_spec, with_hostname};
use crate::world::{Behaviour, World};

use super::hello;

#[test]
fn hostname_belongs_to_one_application() {
    let mut world = World::new(16, 1);
    let type_with = |hostname: &str| with_hostname(instance_type("web", 1), hostname);
    world.deploy_ok(&version_spec("one", vec![type_with("example.com")]));

    for (taken, code) in [
        ("example.com", RejectionCode::HostnameTaken),
        ("web.one.default.cluster.test", RejectionCode::HostnameTaken),
        ("*.cluster.test", RejectionCode::HostnameTaken),
        ("*.test", RejectionCode::HostnameTaken),
    ] {
        let spec = version_spec("two", vec![type_with(taken)]);
        let refusal = world.deploy(&spec, Behaviour::Good, true).unwrap_err();
        assert_eq!(refusal.code, code, "{taken}");
        assert!(!refusal.message.contains("`one`"), "{refusal}");
    }

    world.deploy_ok(&version_spec("two", vec![type_with("*.example.com")]));
    let table = table::routes(&world.state);
    assert_eq!(table.lookup("example.com").unwrap().application_name, "one");
    assert_eq!(table.lookup("a.example.com").unwrap().application_name, "two");
}

#[test]
fn generated_hostnames_are_reserved_before_their_application_is_deployed() {
    let mut world = World::with_protocol(ProtocolVersion::FIRST, 19, 1);
    let type_with = |hostname: &str| with_hostname(instance_type("web", 1), hostname);
    let early = version_spec("early", vec![type_with("web.shop.live.cluster.test")]);
    world.deploy_ok(&early);
    world.adopt_protocol();

    for taken in [
        "web.newapp.live.cluster.test",
        "1.web.newapp.default.cluster.test",
        "cluster.test",
        "sub.paasmaker.cluster.test",
    ] {
        let spec = version_spec("one", vec![type_with(taken)]);
        let refusal = world.deploy(&spec, Behaviour::Good, true).unwrap_err();
        assert_eq!(refusal.code, RejectionCode::HostnameTaken, "{taken}");
    }

    for free in ["one.cluster.test", "www.one.cluster.test", "m.one.default.cluster.test"] {
        world.deploy_ok(&version_spec("one", vec![type_with(free)]));
    }

    // A hostname that was claimed before this rule existed stays allowed.
    world.deploy_ok(&early);
}

#[test]
fn manifest_may_not_name_a_hostname_below_a_wildcard_of_another_workspace() {
    let deploy_below = |mut world: World| {
        let wildcard = with_hostname(instance_type("web", 1), "*.example.com");
        world.deploy_ok(&version_spec("one", vec![wildcard]));

        let workspace = Command::CreateWorkspace(CreateWorkspace {
            name: "Other".to_owned(),
            stub: "other".parse().unwrap(),
            tags: BTreeMap::new(),
        });
        world.apply(&workspace).unwrap();

        let below = with_hostname(instance_type("web", 1), "login.example.com");
        let source = world.upload("below").digest;
        world.apply(&Command::Deploy(Deploy {
            workspace: "other".parse().unwrap(),
            spec: Box::new(version_spec("two", vec![below])),
            manifest: String::new(),
            source,
            promote: true,
            cron_key: None,
            revision: None,
            origin: None,
            package: None,
            settings_of: None,
            secrets: BTreeMap::new(),
            backs_up: false,
        }))
    };

    let refusal = deploy_below(World::new(18, 1)).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::HostnameTaken, "{refusal}");
}

#[test]
fn generated_names_of_dotted_applications_do_not_collide() {
    let mut world = World::new(17, 1);
    // Release 1 of type `web` of `b` would be `1.web.b…`, and so would type `1` of `web.b`.
    world.deploy_ok(&version_spec("b", vec![instance_type("web", 1)]));

    let spec = version_spec("web.b", vec![instance_type("1", 1)]);
    let refusal = world.deploy(&spec, Behaviour::Good, true).unwrap_err();

    assert_eq!(refusal.code, RejectionCode::HostnameTaken);
}

#[test]
fn explanation_names_the_router_that_is_waited_for() {
    let mut world = World::new(27, 2);
    let target = world.deploy_ok(&hello(1));
    let router = *world.routers.first_key_value().unwrap().0;
    world.routers.get_mut(&router).unwrap().is_stuck = true;
    let (job, _) = world.deploy(&hello(1), Behaviour::Good, true).unwrap();
    world.run_for(5_000);

    let by_job = explain_job(&world.state, job, &world.reports).unwrap();
    let by_application = world.explain(target.application);

    let line = format!("waiting for the router of node {router} (node1) to acknowledge");
    for explanation in [by_job, by_application] {
        assert!(explanation.lines.iter().any(|actual| actual.starts_with(&line)), "{explanation:#?}");
    }
}

#[test]
fn explanation_of_a_missing_instance_goes_node_by_node() {
    let mut world = World::new(28, 1);
    let target = world.deploy_ok(&hello(1));
    let node = *world.hearts.first_key_value().unwrap().0;
    world.hearts.get_mut(&node).unwrap().is_connected = false;
    world.run_for(3_000);

    let explanation = world.explain(target.application);

    assert!(explanation.lines.iter().any(|line| line == "node 1 (node1) is silent"), "{explanation:#?}");
    let (instance, _) = world.state.instances().iter().next().unwrap();
    let explanation = explain_instance(&world.state, *instance, &world.reports).unwrap();
    assert!(explanation.summary.contains("is lost"), "{explanation:#?}");
}

#[test]
fn explanation_of_many_instances_stays_short() {
    let mut world = World::new(29, 2);
    let target = world.deploy_ok(&hello(40));
    for heart in world.hearts.values_mut() {
        heart.is_connected = false;
    }
    world.run_for(10_000);

    let explanation = world.explain(target.application);

    let text = explanation.lines.join("\n");
    assert!(text.contains(" more instances of `web`: `pm why instance:"), "{text}");
    assert!(explanation.lines.len() < 30, "{text}");
}
