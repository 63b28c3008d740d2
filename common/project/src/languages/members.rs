//! The parts of a repository that are projects of their own, in any language.

use std::collections::BTreeSet;

use common::pattern::pattern;
use regex::Regex;

use crate::draft::{Draft, Process, Program, WEB};
use crate::evidence::frameworks::URL;
use crate::source::Source;

/// The most applications that run together. More are rarely meant for one deployment.
const APPLICATIONS_MAX: usize = 8;
/// The example of variables that members inherit from their workspace.
pub(crate) const EXAMPLE_FILE: &str = ".env.example";

/// True for a directory with examples, tests or tools.
pub(crate) fn is_aside(directory: &str) -> bool {
    pattern!(r"(?i)(^|/)(examples?|demos?|e2e|tests?|playground|storybook|templates?|tooling)(/|$)").is_match(directory)
}

/// True for the name of a member that gets no requests.
pub(crate) fn is_worker(name: &str) -> bool {
    pattern!(r"(?i)(^|[-_])(workers?|queue|jobs?|cron|consumer|scheduler|bot)($|[-_])").is_match(name)
}

/// The name of the type for the application in a directory.
pub(crate) fn type_name<'a>(source: &Source<'_>, directory: &'a str) -> &'a str {
    if source.member.is_some() {
        return WEB;
    }
    directory.rsplit('/').next().unwrap_or_default()
}

/// An empty draft for the member in a directory.
pub(crate) fn new_draft(source: &Source<'_>, directory: &str, whole: &Draft) -> Draft {
    let mut draft = Draft::new(&whole.name);
    draft.language.clone_from(&whole.language);
    draft.is_member = true;
    draft.inherits_example = !source.has(&format!("{directory}/{EXAMPLE_FILE}"));
    draft
}

/// Completes the draft of a workspace whose members have been added. `file` declares them.
pub(crate) fn finish(source: &Source<'_>, file: &str, applications: &BTreeSet<String>, draft: &mut Draft) {
    if let Some(first) = applications.first()
        && applications.len() > APPLICATIONS_MAX
    {
        draft.refuse(format!(
            "the workspace has more than {APPLICATIONS_MAX} applications: \
             deploy each on its own, as in `pm deploy {first}`"
        ));
    }

    if let Some(directory) = source.member {
        draft.explain(file, format!("the whole workspace is uploaded, because {directory} needs it"));
    }
    address_server(draft);
    // Release commands run in the runtime of the first type, and a site has none.
    draft
        .processes
        .sort_by_key(|process| (matches!(process.program, Program::Files(_)), process.name != WEB, process.is_worker));
    draft.has_members = true;
}

/// Gives the variables for a server's address the URL of the member that is the server, instead of the URL of `web`.
fn address_server(draft: &mut Draft) {
    let is_server = |process: &&Process| pattern!(r"^(api|server|backend)$").is_match(&process.name);
    let Some(server) = draft.processes.iter().find(is_server) else {
        return;
    };

    let url = format!("${{{{types.{}.url}}}}", server.name);
    let server_variable = pattern!(r"(^|_)(API|SERVER|BACKEND)_(BASE_)?URL$");
    // A site cannot check logins.
    let has_site =
        draft.processes.iter().any(|process| process.name == WEB && matches!(process.program, Program::Files(_)));

    let mut changed = Vec::new();
    for (name, value) in &mut draft.env {
        let is_login_url = name == "BETTER_AUTH_URL" && has_site;
        if value.contains(URL) && (server_variable.is_match(name) || is_login_url) {
            *value = value.replace(URL, &url);
            changed.push((name.clone(), value.clone()));
        }
    }

    for (name, value) in changed {
        draft.correct(&name, &value);
    }
}

/// Calls `work` with the files of a member. They include the workspace's example of variables, unless the member has
/// its own.
pub(crate) fn within<T>(source: &Source<'_>, directory: &str, work: impl FnOnce(&Source<'_>) -> T) -> T {
    let prefix = format!("{directory}/");
    let mut paths: BTreeSet<String> =
        source.paths.range(prefix.clone()..).map_while(|path| path.strip_prefix(&prefix)).map(str::to_owned).collect();
    let is_shared = source.has(EXAMPLE_FILE) && paths.insert(EXAMPLE_FILE.to_owned());

    work(&Source {
        paths: &paths,
        read: &|path| {
            (source.read)(&if is_shared && path == EXAMPLE_FILE { path.to_owned() } else { format!("{prefix}{path}") })
        },
        has_entries: &|path| (source.has_entries)(&format!("{prefix}{path}")),
        is_tracked: &|path| (source.is_tracked)(&format!("{prefix}{path}")),
        ..*source
    })
}

/// The patterns for the directories of members.
pub(crate) struct Patterns {
    included: Vec<Regex>,
    excluded: Vec<Regex>,
}

impl Patterns {
    pub(crate) fn new(included: &[impl AsRef<str>], excluded: &[impl AsRef<str>]) -> Self {
        let compile = |glob: &str| {
            let glob = regex::escape(glob.trim_start_matches('!').trim_start_matches("./").trim_end_matches('/'));
            let glob = glob
                .replace(r"\*\*/", "(.+/)?")
                .replace(r"/\*\*", "(/.+)?")
                .replace(r"\*\*", ".+")
                .replace(r"\*", "[^/]*");
            Regex::new(&format!("^{glob}$")).ok()
        };

        Self {
            included: included.iter().filter_map(|glob| compile(glob.as_ref())).collect(),
            excluded: excluded.iter().filter_map(|glob| compile(glob.as_ref())).collect(),
        }
    }

    pub(crate) fn matches(&self, directory: &str) -> bool {
        let matches = |pattern: &Regex| pattern.is_match(directory);
        self.included.iter().any(matches) && !self.excluded.iter().any(matches)
    }
}
