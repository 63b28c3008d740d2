//! The env files that a plan may read. Private files are not read: a push lacks them, and a manifest is not secret.

use std::collections::BTreeMap;

use super::scope::ENV_FILE;
use super::service::relative;
use crate::source::Source;

/// The values of variables, by their names.
pub(super) type Values = BTreeMap<String, String>;

/// The endings of an env file's samples.
const SAMPLE_ENDINGS: [&str; 4] = [".example", ".sample", ".template", ".dist"];

/// The values of an env file or of its sample, in `directory` or else at the top of the project.
pub(super) fn read(source: &Source<'_>, directory: &str, written: &str) -> Option<Values> {
    let paths = [relative(&format!("{directory}/{written}")), relative(written)];
    let text = paths.iter().flatten().find_map(|path| {
        let own_text = if is_private(source, path) { None } else { (source.read)(path) };
        own_text.or_else(|| SAMPLE_ENDINGS.iter().find_map(|ending| (source.read)(&format!("{path}{ending}"))))
    })?;
    Some(parse(source, &text))
}

/// Parses each line on its own, and skips invalid lines, which samples often have.
pub(super) fn parse(source: &Source<'_>, text: &str) -> Values {
    text.lines().flat_map(source.parse_variables).flatten().collect()
}

/// True for a file that git does not track, and that is called `.env` or listed in `.gitignore`.
fn is_private(source: &Source<'_>, path: &str) -> bool {
    if path.rsplit('/').next() == Some(ENV_FILE) {
        return !(source.is_tracked)(path);
    }

    let gitignore = source.text(".gitignore").unwrap_or_default();
    gitignore.lines().any(|line| may_ignore(line.trim(), path)) && !(source.is_tracked)(path)
}

/// True if a line of `.gitignore` about env files may cover a path. A line with a wildcard counts in any doubt.
fn may_ignore(line: &str, path: &str) -> bool {
    if !line.contains('*') {
        return line.contains("env") && format!("/{path}/").contains(&format!("/{}/", line.trim_matches('/')));
    }
    line.split('*').any(|part| part.contains("env") && path.contains(part.trim_matches('/')))
}
