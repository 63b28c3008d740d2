//! Joins the draft of a workspace's member with that of the whole workspace.

use common::launch::quoted;
use serde_json::Value;

use super::{Command, Draft, Program};
use crate::draft::programs::with_exec;

/// Makes the programs of a member's own packages available in its directory.
pub(crate) const OWN_PROGRAMS: &str = "PATH=$PWD/node_modules/.bin:$PATH; ";

/// A queue or a scheduler that a member depends on.
#[derive(Debug)]
pub(crate) struct MemberQueue {
    pub(crate) name: &'static str,
    pub(crate) place: String,
    /// The warning in case no other member runs its tasks; none if this member runs them.
    pub(crate) warning: Option<String>,
    /// The member's type; none for a library.
    pub(crate) process: Option<String>,
}

impl MemberQueue {
    pub(crate) fn new(name: &'static str, place: &str, warning: Option<String>) -> Self {
        Self { name, place: place.to_owned(), warning, process: None }
    }
}

impl Draft {
    /// Adds the tools and the build of a directory. Only a committed result can replace a build that fails.
    pub(crate) fn add_nested_build(&mut self, directory: &str, nested_draft: Self, committed_result: Option<&str>) {
        for (name, mut tool) in nested_draft.tools {
            tool.reason = format!("{directory}/{}", tool.reason);
            self.tools.entry(name).or_insert(tool);
        }

        let steps: Vec<String> =
            nested_draft.prepare.iter().map(|command| format!("{{ {}\n}}", command.text)).collect();
        if steps.is_empty() {
            return;
        }

        let build = format!("(cd ./{} && {})", quoted(directory), steps.join(" && "));
        let reason = format!("{directory}/package.json");
        let Some(result) = committed_result else {
            self.script(build, &reason, "its script `build`");
            return;
        };

        // Bundlers empty their directory first, so a failed build may have destroyed the committed files.
        let path = quoted(&format!("./{result}"));
        let save = format!("saved=$(mktemp -d)/result; [ ! -e {path} ] || cp -a {path} \"$saved\"");
        let restore = format!("rm -rf {path}; cp -a \"$saved\" {path} || exit 1");
        let warning = quoted(&format!("warning: could not build {directory}, so the committed {result} is used"));
        let text = format!("{save}; {build} || {{ {restore}; echo {warning}; }}");
        self.script(text, &reason, "its script `build`; if it fails, the committed result is used");
    }

    /// Adds the draft of the member in a directory.
    pub(crate) fn add_member(&mut self, directory: &str, member: Self) {
        let below = |path: &str| format!("{directory}/{path}");
        let moved = |command: Command| Command {
            reason: below(&command.reason),
            directory: Some(directory.to_owned()),
            ..command
        };
        self.prepare.extend(member.prepare.into_iter().map(moved));
        self.release_commands.extend(member.release_commands.into_iter().map(moved));

        // The build and the release commands get the first value of a variable.
        let mut differing_env = member.env.clone();
        let mut shared_env = member.env;
        differing_env.retain(|name, value| self.env.get(name).is_some_and(|other| other != value));
        shared_env.append(&mut self.env);
        self.env = shared_env;

        let own_process = member.processes.first();
        self.member_queues.extend(member.member_queues.into_iter().map(|queue| MemberQueue {
            place: below(&queue.place),
            warning: queue.warning.filter(|_| own_process.is_none_or(|process| !process.is_worker)),
            process: own_process.map(|process| process.name.clone()),
            ..queue
        }));

        for mut process in member.processes {
            process.reason = below(&process.reason);
            process.env.extend(differing_env.clone());
            match &mut process.program {
                Program::Shell(command) => {
                    *command = format!("{OWN_PROGRAMS}{}", with_exec(command));
                    process.keys.insert("directory", directory.into());
                    let served = process.keys.get_mut("static").and_then(Value::as_object_mut);
                    for root in served.into_iter().flat_map(|served| served.values_mut()) {
                        *root = below(root.as_str().unwrap_or_default()).into();
                    }
                }
                Program::Files(root) | Program::Pages(root) => *root = below(root),
                Program::Image(_) => {}
            }
            self.processes.push(process);
        }

        for mut database in member.databases {
            database.reason = below(&database.reason);
            match self.databases.iter_mut().find(|other| other.plugin == database.plugin) {
                Some(existing) => {
                    existing.env.extend(database.env);
                    existing.extensions.extend(database.extensions);
                    existing.is_used = true;
                }
                None => self.databases.push(database),
            }
        }

        for (path, reason) in &member.keep {
            let keep = if path.is_in(&member.needs.uploads) { Self::keep_uploads } else { Self::keep };
            keep(self, &below(&path.to_string()), &below(reason));
        }
        self.is_observed |= member.is_observed;
        self.needs.generated.extend(member.needs.generated);
        self.needs.required.extend(member.needs.required.into_iter().map(|(name, place)| (name, below(&place))));
        self.needs.has_key_variable |= member.needs.has_key_variable;
        self.needs.hides_its_files |= member.needs.hides_its_files;
        self.needs.may_create_database |= member.needs.may_create_database;

        for conclusion in member.conclusions {
            self.explain(&below(&conclusion.place), conclusion.text);
        }
        let located = |text: String| format!("in {directory}: {text}");
        self.warnings.extend(member.warnings.into_iter().map(located));
        self.notices.extend(member.notices.into_iter().map(located));
    }
}

impl Command {
    /// The text for a script that starts at the top of the package.
    pub(crate) fn located(&self) -> String {
        self.directory.as_ref().map_or_else(
            || self.text.clone(),
            |directory| format!("(cd ./{}; {OWN_PROGRAMS}{}\n)", quoted(directory), self.text),
        )
    }
}
