//! The Debian packages that a project names, or that its own packages are compiled with.

use common::application::image::Capability;
use common::application::is_debian_package;

use super::Draft;
use crate::source::Source;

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
