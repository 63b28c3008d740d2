//! Links to peers that move.

use std::time::Duration;

use common::id::Generation;
use common::protocol::ProtocolVersion;
use common::time::Timestamp;
use pacemaker_core::command::{AdoptProtocol, Command};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};

use super::*;
use crate::peer::{CallError, Request, headers};
use crate::tests::initialize;

const MEMBER: u64 = 2;
const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[tokio::test]
async fn active_link_follows_a_moved_peer_that_was_briefly_missing_from_the_group() {
    let old = listen().await;
    let new = listen().await;
    let peers = peers();
    let link = peers.link(MEMBER, &address_of(&old), Lane::Large);
    // The task that follows the group may be a step behind openraft, which has just begun to replicate.
    peers.set_members(&BTreeMap::new());
    let _old_stream = accept(&old, "former").await;

    peers.set_members(&BTreeMap::from([(MEMBER, address_of(&new))]));

    let accepting = async {
        let mut connections = Vec::new();
        loop {
            connections.push(accept(&new, "present").await);
        }
    };
    let following = async {
        let mut interval = tokio::time::interval(POLL_INTERVAL);
        while link.hello().is_none_or(|hello| hello.incarnation != "present") {
            interval.tick().await;
        }
    };
    tokio::select! {
        () = accepting => unreachable!("it accepts forever"),
        followed = timeout(TIMEOUT, following) => followed.unwrap(),
    }
}

#[tokio::test]
async fn pending_request_fails_when_the_peer_moves() {
    let old = listen().await;
    let new = listen().await;
    let peers = peers();
    let link = peers.link(MEMBER, &address_of(&old), Lane::Quick);
    let _silent = accept(&old, "former").await;
    link.wait_connected(Instant::now() + TIMEOUT).await.unwrap();
    let request = link.start_call(&Request::Ping).unwrap();

    peers.set_members(&BTreeMap::from([(MEMBER, address_of(&new))]));

    let answer = timeout(TIMEOUT, request).await.unwrap();
    assert!(matches!(answer, Err(CallError::Lost(MEMBER))), "{answer:?}");
}

#[tokio::test]
async fn link_to_a_removed_member_is_closed() {
    let listener = listen().await;
    let peers = peers();
    peers.set_members(&BTreeMap::from([(MEMBER, address_of(&listener))]));
    let mut connection = accept(&listener, "here").await;
    assert!(peers.quick_link(MEMBER).is_some());

    peers.set_members(&BTreeMap::new());

    assert!(peers.quick_link(MEMBER).is_none());
    let ended = timeout(TIMEOUT, connection.read_to_end(&mut Vec::new())).await;
    assert!(ended.is_ok(), "the connection stays open");
}

#[tokio::test]
async fn outdated_peer_is_disconnected_when_a_newer_protocol_version_is_adopted() {
    let listener = listen().await;
    let peers = peers();
    let link = peers.link(MEMBER, &address_of(&listener), Lane::Quick);
    let mut connection = accept(&listener, "old").await;
    link.wait_connected(Instant::now() + TIMEOUT).await.unwrap();
    assert_eq!(link.hello().unwrap().protocol, ProtocolVersion::PREVIOUS);

    let replica = &peers.credentials().replica;
    let adoption = Command::AdoptProtocol(AdoptProtocol { protocol: ProtocolVersion::CURRENT });
    for (index, command) in (1..).zip([initialize(), adoption]) {
        replica.apply(&command, Timestamp(index), Generation(index)).unwrap().unwrap();
        replica.notify(Generation(index));
    }

    let ended = timeout(TIMEOUT, connection.read_to_end(&mut Vec::new())).await;
    assert!(ended.is_ok(), "the connection stays open");
    let _again = accept(&listener, "old").await;
    let refused = link.wait_connected(Instant::now() + TIMEOUT).await.unwrap_err().to_string();
    assert!(refused.contains(&format!("its pm has protocol version {}", ProtocolVersion::PREVIOUS)), "{refused}");
    assert_eq!(link.protocol(), Some(ProtocolVersion::PREVIOUS));
}

#[tokio::test]
async fn peer_before_the_previous_release_is_refused_whichever_version_is_in_force() {
    let listener = listen().await;
    let peers = peers();
    let link = peers.link(MEMBER, &address_of(&listener), Lane::Quick);

    let _connection = accept_with_protocol(&listener, "old", ProtocolVersion(6)).await;

    let refused = link.wait_connected(Instant::now() + TIMEOUT).await.unwrap_err().to_string();
    assert!(refused.contains("its pm has protocol version 6"), "{refused}");
}

fn peers() -> Peers {
    let credentials = Credentials {
        member: 1,
        incarnation: "first".to_owned(),
        protocol: ProtocolVersion::CURRENT,
        cluster: None,
        tls: None,
        node_token: "token".to_owned(),
        replica: Arc::default(),
    };
    Peers::new(credentials).0
}

async fn listen() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

fn address_of(listener: &TcpListener) -> PeerAddress {
    PeerAddress::new(&listener.local_addr().unwrap().to_string())
}

/// Accepts a connection and answers its handshake, but nothing after it.
async fn accept(listener: &TcpListener, incarnation: &str) -> TcpStream {
    accept_with_protocol(listener, incarnation, ProtocolVersion::PREVIOUS).await
}

async fn accept_with_protocol(listener: &TcpListener, incarnation: &str, protocol: ProtocolVersion) -> TcpStream {
    let (mut stream, _) = timeout(TIMEOUT, listener.accept()).await.unwrap().unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }

    let answer = format!(
        "HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: {}\r\n{}: {MEMBER}\r\n\
         {}: {incarnation}\r\n{}: {protocol}\r\n\r\n",
        crate::peer::PROTOCOL,
        headers::MEMBER,
        headers::INCARNATION,
        headers::PROTOCOL_HEADER,
    );
    stream.write_all(answer.as_bytes()).await.unwrap();
    stream
}
