//! The story of a job: the plan and the comparison that it began with, and the steps that follow it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::comparison::Difference;
use super::moves::InstanceMove;
use crate::plan::{PlanItem, PlanItemKind};

/// The most bytes in the story of a job, which every pacemaker stores. That is about 120 lines.
pub const STORY_MAX_BYTES: usize = 16 << 10;

/// The overhead in bytes that is counted for each item in addition to its strings.
const ITEM_BYTES: usize = 32;

/// The facts that a job began with. They never contain the value of a secret.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct JobStory {
    /// The conclusions, notices and warnings of a deployment. Only developers get them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub plan: Vec<PlanItem>,
    /// The effects of the change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub comparison: Vec<Difference>,
    /// The first steps of a recipe that is being installed. Only developers get them.
    pub first_steps: Option<String>,
    /// The warnings and the advice that `pm` added when the job had ended. Only developers get them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<PlanItem>,
    /// The backup that a clone or a restore to a time has made first.
    pub backup: Option<u64>,
    /// The moves that a rebalancing has completed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moved: Vec<InstanceMove>,
    /// True if items were left out, because the story was too long.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_shortened: bool,
}

impl JobStory {
    /// Leaves out items until the story fits into [`STORY_MAX_BYTES`]. Warnings have the first claim to that space.
    pub fn shorten(&mut self) {
        let mut bytes_left = STORY_MAX_BYTES;
        let mut is_shortened = false;
        let mut fits = |texts: [&str; 2]| {
            let bytes = texts.iter().map(|text| text.len()).fold(ITEM_BYTES, usize::saturating_add);
            let Some(rest) = bytes_left.checked_sub(bytes) else {
                is_shortened = true;
                return false;
            };
            bytes_left = rest;
            true
        };

        // The first pass gives space to risks, first steps and warnings, and the second pass to the other items.
        for is_warning in [true, false] {
            self.comparison.retain(|effect| effect.risk.is_some() != is_warning || fits([&effect.name, &effect.text]));
            self.first_steps.take_if(|steps| is_warning && !fits([steps, ""]));
            self.plan.retain(|item| {
                (item.kind == PlanItemKind::Warning) != is_warning
                    || fits([item.file.as_deref().unwrap_or_default(), &item.text])
            });
        }

        self.is_shortened = is_shortened;
    }
}

/// A command that helps after a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NextStep {
    /// The command line.
    pub command: String,
    /// The step's purpose, to follow the command in a sentence: "explains the failure".
    pub purpose: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_story_is_shortened_and_keeps_its_warnings() {
        let mut story = JobStory::default();
        story.plan.resize(10_000, PlanItem::conclusion("Procfile:1", "`web` runs `serve`"));
        story.plan.push(PlanItem::warning("KEY is not set"));

        story.shorten();

        assert!(story.is_shortened && story.plan.len() < STORY_MAX_BYTES / ITEM_BYTES);
        assert_eq!(story.plan.first().unwrap().line, Some(1));
        assert_eq!(story.plan.last().unwrap().labeled(), "warning: KEY is not set");
    }
}
