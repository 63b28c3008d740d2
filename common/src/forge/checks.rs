//! The checks of a commit, as forges list them.
//!
//! A *run* is a workflow run of GitHub or a pipeline of GitLab. A *job* is a commit status or a check run, which may
//! belong to a run.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::STATUS_NAME;

/// The most characters of a check's name in a message.
const NAME_MAX_CHARACTERS: usize = 60;

/// The events after which a workflow of GitHub tests a commit. Schedules, Dependabot, comments and most other events
/// also start runs, which belong to whichever commit is the newest.
const TESTING_EVENTS: [&str; 3] = ["push", "pull_request", "merge_group"];

/// The sources of GitLab's pipelines that do not test a commit. All other sources run the one pipeline that the commit
/// defines.
const UNRELATED_SOURCES: [&str; 7] = [
    "schedule",
    "chat",
    "container_registry_push",
    "duo_workflow",
    "ondemand_dast_scan",
    "ondemand_dast_validation",
    "security_orchestration_policy",
];

/// The checks of a commit, without the cluster's own statuses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checks {
    pub(super) has_passed: bool,
    pub(super) pending: Vec<String>,
    pub(super) failed: Vec<String>,
}

impl Checks {
    /// Sums up the runs and jobs of a commit, without those that were replaced or do not test it.
    pub fn from_lists(runs: &[Value], mut jobs: Vec<Value>) -> Self {
        let mut checks = Self::default();
        for run in runs {
            let is_ignored = !tests_commit(run) || runs.iter().any(|other| replaces(other, run));
            // GitHub keeps listing a job of an earlier attempt until a new job has its name.
            if is_ignored || run["run_attempt"].as_u64() > Some(1) {
                jobs.retain(|job| !belongs_to(job, run));
            }
            if is_ignored {
                continue;
            }

            // GitHub creates jobs as they become ready. GitLab creates all at once, and then they say more than their
            // pipeline, whose status includes the cluster's own. An old GitLab does not name a job's pipeline.
            let may_belong = |job: &Value| job["pipeline_id"].is_null() || belongs_to(job, run);
            if run["workflow_id"].is_u64() {
                checks.add_as(&format!("workflow {}", text(run, &["name", "path"])), run);
            } else if !jobs.iter().any(may_belong) {
                checks.add_as(&format!("pipeline {}", run["id"]), run);
            }
        }

        for job in &jobs {
            checks.add(job);
        }
        checks
    }

    /// True if a check has failed, or has not ended.
    pub fn block_deployment(&self) -> bool {
        !self.failed.is_empty() || !self.pending.is_empty()
    }

    /// Adds a job, unless it is a status of the cluster.
    pub fn add(&mut self, job: &Value) {
        let name = text(job, &["context", "name"]);
        if !name.starts_with(&format!("{STATUS_NAME}: ")) {
            self.add_as(name, job);
        }
    }

    fn add_as(&mut self, name: &str, entry: &Value) {
        let name = format!("{name:.NAME_MAX_CHARACTERS$}");
        match state(entry) {
            // Such entries have tested nothing, and a manual job of GitLab may never be started.
            "skipped" | "manual" => {}
            "success" | "neutral" | "warning" => self.has_passed = true,
            _ if entry["allow_failure"] == true => self.has_passed = true,
            "failure" | "failed" | "error" | "cancelled" | "canceled" | "timed_out" | "action_required" | "stale"
            | "startup_failure" => self.failed.push(name),
            _ => self.pending.push(name),
        }
    }
}

/// True unless something other than the commit has started the run. An old GitLab does not report the source.
fn tests_commit(run: &Value) -> bool {
    match run["event"].as_str() {
        Some(event) => TESTING_EVENTS.contains(&event),
        None => !UNRELATED_SOURCES.contains(&text(run, &["source"])),
    }
}

/// True if `other` repeats the work of `run`. Of two simultaneous runs, the forge may cancel either.
fn replaces(other: &Value, run: &Value) -> bool {
    let have_same = |keys: &[&str]| keys.iter().all(|key| other[key] == run[key]);
    let is_void = |run: &Value| matches!(state(run), "cancelled" | "canceled" | "skipped");

    let does_same_work = have_same(&["workflow_id", "event", "source"]);
    let is_later = have_same(&["head_branch", "ref"]) && other["id"].as_u64() > run["id"].as_u64();
    let takes_precedence = is_later || is_void(run);

    does_same_work && !is_void(other) && takes_precedence
}

fn belongs_to(job: &Value, run: &Value) -> bool {
    let suite = job.pointer("/check_suite/id").and_then(Value::as_u64);
    job["pipeline_id"] == run["id"] || suite.is_some_and(|suite| run["check_suite_id"] == suite)
}

fn state(entry: &Value) -> &str {
    text(entry, &["conclusion", "state", "status"])
}

/// The text of the first of these keys that the entry has; empty if it has none.
fn text<'a>(entry: &'a Value, keys: &[&str]) -> &'a str {
    keys.iter().find_map(|key| entry[key].as_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn workflow(id: u64, state: &str) -> Value {
        json!({ "id": id, "check_suite_id": id, "workflow_id": 1, "name": "CI", "event": "push", "status": state })
    }

    fn check_run(suite: u64, conclusion: &str) -> Value {
        json!({ "name": "test", "check_suite": { "id": suite }, "status": "completed", "conclusion": conclusion })
    }

    fn passed() -> Checks {
        Checks { has_passed: true, ..Checks::default() }
    }

    #[test]
    fn jobs_of_each_forge_are_sorted_by_their_state() {
        let jobs = vec![
            json!({ "context": "paasmaker: shop in default", "state": "pending" }),
            json!({ "name": "test", "status": "queued", "conclusion": null }),
            json!({ "name": "audit", "status": "failed", "allow_failure": true }),
            json!({ "context": "ci", "status": "failure" }),
        ];

        let checks = Checks::from_lists(&[], jobs);

        assert_eq!(checks.pending, ["test"]);
        assert_eq!(checks.failed, ["ci"]);
    }

    #[test]
    fn workflow_is_pending_before_and_between_its_jobs() {
        for jobs in [Vec::new(), vec![check_run(1, "success")]] {
            let checks = Checks::from_lists(&[workflow(1, "queued")], jobs);

            assert_eq!(checks.pending, ["workflow CI"]);
        }
    }

    #[test]
    fn replaced_run_and_its_jobs_do_not_count() {
        for (id, state) in [(1, "failure"), (1, "cancelled"), (3, "cancelled")] {
            let runs = [workflow(id, state), workflow(2, "success")];

            assert_eq!(Checks::from_lists(&runs, vec![check_run(id, state)]), passed());
        }
    }

    #[test]
    fn jobs_of_an_earlier_attempt_do_not_count() {
        let mut run = workflow(1, "success");
        run.as_object_mut().unwrap().insert("run_attempt".into(), json!(2));

        assert_eq!(Checks::from_lists(&[run], vec![check_run(1, "cancelled")]), passed());
    }

    #[test]
    fn failure_is_not_hidden_by_a_run_that_did_other_work() {
        for (key, value) in [
            ("workflow_id", json!(2)),
            ("event", json!("schedule")),
            ("head_branch", json!("idea")),
            ("status", json!("skipped")),
        ] {
            let mut later = workflow(2, "success");
            later.as_object_mut().unwrap().insert(key.into(), value);

            let checks = Checks::from_lists(&[later, workflow(1, "failure")], Vec::new());

            assert_eq!(checks.failed, ["workflow CI"], "{key}");
        }
    }

    #[test]
    fn skipped_work_is_not_a_pass() {
        let pipeline = json!({ "id": 1, "status": "skipped" });

        assert_eq!(Checks::from_lists(&[pipeline], Vec::new()), Checks::default());
        assert_eq!(Checks::from_lists(&[], vec![check_run(1, "skipped")]), Checks::default());
    }

    #[test]
    fn own_status_does_not_count_through_its_pipeline() {
        let pipeline = json!({ "id": 1, "status": "failed" });
        let own_status = json!({ "name": "paasmaker: shop in default", "status": "failed", "pipeline_id": 1 });

        assert_eq!(Checks::from_lists(&[pipeline], vec![own_status]), Checks::default());
    }

    /// Y2
    #[test]
    fn workflow_that_does_not_test_the_commit_neither_passes_nor_fails_it() {
        for event in ["schedule", "dynamic", "issue_comment", "workflow_run", "workflow_dispatch"] {
            for state in ["success", "failure", "queued"] {
                let mut unrelated = workflow(2, state);
                unrelated.as_object_mut().unwrap().insert("event".into(), json!(event));
                let jobs = || vec![check_run(2, state)];

                let alone = Checks::from_lists(&[unrelated.clone()], jobs());
                let beside_tests = Checks::from_lists(&[workflow(1, "success"), unrelated], jobs());

                assert_eq!(alone, Checks::default(), "{event} {state}");
                assert_eq!(beside_tests, passed(), "{event} {state}");
            }
        }
    }

    /// Y2
    #[test]
    fn scheduled_pipeline_neither_passes_nor_fails_a_commit() {
        let pushed = json!({ "id": 1, "source": "push", "status": "success" });
        for state in ["success", "failed"] {
            let scheduled = json!({ "id": 2, "source": "schedule", "status": state });
            let jobs = || vec![json!({ "name": "nightly", "status": state, "pipeline_id": 2 })];

            let alone = Checks::from_lists(std::slice::from_ref(&scheduled), jobs());
            let beside_tests = Checks::from_lists(&[pushed.clone(), scheduled], jobs());

            assert_eq!(alone, Checks::default(), "{state}");
            assert_eq!(beside_tests, passed(), "{state}");
        }
    }
}
