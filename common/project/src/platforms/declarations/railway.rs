//! `railway.json` and `railway.toml`: the commands of one service.

use super::{accept_dockerfile, add_build, add_disk, health};
use crate::draft::programs::{image_of, program};
use crate::draft::{Command, Draft, Process, WEB};
use crate::formats::document::Declaration;
use crate::source::Source;

pub(super) fn add(source: &Source<'_>, root: &Declaration, draft: &mut Draft) {
    let file = draft.platform_file.unwrap_or_default();
    // The path of a setting. A setting for production replaces the general setting.
    let path = |general: &str| {
        let specific = format!("environments.production.{general}");
        if root.get(&specific).is_some() {
            root.ignore(general);
            return specific;
        }
        general.to_owned()
    };

    root.ignore("$schema deploy.runtime deploy.region");
    accept_dockerfile(root, &path("build.dockerfilePath"), draft);
    let mut image = image_of(draft);
    root.ignore(&path("build.builder"));
    if image.is_none()
        && let Some(command) = root.text(&path("build.buildCommand"))
    {
        add_build(source, command, file, draft);
    }

    // Railway builds a Dockerfile whatever the builder is, and its start command replaces the entrypoint.
    if let Some(keys) = &mut image {
        keys.insert("entrypoint", "".into());
    }

    let start = root.text(&path("deploy.startCommand"));
    if let Some(command) = start.filter(|command| !command.trim().is_empty()) {
        let web = Process::new(WEB, program(image.as_ref(), command), file);
        draft.processes.retain(|process| process.is_worker);
        draft.processes.insert(0, web);
    }
    for (_, command) in root.texts(&path("deploy.preDeployCommand")) {
        draft.release_commands.push(Command::new(command, file));
    }

    if let Some(disk) = root.text(&path("deploy.requiredMountPath")) {
        add_disk(disk, file, draft);
    }
    if let Some(web) = draft.processes.first_mut() {
        web.keys.extend(root.read(&path("deploy.healthcheckPath"), health));
    }
}
