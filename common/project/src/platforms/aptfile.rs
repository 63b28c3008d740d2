//! Heroku's `Aptfile`: a list of Debian packages.

use crate::draft::{Draft, apt};
use crate::source::Source;

const FILE: &str = "Aptfile";

/// Adds the packages of an `Aptfile`.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) {
    for (number, line) in (1..).zip(source.text(FILE).unwrap_or_default().lines()) {
        let line = line.split('#').next().unwrap_or_default().trim();
        let reason = format!("{FILE}:{number}");
        if line.contains('/') {
            draft.warn(format!("{reason} is left out: packages come only from the nodes' own sources"));
            continue;
        }
        for name in line.split_whitespace() {
            apt::add(name, &reason, source, draft);
        }
    }
}
