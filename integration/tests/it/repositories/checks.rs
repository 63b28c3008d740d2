//! Checks, tokens and renamed repositories at stand-ins for GitHub and GitLab.

use std::fs;

use anyhow::Result;
use integration::{DevOptions, DevProcess, eventually};
use serde_json::{Value, json};
use tokio::process::Command;

use super::{Forge, Hook, connect, push_event, wait_for_body};
use crate::support::{body, pm_line};

/// A cluster that has deployed the first commit of a forge with an API.
pub(super) struct Scenario {
    pub(super) dev: DevProcess,
    forge: Forge,
    hook: Hook,
    /// The content of `api.json`, which `forge.py` describes.
    api: Value,
}

impl Scenario {
    pub(super) async fn start(kind: &str, option: &str) -> Result<Self> {
        let intervals = "repository_poll=1000,repository_checks=1000";
        let dev = DevProcess::start_with(DevOptions { intervals, ..DevOptions::default() }).await?;
        let forge = Forge::start(&dev).await?;
        let api = json!({ "kind": kind, "statuses": [job(&newest_commit(&forge)?, 0, "success")] });
        fs::write(forge.directory.join("api.json"), api.to_string())?;
        let hook = connect(&dev, &forge, &[option]).await?;
        wait_for_body(&dev, "first").await?;
        Ok(Self { dev, forge, hook, api })
    }

    pub(super) fn set(&mut self, key: &str, value: Value) -> Result<()> {
        self.api[key] = value;
        let draft = self.forge.directory.join("api.new");
        fs::write(&draft, self.api.to_string())?;
        Ok(fs::rename(&draft, draft.with_extension("json"))?)
    }

    pub(super) async fn push(&self, text: &str) -> Result<String> {
        self.forge.push("main", text).await?;
        newest_commit(&self.forge)
    }

    async fn shows(&self, reason: &str) -> Result<()> {
        eventually(&format!("the cluster says `{reason}`"), || async {
            let output = pm_line(&self.dev, "repository show shop").await.ok()?;
            output.stdout.contains(reason).then_some(())
        })
        .await
    }

    /// Waits until the cluster has checked a commit often enough to deploy it, and asserts that `first` is still live.
    async fn assert_held_back(&self, commit: &str) -> Result<()> {
        let count_checks = || {
            let log = fs::read_to_string(self.forge.directory.join("requests"));
            log.map(|log| log.matches(&format!("sha={commit}&page=1&")).count())
        };
        let before = count_checks()?;
        eventually("the cluster has looked three times", || async {
            (count_checks().ok()? >= before + 3).then_some(())
        })
        .await?;
        assert_eq!(body(&self.dev, "shop").await?, "first");
        Ok(())
    }

    /// Looks at the checks as a heart does for the cluster.
    async fn run_task(&self, repository: &Value) -> Result<Value> {
        let task = json!({ "repository": repository, "action": { "ReadChecks": {} } });
        let output = Command::new(integration::pm_program()?)
            .args(["git", "forge"])
            .env("PM_FETCH", task.to_string())
            .env("XDG_CONFIG_HOME", self.dev.config_home())
            .output()
            .await?;
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    pub(super) async fn ends_with(self, text: &str) -> Result<()> {
        wait_for_body(&self.dev, text).await?;
        self.dev.mark_passed();
        Ok(())
    }
}

fn newest_commit(forge: &Forge) -> Result<String> {
    let reference = forge.directory.join("acme/shop.git/refs/heads/main");
    Ok(fs::read_to_string(reference)?.trim().to_owned())
}

fn workflow(commit: &str, id: u64, conclusion: Option<&str>) -> Value {
    let status = if conclusion.is_some() { "completed" } else { "pending" };
    json!({
        "sha": commit,
        "id": id,
        "check_suite_id": id,
        "workflow_id": 1,
        "run_attempt": 1,
        "name": "CI",
        "event": "push",
        "head_branch": "main",
        "status": status,
        "conclusion": conclusion,
    })
}

fn check_run(commit: &str, suite: u64, conclusion: &str) -> Value {
    json!({
        "sha": commit,
        "name": "tests",
        "check_suite": { "id": suite },
        "status": "completed",
        "conclusion": conclusion,
    })
}

fn pipeline(commit: &str, id: u64, status: &str) -> Value {
    json!({ "sha": commit, "id": id, "ref": "main", "source": "push", "status": status })
}

pub(super) fn job(commit: &str, pipeline: u64, status: &str) -> Value {
    json!({ "sha": commit, "name": "tests", "pipeline_id": pipeline, "status": status })
}

/// Y2: the forge also has a run of Dependabot that has failed.
#[tokio::test]
async fn commit_waits_for_a_workflow_without_jobs_and_not_for_a_replaced_run() -> Result<()> {
    let mut github = Scenario::start("github", "--wait-for-checks").await?;
    let commit = github.push("second").await?;

    github.set("runs", json!([workflow(&commit, 1, None)]))?;
    github.shows("workflow CI").await?;
    github.set("statuses", json!([{ "sha": commit, "context": "lint", "state": "success" }]))?;
    github.assert_held_back(&commit).await?;

    // The canceled job is on the second page.
    let mut jobs = vec![check_run(&commit, 1, "success"); 60];
    jobs.push(check_run(&commit, 1, "cancelled"));
    github.set("check_runs", json!(jobs))?;
    github.shows("has failed its checks: tests").await?;

    let runs = [workflow(&commit, 2, Some("success")), workflow(&commit, 1, Some("cancelled"))];
    github.set("runs", json!(runs))?;
    github.ends_with("second").await
}

#[tokio::test]
async fn fine_grained_token_works_once_it_has_the_named_permissions() -> Result<()> {
    let mut github = Scenario::start("github", "--wait-for-checks").await?;
    github.set("refuses", json!({ "check_runs": "permission", "runs": "permission" }))?;
    let commit = github.push("second").await?;
    github.shows("Actions and Commit statuses").await?;

    github.set("runs", json!([workflow(&commit, 1, Some("failure"))]))?;
    github.set("refuses", json!({ "check_runs": "permission" }))?;
    github.shows("has failed its checks: workflow CI").await?;

    let mut rerun = workflow(&commit, 1, Some("success"));
    rerun["run_attempt"] = json!(2);
    github.set("runs", json!([rerun]))?;
    github.ends_with("second").await
}

#[tokio::test]
async fn token_that_cannot_read_workflow_runs_works_until_it_expires() -> Result<()> {
    let mut github = Scenario::start("github", "--wait-for-checks").await?;
    github.set("refuses", json!({ "runs": "permission" }))?;

    let commit = github.push("second").await?;
    github.set("check_runs", json!([check_run(&commit, 1, "success")]))?;
    wait_for_body(&github.dev, "second").await?;

    github.set("refuses", json!({ "git": "expired" }))?;
    github.shows("pm repository credentials shop").await?;
    let status = pm_line(&github.dev, "status shop").await?.stdout;
    assert_eq!(status.matches("repository credentials").count(), 1);
    github.ends_with("second").await
}

#[tokio::test]
async fn rate_limit_is_not_taken_for_a_missing_permission() -> Result<()> {
    for refuses in [json!({ "runs": "primary_limit" }), json!({ "check_runs": "secondary_limit" })] {
        let mut github = Scenario::start("github", "--wait-for-checks").await?;
        github.set("refuses", refuses)?;

        let commit = github.push("second").await?;
        github.set("runs", json!([workflow(&commit, 1, Some("success"))]))?;

        github.shows("too many requests").await?;
        github.ends_with("first").await?;
    }
    Ok(())
}

#[tokio::test]
async fn commit_waits_for_a_pipeline_without_jobs() -> Result<()> {
    let mut gitlab = Scenario::start("gitlab", "--wait-for-checks").await?;
    gitlab.set("refuses", json!({ "runs": "scope", "statuses": "scope" }))?;
    let commit = gitlab.push("second").await?;
    gitlab.shows("read_api").await?;

    gitlab.set("runs", json!([pipeline(&commit, 7, "created")]))?;
    gitlab.set("refuses", json!({}))?;
    gitlab.shows("is waiting for its checks: pipeline 7").await?;

    gitlab.set("statuses", json!([job(&commit, 7, "canceled"), job(&commit, 8, "success")]))?;
    gitlab.set("runs", json!([pipeline(&commit, 8, "success"), pipeline(&commit, 7, "canceled")]))?;
    gitlab.ends_with("second").await
}

#[tokio::test]
async fn skipped_pipeline_does_not_ship_the_failed_commit_below_it() -> Result<()> {
    let mut gitlab = Scenario::start("gitlab", "--wait-for-checks").await?;
    let broken = gitlab.push("broken").await?;
    gitlab.set("statuses", json!([job(&broken, 1, "failed")]))?;
    gitlab.shows("has failed its checks: tests").await?;

    let skipped = gitlab.push("a typo [skip ci]").await?;
    gitlab.set("runs", json!([pipeline(&skipped, 2, "skipped")]))?;
    gitlab.assert_held_back(&skipped).await?;

    let fixed = gitlab.push("fixed").await?;
    gitlab.set("statuses", json!([job(&fixed, 3, "success")]))?;
    gitlab.ends_with("fixed").await
}

#[tokio::test]
async fn webhook_of_a_renamed_repository_still_deploys() -> Result<()> {
    let mut github = Scenario::start("github", "--poll=false").await?;
    github.set("name", json!("acme/store"))?;
    github.push("second").await?;

    for (name, status) in [("acme/bakery", 422), ("acme/store", 202)] {
        let response = github.hook.deliver("push", &push_event(name, "main")).await?;
        assert_eq!(response.0, status, "{}", response.1);
    }

    github.ends_with("second").await
}

#[tokio::test]
async fn checks_are_read_after_a_rename_and_a_failure_names_the_new_address() -> Result<()> {
    let mut gitlab = Scenario::start("gitlab", "--wait-for-checks").await?;

    gitlab.set("name", json!("acme/store"))?;
    let commit = gitlab.push("second").await?;
    gitlab.set("statuses", json!([job(&commit, 1, "success")]))?;
    wait_for_body(&gitlab.dev, "second").await?;

    gitlab.set("refuses", json!({ "statuses": "missing" }))?;
    gitlab.push("third").await?;
    gitlab.shows("acme/store.git").await?;
    gitlab.ends_with("second").await
}

/// X3
#[tokio::test]
async fn connecting_says_what_a_fine_grained_token_needs_and_misses() -> Result<()> {
    let github = Scenario::start("github", "--wait-for-checks").await?;

    let line = format!("repository connect shop {}", github.forge.url);
    let text = pm_line(&github.dev, &line).await?.stdout;

    assert!(text.contains("Contents, Actions and Commit"), "{text}");
    assert!(text.contains("check runs of other apps"), "{text}");
    github.ends_with("first").await
}

/// Y10
#[tokio::test]
async fn hour_of_running_checks_stays_within_the_limit_without_a_token() -> Result<()> {
    const USUAL_INTERVAL: u64 = 30;
    let mut github = Scenario::start("github", "--poll=false").await?;
    github.set("public", json!(true))?;
    github.set("runs", json!([workflow(&newest_commit(&github.forge)?, 1, None)]))?;
    let repository = json!({ "url": github.forge.url, "keys": {}, "forge": "github" });

    let mut seconds_left: u64 = 3_600;
    while seconds_left > USUAL_INTERVAL {
        github.set("seconds_until_reset", json!(seconds_left))?;
        let result = github.run_task(&repository).await?;

        let pause = result["retry_after"].as_u64().unwrap_or_default();
        assert!(result["error"].is_null(), "{result}");
        assert!(pause <= 5 * 60, "{result}");
        seconds_left = seconds_left.saturating_sub(pause.max(USUAL_INTERVAL));
    }
    github.ends_with("first").await
}
