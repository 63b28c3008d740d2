//! A project of Divio, which ran the image of its `Dockerfile` on port 80. Its Procfile names programs of that image.

use crate::draft::Draft;
use crate::evidence::dockerfile;
use crate::platforms::procfile;
use crate::source::Source;

/// The files that Divio's tools write.
const MARKER_FILES: [&str; 3] = [".divio/config.json", ".aldryn", "app.flavour"];

/// The port to which Divio sent requests, whatever the image exposes.
const PORT: u16 = 80;

/// The draft for a project of Divio; none for other projects.
pub(crate) fn draft(name: &str, source: &Source<'_>) -> Option<Draft> {
    if !source.has(dockerfile::FILE) || !MARKER_FILES.iter().any(|file| source.has_anywhere(file)) {
        return None;
    }

    let mut draft = super::draft_as_declared(name, source);
    draft.processes.first_mut()?.keys.insert("port", PORT.into());

    let mut procfile_draft = Draft::new(name);
    procfile::add(source, &mut procfile_draft);
    draft.release_commands = procfile_draft.release_commands;
    Some(draft)
}
