//! The advice on routers that lack `trusted_clients`.

use pacemaker_views::routes::proxies::advice_on_proxies;

use super::hello;
use crate::world::World;

/// The advice for two routers with these settings. A router without a setting is too old to report it.
fn advice(settings: [Option<&[&str]>; 2]) -> Option<String> {
    let mut world = World::new(83, 2);
    world.deploy_ok(&hello(1));
    assert_eq!(world.reports.routers.len(), settings.len());

    for (router, ranges) in world.reports.routers.values_mut().zip(settings) {
        router.report.trusted_clients =
            ranges.map(|ranges| ranges.iter().map(|range| range.parse().unwrap()).collect());
    }
    advice_on_proxies(&world.state, &world.reports)
}

#[test]
fn router_that_lacks_the_proxy_of_another_router_is_named() {
    for own_setting in [&[][..], &["127.0.0.1"]] {
        let advice = advice([Some(&["104.16.0.0/13"]), Some(own_setting)]).unwrap();

        assert!(advice.starts_with("The router of node 1 ") && advice.contains("not trusted on node 2 "), "{advice}");
    }
}

#[test]
fn different_proxies_local_web_servers_and_older_routers_need_no_advice() {
    assert_eq!(advice([Some(&[]), Some(&[])]), None);
    assert_eq!(advice([Some(&["10.1.0.1"]), Some(&["10.2.0.1"])]), None);
    assert_eq!(advice([Some(&["127.0.0.0/8", "::1"]), Some(&[])]), None);
    assert_eq!(advice([Some(&["10.1.0.1"]), None]), None);
}
