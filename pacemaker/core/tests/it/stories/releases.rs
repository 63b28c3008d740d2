//! Pacemakers with two protocol versions: what is refused, and what stays the same.

use common::protocol::Feature;
use common::time::Span;
use pacemaker_core::command::{Command, CreateWorkspace, Rejection, RejectionCode};

use super::hello;
use crate::world::{Behaviour, World};

fn create(stub: &str) -> Command {
    Command::CreateWorkspace(CreateWorkspace {
        name: stub.to_owned(),
        stub: stub.parse().unwrap(),
        tags: std::collections::BTreeMap::new(),
    })
}

#[test]
fn new_features_are_refused_until_every_pacemaker_supports_them() {
    let mut world = World::with_first_protocol(71, 1);
    let new_command = create("one").with_key("key").with_fingerprint().unwrap();
    assert_eq!(new_command.needs(), Some(Feature::Fingerprints));

    let refusal = world.apply(&new_command).unwrap_err();

    assert_eq!(refusal.code, RejectionCode::ProtocolNotActive);
    assert!(refusal.message.contains("install the new pm"), "{refusal}");
    world.adopt_protocol();
    world.apply(&new_command).unwrap();
}

#[test]
fn timeouts_are_refused_while_a_pacemaker_would_drop_them() {
    let mut world = World::with_first_protocol(73, 1);
    let mut spec = hello(1);
    spec.instance_types[0].timeouts.answer = Some(Span::seconds(90));

    let refusal = world.deploy(&spec, Behaviour::Good, true).unwrap_err();

    assert_eq!(refusal.code, RejectionCode::ProtocolNotActive);
    assert!(refusal.message.contains("`timeouts`"), "{refusal}");
    world.adopt_protocol();
    world.deploy_ok(&spec);
}

#[test]
fn request_repeated_after_an_upgrade_stays_idempotent() {
    let mut world = World::with_first_protocol(72, 1);
    let created = world.apply(&create("one").with_key("key")).unwrap();

    world.adopt_protocol();

    let again = create("one").with_key("key").with_fingerprint().unwrap();
    assert_eq!(world.apply(&again).unwrap(), created);
    let other = create("two").with_key("key").with_fingerprint().unwrap();
    let Rejection { code, .. } = world.apply(&other).unwrap_err();
    assert_eq!(code, RejectionCode::Invalid);
    // A follower that did not know of the new protocol version yet has sent no fingerprint.
    assert_eq!(world.apply(&create("one").with_key("key")).unwrap(), created);
}
