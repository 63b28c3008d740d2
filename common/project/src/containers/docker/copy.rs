//! `COPY`: the package contains the whole source anyway. Files with another destination are copied there.

use common::launch::quoted;

use super::layout::Layout;
use crate::draft::Draft;
use crate::source::Source;

pub(super) fn add(rest: &str, layout: &Layout, source: &Source<'_>, draft: &mut Draft, reason: &str) {
    if rest.starts_with("--from") || rest.starts_with("http") {
        draft.notice(format!("{reason}: `{rest}` is not part of the source, and is not carried over"));
        return;
    }

    let list = serde_json::from_str::<Vec<String>>(rest);
    let words = rest.split_whitespace().filter(|word| !word.starts_with("--"));
    let words = list.unwrap_or_else(|_| words.map(str::to_owned).collect());
    let Some((to, files)) = words.split_last() else {
        return;
    };

    let to_directory = to.ends_with('/') || to.ends_with('.') || files.len() > 1;
    let destination = layout.resolve(to);
    for file in files {
        let file = file.trim_start_matches("./").trim_end_matches('/');
        if ["", "."].contains(&file) || file.contains('*') {
            continue;
        }

        let inside = format!("{file}/");
        let is_directory = source.paths.iter().any(|path| path.starts_with(&inside));
        let name = file.rsplit('/').next().unwrap_or(file);
        let target = if to_directory && !is_directory { format!("{destination}/{name}") } else { destination.clone() };
        let target_path = layout.rewrite_paths(&target);
        let source_path = layout.package_path(file);
        if target_path == source_path {
            continue;
        }

        let parent = target_path.rsplit_once('/').map_or("/", |(parent, _)| parent);
        let command = if is_directory {
            format!("mkdir -p {0} && cp -r {1}/. {0}", quoted(&target_path), quoted(file))
        } else {
            format!("mkdir -p {} && cp {} {}", quoted(parent), quoted(file), quoted(&target_path))
        };
        draft.prepare(command, reason);
    }
}
