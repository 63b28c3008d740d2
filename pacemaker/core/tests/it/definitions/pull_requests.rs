//! The limit, the expiry, the polls and the comments of pull requests, and the order of their fetches.

use common::api::rehearsals::{ProblemKind, Rehearsal, RehearsalProblem, Verdict};
use common::forge::Forge;
use common::forge::pull_requests::{ListedPullRequest, OpenPullRequest};
use common::previews::PreviewStatus;
use common::repository::{Fetched, ProjectFolder};
use common::time::Span;
use pacemaker_core::command::{Command, ConnectRepository, DeleteApplication, RecordFetch, WantFetch};
use pacemaker_core::records::repositories::{BRANCH, Repository, Watch};
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::repositories::previews::{PreviewFetch, PullRequestChange};
use pacemaker_views::previews::queue::{describe_wait, due_branches};
use pacemaker_views::previews::upkeep::{abandoned_workspaces, due_commands, record_change};
use pacemaker_views::previews::{comment, poll, verdicts};

use super::{DEFAULT, PREVIEW, application, deploy, edit, hello, manifest, requests, run, stub, world_with};
use crate::world::World;

const WEEK: Span = Span::seconds(7 * 24 * 3_600);

fn connected_world() -> World {
    let mut world = world_with(&manifest("", "", ""));
    let repository = Repository {
        url: "https://git.example.com/acme/hello.git".to_owned(),
        branch: None,
        has_previews: true,
        has_private_previews: true,
        rehearses: false,
        requires_pass: false,
        folder: ProjectFolder::default(),
        secrets: Sealed("00".to_owned()),
        wanted: [].into(),
        fetches: Vec::new(),
        watch: Watch { polls: true, ..Watch::default() },
    };
    let connect = ConnectRepository { workspace: stub(DEFAULT), application: hello(), repository: Some(repository) };
    world.apply(&Command::ConnectRepository(connect)).unwrap();
    world
}

fn want(world: &mut World, pull_request: u64) {
    let application = application(world, DEFAULT).id;
    let branch = Some(format!("idea-{pull_request}"));
    let want = WantFetch { application, pull_request, branch, is_closed: false, forge: None, has_consent: false };
    world.apply(&Command::WantFetch(want)).unwrap();
}

fn change(world: &mut World, number: u64, change: PullRequestChange) {
    world.apply(&record_change(application(world, DEFAULT).id, number, change)).unwrap();
}

/// Records that a commit of a pull request was deployed.
fn push(world: &mut World, number: u64, commit: &str) {
    world.run_for(10);
    want(world, number);
    let fetch = PreviewFetch {
        status: PreviewStatus::Deployed,
        branch: Some(format!("idea-{number}")),
        forge: Some(Forge::Gitea),
        commit: Some(commit.to_owned()),
        url: Some(format!("https://p{number}.previews.example.com/")),
        inputs: None,
    };
    change(world, number, PullRequestChange::Fetch(fetch));

    let original = application(world, DEFAULT);
    let asked = original.repository.as_ref().unwrap().wanted[&number].asked;
    let record = RecordFetch {
        application: original.id,
        pull_request: number,
        asked,
        fetched: Fetched::default(),
        failure: None,
        error: None,
    };
    world.apply(&Command::RecordFetch(record)).unwrap();
}

/// Applies what is due at a later time, and returns the state of each pull request.
fn statuses_after(world: &mut World, time: Span) -> Vec<PreviewStatus> {
    for (_, command) in due_commands(&world.state, world.now.after(time)) {
        world.apply(&command).unwrap();
    }
    application(world, DEFAULT).preview_records.pull_requests.values().map(|record| record.status).collect()
}

fn comment_on(world: &World, number: u64) -> String {
    comment::text_of(&world.state, application(world, DEFAULT), number).unwrap()
}

/// G8
#[test]
fn preview_that_was_used_longest_ago_goes_at_the_limit_and_its_comment_has_the_way_back() {
    use PreviewStatus::{Deployed, Displaced};
    let mut world = connected_world();
    edit(&mut world, |wanted| wanted.previews.options.limit = Some(2));
    run(&mut world, |world| requests::preview(world));
    push(&mut world, 6, "a");
    push(&mut world, 7, "b");
    world.run_for(10);
    change(&mut world, 6, PullRequestChange::Visit);

    push(&mut world, 8, "c");

    assert_eq!(statuses_after(&mut world, Span(0)), [Deployed, Displaced, Deployed]);
    assert_eq!(abandoned_workspaces(&world.state), [stub(PREVIEW)]);
    assert!(comment_on(&world, 7).contains("`pm repository fetch hello --pull-request 7`"));
}

#[test]
fn preview_from_before_the_upgrade_does_not_go_at_the_limit_but_expires() {
    use PreviewStatus::{Deployed, Expired, Failed};
    let mut world = connected_world();
    edit(&mut world, |wanted| wanted.previews.options.limit = Some(1));
    run(&mut world, |world| requests::preview(world));
    // It has no release.
    assert_eq!(statuses_after(&mut world, Span(0)), [Failed]);

    push(&mut world, 8, "a");

    assert_eq!(statuses_after(&mut world, Span(0)), [Failed, Deployed]);
    assert_eq!(statuses_after(&mut world, WEEK), [Expired, Expired]);
}

#[test]
fn preview_expires_after_a_week_although_its_commit_is_fetched_again() {
    let mut world = connected_world();
    push(&mut world, 7, "a");
    world.run_for(2_000);
    push(&mut world, 7, "a");

    assert_eq!(statuses_after(&mut world, Span(WEEK.0.saturating_sub(10_000))), [PreviewStatus::Deployed]);
    assert_eq!(statuses_after(&mut world, Span(WEEK.0.saturating_sub(1_000))), [PreviewStatus::Expired]);
}

/// G8
#[test]
fn poll_makes_up_for_lost_webhooks_but_removes_only_what_the_forge_calls_closed() {
    let mut world = connected_world();
    for number in 1..=4 {
        push(&mut world, number, "old");
    }
    let now = world.now.after(WEEK);
    let open = |number, commit: &str, updated| ListedPullRequest {
        number,
        open: Some(OpenPullRequest { branch: "idea".to_owned(), commit: commit.to_owned(), updated }),
    };
    // The list lacks #4, and #6 was forgotten long ago.
    let closed = ListedPullRequest { number: 1, open: None };
    let listed = [closed, open(2, "old", now), open(3, "new", now), open(5, "new", now), open(6, "new", world.now)];

    let requests = poll::missed_requests(application(&world, DEFAULT), &listed, Forge::Gitea, now);

    let requests = Vec::from_iter(requests.iter().map(|request| (request.pull_request, request.is_closed)));
    assert_eq!(requests, [(1, true), (3, false), (5, false)]);
}

/// G7
#[test]
fn push_to_production_does_not_wait_for_previews_and_previews_say_what_they_wait_for() {
    let mut world = connected_world();
    for number in 1..=20 {
        want(&mut world, number);
    }

    want(&mut world, BRANCH);

    let wait = |number| describe_wait(&world.state, application(&world, DEFAULT), number);
    assert_eq!(due_branches(&world.state).len(), 1);
    assert_eq!([wait(BRANCH), wait(1)], [None, None]);
    assert!(wait(20).unwrap().starts_with("19 other pull requests"));
}

#[test]
fn comment_has_the_verdict_but_nothing_from_the_data() {
    let mut world = connected_world();
    push(&mut world, 7, "1a2b3c4d5e");
    let problem = RehearsalProblem {
        kind: ProblemKind::BreaksCurrentRelease,
        message: "/customers/anna fails".to_owned(),
        output: "Key (email)=(anna@customer.example) already exists".to_owned(),
    };
    let report = Rehearsal { verdict: Some(Verdict::Failed), problems: vec![problem], ..Rehearsal::default() };

    let report = Box::new(verdicts::without_data(&report));
    change(&mut world, 7, PullRequestChange::Rehearsal { commit: "1a2b3c4d5e".to_owned(), report });

    let text = comment_on(&world, 7);
    assert!(text.contains("Commit 1a2b3c4 runs at https://p7.previews.example.com/"), "{text}");
    assert!(text.contains("A rollback is **not safe**") && !text.contains("anna"), "{text}");
}

#[test]
fn hostname_of_a_deleted_preview_is_never_used_again() {
    let mut world = connected_world();
    let mut hostnames = Vec::new();

    for _ in 0..2 {
        run(&mut world, |world| requests::preview(world));
        deploy(&mut world, PREVIEW, &manifest("", "", ""));
        let preview = application(&world, PREVIEW).id;
        let claims =
            world.state.claims().iter().filter(|(name, owner)| **owner == preview && name.contains(".previews."));
        hostnames.extend(claims.map(|(name, _)| name.split('.').next().unwrap().to_owned()));
        run(&mut world, |_| Ok(Command::DeleteApplication(DeleteApplication { application: preview })));
    }

    assert_eq!(hostnames, ["p1", "p2"]);
}
