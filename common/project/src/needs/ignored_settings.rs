//! Files with settings that a user has made from the project's example, but that `.gitignore` keeps out of the package.

use common::pattern::pattern;

use crate::draft::Draft;
use crate::source::Source;

pub(super) fn warn(source: &Source<'_>, draft: &mut Draft) {
    let example = pattern!(r"(?i)^(.*(?:config|settings)[^/]*?)[._-](?:example|sample|dist)((?:\.\w+)*)$");
    let ignored = source.text(".gitignore").unwrap_or_default();
    let included = source.text(".pmignore").unwrap_or_default();

    for path in source.paths {
        let Some((_, [stem, extension])) = example.captures(path).map(|parts| parts.extract()) else { continue };
        let file = format!("{stem}{extension}");
        let name = file.rsplit('/').next().unwrap_or_default();
        let names_file = |rules: &str| rules.lines().any(|rule| rule.trim().rsplit(['/', '!']).next() == Some(name));

        if source.has(&file) && !(source.is_tracked)(&file) && names_file(&ignored) && !names_file(&included) {
            draft.warn(format!(
                "{file} is not deployed, because .gitignore names it: if it has the settings for production, add the \
                 line `!/{file}` to .pmignore"
            ));
        }
    }
}
