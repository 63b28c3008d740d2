//! Adds a file of another platform to a draft, and names the keys that are not carried over.

use crate::draft::Draft;
use crate::formats::document::{Declaration, UnusedValue};
use crate::source::{DetectionError, Source};

/// The most unused keys of a file that the plan names. More would hide its other lines.
const NAMED_MAX: usize = 50;

/// Adds the content of a file to a draft.
pub(super) type Reader = fn(&Source<'_>, &Declaration, &mut Draft);

/// Lets a reader add a file to a draft, and names the keys that it has not used.
pub(super) fn apply(source: &Source<'_>, file: &str, read: Reader, draft: &mut Draft) {
    draft.used_declarations.insert(file.to_owned());
    // `review` reports a broken file, once it is known which draft is used.
    let Ok(root) = Declaration::open(source, file) else {
        return;
    };
    read(source, &root, draft);
    name_unused(file, &root, draft);
}

/// Names the keys and the entries of a file that its reader has not used.
pub(super) fn name_unused(file: &str, root: &Declaration, draft: &mut Draft) {
    let unused = root.unused("");
    for UnusedValue { place, path, entry } in unused.iter().take(NAMED_MAX) {
        let advice = match path.rsplit('.').next().unwrap_or_default() {
            "scripts" => ": run them with `pm run APP -- COMMAND`",
            "healthchecks" | "checks" => ": write `health: {path: …}` in the manifest",
            "mounts" => ": keep a directory of the application with `pm keep APP PATH`",
            _ => "",
        };
        let entry = entry.map(|name| format!("the entry `{name:.80}` of ")).unwrap_or_default();
        draft.notice(format!("{place}: {entry}`{path}` is not carried over{advice}"));
    }
    let more = unused.len().saturating_sub(NAMED_MAX);
    if more > 0 {
        draft.notice(format!("{file}: {more} more keys are not carried over"));
    }
}

/// The error that stops a deployment because of a fault in `file`.
pub(super) fn refusal(file: &str, fault: &DetectionError) -> DetectionError {
    DetectionError(format!(
        "{fault}. Correct the file, or rename it to {file}.off to continue without what it declares"
    ))
}
