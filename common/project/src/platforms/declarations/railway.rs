//! `railway.json` and `railway.toml`: the commands of one service.

use super::{accept_dockerfile, add_build, add_disk, health, image_of, program};
use crate::Source;
use crate::plan::draft::{Command, Draft, Process, WEB};
use crate::plan::rules::Rule;
use crate::platforms::document::Declaration;

pub(super) fn add(source: &Source<'_>, root: &Declaration, draft: &mut Draft) {
    let file = draft.platform_file.unwrap_or_default();
    let has_current_rules = source.follows(Rule::WholeDeclarations);
    // The path of a setting. A setting for production replaces the general setting.
    let path = |general: &str| {
        let specific = format!("environments.production.{general}");
        if has_current_rules && root.get(&specific).is_some() {
            root.ignore(general);
            return specific;
        }
        general.to_owned()
    };

    root.ignore("$schema deploy.runtime deploy.region");
    accept_dockerfile(root, &path("build.dockerfilePath"), draft);
    let mut image = image_of(draft);
    let builder = root.text(&path("build.builder"));
    if image.is_none()
        && let Some(command) = root.text(&path("build.buildCommand"))
    {
        add_build(source, command, file, draft);
    }

    // Railway builds a Dockerfile whatever the builder is, and its start command replaces the entrypoint.
    if has_current_rules && let Some(keys) = &mut image {
        keys.insert("entrypoint", "".into());
    }

    if has_current_rules || image.is_none() || builder.is_none_or(|builder| builder == "DOCKERFILE") {
        let start = root.text(&path("deploy.startCommand"));
        if let Some(command) = start.filter(|command| !has_current_rules || !command.trim().is_empty()) {
            let web = Process::new(WEB, program(image.as_ref(), command), file);
            draft.processes.retain(|process| process.is_worker);
            draft.processes.insert(0, web);
        }
        for (_, command) in root.texts(&path("deploy.preDeployCommand")) {
            draft.release_commands.push(Command::new(command, file));
        }
    }

    if let Some(disk) = root.text(&path("deploy.requiredMountPath")) {
        add_disk(disk, file, draft);
    }
    if let Some(web) = draft.processes.first_mut() {
        web.keys.extend(root.read(&path("deploy.healthcheckPath"), health));
    }
}
