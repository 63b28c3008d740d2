//! Requests that are repeated across an upgrade.

use common::protocol::ProtocolVersion;
use pacemaker_core::command::{Command, CreateWorkspace, Rejection, RejectionCode};

use crate::world::World;

fn create(stub: &str) -> Command {
    Command::CreateWorkspace(CreateWorkspace {
        name: stub.to_owned(),
        stub: stub.parse().unwrap(),
        tags: std::collections::BTreeMap::new(),
    })
}

#[test]
fn request_repeated_after_an_upgrade_stays_idempotent() {
    let mut world = World::with_protocol(ProtocolVersion::FIRST, 72, 1);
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
