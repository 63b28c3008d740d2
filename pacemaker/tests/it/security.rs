//! Who may do what, and until when: joins, rights, revocation (S3), expiry.

mod names;
mod rights;
mod second_factor;

use std::sync::Arc;

use common::assignment::{Report, RouterReport};
use common::id::{Generation, NodeId};
use common::join_token::JoinToken;
use common::node::Role;
use common::time::{Span, Timestamp};
use node::tls::{NodeKey, Tls, TlsListener, wall_clock};
use pacemaker::Authority;
use pacemaker_client::{Client, Error, JoinError};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;

use crate::harness::eventually;
use crate::secure::{SecureCluster, TTL, description, join, subject};

const MINUTE: Span = Span::seconds(60);

/// The code of a refused join.
fn code_of(refused: Result<impl Sized, JoinError>) -> String {
    match refused.err() {
        Some(JoinError::Refused(error)) => error.problem().unwrap().code.clone(),
        other => panic!("{other:?}"),
    }
}

/// The code of a refused request.
fn code(refused: Result<impl Sized, Error>) -> String {
    let error = refused.err().expect("it is refused");
    error.problem().expect("it is answered").code.clone()
}

#[tokio::test]
async fn machine_joins_with_one_command() {
    let cluster = SecureCluster::start().await;
    let token = cluster.token(&[Role::Heart, Role::Router], MINUTE).await;

    let (identity, answer) = join(&token, "machine-2", Role::Heart).await.unwrap();

    assert_eq!(answer.node, NodeId(2));
    assert_eq!(answer.pacemakers, std::slice::from_ref(&cluster.url));
    assert_eq!(answer.authority_key, None, "a heart signs nothing");
    assert_eq!(identity.roles, [Role::Heart].into());

    // The answer was lost: the same machine asks again, and is the same node.
    let (again, _) = join(&token, "machine-2", Role::Heart).await.unwrap();
    assert_eq!(again.node, identity.node);
    let client = cluster.client(&Tls::new(again).unwrap());
    let described = description("machine-2", Role::Heart, "127.0.0.1:2");
    assert_eq!(client.register_node(&described).await.unwrap(), NodeId(2));
    let view = cluster.administrator().node(NodeId(2)).await.unwrap();
    assert_eq!(view.node.description.api, "https://127.0.0.1:2");
    assert!(view.certificate_expires.unwrap() > wall_clock());

    let token = cluster.token(&[Role::Pacemaker], MINUTE).await;
    let (_, answer) = join(&token, "machine-3", Role::Pacemaker).await.unwrap();
    let key = answer.authority_key.expect("a pacemaker signs");
    Authority::from_pem(&answer.authority, &key).unwrap();
}

#[tokio::test]
async fn join_token_must_be_known_unused_unexpired_and_grant_the_role() {
    let cluster = SecureCluster::start().await;
    let used = cluster.token(&[Role::Heart], MINUTE).await;
    join(&used, "machine-2", Role::Heart).await.unwrap();

    let replayed = join(&used, "machine-3", Role::Heart).await;
    assert_eq!(code_of(replayed), "token_refused");

    let unknown = JoinToken { secret: "0123456789abcdef".repeat(2), ..used.clone() };
    assert_eq!(code_of(join(&unknown, "machine-3", Role::Heart).await), "token_refused");

    let for_hearts = cluster.token(&[Role::Heart], MINUTE).await;
    let greedy = join(&for_hearts, "machine-3", Role::Pacemaker).await;
    assert_eq!(code_of(greedy), "token_refused");

    let short = cluster.token(&[Role::Heart], Span(50)).await;
    let created_at = wall_clock();
    eventually("the token has expired", async || (wall_clock() > created_at.after(Span(100))).then_some(())).await;
    assert_eq!(code_of(join(&short, "machine-3", Role::Heart).await), "token_refused");

    let nodes = cluster.administrator().nodes().await.unwrap();
    assert_eq!(nodes.len(), 2, "nobody else has become a node");
}

#[tokio::test]
async fn join_secret_is_never_sent_to_a_server_with_the_wrong_ca() {
    let cluster = SecureCluster::start().await;
    let token = cluster.token(&[Role::Heart], MINUTE).await;
    // Another cluster of the same name, which would answer anything.
    let other = Authority::create("c1", wall_clock()).unwrap();
    let identity = other.issue(&subject(NodeId(1), Role::Pacemaker), wall_clock(), TTL);
    let tls = Tls::new(identity.unwrap()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut listener = TlsListener::new(listener, &tls);
    let address = listener.local_addr().unwrap().to_string();
    let received = tokio::spawn(async move {
        let mut received = Vec::new();
        // Only a successful handshake would get this far.
        let (mut stream, _) = listener.accept().await;
        // Only the bytes matter, not how the connection ends.
        stream.read_to_end(&mut received).await.ok();
        received
    });

    let impostor = JoinToken { endpoints: vec![address.clone()], ..token.clone() };
    let refused = join(&impostor, "machine-2", Role::Heart).await.unwrap_err();

    assert!(matches!(refused, JoinError::Authority(_)), "{refused:?}");
    assert!(!received.is_finished(), "the impostor came past the handshake");
    received.abort();

    // The impostor does no harm if the token also names a real pacemaker.
    let both = JoinToken { endpoints: vec![address, token.endpoints[0].clone()], ..token };
    join(&both, "machine-2", Role::Heart).await.unwrap();
}

#[tokio::test]
async fn same_idempotency_key_returns_the_same_token() {
    let cluster = SecureCluster::start().await;
    let administrator = cluster.administrator();

    let first = administrator.create_join_token([Role::Heart], MINUTE, "once").await;
    let again = administrator.create_join_token([Role::Heart], MINUTE, "once").await;
    let other = administrator.create_join_token([Role::Heart], MINUTE, "twice").await;

    let first = first.unwrap();
    let other = other.unwrap();
    assert_eq!(first, again.unwrap());
    assert_ne!(first.token, other.token);
    let token: JoinToken = first.token.parse().unwrap();
    join(&token, "machine-2", Role::Heart).await.unwrap();
}

#[tokio::test]
async fn node_cannot_act_on_behalf_of_another_node() {
    let cluster = SecureCluster::start().await;
    let heart = cluster.join("machine-2", Role::Heart).await;
    let router = cluster.join("machine-3", Role::Router).await;
    let heart = cluster.client(&heart);
    let router = cluster.client(&router);
    let report = |node| Report { node: NodeId(node), router: Some(RouterReport::default()), ..empty_report() };

    eventually("a report is taken", async || router.report(&report(3)).await.ok()).await;
    assert_eq!(code(router.report(&report(2)).await), "not_this_node");

    let own_watch = heart.watch_assignment(NodeId(2), Generation(0)).await;
    assert!(own_watch.unwrap().is_some());
    let others = heart.watch_assignment(NodeId(3), Generation(0)).await;
    assert_eq!(code(others), "not_this_node");

    // The heart describes itself with another node's key, but it stays the node that its certificate names.
    let described = description("machine-3", Role::Heart, "127.0.0.1:9");
    assert_eq!(code(heart.register_node(&described).await), "invalid");
    let described = description("machine-2", Role::Pacemaker, "127.0.0.1:9");
    assert_eq!(code(heart.register_node(&described).await), "token_refused");
}

fn empty_report() -> Report {
    Report { cluster: String::new(), node: NodeId(0), heart: None, router: None }
}

#[tokio::test]
async fn removed_node_is_refused_immediately_including_its_pending_requests() {
    let cluster = SecureCluster::start().await;
    let tls = cluster.join("machine-2", Role::Heart).await;
    let client = cluster.client(&tls);
    let first = client.watch_assignment(NodeId(2), Generation(0)).await;
    let generation = first.unwrap().unwrap().generation;
    let waiting = client.clone();
    let waiting = tokio::spawn(async move { waiting.watch_assignment(NodeId(2), generation).await });
    eventually("its certificate counts", async || client.pacemakers().await.ok()).await;

    let removed_at = std::time::Instant::now();
    cluster.administrator().remove_node(NodeId(2), false, "remove").await.unwrap();

    assert_eq!(code(waiting.await.unwrap()), "node_removed");
    assert!(removed_at.elapsed() < std::time::Duration::from_secs(5));
    assert_eq!(code(client.pacemakers().await), "node_removed");
    let key = NodeKey::from_pem(&tls.identity().key).unwrap();
    let request = key.signing_request().unwrap();
    assert_eq!(code(client.renew_certificate(&request).await), "node_removed");

    // A node ID that was never assigned is not treated as removed: the pacemaker may learn of it later.
    let early = cluster.identity(NodeId(77), Role::Heart, wall_clock());
    let early = cluster.client(&Tls::new(early).unwrap());
    assert_eq!(code(early.pacemakers().await), "not_ready");
}

#[tokio::test]
async fn expired_certificate_is_accepted_only_for_its_renewal() {
    let cluster = SecureCluster::start().await;
    let present = cluster.join("machine-2", Role::Heart).await;
    let expired = cluster.expired(NodeId(2), Role::Heart);
    let client = cluster.client(&expired);

    let report = Report { node: NodeId(2), ..empty_report() };
    assert_eq!(code(client.report(&report).await), "certificate_expired");
    assert_eq!(code(client.pacemakers().await), "certificate_expired");

    let key = NodeKey::from_pem(&expired.identity().key).unwrap();
    let renewed = client.renew_certificate(&key.signing_request().unwrap()).await.unwrap();
    assert_eq!(renewed.pacemakers, std::slice::from_ref(&cluster.url));
    let identity = node::tls::NodeIdentity::new(
        renewed.certificate,
        expired.identity().key.clone(),
        expired.identity().authority.clone(),
    )
    .unwrap();
    assert_eq!(identity.roles, present.identity().roles);
    expired.replace(identity).unwrap();

    // The same client uses the new certificate from its next request on.
    assert!(client.pacemakers().await.is_ok());
    let remaining = expired.expires().since(wall_clock());
    assert!(remaining > Span(TTL.0 - MINUTE.0) && remaining <= TTL, "{remaining}");
    assert!(client.renew_certificate("no request").await.is_err());
}

#[tokio::test]
async fn pacemaker_with_an_expired_certificate_is_not_trusted() {
    let authority = Arc::new(Authority::create("c1", wall_clock()).unwrap());
    let long_ago = Timestamp(wall_clock().0 - 2 * TTL.0);
    let expired = authority.issue(&subject(NodeId(1), Role::Pacemaker), long_ago, TTL);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut listener = TlsListener::new(listener, &Tls::new(expired.unwrap()).unwrap());
    let url = format!("https://{}", listener.local_addr().unwrap());
    let serving = tokio::spawn(async move { listener.accept().await });

    let client = Client::with_authority(&[url], "token", authority.certificate()).unwrap();
    let error = client.cluster().await.unwrap_err();

    assert!(error.is_unreachable(), "{error}");
    assert!(!serving.is_finished());
    serving.abort();
}
