//! A held commit is announced once.

use common::forge::verdict::Verdict;
use common::id::{ApplicationId, ChannelId};
use common::repository::Fetched;
use common::revision::Revision;
use common::time::Span;
use pacemaker_core::command::{Command, RecordFetch, RecordLook};
use pacemaker_core::records::repositories::{BRANCH, LookFindings, Watch};
use pacemaker_core::records::users::Scope;
use pacemaker_core::repositories::connection;
use pacemaker_views::notifications::held::redacted_held_commit;
use pacemaker_views::repositories::held::held_commit;

use super::hello;
use super::notifications::{record_alerts, subscribe, titles};
use super::notified_endings::connect;
use crate::world::World;

/// An application that waits for checks, and a channel.
struct Scenario {
    world: World,
    application: ApplicationId,
    channel: ChannelId,
    findings: LookFindings,
}

impl Scenario {
    fn new() -> Self {
        let mut world = World::new(319, 1);
        let application = world.deploy_ok(&hello(1)).application;
        let channel = subscribe(&mut world, Scope::Cluster);
        let watch = Watch { waits_for_checks: true, ..Watch::default() };
        connect(&mut world, application, watch);
        Self { world, application, channel, findings: LookFindings::default() }
    }

    fn look(&mut self, outcome: Result<(String, Verdict), String>) {
        self.world.now = self.world.now.after(Span::seconds(1));
        let look = RecordLook {
            application: self.application,
            began: self.world.state.applied(),
            forge: None,
            outcome,
            findings: Some(self.findings.clone()),
        };
        self.world.apply(&Command::RecordLook(look)).unwrap();
        record_alerts(&mut self.world);
    }

    fn find(&mut self, commit: &str, verdict: Verdict) {
        self.look(Ok((commit.to_owned(), verdict)));
    }

    fn titles(&self) -> Vec<String> {
        titles(&self.world, self.channel)
    }
}

#[test]
fn each_failed_commit_is_announced_once_even_if_its_checks_run_again() {
    let mut scenario = Scenario::new();

    for commit in ["aaa", "aaa", "bbb"] {
        scenario.find(commit, Verdict::Wait("tests".to_owned()));
        scenario.find(commit, Verdict::Failed("tests".to_owned()));
        scenario.look(Err("502 Bad Gateway".to_owned()));
    }

    let expected = ["aaa", "bbb"].map(|commit| format!("commit {commit} has failed its checks: tests"));
    assert_eq!(scenario.titles(), expected);
}

#[test]
fn new_leader_does_not_announce_a_force_push_again() {
    let mut scenario = Scenario::new();
    scenario.find("aaa", Verdict::Earlier);

    let snapshot = serde_json::to_vec(&scenario.world.state).unwrap();
    scenario.world.state = serde_json::from_slice(&snapshot).unwrap();
    scenario.find("aaa", Verdict::Earlier);

    assert_eq!(scenario.titles().len(), 1);
    assert!(scenario.titles()[0].contains("force-push"));
}

#[test]
fn failed_push_is_not_also_announced_as_held() {
    let mut scenario = Scenario::new();
    scenario.find("aaa", Verdict::Deploy);
    let world = &mut scenario.world;
    let application = scenario.application;
    let revision =
        Revision { commit: "aaa".to_owned(), author: String::new(), subject: String::new(), is_changed: false };
    let failed = RecordFetch {
        error: None,
        application,
        pull_request: BRANCH,
        asked: connection::repository(&world.state, application).unwrap().wanted[&BRANCH].asked,
        fetched: Fetched { revision: Some(revision), ..Fetched::default() },
        failure: Some("the manifest is invalid".to_owned()),
    };

    world.apply(&Command::RecordFetch(failed)).unwrap();
    record_alerts(world);

    assert!(held_commit(&world.state, application).is_some());
    assert_eq!(scenario.titles(), ["could not deploy from its repository"]);
}

#[test]
fn refused_token_is_announced_once_and_without_the_error() {
    let mut scenario = Scenario::new();
    scenario.findings.is_refused = true;

    scenario.look(Err("git.test has refused the token".to_owned()));
    scenario.world.now = scenario.world.now.after(Span::seconds(2 * 3_600));
    record_alerts(&mut scenario.world);

    assert_eq!(scenario.titles(), ["the forge refuses the credentials"]);
}

#[test]
fn viewers_do_not_learn_the_address_of_the_repository() {
    let mut scenario = Scenario::new();

    for outcome in [Ok(("aaa".to_owned(), Verdict::Unchecked)), Err("git.test is down".to_owned())] {
        scenario.look(outcome);

        let held = redacted_held_commit(&scenario.world.state, scenario.application);
        assert!(!held.unwrap().to_string().contains("git.test"));
    }
}
