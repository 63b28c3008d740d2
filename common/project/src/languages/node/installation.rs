//! The installation of a Node.js project's packages, which later builds reuse.
//!
//! The packages come from the cache until the lock file changes, or for a day if there is none. The project's own code
//! is always fresh: its install scripts run in every build, and nothing is cached if the packages contain a copy of it.

use common::launch::quoted;
use common::pattern::pattern;
use serde_json::Value;

use super::packages::{NPM, PackageManager, WITH_DEV_PACKAGES};
use super::workspace::{self, Member, PNPM_WORKSPACE_FILE};
use super::{FILE, script};
use crate::draft::Draft;
use crate::evidence::dependencies::keys;
use crate::source::Source;

/// The files with settings that change what is installed.
const SETTINGS_FILES: [&str; 6] =
    [".npmrc", ".yarnrc", ".yarnrc.yml", ".pnpmfile.cjs", "bunfig.toml", PNPM_WORKSPACE_FILE];
/// The project's own scripts that an installation runs, in their order.
const INSTALL_SCRIPTS: [&str; 6] = [PNPM_SCRIPT, "preinstall", "install", "postinstall", "prepublish", "prepare"];
const PNPM_SCRIPT: &str = "pnpm:devPreinstall";
/// The file that describes a package's native addon.
const ADDON_FILE: &str = "binding.gyp";
/// The parts of a `package.json` that say where packages come from.
const SECTIONS: [&str; 7] =
    ["dependencies", "devDependencies", "optionalDependencies", "overrides", "resolutions", "pnpm", "dependenciesMeta"];

/// Adds the installation of all packages.
pub(super) fn add(source: &Source<'_>, draft: &mut Draft, package: &Value, manager: &PackageManager) {
    let reason = manager.lock.unwrap_or(FILE);
    let is_workspace = package.get("workspaces").is_some() || source.has(PNPM_WORKSPACE_FILE);
    let members = if is_workspace { workspace::all_in_order(source) } else { Some(Vec::new()) };
    let installation = members.map(|members| Installation { source, manager, package, members });
    let Some(installation) = installation.filter(Installation::can_be_reused) else {
        return draft.prepare(manager.install_command(), reason);
    };

    let directory = if is_workspace { "--workspace" } else { "node_modules" };
    let install = manager.install_command();
    let script_commands = installation.script_commands();
    let mut arguments = installation.inputs();
    if is_workspace && !script_commands.is_empty() {
        arguments.push("--ignore-other-files".to_owned());
    }
    draft.prepare(format!("cached {directory} {} -- {install}", arguments.join(" ")), reason);

    // These scripts can read any file of the project. The cached packages already have their earlier effects, on
    // which a script may fail; a new installation then runs all of them.
    let install_again = format!("rm -rf node_modules; {install}; CACHE_HIT=false");
    for command in script_commands {
        draft.arrange(format!("[ \"${{CACHE_HIT:-}}\" != true ] || {command} || {{ {install_again}; }}"), FILE);
    }
}

/// Makes a project's own command reusable, if it only installs the packages of its lock file.
pub(crate) fn reusable_command(source: &Source<'_>, command: &str) -> Option<String> {
    let plain = pattern!(r"^(?:(npm) (?:ci|install|i)|(yarn)(?: install)?)(?: --[a-z][\w=-]*)*$");
    let (_, [program]) = plain.captures(command.trim())?.extract();
    let changes_destination = pattern!(r"--(global|location|prefix|cwd|modules-folder)").is_match(command);

    let package = &workspace::parse(source.text(FILE));
    let manager = &PackageManager::add(source, &mut Draft::new(""), package);
    let installation = Installation { source, manager, package, members: Vec::new() };
    // Nothing would run these scripts in a build that reuses the packages.
    let has_scripts = !installation.scripts(package).is_empty();
    let is_plain_project = package.get("workspaces").is_none() && !has_scripts && installation.can_be_reused();
    // The install scripts of Prisma and of local packages read the project's files.
    let has_schema = source.find(|path| path.ends_with(".prisma")).next().is_some();
    let reads_project = has_schema || installation.has_local_packages();
    if changes_destination || manager.name != program || !is_plain_project || reads_project {
        return None;
    }

    // The variable decides whether the packages for development are installed, so it must be part of the key.
    let inputs = installation.inputs().join(" ");
    let command = format!("env \"NODE_ENV=${{NODE_ENV:-}}\" {}", command.trim());
    Some(format!("cached node_modules {inputs} --check-other-files -- {command}"))
}

struct Installation<'a> {
    source: &'a Source<'a>,
    manager: &'a PackageManager,
    /// The `package.json` at the top.
    package: &'a Value,
    members: Vec<Member>,
}

impl Installation<'_> {
    fn packages(&self) -> impl Iterator<Item = &Value> {
        self.members.iter().map(|member| &member.package).chain([self.package])
    }

    fn can_be_reused(&self) -> bool {
        // The installation compiles an addon of the project without any script.
        if self.source.has(ADDON_FILE) {
            return false;
        }
        if self.installs_own_files() || self.members.iter().any(|member| self.is_prepared_by_manager(member)) {
            return false;
        }
        self.manager.lock.is_some() || self.has_only_published_packages()
    }

    /// The text of everything that says where packages come from.
    fn declarations(&self) -> String {
        let sections = self.packages().flat_map(|package| SECTIONS.iter().filter_map(|name| package.get(name)));
        let settings = [".npmrc", PNPM_WORKSPACE_FILE].into_iter().filter_map(|file| self.source.text(file));
        Vec::from_iter(sections.map(Value::to_string).chain(settings)).join("\n")
    }

    /// True if the manager copies or builds a directory of the project. Outside of a workspace, npm only makes a link.
    fn installs_own_files(&self) -> bool {
        let declarations = self.declarations();
        let asks_for_copies = pattern!(r#"(?i)("injected"|inject-?workspace-?packages|install-links) *[:=] *true"#)
            .is_match(&declarations);
        let only_links = self.manager.name == NPM && self.members.is_empty();
        asks_for_copies || (self.has_local_packages() && !only_links)
    }

    fn has_local_packages(&self) -> bool {
        pattern!(r#"[ "']file:|:"\.\.?/"#).is_match(&self.declarations())
    }

    /// True if the installation does more for a member than its scripts do: it compiles an addon, or makes a program
    /// executable that a script has built.
    fn is_prepared_by_manager(&self, member: &Member) -> bool {
        let is_addon = self.source.has(&format!("{}/{ADDON_FILE}", member.directory));
        let builds_program = programs(member).any(|path| !self.source.has(&path));
        is_addon || (builds_program && !self.scripts(&member.package).is_empty())
    }

    /// True if there are packages, and none comes from the project's own files, which can change with any deployment.
    fn has_only_published_packages(&self) -> bool {
        let has_packages =
            |package| keys(package, "dependencies").chain(keys(package, "devDependencies")).next().is_some();
        let local =
            pattern!(r#":"((file|link|portal|patch|git\+file):|\.\.?/|[^"]*\.(tgz|tar\.gz)")|patchedDependencies"#);
        self.packages().any(has_packages) && !local.is_match(&self.declarations())
    }

    /// The arguments of `cached`. It finds the `package.json` of the members itself.
    fn inputs(&self) -> Vec<String> {
        // Without a lock file, `cached` restores the one that the installation writes.
        let mut inputs: Vec<String> = self.manager.lock_file().into_iter().chain([FILE]).map(str::to_owned).collect();
        inputs.extend(SETTINGS_FILES.into_iter().filter(|file| self.source.has(file)).map(str::to_owned));

        // A changed patch does not apply to packages that have its earlier version.
        let patches = self.source.find(|path| pattern!(r"(^|/)patches/.*\.(patch|diff)$").is_match(path));
        inputs.extend(patches.map(|path| quoted(path)));
        inputs.extend(self.files_of_workspace().iter().map(|path| quoted(path)));

        if self.manager.lock.is_none() {
            inputs.push("--daily".to_owned());
        }
        inputs
    }

    /// The further files that the installation of a workspace reads or changes.
    fn files_of_workspace(&self) -> Vec<String> {
        let mut files = Vec::new();
        if self.members.is_empty() {
            return files;
        }

        for Member { directory, .. } in &self.members {
            let names = SETTINGS_FILES.into_iter().chain(self.manager.lock_file());
            files.extend(names.map(|name| format!("{directory}/{name}")));
        }
        // The installation makes the programs of members executable.
        files.extend(self.members.iter().flat_map(programs));
        files.retain(|path| self.source.has(path));

        // Prisma's own install script reads this schema. The plan generates the client only for that of a member.
        let schemas = self.source.find(|path| pattern!(r"^(prisma/.*|[^/]*)\.prisma$").is_match(path));
        files.extend(schemas.cloned());
        files
    }

    /// The commands for the install scripts of the members, and then for those at the top.
    fn script_commands(&self) -> Vec<String> {
        let run = |name: &str| format!("{WITH_DEV_PACKAGES} {}", self.manager.command(&format!("run {name}")));

        let mut commands = Vec::new();
        for member in &self.members {
            let is_run = |name: &&str| match *name {
                PNPM_SCRIPT | "prepublish" => false,
                "prepare" => self.manager.name != "yarn",
                _ => true,
            };
            for name in self.scripts(&member.package).into_iter().filter(is_run) {
                commands.push(format!("(cd ./{} && {})", quoted(&member.directory), run(name)));
            }
        }
        commands.extend(self.scripts(self.package).into_iter().map(run));
        commands
    }

    /// The names of a package's own scripts that an installation runs.
    fn scripts(&self, package: &Value) -> Vec<&'static str> {
        let turns_off = pattern!(r#"(?m)^\s*(--(install\.)?)?ignore(-s|S)cripts\s*[=: ]\s*"?true"#);
        let settings = [".npmrc", ".yarnrc", PNPM_WORKSPACE_FILE].map(|file| self.source.text(file));
        if settings.iter().flatten().any(|text| turns_off.is_match(text)) {
            return Vec::new();
        }

        let mut skipped = vec![if self.manager.name == "pnpm" { "prepublish" } else { PNPM_SCRIPT }];
        if matches!((self.manager.name, self.manager.major()), ("yarn", Some('2'..))) {
            skipped.extend(["prepublish", "prepare"]);
        } else if script(package, "install").is_some() {
            // `run install` includes its hooks.
            skipped.extend(["preinstall", "postinstall"]);
        }
        INSTALL_SCRIPTS.into_iter().filter(|name| script(package, name).is_some() && !skipped.contains(name)).collect()
    }
}

/// The paths of the programs that a member declares.
fn programs(member: &Member) -> impl Iterator<Item = String> {
    let declared = member.package.get("bin");
    let named = declared.and_then(Value::as_object).into_iter().flat_map(|programs| programs.values());
    let paths = declared.into_iter().chain(named).filter_map(Value::as_str);
    paths.map(|path| format!("{}/{}", member.directory, path.trim_start_matches("./")))
}
