//! The stored and sent form of a job, in which four steps have the names of other steps.
//!
//! Stored jobs have these names, and the manual promises them to scripts. Each is a name that its kind of job does not
//! have in that place, so the step is recognized again when it is read. The list is closed: a new step is stored and
//! sent under its true name.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Job, JobFailure, JobKind, StepName};

/// Each such step, with a kind of job that has it, and its released name there.
const RELEASED_NAMES: [(StepName, JobKind, StepName); 12] = [
    (StepName::BackUp, JobKind::Backup, StepName::Services),
    (StepName::BackUp, JobKind::Delete, StepName::Package),
    (StepName::BackUp, JobKind::Deploy, StepName::Package),
    (StepName::BackUp, JobKind::Rollback, StepName::Package),
    (StepName::BackUp, JobKind::Restore, StepName::Package),
    (StepName::Restore, JobKind::Restore, StepName::Services),
    (StepName::Restore, JobKind::Deploy, StepName::Stop),
    (StepName::Move, JobKind::Move, StepName::Services),
    (StepName::Observe, JobKind::Deploy, StepName::Run),
    (StepName::Observe, JobKind::Rollback, StepName::Run),
    (StepName::Restore, JobKind::Rehearse, StepName::Services),
    (StepName::Observe, JobKind::Rehearse, StepName::Run),
];

fn released_name(kind: JobKind, step: StepName) -> StepName {
    RELEASED_NAMES
        .iter()
        .find(|(row_step, row_kind, _)| *row_step == step && *row_kind == kind)
        .map_or(step, |(_, _, released)| *released)
}

fn true_name(kind: JobKind, released: StepName) -> StepName {
    RELEASED_NAMES
        .iter()
        .find(|(_, row_kind, row_released)| *row_released == released && *row_kind == kind)
        .map_or(released, |(step, _, _)| *step)
}

impl JobFailure {
    /// The failure as it is printed for programs outside of its job, which has this kind.
    #[must_use]
    pub fn with_released_step(mut self, kind: JobKind) -> Self {
        self.step = released_name(kind, self.step);
        self
    }
}

impl Job {
    fn rename_steps(&mut self, rename: impl Fn(StepName) -> StepName) {
        let step_names = self.steps.iter_mut().map(|step| &mut step.name);
        let failed_step = self.failure.iter_mut().map(|failure| &mut failure.step);
        for name in step_names.chain(failed_step) {
            *name = rename(*name);
        }
    }
}

impl Serialize for Job {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut job = self.clone();
        job.rename_steps(|step| released_name(self.kind, step));
        Self::serialize(&job, serializer)
    }
}

impl<'de> Deserialize<'de> for Job {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut job = Self::deserialize(deserializer)?;
        let kind = job.kind;
        // Deployments of the first protocol version really have a step `package`, and none of the later steps.
        if job.steps.iter().all(|step| step.name != StepName::Source) {
            job.rename_steps(|released| true_name(kind, released));
        }
        Ok(job)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn written(kind: JobKind, steps: &[StepName]) -> Value {
        let step = |name| json!({"name": name, "state": "failed", "started": null, "ended": null});
        json!({
            "id": 1, "kind": kind, "application": 1, "version": 1, "version_number": 1, "state": "failed",
            "created": 0, "finished": null, "steps": Vec::from_iter(steps.iter().map(step)),
            "failure": JobFailure::new(*steps.first().unwrap(), "code", String::new()),
        })
    }

    #[test]
    fn later_steps_are_read_from_their_released_names_and_written_as_them() {
        for (step, kind, released) in RELEASED_NAMES {
            let written = written(kind, &[released]);

            let job: Job = serde_json::from_value(written.clone()).unwrap();

            assert_eq!(job.steps.first().unwrap().name, step);
            assert_eq!(job.failure.as_ref().unwrap().step, step);
            assert_eq!(json!(job), written);
        }
    }

    #[test]
    fn deployment_of_the_first_release_is_not_taken_for_a_safe_update() {
        let written = written(JobKind::Deploy, &[StepName::Source, StepName::Package]);

        let job: Job = serde_json::from_value(written).unwrap();

        assert!(!job.is_safe_update());
    }
}
