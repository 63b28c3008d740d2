//! The result of recognition: a draft as the text of a manifest (`write`), and as the lines that users see (`plan`).

mod plan;
pub(crate) mod write;

use common::plan::{PlanItem, PlanItemKind};
use common::suggestions::FORMAT_7_PLAN;

use crate::draft::needs::Needs;
use crate::draft::settings::ComposeSettings;
use crate::draft::{Draft, pinned};
use crate::source::existing::ExistingApplication;
use crate::source::pins::PlanRecord;

/// The conclusions about a project.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DetectedProject {
    /// A manifest, with a comment for each reason.
    pub manifest: String,
    /// The conclusions, each with its file; then the parts of the files that the manifest lacks, with what to do
    /// instead.
    pub plan: Vec<PlanItem>,
    /// The settings that its compose file needs.
    pub settings: ComposeSettings,
    /// The variables that must be generated or asked for.
    pub needs: Needs,
}

impl DetectedProject {
    /// The conclusions as sentences.
    pub fn reasons(&self) -> Vec<String> {
        self.plan.iter().filter(|item| item.kind == PlanItemKind::Conclusion).map(ToString::to_string).collect()
    }

    /// The warnings and the notices as sentences.
    pub fn notices(&self) -> Vec<String> {
        self.plan.iter().filter(|item| item.kind != PlanItemKind::Conclusion).map(ToString::to_string).collect()
    }
}

/// Writes the manifest and the plan of a draft.
pub(crate) fn finish(mut draft: Draft, existing: &ExistingApplication) -> DetectedProject {
    pinned::apply(&mut draft, existing.record.pins());
    // An unknown database may be among the uploads. Upgrade from format 7: its pacemakers refuse the list.
    if draft.needs.may_create_database || draft.needs.hides_its_files || existing.record == PlanRecord::Format7 {
        draft.needs.uploads.clear();
    }
    // Upgrade from format 7: its pacemakers recognize a plan by these variables.
    if existing.record == PlanRecord::Format7 && std::mem::take(&mut draft.is_observed) {
        FORMAT_7_PLAN.into_iter().for_each(|(name, value)| draft.set(name, value));
    }
    draft.finalize(existing);

    DetectedProject {
        plan: plan::items(&draft),
        manifest: write::manifest(&draft, &existing.record),
        settings: draft.settings,
        needs: draft.needs,
    }
}
