//! The plan of a project that has a manifest, so that a dry run shows what a first deployment would create and run.

use common::application::VersionSpec;
use common::manifest::overrides::values_of;
use common::manifest::service::database;
use common::plan::{PlanItem, PlanTopic};

/// The conclusions from the manifest in this file.
pub(super) fn describe(file: &str, spec: &VersionSpec) -> Vec<PlanItem> {
    let build_commands = spec.prepare.iter().flat_map(|prepare| &prepare.scripts).flat_map(|script| &script.commands);
    let build = build_commands.map(|command| (PlanTopic::Build, format!("build: {command}")));

    let release_commands = spec.release.iter().flat_map(|release| &release.script.commands);
    let release = release_commands.map(|command| (PlanTopic::Start, format!("before each release: {command}")));

    let start = spec.instance_types.iter().filter_map(|instance_type| {
        let command = values_of(instance_type).remove("command")?;
        Some((PlanTopic::Start, format!("{}: {command}", instance_type.name)))
    });
    let services = spec.services.iter().map(|service| {
        let kind = database(service.plugin.as_str()).map_or(service.plugin.as_str(), |database| database.title);
        (PlanTopic::Database, format!("service `{}`: {kind}", service.name))
    });
    let kept = spec.keep.iter().map(|path| (PlanTopic::Files, format!("keep: {path}")));

    let all = build.chain(release).chain(start).chain(services).chain(kept);
    all.map(|(topic, text)| PlanItem { topic: Some(topic), ..PlanItem::conclusion(file, text) }).collect()
}
