//! Node.js: `package.json` determines what is installed, built and started.

mod asset_build;
pub(crate) mod candidate;
mod committed;
pub(crate) mod installation;
mod packages;
mod result;
mod version;
pub(crate) mod workspace;

use std::collections::BTreeSet;

use common::launch::quoted;
use common::manifest::runtime;
use common::pattern::{capture, pattern};
use serde_json::Value;

pub(crate) use self::packages::PackageManager;
use self::version::VERSION;
use crate::draft::{Draft, Program};
use crate::evidence::dependencies::{Dependencies, keys};
use crate::evidence::frameworks::{self, Output, UsedFramework};
use crate::evidence::{dockerfile, netlify};
use crate::languages::{build_caches, members};
use crate::source::Source;

pub(crate) const FILE: &str = "package.json";
/// The scripts that start the application if there is no `start`.
const START_SCRIPTS: [&str; 4] = ["start:prod", "prod", "serve", "server"];
/// The scripts that run a worker, the most specific first.
pub(crate) const WORKER_SCRIPTS: &[&str] = &[
    "start:worker:prod",
    "worker:prod",
    "start:worker",
    "worker:start",
    "start:workers",
    "worker",
    "workers",
    "queue:work",
    "queue:worker",
];
/// The scripts that run a scheduler, the most specific first.
pub(crate) const SCHEDULER_SCRIPTS: &[&str] = &["start:scheduler", "scheduler", "start:cron", "cron", "clock"];
/// Programs that need development dependencies of other names, such as their package or types.
const NEED_DEV_PACKAGES: [&str; 8] = ["tsc", "ts-node", "nest", "babel-node", "babel", "sequelize", "run-s", "run-p"];

/// The most subdirectories whose JavaScript is built for another language's project.
const NESTED_MAX: usize = 2;

/// Adds a Node.js project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let package = match read_package_json(source) {
        Some(Ok(package)) => package,
        Some(Err(reason)) => {
            draft.refuse(reason);
            return true;
        }
        None => return add_program(source, draft),
    };

    let manager = add_runtime(source, draft, &package);
    let used = frameworks_of(source);
    add_own_build(source, draft, &package, &used, &manager);
    if script(&package, "build").is_none() && package.get("workspaces").is_none() {
        add_nested_builds(source, asset_build::directories_of_dockerfile(source), draft);
    }

    if draft.needs_server() {
        let has_scripts = ["start", "build"].iter().all(|name| script(&package, name).is_some());
        if source.has("nx.json") && !has_scripts {
            draft.refuse(format!(
                "nx.json: the targets of Nx are not read: add the scripts `build` and `start` to {FILE}, such as \
                 `nx build web` and the command that runs its result"
            ));
        }
        add_start(source, draft, &package, &used);
    }

    add_cleanup(source, draft, &package, &used, &manager);
    true
}

/// Adds Node.js, and the installation of the project's packages.
pub(crate) fn add_runtime(source: &Source<'_>, draft: &mut Draft, package: &Value) -> PackageManager {
    draft.language = Some(version::language(source, draft, package));
    draft.set("NODE_ENV", "production");
    // npm's update notice would be the last output of every command that fails.
    draft.set("NPM_CONFIG_UPDATE_NOTIFIER", "false");
    add_install(source, draft, package)
}

/// The frameworks that decide how a project is built and started.
pub(crate) fn frameworks_of(source: &Source<'_>) -> Vec<UsedFramework> {
    frameworks::find(source, runtime::NODE, &Dependencies::node(source))
}

/// The way in which a project serves requests.
enum Start<'a> {
    /// A command of npm, which other package managers have too.
    Script(String),
    /// A command, and the file that shows it.
    Command(String, &'a str),
    /// The files that the build creates.
    Site(Site),
    /// A server or a site: only the result of the build shows which.
    BuildResult,
}

/// Adds the type that gets the requests, if a file shows its program.
pub(crate) fn add_start(source: &Source<'_>, draft: &mut Draft, package: &Value, used: &[UsedFramework]) {
    match detect_start(source, package, used) {
        Some(Start::Script(command)) => {
            draft.serve(Program::Shell(draft.with_package_manager(&command)), FILE);
        }
        Some(Start::Command(command, file)) => draft.serve(Program::Shell(command), file),
        Some(Start::Site(site)) => add_site(source, draft, &site),
        Some(Start::BuildResult) => result::serve(draft),
        None => {}
    }
}

fn detect_start<'a>(source: &Source<'_>, package: &'a Value, used: &[UsedFramework]) -> Option<Start<'a>> {
    let is_for_production =
        |name: &&str| script(package, name).is_some_and(|command| !frameworks::is_for_development(command));
    let program =
        package.get("bin").and_then(|bin| bin.as_str().or_else(|| bin.as_object()?.values().next()?.as_str()));
    let entry = package
        .get("main")
        .and_then(Value::as_str)
        .into_iter()
        .chain(["server.js", "index.js", "app.js"])
        .chain(program)
        .map(|path| path.trim_start_matches("./"))
        .find(|path| source.has(path));

    let start = script(package, "start").unwrap_or_default().trim();
    // `nest start` compiles the project again at each start.
    let compiles = start.starts_with("nest start") && script(package, "build").is_some();
    let is_replaced =
        used.iter().filter_map(|used| used.framework.replaces).any(|replaced| start.starts_with(replaced));
    // After a crash, nodemon waits for a file to change.
    let watched = capture(pattern!(r"^nodemon ([\w./-]+\.[cm]?js|\./bin/www)$"), start);
    let is_published = netlify::publish_dir(source).is_some();
    let build_may_decide = script(package, "build").is_some() && !is_published;

    if compiles && is_for_production(&"start:prod") {
        Some(Start::Script("npm run start:prod".to_owned()))
    } else if let Some(path) = watched
        && !is_replaced
    {
        Some(Start::Command(format!("node {path}"), FILE))
    } else if !is_replaced && is_for_production(&"start") {
        Some(Start::Script("npm start".to_owned()))
    } else if let Some((command, _)) = frameworks::server(used) {
        Some(Start::Command(command, FILE))
    } else if build_may_decide && is_result_unknown(source, package, used) {
        Some(Start::BuildResult)
    } else if let Some(site) = built_site(source, package, used) {
        Some(Start::Site(site))
    } else if let Some(path) = entry {
        Some(Start::Command(format!("node {}", quoted(path)), path))
    } else if !is_published && let Some(name) = START_SCRIPTS.into_iter().find(is_for_production) {
        Some(Start::Script(format!("npm run {name}")))
    } else {
        let is_alone = crate::source::application_directories(source).is_empty() && !source.has(dockerfile::FILE);
        (build_may_decide && is_alone).then_some(Start::BuildResult)
    }
}

/// True if the build may make a server as well as a site. Vite needs a page to make a site from.
fn is_result_unknown(source: &Source<'_>, package: &Value, used: &[UsedFramework]) -> bool {
    let has_page = source.paths.iter().any(|path| path.ends_with(".html") && !path.starts_with("public/"));
    used.iter().find(|used| used.framework.output.is_some()).is_some_and(|used| {
        let is_vite_without_page = used.framework.name == "Vite" && !has_page;
        let is_angular_with_server =
            used.framework.name == "Angular" && package.pointer("/dependencies/@angular~1ssr").is_some();
        is_vite_without_page || is_angular_with_server
    })
}

/// Removes the packages that only the build needs, and adds the package manager if the application calls it.
fn add_cleanup(
    source: &Source<'_>,
    draft: &mut Draft,
    package: &Value,
    used: &[UsedFramework],
    manager: &PackageManager,
) {
    let commands = draft.processes.iter().filter_map(|process| match &process.program {
        Program::Shell(command) => Some(command.as_str()),
        Program::Image(_) | Program::Files(_) | Program::Pages(_) => None,
    });
    let commands: Vec<&str> =
        commands.chain(draft.release_commands.iter().map(|command| command.text.as_str())).collect();
    if commands.is_empty() {
        if !draft.has_no_processes() {
            draft.arrange(build_caches::removal("node_modules"), FILE);
        }
        return;
    }

    // `pm run` needs the tools of these scripts too.
    let database_scripts = keys(package, "scripts").filter(|name| pattern!(r"migrat|seed|^db:").is_match(name));
    let background_commands = background_commands(draft, package);
    let further_commands = database_scripts.chain(background_commands.iter().map(String::as_str));
    let called_words = script_words(package, commands.into_iter().chain(further_commands).collect());
    let dev_packages = Vec::from_iter(keys(package, "devDependencies"));
    // Next.js compiles next.config.ts at each start.
    let are_needed = dev_packages.iter().chain(&NEED_DEV_PACKAGES).any(|name| called_words.contains(*name))
        || source.has("next.config.ts")
        || used.iter().any(|used| used.framework.migration.is_some());

    if let Some(prune) = manager.prune()
        && !dev_packages.is_empty()
        && !are_needed
    {
        draft.script(prune, FILE, "the packages for development are removed");
    }
    if called_words.contains(manager.name) {
        add_manager(draft, manager);
    }
}

/// The commands of the worker and the scheduler, whose types are added only when their broker is known.
fn background_commands(draft: &Draft, package: &Value) -> Vec<String> {
    [WORKER_SCRIPTS, SCHEDULER_SCRIPTS]
        .into_iter()
        .filter_map(|names| background_script(package, names))
        .map(|name| draft.with_package_manager(&format!("npm run {name}")))
        .collect()
}

/// Puts the package manager into the package, unless it is installed.
pub(crate) fn add_manager(draft: &mut Draft, manager: &PackageManager) {
    if let Some(tool) = manager.npx_package() {
        let name = manager.name;
        let link =
            format!("mkdir -p node_modules/.bin && ln -sf ../../.{name}/node_modules/.bin/{name} node_modules/.bin");
        draft.arrange(format!("npm install --prefix .{name} {tool} && {link}"), FILE);
    }
}

/// The words of these commands, and of the scripts that they may run.
pub(crate) fn script_words<'a>(package: &'a Value, mut commands: Vec<&'a str>) -> BTreeSet<String> {
    let is_separator = |sign: char| sign.is_whitespace() || "&;|='\"/".contains(sign);
    let mut words = BTreeSet::new();
    while let Some(command) = commands.pop() {
        for word in command.split(is_separator) {
            if words.insert(word.to_owned()) {
                commands.extend(
                    ["", "pre", "post"].iter().filter_map(|prefix| script(package, &format!("{prefix}{word}"))),
                );
            }
        }
    }
    words
}

/// A program without packages.
fn add_program(source: &Source<'_>, draft: &mut Draft) -> bool {
    const PROGRAM: &str = "server.js";
    if !source.has(PROGRAM) {
        return false;
    }

    draft.language = Some(VERSION.language(source, draft, None, PROGRAM));
    draft.serve(Program::Shell(format!("node {PROGRAM}")), PROGRAM);
    true
}

/// A site that the build creates.
struct Site {
    /// The directory of the site.
    root: String,
    /// The site's subdirectory for files whose names change with their content.
    assets: &'static str,
    /// True for a single page that interprets paths itself.
    is_spa: bool,
    /// The command that builds it, if there is no script for that.
    build: Option<String>,
}

fn add_site(source: &Source<'_>, draft: &mut Draft, site: &Site) {
    let Site { root, assets, .. } = site;
    if let Some(build) = &site.build {
        let caches = build_caches::of_javascript(source);
        build_caches::around(source, draft, &caches, |draft| {
            draft.prepare(draft.with_package_manager(build), FILE);
        });
    }

    if netlify::publish_dir(source).is_none() {
        result::check_site(root, draft);
    }

    if site.is_spa {
        let rule = format!("[ -e {root}/_redirects ] || echo '/* /index.html 200' > {root}/_redirects");
        draft.arrange(rule, FILE);
    }
    if !assets.is_empty() {
        let rule = format!(
            "[ -e {root}/_headers ] || printf '/{assets}/*\\n  Cache-Control: \
             public, max-age=31536000, immutable\\n' > {root}/_headers"
        );
        draft.arrange(rule, FILE);
    }

    draft.serve(Program::Files(root.clone()), FILE);
}

/// Adds the build of a project whose server uses another language.
pub(crate) fn add_assets(source: &Source<'_>, draft: &mut Draft) {
    let package = match read_package_json(source) {
        Some(Ok(package)) => package,
        Some(Err(reason)) => return draft.notice(format!("{reason}, so the file is left out")),
        None => return,
    };
    let Some(build) = asset_build::find(source, &package) else { return asset_build::name_unused(&package, draft) };

    version::toolchain(source, draft, &package);
    let manager = add_install(source, draft, &package);
    // The build commands of another platform's file may need the other language's packages.
    let declared = std::mem::take(&mut draft.declared_build);
    add_own_build(source, draft, &package, &[], &manager);
    if build != "build" && script(&package, "heroku-postbuild").is_none() {
        let global_tools = asset_build::global_tools(source, script(&package, build).unwrap_or_default());
        let command = manager.command(&format!("run {}", quoted(build)));
        match global_tools.as_slice() {
            [] => draft.prepare(build_command(draft, &manager, build), FILE),
            tools => draft.prepare(format!("npx --yes -p {} -- {command}", tools.join(" -p ")), FILE),
        }
    }
    draft.declared_build = declared;
}

/// Adds the assets of a project without a script `build`: the packages for its `postinstall`, and the builds in
/// subdirectories such as `frontend`.
pub(crate) fn add_other_assets(source: &Source<'_>, draft: &mut Draft) {
    let nested_package =
        pattern!(r"^([\w-]+/)?(frontend|client|ui|web|webapp|assets|static_src|theme|vue3?)/package\.json$");
    // The subdirectories are built even if the root has no valid `package.json`.
    let root = read_package_json(source).and_then(Result::ok).unwrap_or_default();
    let has_build = script(&root, "build").is_some();
    // Without dependencies, the script only sets up tools for development.
    let installs = script(&root, "postinstall").is_some() && root.get("dependencies").is_some();
    if installs && asset_build::find(source, &root).is_none() {
        add_packages(source, draft);
    }

    if has_build {
        return;
    }

    let mut directories = asset_build::directories_of_dockerfile(source);
    directories.extend(
        source
            .find(|path| nested_package.is_match(path) && !path.starts_with("docs/"))
            .filter_map(|file| file.strip_suffix(FILE)?.strip_suffix('/'))
            .filter(|directory| !members::is_aside(directory)),
    );
    let built = Vec::from_iter(directories.iter().copied().take(NESTED_MAX));
    asset_build::name_unbuilt_frontends(source, &built, draft);
    add_nested_builds(source, directories, draft);
}

fn add_nested_builds(source: &Source<'_>, directories: BTreeSet<&str>, draft: &mut Draft) {
    for directory in directories.into_iter().take(NESTED_MAX) {
        let mut nested_draft = Draft::new(&draft.name);
        members::within(source, directory, |source| add_assets(source, &mut nested_draft));
        draft.add_nested_build(directory, nested_draft, committed::committed_result(source, directory).as_deref());
    }
}

/// Installs the locked packages of a project without a script `build`, whose style sheets may import them.
pub(crate) fn add_imported_packages(source: &Source<'_>, draft: &mut Draft) {
    let package = read_package_json(source).and_then(Result::ok).unwrap_or_default();
    let is_locked = source.has("package-lock.json") || source.has("yarn.lock");
    if is_locked && asset_build::find(source, &package).is_none() && package.get("dependencies").is_some() {
        add_packages(source, draft);
    }
}

/// Installs the packages for a Node.js process in another language's project, unless its assets have needed them.
pub(crate) fn add_packages_unless_built(source: &Source<'_>, draft: &mut Draft) {
    let package = read_package_json(source).and_then(Result::ok).unwrap_or_default();
    let is_installed =
        asset_build::find(source, &package).is_some() || draft.prepare.iter().any(|command| command.reason == FILE);
    if !is_installed {
        add_packages(source, draft);
    }
}

/// Installs the packages of a project that another tool builds.
pub(crate) fn add_packages(source: &Source<'_>, draft: &mut Draft) {
    if let Some(Ok(package)) = read_package_json(source) {
        version::toolchain(source, draft, &package);
        let manager = PackageManager::add(source, draft, &package);
        installation::add(source, draft, &package, &manager);
    }
}

fn read_package_json(source: &Source<'_>) -> Option<Result<Value, String>> {
    let package = serde_json::from_str(&source.text(FILE)?);
    Some(package.map_err(|error| format!("{FILE}:{}: this is not valid JSON: {error}", error.line())))
}

pub(crate) fn script<'a>(package: &'a Value, name: &str) -> Option<&'a str> {
    package.get("scripts")?.get(name)?.as_str()
}

/// The first of these scripts that the project has for production. Wrangler's workers run at Cloudflare.
pub(crate) fn background_script(package: &Value, names: &[&'static str]) -> Option<&'static str> {
    let unsuitable = pattern!(r"\b(watch|nodemon|dev|development|wrangler)\b");
    names.iter().copied().find(|name| script(package, name).is_some_and(|command| !unsuitable.is_match(command)))
}

fn add_install(source: &Source<'_>, draft: &mut Draft, package: &Value) -> PackageManager {
    let manager = PackageManager::add(source, draft, package);
    if script(package, "heroku-prebuild").is_some() {
        draft.prepare(draft.with_package_manager("npm run heroku-prebuild"), FILE);
    }

    let ignored = source.text(".gitignore").unwrap_or_default();
    if (source.has_entries)("node_modules") && !ignored.contains("node_modules") {
        // The project's own node_modules may be for another system.
        draft.prepare("rm -rf node_modules", "node_modules");
    }

    installation::add(source, draft, package, &manager);
    manager
}

/// Adds the script `build`, and the commands of frameworks around it.
pub(crate) fn add_own_build(
    source: &Source<'_>,
    draft: &mut Draft,
    package: &Value,
    used: &[UsedFramework],
    manager: &PackageManager,
) {
    for UsedFramework { framework, file } in used {
        match framework.setup.map(|setup| draft.with_package_manager(setup)) {
            // The plan shows the name of the framework's entry instead of this script.
            Some(setup) if setup.contains(';') => draft.arrange(setup, file),
            Some(setup) => draft.prepare(setup, file),
            None => {}
        }
    }

    // Programs that are told to read `.env` refuse to start without it.
    let scripts = package.get("scripts").map(Value::to_string).unwrap_or_default();
    if pattern!(r"--env-file[= ](\./)?\.env[ \x22]|env-cmd").is_match(&scripts) {
        draft.prepare("touch .env", FILE);
    }

    // As on Heroku, `heroku-postbuild` replaces `build`.
    let build = ["heroku-postbuild", "build"];
    let caches = build_caches::of_javascript(source);
    build_caches::around(source, draft, &caches, |draft| {
        if !draft.build_as_declared()
            && let Some(name) = build.iter().find(|name| script(package, name).is_some())
        {
            draft.prepare(build_command(draft, manager, name), FILE);
        }
    });

    for UsedFramework { framework, file } in used {
        if let Some(finish) = framework.finish {
            draft.arrange(finish, file);
        }
    }
}

/// The command that runs a build script. That of a member or a frontend is repeated only if its inputs have changed.
fn build_command(draft: &Draft, manager: &PackageManager, name: &str) -> String {
    let command = manager.command(&format!("run {}", quoted(name)));
    // Nearly every edit changes the inputs of a whole project, so observing its build would only slow it down.
    let is_whole_project =
        !draft.is_member && draft.language.as_ref().is_some_and(|language| language.plugin == runtime::NODE);
    let needs_network = manager.npx_package().is_some();

    if is_whole_project || needs_network { command } else { format!("cached --observed -- {command}") }
}

/// The site that the build creates, if it creates one.
fn built_site(source: &Source<'_>, package: &Value, used: &[UsedFramework]) -> Option<Site> {
    let published = netlify::publish_dir(source);
    let outputs = || used.iter().filter_map(|used| used.framework.output);
    let spa_tool = outputs().find_map(|output| match output {
        Output::SinglePage(root, assets) => Some((root, assets)),
        Output::Server(_) | Output::Pages(..) => None,
    });
    let has_program =
        package.get("main").and_then(Value::as_str).is_some_and(|main| source.has(main)) || source.has("server.js");
    // A generator may be there only for the project's documentation.
    let is_main_tool = |command: &str| {
        let program = command.split(' ').next().unwrap_or_default();
        script(package, "build").is_some_and(|build| build.contains(program)) || (spa_tool.is_none() && !has_program)
    };

    if let Some(Output::Pages(root, assets, build)) =
        outputs().find(|output| matches!(output, Output::Pages(.., build) if is_main_tool(build)))
    {
        // VitePress is often in a directory, which its command names.
        let directory = ["build", "docs:build"]
            .into_iter()
            .filter_map(|name| script(package, name))
            .find_map(|command| command.split_once("vitepress build ")?.1.split(' ').next())
            .filter(|name| build.starts_with("vitepress") && !name.starts_with('-'))
            .map(|name| format!("{}/", name.trim_end_matches('/')))
            .unwrap_or_default();
        return Some(Site {
            root: published.unwrap_or_else(|| format!("{directory}{root}")),
            assets,
            is_spa: false,
            build: script(package, "build").is_none().then(|| format!("npx {build} {directory}").trim_end().to_owned()),
        });
    }

    let (root, assets) = spa_tool?;
    let angular = || angular_root(&source.text("angular.json")?);
    Some(Site {
        root: published.or_else(angular).unwrap_or_else(|| root.to_owned()),
        assets,
        is_spa: true,
        build: None,
    })
}

/// Angular's configuration names the output directory of its first project.
fn angular_root(text: &str) -> Option<String> {
    let workspace: Value = serde_json::from_str(text).ok()?;
    let (name, project) = workspace.get("projects")?.as_object()?.iter().next()?;
    let build = project.get("architect")?.get("build")?;

    let path = build
        .get("options")
        .and_then(|options| options.get("outputPath"))
        .and_then(|path| path.as_str().or_else(|| path.get("base")?.as_str()))
        .map_or_else(|| format!("dist/{name}"), str::to_owned);
    let has_server = build.get("builder")?.as_str()?.ends_with(":application");
    Some(if has_server { format!("{path}/browser") } else { path })
}
