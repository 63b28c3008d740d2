//! The domain that is an application's URL.

use common::id::{ApplicationId, HostPattern};
use pacemaker_core::command::{AddDomain, Command, RemoveDomain, Restart, Rollback};
use pacemaker_views::instances::assignment::assignment;
use pacemaker_views::routes::primary_domains::adds_first_domain;

use super::{hello, job_of};
use crate::world::World;

/// Adds a domain as the API does without `primary`.
fn add(world: &mut World, application: ApplicationId, name: &str, redirect_to: Option<&str>) {
    let [name, redirect_to] = [Some(name), redirect_to].map(|name| name.map(|name| HostPattern::parse(name).unwrap()));
    let command = AddDomain { application, name: name.unwrap(), instance_type: None, redirect_to, is_primary: None };
    let is_primary = adds_first_domain(&world.state, &command).then_some(true);
    world.apply(&Command::AddDomain(AddDomain { is_primary, ..command })).unwrap();
}

/// The URL of the instances after this command.
fn url_after(world: &mut World, application: ApplicationId, command: &Command) -> String {
    let job = job_of(&world.apply(command).unwrap());
    world.finish(job);

    let current = world.state.applications()[&application].current;
    let nodes = world.state.node_records().keys();
    let mut instances = nodes.flat_map(|node| assignment(&world.state, *node, 1).unwrap().instances);
    instances.find(|assigned| Some(assigned.subject.version) == current).unwrap().subject.urls.pop_first().unwrap().1
}

/// G2
#[test]
fn url_is_never_a_wildcard_a_redirect_or_the_domain_of_a_customer() {
    let mut world = World::new(1, 2);
    let application = world.deploy_ok(&hello(1)).application;
    let restart = Command::Restart(Restart { application });

    add(&mut world, application, "*.shop.test", None);
    add(&mut world, application, "old.test", Some("shop.test"));
    add(&mut world, application, "shop.test", None);
    add(&mut world, application, "a-customer.test", None);
    add(&mut world, application, "www.shop.test", None);
    assert_eq!(url_after(&mut world, application, &restart), "http://shop.test/");

    add(&mut world, application, "shop.test", Some("www.shop.test"));
    assert_eq!(url_after(&mut world, application, &restart), "http://www.shop.test/");

    let name = HostPattern::parse("www.shop.test").unwrap();
    world.apply(&Command::RemoveDomain(RemoveDomain { application, name })).unwrap();
    assert_eq!(url_after(&mut world, application, &restart), "http://web.hello.default.cluster.test/");
}

#[test]
fn rollback_to_a_release_from_before_the_domain_keeps_the_url() {
    let mut world = World::new(1, 2);
    let application = world.deploy_ok(&hello(1)).application;
    add(&mut world, application, "shop.test", None);
    world.keeps_warm = true;
    world.deploy_ok(&hello(1));

    let url = url_after(&mut world, application, &Command::Rollback(Rollback { application }));

    assert_eq!(url, "http://shop.test/");
}
