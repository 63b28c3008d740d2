//! Which programs are too old for a pacemaker.

use common::api::{PROTOCOL_HEADER, cluster, routes};
use common::id::NodeId;
use common::node::Role;
use common::protocol::ProtocolVersion;
use pacemaker_client::Connections;

use crate::harness::{ADMINISTRATOR, fresh, http_client, problem};
use crate::secure::SecureCluster;

const TOO_OLD: ProtocolVersion = ProtocolVersion(ProtocolVersion::PREVIOUS.0 - 1);

#[tokio::test]
async fn old_pm_is_refused_but_the_previous_release_and_scripts_are_not() {
    let (_directory, pacemaker) = fresh().await;
    let request = || http_client().get(format!("{}{}", pacemaker.url, cluster::VIEW.path)).bearer_auth(ADMINISTRATOR);

    let script = request().send().await.unwrap();
    let previous = request().header(PROTOCOL_HEADER, ProtocolVersion::PREVIOUS.0).send().await.unwrap();
    let old = request().header(PROTOCOL_HEADER, TOO_OLD.0).send().await.unwrap();

    assert_eq!(script.status(), 200);
    assert_eq!(script.headers()[PROTOCOL_HEADER], ProtocolVersion::CURRENT.to_string());
    assert_eq!(previous.status(), 200);
    assert_eq!(old.status(), 409);
    let refusal = old.text().await.unwrap();
    assert!(refusal.contains("install the new pm on this machine"), "{refusal}");
}

#[tokio::test]
async fn old_router_gets_no_routing_table_even_if_it_names_no_version() {
    let cluster = SecureCluster::start().await;
    let tls = cluster.join("router", Role::Router).await;
    let http = Connections::new(Some(&tls)).to(NodeId(1)).unwrap();
    let request = || http.get(format!("{}{}?wait=false", cluster.url, routes::TABLE.path));

    let previous = request().header(PROTOCOL_HEADER, ProtocolVersion::PREVIOUS.0).send().await.unwrap();
    let old = request().header(PROTOCOL_HEADER, TOO_OLD.0).send().await.unwrap();
    let first_release = request().send().await.unwrap();

    assert_eq!(previous.status(), 200);
    for refusal in [old, first_release] {
        assert_eq!(problem(refusal).await, (409, "release_too_old".to_owned()));
    }
}
