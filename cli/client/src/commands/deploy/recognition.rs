//! Finds the manifest of a deployment. A project without one is read twice: first alone, to find its name and its
//! faults, and then with what the cluster can run and how it has built the application so far.

use std::path::Path;

use common::api::plans::{self, RunningPlan};
use common::api::runtimes::RuntimeView;
use common::api::{ApplicationView, InstanceTypeView, runtimes};
use common::application::image::Capability;
use common::id::ApplicationName;
use common::manifest::runtime::IMAGE;
use common::plan::PlanItem;
use common::suggestions::VERSIONS;
use project::pins::{Pin, PlanRecord};
use project::{Approach, ComposeOptions, ExistingApplication, Toolchains};

use super::pins::{self, PinSearch};
use super::source::deploy_action;
use super::{DeployArguments, find, format_7, needs, versions};
use crate::commands::definitions;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult, code};
use crate::projects::manifest::{self, Manifest};
use crate::projects::recognition::{self, ApproachArguments, RecognitionOptions};

pub(super) fn read_manifest(arguments: &DeployArguments) -> CommandResult<Manifest> {
    let directory = &arguments.directory;
    let action = &*deploy_action(directory);
    if directory.is_file() {
        let reason = format!("{} is a file", directory.display());
        return Err(CommandError::new(code::FILE, action, reason).next(
            "name its directory, and use --manifest for a manifest with another name, or COMPOSE_FILE in .env for \
             a compose file",
        ));
    }

    let path = arguments.manifest.as_ref().unwrap_or(directory);
    if let Some(alias) = &arguments.alias
        && (arguments.manifest.is_some() || manifest::find(action, directory)?.is_some())
    {
        arguments.approach.check_unused_dockerfile("a manifest")?;
        return manifest::read(action, path, None)?.renamed(alias, action);
    }

    let name = arguments.name.as_ref();
    let has_manifest = arguments.manifest.is_some() || manifest::may_be_ours(&directory.join(manifest::MANIFEST_FILE));
    match arguments.approach.chosen() {
        Some(Approach::Dockerfile) if has_manifest => {
            arguments.approach.check_unused_dockerfile("a manifest")?;
            manifest::read(action, path, name)
        }
        Some(_) if has_manifest => {
            Err(CommandError::usage(action, "--compose, --public and --translate are for projects without a manifest"))
        }
        Some(_) => manifest::detect(action, directory, name, arguments.approach.options()),
        None => manifest::read(action, path, arguments.name.as_ref()).or_else(|error| {
            // An existing application may not be built from the files that fit best.
            // `recognize_for_cluster` finds out.
            if arguments.manifest.is_some() || !matches!(manifest::find(action, directory), Ok(None)) {
                return Err(error);
            }
            let detect = |existing| {
                let options = RecognitionOptions { existing, ..RecognitionOptions::new(Approach::Language) };
                manifest::detect(action, directory, name, options)
            };
            // An application with a `--name` may also have a start command that the project lacks. Any file stands in
            // for that command.
            let configured = ExistingApplication {
                start_command: if name.is_some() { recognition::list(directory).into_iter().next() } else { None },
                ..ExistingApplication::default()
            };
            // Or the application was deployed with `--dockerfile=PATH`.
            let mut any_dockerfile = RecognitionOptions::new(Approach::Dockerfile);
            any_dockerfile.dockerfile = Some("");

            detect(&ExistingApplication::default())
                .or_else(|_| detect(&configured))
                .or_else(|_| manifest::detect(action, directory, name, any_dockerfile))
                .map_err(|_| error)
        }),
    }
}

/// The manifest of a deployment for one cluster.
pub(super) struct RecognizedProject {
    pub(super) manifest: Manifest,
    /// The plan of the application's last deployment; empty if the project has a manifest, or if that is not known.
    pub(super) previous_plan: Vec<PlanItem>,
}

/// Everything but the files that a plan depends on.
#[derive(Clone)]
struct Planner<'a> {
    action: &'a str,
    name: Option<&'a ApplicationName>,
    runtimes: &'a [RuntimeView],
    toolchains: Option<Toolchains<'a>>,
    approach: Approach,
    flags: ApproachArguments,
    existing: ExistingApplication,
}

impl Planner<'_> {
    fn conclude(&self, directory: &Path) -> CommandResult<Manifest> {
        let options = RecognitionOptions {
            runtimes: self.runtimes,
            toolchains: self.toolchains,
            approach: self.approach,
            existing: &self.existing,
            compose: ComposeOptions { follows_settings: true, ..self.flags.options().compose },
            ..self.flags.options()
        };
        manifest::detect(self.action, directory, self.name, options)
    }
}

/// Recognizes a project without a manifest again, with the versions of languages that the cluster has, and with the
/// pins of the running release.
pub(super) async fn recognize_for_cluster(
    connection: &Connection,
    arguments: &DeployArguments,
    manifest: Manifest,
) -> CommandResult<RecognizedProject> {
    let action = &*deploy_action(&arguments.directory);
    if !manifest.is_recognized() {
        if arguments.replan {
            return Err(CommandError::usage(action, "--replan is for projects without a manifest"));
        }
        return Ok(RecognizedProject { manifest, previous_plan: Vec::new() });
    }

    let directory = &manifest.path;
    let name = &manifest.checked.spec.application;
    let (runtimes, before, is_format_7) = tokio::try_join!(
        connection.get(&runtimes::LIST, (), action),
        find(connection, name),
        format_7::is_in_use(connection, action),
    )?;
    let before = before.as_ref();

    let mut existing = needs::fetch_existing(connection, before, action).await?;
    existing.record = if is_format_7 { PlanRecord::Format7 } else { PlanRecord::Pins(Vec::new()) };
    let approach = choose_approach(arguments.approach.chosen(), before, directory, &mut existing);
    let toolchains = toolchains(&runtimes, before);
    let flags = arguments.approach.clone();
    let mut planner =
        Planner { action, name: arguments.name.as_ref(), runtimes: &runtimes, toolchains, approach, flags, existing };

    let mut detected = match planner.conclude(directory) {
        Err(error) => {
            planner.existing.start_command = match &arguments.assume_command {
                None if before.is_some() => start_command(connection, name).await,
                assumed => assumed.clone(),
            };
            planner.conclude(directory).map_err(|_| error)?
        }
        Ok(detected) => detected,
    };

    let current = toolchains.map_or(&[][..], |toolchains| toolchains.current);
    let available = versions::look_up(connection, &detected.checked.spec, current).await;
    connection.progress.clear();
    let chosen_flags = arguments.approach.ask(&detected.settings, action)?;
    if chosen_flags.is_some() || !available.is_empty() {
        planner.flags = chosen_flags.unwrap_or(planner.flags);
        planner.toolchains = toolchains.map(|toolchains| Toolchains { available: &available, ..toolchains });
        detected = planner.conclude(directory)?;
    }

    let mut running = RunningPlan::default();
    if is_format_7 {
        if let Some(before) = before
            && !arguments.replan
        {
            format_7::check_unchanged(connection, before, &detected, action).await?;
        }
    } else if let Some(before) = before {
        running = connection.get(&plans::RUNNING, before.id, action).await?;
        let search = PinSearch { connection, application: before, running: &running, action };
        let pins = search.find(&detected, |source| as_running(&planner, before, source).conclude(source)).await;
        if arguments.replan {
            detected.plan.extend(pins::describe_dropped(&pins));
        } else if !pins.is_empty() {
            detected = with_pins(planner, directory, &pins).ok_or_else(|| search.needs_decision(&pins))?;
        }
    }

    versions::name_installed(&mut detected.plan, &runtimes);
    Ok(RecognizedProject { manifest: detected, previous_plan: running.items })
}

/// The way to build a project: as the flags say, or else as before. Tells `existing` which Dockerfile it was built from.
fn choose_approach(
    chosen: Option<Approach>,
    before: Option<&ApplicationView>,
    directory: &Path,
    existing: &mut ExistingApplication,
) -> Approach {
    let approach = chosen.unwrap_or_else(|| approach_of(before));
    let may_be_image = matches!(approach, Approach::Best | Approach::Dockerfile);
    existing.dockerfile = if may_be_image { dockerfile_of(before, directory) } else { None };

    // After a failed first deployment, only the usual file has to compete with the project's other files again.
    match existing.dockerfile.as_deref() {
        None | Some("Dockerfile") => approach,
        Some(_) => Approach::Dockerfile,
    }
}

/// The planner for the running source. It leaves out what the user has asked for since, which is not a change of rules.
fn as_running<'a>(planner: &Planner<'a>, before: &'a ApplicationView, source: &Path) -> Planner<'a> {
    let mut running = planner.clone();
    running.existing.variables.remove(VERSIONS);
    running.approach = choose_approach(None, Some(before), source, &mut running.existing);
    running.flags = planner.flags.without_choices();
    running
}

/// The manifest with the running values. None if one of them cannot stay.
fn with_pins(mut planner: Planner<'_>, directory: &Path, pins: &[Pin]) -> Option<Manifest> {
    if pins.iter().any(Pin::needs_decision) {
        return None;
    }

    planner.existing.record = PlanRecord::Pins(pins.to_vec());
    // The same files have just given a valid manifest, so a fault means that the pins do not fit the new plan.
    planner.conclude(directory).ok()
}

/// The toolchains of an application; none if the cluster has no toolchains, or if the application has always used the
/// programs of the nodes.
fn toolchains<'a>(runtimes: &[RuntimeView], application: Option<&'a ApplicationView>) -> Option<Toolchains<'a>> {
    let cluster_has = |capability: Capability| {
        runtimes.iter().any(|runtime| runtime.plugin == IMAGE && runtime.version == capability.version())
    };
    let current = application.and_then(|view| view.versions.iter().find(|version| version.is_current));
    let current = current.map_or(&[][..], |version| &version.tools);
    let may_begin = cluster_has(Capability::Toolchains) && application.is_none_or(|view| !view.uses_installed_tools);
    let uses_toolchains = current.iter().any(|tool| !tool.is_installed);
    if !may_begin && !uses_toolchains {
        return None;
    }

    Some(Toolchains {
        current,
        available: &[],
        prefers_installed_at: cluster_has(Capability::OwnTools).then(crate::system::now),
    })
}

/// The override of the command of `web`, if it has one.
async fn start_command(connection: &Connection, name: &ApplicationName) -> Option<String> {
    let document = definitions::fetch(connection, Some(name)).await.ok()?;
    let mut overrides = document.applications.into_values().next()?.set;
    overrides.remove(&"web".parse().ok()?)?.remove("command")
}

/// The types of the release that an application runs, or ran last.
fn types_of(application: Option<&ApplicationView>) -> Option<&[InstanceTypeView]> {
    let view = application?;
    let number = view.current.or(view.previous)?;
    Some(&view.versions.iter().find(|version| version.number == number)?.instance_types)
}

/// The Dockerfile of the release that an application runs or ran last, or else of its last attempt. A release shows
/// the Dockerfile's path as its image.
fn dockerfile_of(application: Option<&ApplicationView>, project: &Path) -> Option<String> {
    let last = application?.versions.iter().max_by_key(|version| version.number)?;
    let types = types_of(application).unwrap_or(&last.instance_types);
    let is_compose = types.iter().any(|spec| spec.interpolates);
    if is_compose {
        return None;
    }
    types.iter().filter_map(|spec| spec.image.clone()).find(|path| project.join(path).is_file())
}

/// The way in which an application has been built so far.
fn approach_of(application: Option<&ApplicationView>) -> Approach {
    let Some(types) = types_of(application) else {
        return Approach::Best;
    };
    if types.iter().any(|spec| spec.interpolates) {
        Approach::Compose
    } else if types.iter().any(|spec| spec.image.is_some()) {
        Approach::Dockerfile
    } else if types.iter().any(|spec| spec.port.is_some()) {
        Approach::LanguageWithPort
    } else {
        Approach::Language
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches as _};

    use super::*;
    use crate::commands::deploy::image;

    fn parse(words: &[&str]) -> DeployArguments {
        let command = DeployArguments::augment_args(Command::new("deploy").no_binary_name(true));
        DeployArguments::from_arg_matches(&command.try_get_matches_from(words).unwrap()).unwrap()
    }

    #[test]
    fn dockerfile_flag_takes_a_path_only_after_an_equals_sign() {
        let bare = parse(&["--dockerfile", "shop"]);
        let with_path = parse(&["--dockerfile=./ops/live"]);

        assert_eq!(bare.directory, Path::new("shop"));
        assert_eq!(bare.approach.options().dockerfile, Some(""));
        assert_eq!(with_path.approach.options().dockerfile, Some("ops/live"));
    }

    #[test]
    fn dockerfile_flag_without_effect_is_refused_only_with_a_path() {
        let directory = tempfile::tempdir().unwrap();
        let text = project::from_image("shop", "nginx:1", None).manifest;
        std::fs::write(directory.path().join(manifest::MANIFEST_FILE), text).unwrap();

        for (flag, is_accepted) in [("--dockerfile", true), ("--dockerfile=live", false)] {
            let with_manifest = parse(&[flag, directory.path().to_str().unwrap()]);
            let with_rebuild = parse(&[flag, "--rebuild"]);

            assert_eq!(read_manifest(&with_manifest).is_ok(), is_accepted);
            assert_eq!(image::from_arguments(&with_rebuild).is_ok(), is_accepted);
        }
    }
}
