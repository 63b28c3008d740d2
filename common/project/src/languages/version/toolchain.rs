//! Adds the tools that come from toolchains to a draft, each with its line for the plan.

use common::toolchain::{ANY, Tool, ToolSpec, range};

use super::declared::{Declared, in_shared_files, normalize};
use crate::draft::{Draft, DraftTool};
use crate::source::Source;

/// The languages that a project gets besides its own, if a file of `asdf` or `mise` names them.
const OTHER_LANGUAGES: [&str; 8] = ["python", "node", "ruby", "go", "java", "rust", "deno", "bun"];

/// Gives a project a tool in the version that it declares, or else in the default version. `reason` is the file that
/// needs the tool. Returns false if the nodes' program is to be used.
pub(crate) fn add(
    source: &Source<'_>,
    draft: &mut Draft,
    name: &str,
    declared: Option<Declared<'_>>,
    reason: &str,
) -> bool {
    let Some((toolchains, tool)) = source.toolchains.zip(Tool::find(name)) else {
        return false;
    };

    let (text, reason) = declared.unwrap_or_else(|| (ANY.to_owned(), reason));
    let wanted = normalize(&text).unwrap_or_else(|| {
        draft.warn(format!(
            "{reason} asks for {} `{text:.40}`, which is not a release, so the current one is used",
            tool.title
        ));
        ANY.to_owned()
    });

    let current = toolchains.current.iter().find(|used| {
        used.name == name
            && !used.is_installed
            && (used.wanted == wanted || tool.allows(&wanted, &range::numbers(&used.version)))
    });
    let is_suitable =
        |now| newest_installed_version(source, tool, &wanted).is_some_and(|version| !tool.has_ended(&version, now));
    if current.is_none() && toolchains.prefers_installed_at.is_some_and(is_suitable) {
        return false;
    }

    let summary = current.map_or_else(
        || describe(tool, &wanted, toolchains.available),
        |used| format!("{used}, as in the current release"),
    );
    let reason = reason.to_owned();
    draft.tools.insert(tool.name, DraftTool { wanted, reason, summary });
    true
}

/// Adds the other languages that the project's list of tools names.
pub(crate) fn add_other_languages(source: &Source<'_>, draft: &mut Draft) {
    let own_language = draft.language.as_ref().and_then(|language| Tool::of_runtime(language.plugin));
    for name in OTHER_LANGUAGES {
        let is_new = !draft.tools.contains_key(name)
            && own_language.is_none_or(|tool| tool.name != name)
            && !draft.prepare.is_empty();
        if is_new && let Some(declared) = in_shared_files(source, name).into_iter().next() {
            add(source, draft, name, Some(declared), "");
        }
    }
}

/// The newest version on the nodes that a request allows.
fn newest_installed_version(source: &Source<'_>, tool: &Tool, wanted: &str) -> Option<Vec<u32>> {
    source
        .runtimes
        .iter()
        .filter(|runtime| Some(&*runtime.plugin) == tool.runtime)
        .filter_map(|runtime| range::release(&runtime.version))
        .filter(|version| version.len() > tool.series_length && tool.allows(wanted, version))
        .max()
}

/// The line of the plan for a tool that the build will fetch. Without its `available` versions, it has the request.
fn describe(tool: &Tool, wanted: &str, available: &[(String, Vec<Vec<u32>>)]) -> String {
    let title = tool.title;
    let available = available.iter().find(|(name, _)| name == tool.name);
    let chosen = available.and_then(|(_, versions)| tool.choose(&ToolSpec::new(tool.name, wanted), versions));
    let Some(chosen) = chosen else {
        return if wanted == ANY { format!("the current {title}") } else { format!("{title} `{wanted}`") };
    };

    let version = range::dotted(chosen);
    if wanted == ANY {
        format!("{title} {version}, the default")
    } else if version == wanted {
        format!("{title} {version}")
    } else if tool.allows(wanted, chosen) {
        format!("{title} {version}, for `{wanted}`")
    } else {
        format!("{title} {version}, the nearest release to `{wanted}`")
    }
}
