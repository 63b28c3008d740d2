//! Imports that differ from their files in letter case, which works only on Windows and macOS.

use std::collections::{BTreeMap, BTreeSet};

use common::launch::quoted;
use common::pattern::pattern;

use super::Survey;
use crate::draft::Draft;

/// The endings that an import can leave out.
const IMPORT_ENDINGS: [&str; 6] = ["", ".js", ".ts", ".jsx", ".tsx", ".json"];
/// The most links that a build makes.
const LINKS_MAX: usize = 50;

/// Lets the build link each name with the wrong letter case to its file or directory.
pub(super) fn add(survey: &Survey<'_>, draft: &mut Draft) {
    if draft.is_image() {
        return;
    }

    let entries: BTreeSet<&str> = survey
        .source
        .paths
        .iter()
        .flat_map(|path| path.match_indices('/').map(|(offset, _)| path.split_at(offset).0).chain([path.as_str()]))
        .collect();
    let by_lowercase: BTreeMap<String, &str> = entries.iter().map(|path| (path.to_lowercase(), *path)).collect();
    let imports = pattern!(r#"(?:require\(|import\(?|from) *['"](\.\.?/[\w./-]+)['"]"#);

    let mut links = BTreeMap::new();
    for import in survey.code.matches(imports) {
        let mut names: Vec<&str> = import.file.path.split('/').collect();
        names.pop();
        for name in import.group(1).split('/').filter(|name| !["", "."].contains(name)) {
            if name == ".." {
                names.pop();
                continue;
            }

            let written = [names.as_slice(), &[name]].concat().join("/");
            let candidates = IMPORT_ENDINGS.map(|ending| format!("{written}{ending}"));
            if candidates.iter().any(|path| entries.contains(path.as_str())) {
                names.push(name);
            } else if let Some((link, real)) =
                candidates.iter().find_map(|path| Some((path, by_lowercase.get(&path.to_lowercase())?)))
            {
                let real = real.rsplit('/').next().unwrap_or_default();
                links.entry(link.clone()).or_insert_with(|| (real, import.place()));
                names.push(real);
            } else {
                break;
            }
        }
    }

    for (link, (real, place)) in links.iter().take(LINKS_MAX) {
        draft.prepare_first(format!("ln -s -- {} {}", quoted(real), quoted(link)), place);
    }
}
