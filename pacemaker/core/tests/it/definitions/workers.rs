//! Workers in previews, and the backups of their queue.

use std::collections::BTreeSet;

use common::api::applications::SuggestedService;
use common::manifest::service::{REDIS, server};
use common::suggestions::SKIP_IN_PREVIEWS;
use pacemaker_core::command::{ChangeOffer, Command};
use pacemaker_core::data::backups::nightly::schedule_of;
use pacemaker_core::records::services::Offer;
use pacemaker_core::records::settings::Sealed;

use super::{
    DEFAULT, PREVIEW, application, definition, deploy, manifest, processes, requests, run, world_offering, world_with,
};
use crate::world::World;

/// A manifest whose worker and cron are marked.
fn with_marked_work() -> String {
    let marker = format!("env: {{{SKIP_IN_PREVIEWS}: '1'}}");
    let web = format!("{marker}\n    crons: [{{runspec: '@yearly', command: remind}}]");
    manifest("keep: [data]", &web, &marker)
}

/// The numbers of running workers and of crons.
fn background_work(world: &World, workspace: &str) -> (usize, usize) {
    let crons = definition(world, workspace).types().map(|spec| spec.crons.len()).sum();
    (processes(world, workspace, "worker").len(), crons)
}

#[test]
fn preview_starts_no_marked_worker_or_cron() {
    let mut world = world_with(&with_marked_work());

    run(&mut world, |world| requests::preview(world));
    deploy(&mut world, PREVIEW, &with_marked_work());

    assert_eq!(background_work(&world, PREVIEW), (0, 0));
    assert_eq!(background_work(&world, DEFAULT), (1, 1));
    assert_eq!(processes(&world, PREVIEW, "web").len(), 1);
}

#[test]
fn autoscaler_starts_no_marked_worker_in_a_preview() {
    let worker = format!("env: {{{SKIP_IN_PREVIEWS}: '1'}}\n    scale: {{min: 1, max: 2, cpu: 50}}");
    let text = manifest("", "", &worker);
    let mut world = world_with(&text);

    run(&mut world, |world| requests::preview(world));
    deploy(&mut world, PREVIEW, &text);

    assert_eq!(background_work(&world, PREVIEW), (0, 0));
}

#[test]
fn preview_has_one_instance_of_each_type_and_all_of_them_sleep() {
    let text = manifest("", "quantity: 3", "scale: {min: 2, max: 4, cpu: 50}");
    let mut world = world_with(&text);

    run(&mut world, |world| requests::preview(world));
    deploy(&mut world, PREVIEW, &text);

    assert_eq!(["web", "worker"].map(|name| processes(&world, PREVIEW, name).len()), [1, 1]);
    assert!(definition(&world, PREVIEW).types().all(|spec| spec.sleep.is_some() && spec.scale.is_none()));
    assert!(definition(&world, DEFAULT).types().all(|spec| spec.sleep.is_none()));
}

#[test]
fn redis_has_nightly_backups_unless_it_may_evict_any_key() {
    let cases = [
        ("jobs", "", true),
        ("limited", "maxmemory: 64MB", true),
        ("unlimited", "maxmemory-policy: allkeys-lru", true),
        ("sessions", "maxmemory: 64MB, maxmemory-policy: volatile-lru", true),
        ("queue", "maxmemory: 64MB, maxmemory-policy: allkeys-lru", true),
        ("cache", "maxmemory: 64MB, maxmemory-policy: allkeys-lru", false),
    ];

    for (name, settings, has_backups) in cases {
        let mut world = world_offering(84, server(REDIS).unwrap().runtime, &["7"]);
        let services = format!("services: [{{name: {name}, plugin: {REDIS}, settings: {{{settings}}}}}]\n");

        deploy(&mut world, DEFAULT, &(manifest("", "", "") + &services));

        let schedule = schedule_of(&world.state, application(&world, DEFAULT), &name.parse().unwrap());
        assert_eq!(schedule.is_some(), has_backups, "{name}");
    }
}

#[test]
fn queue_gets_a_managed_redis_although_one_is_offered() {
    let redis = server(REDIS).unwrap();
    let mut world = world_offering(84, redis.runtime, &["7"]);
    let offer = Offer {
        plugin: REDIS.parse().unwrap(),
        hostname: "redis1".to_owned(),
        port: 6379,
        username: "default".to_owned(),
        password: Sealed("00".to_owned()),
        storage: None,
        connections: None,
        requires_tls: false,
        workspaces: BTreeSet::new(),
    };
    let change = ChangeOffer { name: offer.plugin.clone(), offer: Some(offer), is_moved: false };
    world.apply(&Command::ChangeOffer(change)).unwrap();
    let mut request = requests::upload(&mut world, DEFAULT, &manifest("", "", ""));
    request.options.suggested_services.push(SuggestedService {
        name: "queue".parse().unwrap(),
        plugin: REDIS.parse().unwrap(),
        env: [].into(),
        version: None,
        extensions: Vec::new(),
    });

    run(&mut world, |world| requests::derive(world, &request));

    assert_eq!(definition(&world, DEFAULT).services[0].plugin.as_str(), redis.managed);
}
