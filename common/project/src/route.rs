//! Chooses the files that a project is built from: its compose file, its `Dockerfile`, or the files of its language.

mod language;
mod rewrites;

use common::application::image::Capability;

use crate::built_image::{self, divio};
use crate::containers::{compose, docker};
use crate::draft::{self, Draft, check_names, cron};
use crate::evidence::dockerfile::{self, choice};
use crate::languages::static_site::{self, SITES};
use crate::languages::{deno, dotnet, elixir, go, java, node, php, python, ruby, rust, version};
use crate::manifest::{self, DetectedProject};
use crate::needs::{self, keep, slow_visitors};
use crate::platforms::{app_json, aptfile, crontab, declarations, dotcloud, procfile, thirty_loops, vercel};
use crate::source::existing::ExistingApplication;
use crate::source::{Approach, DetectionError, Source, application_directories};
use crate::workspaces::{javascript, uv};

/// Files that indicate a language which can only be built with a manifest.
const NEEDS_MANIFEST: [(&str, &str); 2] = [("build.sbt", "Scala"), ("project.clj", "Clojure")];
/// The most directories that a message names.
const NAMED_MAX: usize = 5;

/// Configuration files of other programs, and what to use instead.
const IGNORED_CONFIGS: [(&str, &str); 8] = [
    ("nginx.conf", SITES),
    ("httpd.conf", SITES),
    ("vercel.json", SITES),
    ("static.json", SITES),
    ("project.toml", MANIFEST_HINT),
    ("heroku.yml", MANIFEST_HINT),
    // For the developer's own machine. Divio uses the second name.
    (".env", "it is for your own machine; if production needs its variables, run `pm env import APP .env`"),
    (".env-local", "`pm env import APP .env-local` imports its variables as secrets"),
];
const MANIFEST_HINT: &str = "`pm init` writes a manifest, where you can set the same";

/// The languages in the order in which they are tried: a project with a Gemfile and a package.json is a Ruby
/// application with assets.
const LANGUAGES: [fn(&Source<'_>, &mut Draft) -> bool; 13] = [
    static_site::add_hugo,
    ruby::add,
    uv::add,
    python::add,
    php::add,
    go::add,
    java::add,
    javascript::add,
    node::add,
    deno::add,
    rust::add,
    elixir::add,
    dotnet::add,
];

/// Concludes how to build and run a project. `name` is the name for the application.
///
/// # Errors
/// If no file says how to run the project.
pub fn recognise(name: &str, source: &Source<'_>) -> Result<DetectedProject, DetectionError> {
    let best_dockerfiles = choice::best(source)?;
    let default_file = dockerfile::built_file(source);
    let file = best_dockerfiles.first().copied().unwrap_or(&default_file);

    let services = built_image::own_services(&source.building(file, None), &mut Draft::new(name));
    let is_declared = services.is_some() || source.dockerfile.is_some_and(|path| !path.is_empty());
    let is_guess = !is_declared && !best_dockerfiles.is_empty() && file != dockerfile::FILE;
    let stage = match services.and_then(|services| services.build()) {
        Some(build) => build.stage.map(|stage| stage.to_lowercase()),
        None => choice::production_stage(source, file),
    };
    let stage = declarations::fly::stage(source).or(stage);
    let stage = source.stage.or(stage.as_deref());

    let planned = best_draft(name, &source.building(file, stage));
    let mut draft = declarations::review::review(source, planned)?;
    if draft.is_image()
        && let Some(reason) = draft.refusal.take()
    {
        return Err(DetectionError(reason));
    }

    if source.dockerfile.is_some() && !draft.is_image() {
        draft.warn("--dockerfile is ignored, because the project has no ./Dockerfile".to_owned());
    } else if let Some(declared) = dockerfile::declared_file(source).filter(|path| path != file) {
        draft.warn(format!(
            "another platform's file names {declared}, so deployments without --dockerfile will build that file"
        ));
    }
    // A whole compose file names its own Dockerfiles.
    let builds_file = draft.is_image() && !draft.is_whole_compose;
    if builds_file && is_guess {
        draft.guess(file, "this is the Dockerfile for production");
    }
    if builds_file && best_dockerfiles.len() > 1 {
        draft.settings.dockerfile_choices = best_dockerfiles.into_iter().map(str::to_owned).collect();
    } else if !draft.is_image() {
        for path in
            choice::production_dockerfiles(source).into_iter().filter(|path| *path != dockerfile::FILE).take(NAMED_MAX)
        {
            let flag = format!("--dockerfile={}", common::text::shell_word(path));
            draft.notice(format!("{path} is not used: `pm deploy {flag}` builds it"));
        }
    }

    vercel::add(source, &mut draft)?;
    needs::start::check(&source.building(file, stage), &mut draft)?;
    if draft.is_image() {
        needs::report_other_queues(&source.building(file, stage), &mut draft);
        crontab::name_unused(&source.building(file, stage), &mut draft);
    }
    cron::finalize(&mut draft);
    slow_visitors::conclude(&source.building(file, stage), &mut draft);
    Ok(manifest::finish(draft, source.existing))
}

/// The draft from the files that fit best, once the Dockerfile is chosen.
fn best_draft(name: &str, source: &Source<'_>) -> Result<Draft, DetectionError> {
    let has_compose = compose::FILES.iter().any(|file| source.has(file));
    let has_dockerfile = source.has_anywhere(&dockerfile::built_file(source));
    let from_compose = || compose::draft(name, source);
    let from_divio = || divio::draft(name, source);
    let from_dockerfile =
        |kept_paths: &[_]| from_divio().unwrap_or_else(|| built_image::draft(name, source, kept_paths));
    if source.approach == Approach::Compose && has_compose {
        return from_compose();
    }

    let is_new_divio =
        source.approach == Approach::Best && source.supports(Capability::Dockerfiles) && from_divio().is_some();
    let native = from_language(name, source);
    let kept_paths = native.as_ref().map_or(&[][..], |draft| &draft.keep);
    let asks_for_dockerfile = source.approach == Approach::Dockerfile && has_dockerfile;
    if asks_for_dockerfile || is_new_divio {
        return Ok(from_dockerfile(kept_paths));
    }

    // The files of other platforms say how to run the project, so its containers are for development.
    let has_platform_file =
        [procfile::FILE, thirty_loops::FILE].iter().chain(&dotcloud::FILES).any(|file| source.has(file));
    let may_use_containers = !has_platform_file && source.approach == Approach::Best;
    let has_language = LANGUAGES.iter().any(|add| add(source, &mut Draft::new(name)));
    let is_translated = native.as_ref().is_ok_and(|draft| draft.is_translated);
    let prefers_dockerfile = || has_dockerfile && compose::runs_published_image(&Draft::new(name).name, source);
    if may_use_containers
        && has_compose
        && !has_language
        && !is_translated
        && !prefers_dockerfile()
        && source.supports(Capability::Images)
    {
        return from_compose().or_else(|error| {
            let mut draft = if has_dockerfile && built_image::is_preferred(source) {
                from_dockerfile(&[])
            } else {
                native.map_err(|_| error.clone())?
            };
            draft.warn(format!("{error}, so the project's other files are used"));
            Ok(draft)
        });
    }

    if !may_use_containers || !has_dockerfile {
        return native;
    }
    match native {
        Ok(mut draft) if !built_image::is_preferred(source) => {
            built_image::explain_translation(source, &mut draft);
            Ok(draft)
        }
        Ok(_) | Err(_) => Ok(from_dockerfile(kept_paths)),
    }
}

/// The manifest for an image of a registry, which listens on `port` if that is given.
pub fn from_image(name: &str, reference: &str, port: Option<u16>) -> DetectedProject {
    let mut draft = Draft::new(name);
    let mut process = draft::Process::new(
        draft::WEB,
        draft::Program::Image([("image", reference.into())].into()),
        "the command line",
    );
    process.keys.extend(port.map(|port| ("port", port.into())));
    draft.processes.push(process);
    manifest::finish(draft, &ExistingApplication::default())
}

/// Concludes how to run a project on the system of the nodes.
fn from_language(name: &str, source: &Source<'_>) -> Result<Draft, DetectionError> {
    let mut draft = Draft::new(name);
    let mut is_old_platform = false;
    let is_complete = if procfile::add(source, &mut draft) {
        declarations::add_to_procfile(source, &mut draft);
        warn_other_platforms(source, &mut draft, procfile::FILE);
        keep::add(source, &mut draft);
        false
    } else if let Some(file) = dotcloud::add(source, &mut draft)? {
        warn_other_platforms(source, &mut draft, file);
        is_old_platform = true;
        true
    } else if thirty_loops::add(source, &mut draft)? {
        warn_other_platforms(source, &mut draft, thirty_loops::FILE);
        is_old_platform = true;
        true
    } else {
        let is_built = add_containers(source, &mut draft);
        declarations::add(source, &mut draft);
        declarations::add_compose_volumes(source, &mut draft);
        keep::add(source, &mut draft);
        is_built
    };

    let is_recognised = is_complete || language::add(source, &mut draft);
    if !is_recognised && let Some((file, language)) = NEEDS_MANIFEST.iter().find(|(file, _)| source.has(file)) {
        return Err(DetectionError(format!(
            "there is no manifest.yml, and according to {file}, this is {language}, which cannot be built without one"
        )));
    }

    draft.build_as_declared();
    static_site::add_built(source, &mut draft);
    if !is_recognised && draft.has_no_processes() {
        static_site::add(source, &mut draft);
        php::add_single_page(source, &mut draft);
    }
    if is_recognised && draft.has_no_processes() {
        docker::add_command(source, &mut draft);
    }
    if !is_recognised {
        check_commands_without_image(source, &draft)?;
    }
    compose::add_pending_workers(&mut draft);
    if let Some(reason) = draft.refusal {
        return Err(DetectionError(reason));
    }

    version::toolchain::add_other_languages(source, &mut draft);
    app_json::add(source, &mut draft);
    aptfile::add(source, &mut draft);
    name_ignored_configs(source, &mut draft);

    if draft.processes.is_empty() {
        let process =
            configured_process(source, is_recognised).ok_or_else(|| no_processes_error(source, is_recognised))?;
        draft.processes.push(process);
    }
    check_names(&draft)?;

    // These platforms have their own conventions.
    if !is_old_platform {
        needs::add(source, &mut draft);
        crontab::name_unused(source, &mut draft);
    }
    declarations::warn_about_outside_volumes(&mut draft);
    draft.check_guessed_paths(source.existing);
    Ok(draft)
}

/// Refuses the commands of a compose file if nothing would install their programs.
fn check_commands_without_image(source: &Source<'_>, draft: &Draft) -> Result<(), DetectionError> {
    let is_of_compose = |process: &draft::Process| compose::FILES.iter().any(|file| process.reason.starts_with(file));
    if draft.has_no_processes() || !source.has(dockerfile::FILE) || !draft.processes.iter().all(is_of_compose) {
        return Ok(());
    }

    Err(DetectionError(format!(
        "the commands of the compose file need the image of {}, which cannot be translated: \
         run `pm deploy --dockerfile`",
        dockerfile::FILE
    )))
}

fn name_ignored_configs(source: &Source<'_>, draft: &mut Draft) {
    let is_ignored = |file: &str| source.has(file) && !(file == vercel::FILE && vercel::has_crons(source));
    for (file, alternative) in IGNORED_CONFIGS.iter().filter(|(file, _)| is_ignored(file)) {
        draft.notice(format!("{file} is not read: {alternative}"));
    }
    if source.has(".htaccess") {
        draft.notice(format!(".htaccess is only used for access rules: {SITES}"));
    }
    rewrites::name_nested(source, draft);
}

/// The web process with the command that a user has set for the application, unless the source looks like the wrong
/// directory.
fn configured_process(source: &Source<'_>, is_recognised: bool) -> Option<draft::Process> {
    let command = source.existing.start_command.as_ref()?;
    let names_a_file = source.paths.iter().any(|path| command.contains(path.as_str()));
    let is_single_application = || is_recognised && application_directories(source).is_empty();
    if !names_a_file && !is_single_application() {
        return None;
    }

    let program = draft::Program::Shell(command.replace("%(port)d", "$PORT").replace("%%", "%"));
    Some(draft::Process::new(draft::WEB, program, "the application's configuration"))
}

/// Adds the `Dockerfile` and the compose file. Returns true if they also say how to build the project.
fn add_containers(source: &Source<'_>, draft: &mut Draft) -> bool {
    let has_own_server = || {
        let mut language_draft = Draft::new(&draft.name);
        LANGUAGES.iter().any(|add| add(source, &mut language_draft)) && !language_draft.has_no_processes()
    };
    // Half of a Dockerfile, or its server for development, is worse than the framework's own rules.
    if source.has(dockerfile::FILE) && !docker::is_portable(source) && has_own_server() {
        if !built_image::is_expected(source) {
            draft.notice(format!(
                "{} is not used, because the project's own files say how to run it: `pm deploy --dockerfile` builds it",
                dockerfile::FILE
            ));
        }
        compose::add_databases(source, draft);
        return false;
    }

    let is_built = docker::add(source, draft);
    compose::add(source, draft);
    is_built
}

/// The reason why nothing would run, with one next step.
fn no_processes_error(source: &Source<'_>, is_recognised: bool) -> DetectionError {
    let directories = application_directories(source);
    let quoted_names = Vec::from_iter(directories.iter().take(NAMED_MAX).map(|name| format!("`{name}`")));
    let compose_file = compose::FILES.iter().find(|file| source.has(file));

    let reason = if let Some(file) = compose_file
        && !quoted_names.is_empty()
    {
        format!(
            "no file here says which program to run, but {file} describes the project: \
             run `pm deploy --compose`, or deploy one of {}",
            quoted_names.join(", ")
        )
    } else if source.paths.iter().any(|path| path.eq_ignore_ascii_case("procfile")) && !is_recognised {
        "the Procfile names no process, or is not spelled `Procfile`".to_owned()
    } else if let Some((first, (last, others))) = directories.first().zip(quoted_names.split_last()) {
        let subject = match others {
            [] => format!("{last} looks like an application"),
            _ => format!("{} and {last} look like applications", others.join(", ")),
        };
        format!(
            "no file here says which program to run, but {subject}: run `pm deploy {}`",
            common::launch::quoted(first)
        )
    } else if is_recognised {
        "no file says which program to run: write a Procfile with a line such as `web: COMMAND`".to_owned()
    } else {
        "no Procfile, requirements.txt, package.json, index.html or similar file says what to run: \
         write a Procfile with a line such as `web: COMMAND`"
            .to_owned()
    };
    DetectionError(reason)
}

/// A project with the files of several platforms has probably moved from one to another.
fn warn_other_platforms(source: &Source<'_>, draft: &mut Draft, used_file: &str) {
    let files = dotcloud::FILES.iter().chain(&compose::FILES).chain(&[thirty_loops::FILE, dockerfile::FILE]).copied();
    for file in files.filter(|file| *file != used_file && source.has(file)) {
        draft.notice(format!("{file} is not read, because {used_file} is used"));
    }
}
