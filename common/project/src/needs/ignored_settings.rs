//! Files with settings that a user has made from the project's example, but that `.gitignore` keeps out of the package.

use common::pattern::pattern;

use crate::draft::Draft;
use crate::source::Source;

pub(super) fn warn(source: &Source<'_>, draft: &mut Draft) {
    let ignored = source.text(".gitignore").unwrap_or_default();
    let included = source.text(".pmignore").unwrap_or_default();

    for path in source.paths {
        let Some(file) = copy_of_example(path) else { continue };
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

/// The file that users make from an example such as `config.example.toml` or `sample-config.php`.
fn copy_of_example(path: &str) -> Option<String> {
    let marked_after = pattern!(r"(?i)^(.*(?:config|settings)[^/]*?)[._-](?:example|sample|dist)((?:\.\w+)*)$");
    let marked_before = pattern!(r"(?i)^(.*)(?:example|sample|dist)[._-]?((?:config|settings)[^/]*)$");

    let parts = marked_after.captures(path).or_else(|| marked_before.captures(path))?;
    let (_, [start, end]) = parts.extract();
    Some(format!("{start}{end}"))
}
