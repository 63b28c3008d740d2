//! Approval requests: notifications, the check of the approver, and expiry.

use common::api::protection::ApprovalView;
use common::digest::Digest;
use common::time::{Span, Timestamp};
use pacemaker_core::command::{
    AskApproval, Command, DecideApproval, Outcome, Rejection, RequireSecondFactor, UseApproval,
};
use pacemaker_core::protection::approvals;
use pacemaker_core::records::protection::ApprovalRequest;
use pacemaker_core::records::users::Scope;
use pacemaker_views::protection;

use super::hello;
use super::notifications::{record_alerts, subscribe, titles};
use super::protection::protect;
use super::users::{invite, invited, log_in, password};
use crate::world::World;

fn repetition() -> UseApproval {
    UseApproval { fingerprint: Digest::of(b"delete"), key: "key".to_owned() }
}

/// A cluster with the approver `laura`, in which one request waits.
fn world_with_waiting_request(seed: u64) -> World {
    let mut world = World::new(seed, 1);
    let application = world.deploy_ok(&hello(1)).application;
    protect(&mut world, application);

    let request = Box::new(ApprovalRequest {
        fingerprint: repetition().fingerprint,
        scope: Scope::Application(application),
        used_by: None,
        proposed_approvers: Some(["ines".parse().unwrap()].into()),
        view: ApprovalView {
            number: 0,
            url: "https://paasmaker.test/approvals/".to_owned(),
            by: "agent".to_owned(),
            action: "delete the application".to_owned(),
            reason: "it is protected".to_owned(),
            details: Vec::new(),
            comparison: Vec::new(),
            created: Timestamp::default(),
            expires: Timestamp::default(),
            approved_by: None,
        },
    });
    world.apply(&Command::AskApproval(AskApproval { request })).unwrap();
    world
}

fn approve(world: &mut World, user: &str) -> Result<Outcome, Rejection> {
    let number = approvals::open_requests(&world.state, world.now).next().unwrap().view.number;
    let Command::LogIn(login) = log_in(user, "approval", password("hash"), None) else {
        panic!("this is not a login");
    };
    let login = Some(Box::new(login));
    world.apply(&Command::DecideApproval(DecideApproval { number, login }))
}

#[test]
fn channels_are_told_about_a_request() {
    let mut world = world_with_waiting_request(331);
    let channel = subscribe(&mut world, Scope::Cluster);

    record_alerts(&mut world);

    assert_eq!(titles(&world, channel), ["agent wants to delete the application"]);
}

/// C6
#[test]
fn channels_are_told_how_a_request_has_ended() {
    for ending in ["Approved", "Rejected", "Expired"] {
        let mut world = world_with_waiting_request(339);
        let channel = subscribe(&mut world, Scope::Cluster);
        record_alerts(&mut world);
        let number = approvals::open_requests(&world.state, world.now).next().unwrap().view.number;
        let sessions = world.state.users().sessions.len();

        match ending {
            "Approved" => drop(approve(&mut world, "laura").unwrap()),
            "Rejected" => drop(world.apply(&Command::DecideApproval(DecideApproval { number, login: None })).unwrap()),
            _ => world.now = world.now.after(Span::seconds(2 * 86_400)),
        }
        record_alerts(&mut world);

        assert_eq!(titles(&world, channel)[1..], [format!("{ending}: agent wants to delete the application")]);
        assert_eq!(world.state.users().sessions.len(), sessions);
    }
}

#[test]
fn correct_password_of_another_user_approves_nothing() {
    let mut world = world_with_waiting_request(332);
    world.apply(&invite("omar", None)).unwrap();
    world.apply(&log_in("omar", "first", invited("omar"), Some("hash"))).unwrap();

    let refusal = approve(&mut world, "omar").unwrap_err();

    assert_eq!(refusal.message, "`omar` is not an approver");
    assert!(!protection::is_approved(&world.state, &repetition(), world.now));
}

#[test]
fn password_alone_approves_nothing_if_a_second_factor_is_required() {
    let mut world = world_with_waiting_request(335);
    world.apply(&Command::RequireSecondFactor(RequireSecondFactor { is_required: true })).unwrap();

    let refusal = approve(&mut world, "laura").unwrap_err();

    assert!(refusal.message.contains("two-factor authentication"), "{refusal:?}");
    assert!(!protection::is_approved(&world.state, &repetition(), world.now));
}

/// A6
#[test]
fn proposed_approver_is_known_whatever_the_details_say() {
    let world = world_with_waiting_request(334);

    let is_proposed = |name: &str| protection::is_proposed_approver(&world.state, &name.parse().unwrap(), world.now);

    assert!(is_proposed("ines") && !is_proposed("omar"));
}

#[test]
fn approval_expires_after_an_hour() {
    let mut world = world_with_waiting_request(333);

    approve(&mut world, "laura").unwrap();

    let is_valid_after =
        |seconds| protection::is_approved(&world.state, &repetition(), world.now.after(Span::seconds(seconds)));
    assert!(is_valid_after(3_500) && !is_valid_after(3_700));
}
