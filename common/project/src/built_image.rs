//! A project whose `Dockerfile` is built with `buildah`.

use serde_json::json;

use crate::docker::{FILE, volumes};
use crate::draft::{Draft, Keys, Program};
use crate::{Source, compose};

/// The draft for the `Dockerfile` of a project, with the databases of its compose file.
pub(crate) fn draft(name: &str, source: &Source<'_>) -> Draft {
    let mut draft = Draft::new(name);
    let mut keys = Keys::from([("build", json!({}))]);
    let volumes = volumes(&source.text(FILE).unwrap_or_default(), None);
    if volumes.is_empty() {
        draft.notice(format!("{FILE} has no VOLUME, so the files that the application writes are lost at each deployment"));
    } else {
        keys.insert("volumes", volumes.into());
    }
    draft.serve(Program::Image(keys), FILE);
    compose::add_databases(source, &mut draft);
    draft
}

/// True if the project's `Dockerfile` names a volume.
pub(crate) fn has_volumes(source: &Source<'_>) -> bool {
    !volumes(&source.text(FILE).unwrap_or_default(), None).is_empty()
}
