//! A seeded simulation of a branch, its CI and its webhooks, against the real commands.
//!
//! The oracle never reads a verdict. It knows which commits contain a bug, and what people have deployed and rolled
//! back.

use std::collections::{BTreeMap, BTreeSet};

use common::forge::Forge;
use common::forge::held::HoldCause;
use common::id::{ApplicationId, VersionNumber};
use common::job::JobState;
use common::repository::{FetchError, Fetched, ForgeAction, ForgeResult};
use common::revision::Revision;
use common::time::Span;
use pacemaker_core::command::{Command, Deploy, RecordFetch, RenewRepositoryKeys, Rollback, WantFetch};
use pacemaker_core::records::repositories::{BRANCH, Watch};
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::repositories::connection;
use pacemaker_views::previews::queue::due_branches;
use pacemaker_views::repositories::held::held_commit;
use pacemaker_views::repositories::watch::{FinishedLook, action_of, judge_look};
use serde_json::json;

use crate::stories::notified_endings::connect;
use crate::stories::{current, hello, job_of};
use crate::world::{World, default_workspace};

const SEEDS: u64 = 40;
const EVENTS: usize = 80;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    /// Fixes every bug, and passes its tests.
    Good,
    /// Brings a bug, and fails its tests.
    Broken,
    /// Skips CI, and keeps the bug of its parent.
    Skipped,
    /// Like `Skipped`, but changes only files outside the application's folder.
    Elsewhere,
}

/// A commit, whose hash is its index.
#[derive(Clone, Copy, Debug)]
struct Commit {
    parent: usize,
    change: Change,
    /// The commit that brought its bug.
    bug: Option<usize>,
    /// The commit that last changed the folder.
    files: usize,
    has_ended: bool,
}

struct Project {
    seed: u64,
    world: World,
    application: ApplicationId,
    waits_for_checks: bool,
    commits: Vec<Commit>,
    head: usize,
    is_token_revoked: bool,
    renamed_to: Option<String>,
    /// The bugs that a person has deployed.
    accepted: BTreeSet<usize>,
    /// Every commit that was fetched.
    fetched: BTreeSet<usize>,
    /// The number of coming deployments that fail.
    failures_ahead: u32,
    /// The commit of the last fetch, if its deployment failed.
    failed: Option<usize>,
    /// The commit of the last successful fetch.
    last_fetched: usize,
    is_rolled_back: bool,
}

impl Project {
    /// A project whose first commit is live. With every fourth seed, it does not wait for checks.
    fn new(seed: u64) -> Self {
        let mut world = World::new(seed, 1);
        let application = world.deploy_ok(&hello(1)).application;
        let mut project = Self {
            seed,
            world,
            application,
            waits_for_checks: !seed.is_multiple_of(4),
            commits: Vec::new(),
            head: 0,
            is_token_revoked: false,
            renamed_to: None,
            accepted: BTreeSet::new(),
            fetched: BTreeSet::new(),
            failures_ahead: 0,
            failed: None,
            last_fetched: 0,
            is_rolled_back: false,
        };

        project.push(Change::Good);
        project.connect();
        project.settle();
        assert!(project.is_live(0));
        project
    }

    fn connect(&mut self) {
        let watch = Watch {
            polls: !self.seed.is_multiple_of(8),
            waits_for_checks: self.waits_for_checks,
            is_asked: self.waits_for_checks,
            ..Watch::default()
        };
        connect(&mut self.world, self.application, watch);
    }

    fn push(&mut self, change: Change) {
        let parent = self.head;
        let index = self.commits.len();
        let (bug, files) = match change {
            Change::Good => (None, index),
            Change::Broken => (Some(index), index),
            Change::Skipped => (self.commits[parent].bug, index),
            Change::Elsewhere => (self.commits[parent].bug, self.commits[parent].files),
        };
        self.commits.push(Commit { parent, change, bug, files, has_ended: false });
        self.head = index;
    }

    fn is_live(&self, commit: usize) -> bool {
        let application = &self.world.state.applications()[&self.application];
        let revision = application.current_version().unwrap().revision.as_ref();
        revision.is_some_and(|revision| {
            let live: usize = revision.commit.parse().unwrap();
            self.commits[live].files == self.commits[commit].files
        })
    }

    fn cause(&self) -> Option<HoldCause> {
        Some(held_commit(&self.world.state, self.application)?.cause)
    }

    fn want_fetch(&mut self, forge: Option<Forge>) {
        let want = WantFetch {
            application: self.application,
            pull_request: BRANCH,
            branch: None,
            is_closed: false,
            has_consent: false,
            forge,
        };
        self.world.apply(&Command::WantFetch(want)).unwrap();
    }

    fn send_webhook(&mut self) {
        self.want_fetch(Some(Forge::Gitea));
        self.fetch_unattended();
    }

    fn begin_look(&self) -> FinishedLook {
        let commit = self.commits[self.head];
        let state = &self.world.state;
        let mut result = ForgeResult::default();
        if self.is_token_revoked {
            result.error = Some(FetchError {
                code: FetchError::ACCESS_REFUSED.to_owned(),
                ..FetchError::new("the token was refused")
            });
        } else {
            result.commit = Some(self.head.to_string());
            result.renamed_to.clone_from(&self.renamed_to);
        }

        let action = action_of(&connection::repository(state, self.application).unwrap().watch);
        if let ForgeAction::ReadChecks { except } = action
            && result.error.is_none()
            && except != result.commit
        {
            let check = |status: &str| json!({ "context": "tests", "status": status });
            match commit.change {
                Change::Skipped | Change::Elsewhere => {}
                _ if !commit.has_ended => result.checks.add(&check("pending")),
                Change::Good => result.checks.add(&check("success")),
                Change::Broken => result.checks.add(&check("failure")),
            }
        }

        FinishedLook { began: state.applied(), result, least_wait: Span::seconds(30) }
    }

    /// Records a look. Only the verdict sees the later time, so that the nodes need not live through it.
    fn end_look(&mut self, look: &FinishedLook, seconds_later: u64) {
        let now = self.world.now.after(Span::seconds(seconds_later));
        if let Some(record) = judge_look(&self.world.state, self.application, look, now) {
            self.world.apply(&Command::RecordLook(record)).unwrap();
        }
        self.fetch_unattended();
    }

    /// Lets CI end, and the cluster look until nothing waits.
    fn settle(&mut self) {
        self.commits[self.head].has_ended = true;
        for seconds in [0, 300] {
            self.end_look(&self.begin_look(), seconds);
        }
    }

    /// Carries out a fetch that no person has asked for, and judges it.
    fn fetch_unattended(&mut self) {
        let seed = self.seed;
        let last = self.last_fetched;
        let is_undone = self.is_rolled_back && !self.is_live(last);
        let Some(index) = self.fetch() else { return };

        assert!(!is_undone || index != last, "seed {seed}: a rollback was undone");
        if self.waits_for_checks {
            let commit = self.commits[index];
            let is_accepted = commit.bug.is_none_or(|bug| self.accepted.contains(&bug));
            assert!(is_accepted, "seed {seed}: failed code went live: {commit:?}");
            assert!(
                commit.has_ended || commit.change != Change::Good,
                "seed {seed}: a commit went live before its tests ended"
            );
        }
    }

    /// Carries out the pending fetch as a heart would, and returns its commit.
    fn fetch(&mut self) -> Option<usize> {
        let wanted = due_branches(&self.world.state).pop()?.wanted;
        let index = self.index_of(wanted.commit.as_deref());
        let revision =
            Revision { commit: index.to_string(), author: String::new(), subject: String::new(), is_changed: false };

        let fails = self.failures_ahead > 0 && !self.is_live(index);
        if fails {
            self.failures_ahead -= 1;
        } else if !self.is_live(index) {
            self.deploy(&revision);
        }
        self.record(RecordFetch {
            application: self.application,
            pull_request: BRANCH,
            asked: wanted.asked,
            fetched: Fetched {
                revision: Some(revision),
                version: if fails { None } else { self.release() },
                url: None,
            },
            failure: fails.then(|| "the build failed".to_owned()),
            error: fails.then(|| FetchError::new("the build failed")),
        });

        self.fetched.insert(index);
        self.failed = fails.then_some(index);
        if !fails {
            self.last_fetched = index;
            self.is_rolled_back = false;
        }
        Some(index)
    }

    fn index_of(&self, hash: Option<&str>) -> usize {
        hash.map_or(self.head, |hash| hash.parse().unwrap())
    }

    fn record(&mut self, fetch: RecordFetch) {
        self.world.apply(&Command::RecordFetch(fetch)).unwrap();
    }

    fn release(&self) -> Option<VersionNumber> {
        current(&self.world, self.application)
    }

    fn deploy(&mut self, revision: &Revision) {
        let content = format!("{:?}", self.world.state.applied());
        let deploy = Deploy {
            workspace: default_workspace(),
            spec: Box::new(hello(1)),
            manifest: String::new(),
            source: self.world.upload(&content).digest,
            promote: true,
            cron_key: None,
            revision: Some(revision.clone()),
            origin: None,
            package: None,
            settings_of: None,
            secrets: BTreeMap::new(),
            backs_up: false,
        };
        let job = job_of(&self.world.apply(&Command::Deploy(deploy)).unwrap());
        assert_eq!(self.world.finish(job).state, JobState::Succeeded);
    }

    fn deploy_by_hand(&mut self) {
        self.accepted.extend(self.commits[self.head].bug);
        self.want_fetch(None);
        assert_eq!(self.fetch(), Some(self.head), "seed {}", self.seed);
    }

    fn roll_back(&mut self) {
        let application = self.application;
        if let Ok(outcome) = self.world.apply(&Command::Rollback(Rollback { application })) {
            self.world.finish(job_of(&outcome));
            self.is_rolled_back = true;
        }
    }

    fn renew_token(&mut self) {
        let renew = RenewRepositoryKeys { application: self.application, secrets: Sealed("new".to_owned()) };
        self.world.apply(&Command::RenewRepositoryKeys(renew)).unwrap();
        self.is_token_revoked = false;
    }

    /// Webhooks are independent of pushes, which makes them late, repeated and lost.
    fn random_event(&mut self) {
        match self.world.random.below(18) {
            0 | 1 => self.push(Change::Good),
            2 | 3 => self.push(Change::Broken),
            4 | 5 => self.push(Change::Skipped),
            6 => self.push(Change::Elsewhere),
            7 => self.head = self.commits[self.head].parent,
            8 => self.commits[self.head].has_ended = true,
            9..=11 => self.send_webhook(),
            12 => self.roll_back(),
            13 => self.connect(),
            14 if !self.is_token_revoked => self.deploy_by_hand(),
            15 if !self.is_token_revoked => self.is_token_revoked = true,
            16 => self.failures_ahead += 1,
            _ => self.renew_token(),
        }
    }

    /// The newest commit must be live, or the status must give a reason that is true.
    fn check_status(&self) {
        let commit = self.commits[self.head];
        let cause = self.cause();
        let was_fetched = self.fetched.contains(&self.head);
        let is_explained = match cause {
            None => self.is_live(self.head),
            Some(HoldCause::RefusedToken) => self.is_token_revoked,
            Some(HoldCause::FailedChecks) => self.waits_for_checks && commit.change != Change::Good,
            Some(HoldCause::Rollback) => was_fetched && self.is_rolled_back,
            Some(HoldCause::ForcePush) => was_fetched && self.head != self.last_fetched,
            Some(HoldCause::FailedDeployment) => self.failed == Some(self.head),
            Some(_) => false,
        };
        assert!(is_explained, "seed {}: {cause:?} for {commit:?}", self.seed);
    }
}

#[test]
fn failed_code_never_goes_live_and_the_status_explains_every_difference() {
    let mut causes = Vec::new();

    for seed in 0..SEEDS {
        let mut project = Project::new(seed);
        for _ in 0..EVENTS {
            // The event happens while a look is under way. A look that never ends is that of a leader that died.
            let look = project.begin_look();
            project.random_event();
            match project.world.random.below(4) {
                0 => {
                    let seconds = project.world.random.below(300);
                    project.end_look(&look, seconds);
                }
                1 => {
                    project.settle();
                    project.check_status();
                    causes.push(project.cause());
                }
                _ => {}
            }
        }
    }

    for cause in [HoldCause::FailedChecks, HoldCause::FailedDeployment, HoldCause::Rollback, HoldCause::RefusedToken] {
        assert!(causes.contains(&Some(cause)), "{cause:?} never came up");
    }
}

#[test]
fn skipped_checks_do_not_ship_a_failed_commit_that_the_cluster_never_saw() {
    let mut project = Project::new(1);
    project.push(Change::Broken);
    project.push(Change::Skipped);

    project.connect();
    project.settle();

    assert_eq!(project.cause(), Some(HoldCause::FailedChecks));
    let snapshot = rmp_serde::to_vec_named(&project.world.state).unwrap();
    let restored: pacemaker_core::State = rmp_serde::from_slice(&snapshot).unwrap();
    assert_eq!(
        connection::repository(&restored, project.application).unwrap(),
        connection::repository(&project.world.state, project.application).unwrap()
    );
}

#[test]
fn commit_without_checks_is_held_even_on_top_of_the_live_commit() {
    let mut project = Project::new(1);

    project.push(Change::Skipped);
    project.settle();

    assert!(project.is_live(0));
    assert_eq!(project.cause(), Some(HoldCause::FailedChecks));
}

#[test]
fn project_that_removed_its_ci_continues_once_it_stops_waiting_for_checks() {
    let mut project = Project::new(1);
    project.push(Change::Skipped);
    project.settle();

    project.waits_for_checks = false;
    project.connect();
    project.settle();

    assert!(project.is_live(project.head));
}

#[test]
fn force_push_to_an_earlier_commit_is_explained_until_its_webhook_arrives() {
    let mut project = Project::new(4);
    project.push(Change::Good);
    project.settle();

    project.head = 0;
    project.settle();
    assert_eq!(project.cause(), Some(HoldCause::ForcePush));
    project.send_webhook();
    project.settle();

    assert!(project.is_live(0));
}

#[test]
fn commit_outside_the_folder_is_not_held() {
    let mut project = Project::new(4);
    let release = project.release();

    project.push(Change::Elsewhere);
    project.settle();

    assert_eq!((project.release(), project.cause()), (release, None));
}

#[test]
fn renamed_repository_is_reported_once_its_old_address_fails() {
    let mut project = Project::new(1);
    project.renamed_to = Some("https://git.test/new".to_owned());
    project.settle();
    assert_eq!(project.cause(), None);

    let mut look = project.begin_look();
    look.result.error = Some(FetchError::new("not found"));
    project.end_look(&look, 0);

    let held = held_commit(&project.world.state, project.application).unwrap();
    assert_eq!(held.cause, HoldCause::Renamed);
    assert!(held.next.unwrap().contains("` uses the new address"));
}

#[test]
fn skipped_checks_do_not_ship_a_failed_parent_before_any_check_was_seen() {
    let mut project = Project::new(4);
    project.push(Change::Broken);
    project.push(Change::Skipped);

    project.waits_for_checks = true;
    project.connect();
    project.settle();

    assert_eq!(project.cause(), Some(HoldCause::FailedChecks));
}
