//! Workspaces of pnpm, npm, Yarn and Bun. Packages are installed once, at the top. Each application becomes a type, and
//! the libraries that it uses are built before it.

use std::collections::BTreeSet;

use common::manifest::parse_foreign;
use common::pattern::pattern;
use serde_json::Value;

use crate::draft::{Draft, Process, Program, label};
use crate::evidence::dockerfile;
use crate::evidence::frameworks::is_for_development;
use crate::languages::members::{self, within};
use crate::languages::node::candidate;
use crate::languages::node::workspace::{
    Member, PNPM_WORKSPACE_FILE, dependencies, invalid_member_notices, members, parse, take_with_dependencies,
};
use crate::languages::node::{
    FILE, PackageManager, add_manager, add_own_build, add_runtime, add_start, frameworks_of, script,
};
use crate::needs;
use crate::source::Source;
use crate::workspaces::uv;

/// Adds a workspace that has applications; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let package = parse(source.text(FILE));
    let is_detected = || draft.has_no_processes() && !is_application_itself(source, &package);
    if source.member.is_none() && !is_detected() {
        return false;
    }

    if let Some(Err(fault)) = source.text(PNPM_WORKSPACE_FILE).map(|text| parse_foreign(&text)) {
        draft.leave_out(format!("{PNPM_WORKSPACE_FILE}:{}: {}", fault.line, fault.message));
    }
    for notice in invalid_member_notices(source.paths, source.read) {
        draft.notice(notice);
    }
    let Some(workspace) = Workspace::find(source) else {
        return false;
    };
    if source.member.is_none() && prefers_top(source, &package, &workspace, draft) {
        return false;
    }

    let manager = add_runtime(source, draft, &package);
    workspace.add(source, &package, &manager, draft);
    add_manager(draft, &manager);
    true
}

/// True if a directory is a member of the workspace with these files, and cannot be installed without it.
pub fn needs_workspace(paths: &BTreeSet<String>, read: &dyn Fn(&str) -> Option<String>, directory: &str) -> bool {
    let all_members = members(paths, read);
    let is_local = |(name, version): (&String, &Value)| {
        let version = version.as_str().unwrap_or_default();
        let is_any_version_of_member = version == "*" && all_members.contains_key(name);
        version.starts_with("workspace:") || version.starts_with("catalog:") || is_any_version_of_member
    };

    let member = all_members.values().find(|member| member.directory == directory);
    let uses_members = member.is_some_and(|member| dependencies(&member.package).any(is_local))
        || uv::uses_members(paths, read, directory);
    uses_members && !paths.contains(&format!("{directory}/{}", dockerfile::FILE))
}

/// True if the top has a server or a site, or starts one member. The other members are then its parts.
fn is_application_itself(source: &Source<'_>, package: &Value) -> bool {
    let starts_all = pattern!(r"\b(turbo|nx|lerna|concurrently)\b| (-r|--recursive|--workspaces|-ws|workspaces)\b");
    let has_output = frameworks_of(source).iter().any(|used| used.framework.output.is_some());
    let has_own_start =
        script(package, "start").is_some_and(|start| !starts_all.is_match(start) || start.contains("--filter"));
    let is_built_at_top = has_output && !source.has_below("apps/");
    has_own_start || is_built_at_top
}

/// True if the top has more evidence of a server than the members. The plan names the candidate that does not run.
fn prefers_top(source: &Source<'_>, package: &Value, workspace: &Workspace, draft: &mut Draft) -> bool {
    let Some(server) = candidate::find(source) else { return false };
    let own_script =
        server.command.strip_prefix("npm ").and_then(|rest| script(package, rest.trim_start_matches("run ")));
    // The top may only list a framework for its members.
    let is_own_program =
        own_script.map_or_else(|| server.command.starts_with("node "), |command| !runs_members(command));
    if !is_own_program {
        return false;
    }

    let mut applications = workspace.members.iter().filter(|member| workspace.applications.contains(&member.directory));
    if server.has_server_package && applications.all(|member| member.is_site(source)) {
        for directory in &workspace.applications {
            draft.notice(format!(
                "{directory} is not served on its own, because the top of the workspace has a server: \
                 `pm deploy {directory}` deploys it separately"
            ));
        }
        return true;
    }

    draft.warn(format!(
        "{FILE} may have a server too, but only the members of the workspace run: to run it instead, write a Procfile \
         with `web: {}`",
        server.command
    ));
    false
}

/// True for a script that runs the scripts of members.
fn runs_members(command: &str) -> bool {
    pattern!(r"\b(turbo|nx|lerna|concurrently)\b| (-r|--recursive|--filter|-F|--workspaces?|-ws?|workspaces?)\b")
        .is_match(command)
}

/// The applications of a workspace, and the members that they use. Each member comes after the members that it uses.
struct Workspace {
    members: Vec<Member>,
    /// The directories of the applications.
    applications: BTreeSet<String>,
}

impl Workspace {
    /// Finds the applications; none if there are none.
    fn find(source: &Source<'_>) -> Option<Self> {
        let mut remaining = members(source.paths, source.read);
        let used: BTreeSet<&str> = remaining
            .values()
            .flat_map(|member| dependencies(&member.package))
            .map(|(name, _)| name.as_str())
            .collect();
        let chosen = remaining.iter().filter(|(_, member)| {
            source
                .member
                .map_or_else(|| member.is_application(source, &used), |directory| member.directory == directory)
        });
        let (names, applications): (Vec<String>, BTreeSet<String>) =
            chosen.map(|(name, member)| (name.clone(), member.directory.clone())).unzip();

        let mut members = Vec::new();
        for name in &names {
            take_with_dependencies(name, &mut remaining, &mut members);
        }
        (!members.is_empty()).then_some(Self { members, applications })
    }

    /// Adds the builds, the types and the needs of the members.
    fn add(&self, source: &Source<'_>, package: &Value, manager: &PackageManager, draft: &mut Draft) {
        for member in &self.members {
            let name =
                self.applications.contains(&member.directory).then(|| members::type_name(source, &member.directory));
            let mut empty = members::new_draft(source, &member.directory, draft);
            empty.package_manager = draft.package_manager;
            let member_draft = within(source, &member.directory, |source| member.draft(source, name, manager, empty));
            draft.add_member(&member.directory, member_draft);
        }

        if source.member.is_none() && script(package, "build").is_some_and(|build| !runs_members(build)) {
            draft.prepare(manager.command("run build"), FILE);
        }
        members::finish(source, FILE, &self.applications, draft);
    }
}

impl Member {
    fn name(&self) -> &str {
        self.directory.rsplit('/').next().unwrap_or_default()
    }

    /// True if it has a server or a site. `used` has the packages on which any member depends.
    fn is_application(&self, source: &Source<'_>, used: &BTreeSet<&str>) -> bool {
        let is_for_devices =
            dependencies(&self.package).any(|(name, _)| ["react-native", "electron"].contains(&name.as_str()));
        let has_start =
            script(&self.package, "start").is_some_and(|start| !is_for_development(start) && !start.contains("watch"));
        let is_used = self.package.get("name").and_then(Value::as_str).is_some_and(|name| used.contains(name));
        let exports_package =
            pattern!(r"^(packages|libs)/").is_match(&self.directory) && self.package.get("exports").is_some();
        let is_library = is_used || exports_package;
        let is_among_applications = pattern!(r"^(apps|services)/").is_match(&self.directory);

        let has_output = || {
            within(source, &self.directory, |source| {
                let has_framework = frameworks_of(source).iter().any(|used| used.framework.output.is_some());
                let mut draft = Draft::new("");
                add_start(source, &mut draft, &self.package, &frameworks_of(source));
                let is_framework_application = has_framework && !is_library;
                !draft.has_no_processes() && (is_among_applications || is_framework_application)
            })
        };

        let starts_application = has_start && (is_among_applications || !is_library);
        !members::is_aside(&self.directory) && !is_for_devices && (starts_application || has_output())
    }

    /// True for a manual, and for an application that only consists of files.
    fn is_site(&self, source: &Source<'_>) -> bool {
        let mut draft = Draft::new("");
        within(source, &self.directory, |source| add_start(source, &mut draft, &self.package, &frameworks_of(source)));

        let is_manual = ["doc", "docs", "documentation", "manual"].contains(&self.name());
        is_manual || draft.processes.iter().all(|process| matches!(process.program, Program::Files(_)))
    }

    /// Fills the member's draft. `name` is the name of an application's type; a library has none.
    fn draft(&self, source: &Source<'_>, name: Option<&str>, manager: &PackageManager, mut draft: Draft) -> Draft {
        let used = frameworks_of(source);
        add_own_build(source, &mut draft, &self.package, &used, manager);

        let Some(name) = name else {
            // A library may have the database and its migrations. Its needs are those of a worker.
            draft.processes.push(Process::new("library", Program::Shell(String::new()), FILE));
            needs::add(source, &mut draft);
            draft.processes.clear();
            return draft;
        };

        add_start(source, &mut draft, &self.package, &used);
        if source.has("Procfile") {
            draft.notice("a member's Procfile is not read: put its command into the script `start`");
        }
        if draft.has_no_processes() {
            draft.warn("no file says which program to run: add a script `start`".to_owned());
        }

        needs::add(source, &mut draft);
        for process in &mut draft.processes {
            process.name = label(name);
            process.is_worker = members::is_worker(self.name());
        }
        draft
    }
}
