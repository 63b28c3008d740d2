//! Chooses the lines of a plan that are worth printing again.

use common::plan::{PlanItem, PlanItemKind, PlanTopic};

/// The differences between the plans of two deployments.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PlanChanges {
    /// The new conclusions and notices, and then the conclusions that no longer hold.
    pub(super) changed: Vec<PlanItem>,
    /// All warnings, because they still need attention.
    pub(super) warnings: Vec<PlanItem>,
}

impl PlanChanges {
    pub(super) fn between(previous: &[PlanItem], items: &[PlanItem]) -> Self {
        let (warnings, others): (Vec<_>, Vec<_>) =
            items.iter().cloned().partition(|item| item.kind == PlanItemKind::Warning);
        let added = others.into_iter().filter(|item| !contains(previous, item));
        let dropped = previous
            .iter()
            .filter(|item| describes_release(item) && !contains(items, item))
            .map(|item| PlanItem { text: format!("no longer: {}", item.text), line: None, ..item.clone() });

        Self { changed: added.chain(dropped).collect(), warnings }
    }
}

/// True if the plan says the same, perhaps for another line of the file.
fn contains(plan: &[PlanItem], wanted: &PlanItem) -> bool {
    plan.iter().any(|item| statement(item) == statement(wanted) && item.file == wanted.file)
}

/// The text of an item. A version is followed by its reason, which is another one from the second deployment on.
fn statement(item: &PlanItem) -> &str {
    match item.text.split_once(", ") {
        Some((version, reason)) if item.topic == Some(PlanTopic::Language) && !reason.starts_with("version ") => {
            version
        }
        Some(_) | None => &item.text,
    }
}

/// False for a line that only a first deployment has, such as that about a new database or a generated secret. A
/// language is never dropped without another one.
fn describes_release(item: &PlanItem) -> bool {
    matches!(item.topic, Some(PlanTopic::Build | PlanTopic::Start | PlanTopic::Files))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(place: &str, text: &str) -> PlanItem {
        PlanItem { topic: Some(PlanTopic::Start), ..PlanItem::conclusion(place, text) }
    }

    #[test]
    fn unchanged_plan_leaves_only_its_warnings() {
        let secret = PlanItem::conclusion("app.py:3", "SECRET_KEY is a generated secret");
        let previous = [start("Procfile:1", "`web` runs"), secret, PlanItem::notice("a"), PlanItem::warning("b")];
        let items = [start("Procfile:2", "`web` runs"), PlanItem::notice("a"), PlanItem::warning("b")];

        let changes = PlanChanges::between(&previous, &items);

        assert_eq!(changes, PlanChanges { changed: Vec::new(), warnings: vec![PlanItem::warning("b")] });
    }

    #[test]
    fn added_and_dropped_processes_are_shown() {
        let previous = [start("Procfile:1", "`web` runs"), start("Procfile:2", "`clock` runs")];
        let items = [start("Procfile:1", "`web` runs"), start("Procfile:2", "`worker` runs")];

        let changes = PlanChanges::between(&previous, &items);

        let lines: Vec<String> = changes.changed.iter().map(ToString::to_string).collect();
        assert_eq!(lines, ["Procfile:2: `worker` runs", "Procfile: no longer: `clock` runs"]);
    }
}
