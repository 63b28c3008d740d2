//! Machines become nodes by join tokens.

use std::collections::{BTreeMap, BTreeSet};

use common::api::isolation::IsolationChange;
use common::digest::Digest;
use common::id::{Generation, NodeId};
use common::node::Role;
use common::protocol::ProtocolVersion;
use common::time::{Span, Timestamp};
use pacemaker_core::command::{
    AdoptProtocol, ApplyContext, ChangeIsolation, Command, CreateJoinToken, DescribeNode, InitializeCluster, JoinNode,
    JoinTokenRecord, Outcome, Rejection, RejectionCode, RemoveNode,
};
use pacemaker_core::{State, invariants};
use pacemaker_views::instances::assignment;
use pacemaker_views::isolation::view::isolation_problems;
use pacemaker_views::network::address_records;
use pacemaker_views::notifications::alerts;
use serde_json::json;

use crate::generators::node;
use crate::world::SETTINGS;

const START: Timestamp = Timestamp(1_000_000);

/// A cluster that starts with only its founder, with the time and the log index for applying commands.
struct Cluster {
    state: State,
    now: Timestamp,
    index: u64,
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self { state: State::default(), now: START, index: 0 };
        let outcome = cluster.apply(&Command::InitializeCluster(InitializeCluster {
            closes_ports: true,
            isolates: true,
            id: "test".to_owned(),
            hostname: "cluster.test".to_owned(),
            tokens: BTreeMap::new(),
            settings: SETTINGS,
            join_tokens: vec![
                JoinTokenRecord {
                    hash: hash("first"),
                    roles: BTreeSet::from([Role::Heart]),
                    expires: START.after(Span(1_000)),
                },
                JoinTokenRecord { hash: hash("expired"), roles: BTreeSet::from([Role::Heart]), expires: START },
            ],
            founder: Some(node(1, &[Role::Pacemaker, Role::Heart])),
        }));
        assert_eq!(outcome, Ok(Outcome::Node(NodeId(1))));
        cluster.apply(&Command::AdoptProtocol(AdoptProtocol { protocol: ProtocolVersion::CURRENT })).unwrap();
        cluster
    }

    fn apply(&mut self, command: &Command) -> Result<Outcome, Rejection> {
        self.index += 1;
        let ctx = ApplyContext { now: self.now, index: Generation(self.index) };
        let outcome = self.state.apply(command, &ctx);
        assert_eq!(invariants::invariants(&self.state), Vec::<String>::new());
        outcome
    }

    fn join(&mut self, secret: &str, number: u64, roles: &[Role]) -> Result<Outcome, Rejection> {
        self.apply(&Command::JoinNode(JoinNode { token: hash(secret), description: node(number, roles) }))
    }

    /// Applies a command as the log stores it.
    fn send(&mut self, command: serde_json::Value) {
        self.apply(&serde_json::from_value(command).unwrap()).unwrap();
    }

    fn create_token(&mut self, secret: &str, roles: &[Role]) {
        self.apply(&Command::CreateJoinToken(CreateJoinToken {
            hash: hash(secret),
            roles: roles.iter().copied().collect(),
            expires: self.now.after(Span(1_000)),
            ttl: None,
        }))
        .unwrap();
    }
}

#[test]
fn token_admits_one_machine_and_the_join_can_be_retried() {
    let mut cluster = Cluster::new();

    let joined = cluster.join("first", 2, &[Role::Heart]);
    assert_eq!(joined, Ok(Outcome::Node(NodeId(2))));
    assert_eq!(cluster.state.node_by_key("key-2"), Some(NodeId(2)));

    // The answer was lost; meanwhile the token has expired.
    cluster.now = START.after(Span(2_000));
    assert_eq!(cluster.join("first", 2, &[Role::Heart]), joined);

    let other = cluster.join("first", 3, &[Role::Heart]);
    assert_eq!(rejection_code(other), RejectionCode::TokenRefused);
}

#[test]
fn token_that_is_unknown_expired_or_grants_less_is_refused() {
    let mut cluster = Cluster::new();
    for (secret, roles) in
        [("guessed", &[Role::Heart][..]), ("expired", &[Role::Heart]), ("first", &[Role::Heart, Role::Pacemaker])]
    {
        let refusal = cluster.join(secret, 2, roles);
        assert_eq!(rejection_code(refusal), RejectionCode::TokenRefused, "{secret}");
    }

    cluster.now = START.after(Span(1_000));
    let late = cluster.join("first", 2, &[Role::Heart]);
    assert_eq!(rejection_code(late), RejectionCode::TokenRefused);
    assert_eq!(cluster.state.nodes().len(), 1);
}

#[test]
fn token_lifetime_is_correct_even_if_log_time_is_ahead() {
    let mut cluster = Cluster::new();
    // The time of the log is an hour ahead of the wall clocks.
    cluster.now = START.after(Span::seconds(3_600));
    let token = Command::CreateJoinToken(CreateJoinToken {
        hash: hash("second"),
        roles: BTreeSet::from([Role::Heart]),
        expires: START.after(Span::seconds(60)),
        ttl: Some(Span::seconds(60)),
    });
    cluster.apply(&token).unwrap();

    // The request is repeated, because its response was lost.
    cluster.now = cluster.now.after(Span::seconds(59));
    assert_eq!(cluster.apply(&token), Ok(Outcome::Done));
    let joined = cluster.join("second", 2, &[Role::Heart]);
    assert_eq!(joined, Ok(Outcome::Node(NodeId(2))));

    let third = Command::CreateJoinToken(CreateJoinToken {
        hash: hash("third"),
        roles: BTreeSet::from([Role::Heart]),
        expires: Timestamp(u64::MAX),
        ttl: Some(Span::seconds(60)),
    });
    cluster.apply(&third).unwrap();
    cluster.now = cluster.now.after(Span::seconds(60));
    let late = cluster.join("third", 3, &[Role::Heart]);
    assert_eq!(rejection_code(late), RejectionCode::TokenRefused);
}

#[test]
fn node_never_does_more_than_its_token_granted() {
    let mut cluster = Cluster::new();
    cluster.join("first", 2, &[Role::Heart]).unwrap();

    let greedy = cluster.apply(&Command::DescribeNode(DescribeNode {
        node: NodeId(2),
        description: node(2, &[Role::Heart, Role::Pacemaker]),
    }));
    assert_eq!(rejection_code(greedy), RejectionCode::TokenRefused);
    let spoofed =
        cluster.apply(&Command::DescribeNode(DescribeNode { node: NodeId(2), description: node(1, &[Role::Heart]) }));
    assert_eq!(rejection_code(spoofed), RejectionCode::Invalid);
}

#[test]
fn removed_node_is_refused_and_its_id_is_not_reused() {
    let mut cluster = Cluster::new();
    cluster.join("first", 2, &[Role::Heart]).unwrap();
    cluster.apply(&Command::RemoveNode(RemoveNode { node: NodeId(2), loses_data: false })).unwrap();

    assert!(!cluster.state.is_node(NodeId(2)));
    let again = cluster.join("first", 2, &[Role::Heart]);
    assert_eq!(rejection_code(again), RejectionCode::TokenRefused);
    let described =
        cluster.apply(&Command::DescribeNode(DescribeNode { node: NodeId(2), description: node(2, &[Role::Heart]) }));
    assert_eq!(rejection_code(described), RejectionCode::NodeNotFound);

    cluster.create_token("second", &[Role::Heart]);
    let joined = cluster.join("second", 2, &[Role::Heart]);
    assert_eq!(joined, Ok(Outcome::Node(NodeId(3))));
}

#[test]
fn joining_with_the_key_of_another_node_is_refused() {
    let mut cluster = Cluster::new();
    cluster.create_token("second", &[Role::Pacemaker, Role::Heart]);

    let thief = cluster.join("second", 1, &[Role::Heart]);

    assert_eq!(rejection_code(thief), RejectionCode::Invalid);
    // The refused join has not used up the token.
    assert_eq!(cluster.join("second", 2, &[Role::Heart]), Ok(Outcome::Node(NodeId(2))));
}

#[test]
fn tokens_are_bounded_and_forgotten_some_time_after_they_expire() {
    let mut cluster = Cluster::new();
    cluster.create_token("second", &[Role::Router]);
    assert_eq!(cluster.state.join_tokens().unwrap().len(), 2);

    let endless = cluster.apply(&Command::CreateJoinToken(CreateJoinToken {
        hash: hash("endless"),
        roles: BTreeSet::from([Role::Heart]),
        expires: START.after(Span::seconds(8 * 24 * 3600)),
        ttl: None,
    }));
    assert_eq!(rejection_code(endless), RejectionCode::LimitExceeded);

    cluster.now = START.after(Span::seconds(3_700));
    cluster.create_token("third", &[Role::Router]);
    assert_eq!(cluster.state.join_tokens().unwrap().len(), 1);
}

fn hash(secret: &str) -> String {
    Digest::of(secret.as_bytes()).as_str().to_owned()
}

fn rejection_code(result: Result<Outcome, Rejection>) -> RejectionCode {
    result.unwrap_err().code
}

#[test]
fn firewalls_admit_a_node_from_its_join_until_its_removal() {
    let mut cluster = Cluster::new();
    let address = node(2, &[Role::Heart]).address.into();
    let admits = |cluster: &Cluster| {
        let assignment = assignment::assignment(&cluster.state, NodeId(1), 1).unwrap();
        assert_eq!(assignment.generation, Generation(cluster.index));
        assignment.admitted.contains(&address)
    };

    assert!(!admits(&cluster));
    cluster.join("first", 2, &[Role::Heart]).unwrap();
    assert!(admits(&cluster));
    cluster.send(json!({ "DrainNode": { "node": 2 } }));
    cluster.send(json!({ "RemoveNode": { "node": 2 } }));
    assert!(!admits(&cluster));
}

#[test]
fn address_records_follow_the_routers_but_the_last_one_stays() {
    let mut cluster = Cluster::new();
    for number in [2, 3] {
        cluster.create_token(&number.to_string(), &[Role::Router]);
        cluster.join(&number.to_string(), number, &[Role::Router]).unwrap();
        cluster.send(json!({ "SetPublicAddresses": { "node": number, "addresses": [format!("203.0.113.{number}")] } }));
    }

    let zone = json!({ "provider": { "hetzner": {} }, "secret": "" });
    cluster.send(json!({ "SetDnsZone": { "name": "cluster.test", "zone": zone } }));
    cluster.send(json!({ "ChangeNetwork": { "change": { "manages_records": true } } }));
    let attempt = |cluster: &mut Cluster, failure: Option<&str>| {
        let change = address_records::due_address_change(&cluster.state)?;
        cluster.send(json!({ "RecordAddressChange": { "change": change, "failure": failure } }));
        Some(format!("{} {}", change.address, change.is_wanted))
    };

    attempt(&mut cluster, Some("the token has expired"));
    assert!(alerts::alerts(&cluster.state, START)[0].notification.text.contains("has expired"));
    assert_eq!(attempt(&mut cluster, None).unwrap(), "203.0.113.2 true");
    assert_eq!(attempt(&mut cluster, None).unwrap(), "203.0.113.3 true");
    assert!(alerts::alerts(&cluster.state, START).is_empty());

    cluster.send(json!({ "DrainNode": { "node": 2 } }));
    assert_eq!(attempt(&mut cluster, None).unwrap(), "203.0.113.2 false");
    cluster.send(json!({ "DrainNode": { "node": 3 } }));
    // A router without a public address is no replacement.
    cluster.create_token("4", &[Role::Router]);
    cluster.join("4", 4, &[Role::Router]).unwrap();
    assert_eq!(attempt(&mut cluster, None), None);
}

#[test]
fn second_refusal_of_a_certificate_is_an_alert() {
    let mut cluster = Cluster::new();
    for alerts in [0, 1] {
        let failure = json!({ "name": "paasmaker.cluster.test", "why": "no", "again": 0, "is_refusal": true });
        cluster.send(json!({ "NoteCertificateFailure": failure }));
        assert_eq!(alerts::alerts(&cluster.state, START).len(), alerts);
    }
}

#[test]
fn cluster_whose_founder_cannot_isolate_asks_for_a_choice() {
    let mut cluster = Cluster::new();
    let switch = |is_on| Command::ChangeIsolation(ChangeIsolation { change: IsolationChange::Switch { is_on } });

    let undecided = isolation_problems(&cluster.state);
    let refused = cluster.apply(&switch(true)).unwrap_err();
    cluster.apply(&switch(false)).unwrap();

    assert!(undecided[0].contains("`pm cluster isolate`"), "{undecided:?}");
    assert!(refused.message.contains("a node needs"), "{refused:?}");
    assert_eq!(isolation_problems(&cluster.state), Vec::<String>::new());
}
