//! Debian packages that a project names: Heroku's `Aptfile`, and `systempackages` of dotCloud and 30loops.

use common::application::image::Capability;
use common::application::is_debian_package;

use crate::Source;
use crate::plan::draft::Draft;

const FILE: &str = "Aptfile";

/// Adds the packages of an `Aptfile`.
pub(crate) fn add_aptfile(source: &Source<'_>, draft: &mut Draft) {
    for (number, line) in (1..).zip(source.text(FILE).unwrap_or_default().lines()) {
        let line = line.split('#').next().unwrap_or_default().trim();
        let reason = format!("{FILE}:{number}");
        if line.contains('/') {
            draft.warn(format!("{reason} is left out: packages come only from the nodes' own sources"));
            continue;
        }
        for name in line.split_whitespace() {
            add(name, &reason, source, draft);
        }
    }
}

/// Adds a package. These lists were written for other systems, so the build skips a name that this system lacks.
pub(crate) fn add(name: &str, reason: &str, source: &Source<'_>, draft: &mut Draft) {
    let name = name.split(['=', ':']).next().unwrap_or_default().to_ascii_lowercase();
    if !is_debian_package(&name) {
        draft.warn(format!("{reason}: `{name}` is not the name of a Debian package, and is left out"));
    } else if source.supports(Capability::Apt) {
        draft.apt.entry(format!("{name}?")).or_insert_with(|| reason.to_owned());
    } else {
        draft.warn(format!(
            "{reason}: `{name}` must be installed on the nodes: ask their administrator to run `apt-get install {name}`"
        ));
    }
}
