//! Installs a Poetry project itself, which creates the commands that it declares.

use crate::draft::Draft;
use crate::formats::document::Declaration;
use crate::source::Source;

pub(super) const LOCK_FILE: &str = "poetry.lock";
const PROJECT_FILE: &str = "pyproject.toml";

/// Needs only the project's build backend, which installs much faster than Poetry.
const INSTALL_WITH_PIP: &str = ".venv/bin/pip install --no-deps --editable .";
/// Poetry is missing if the packages came from the cache.
const INSTALL_WITH_POETRY: &str = "python -m venv /tmp/poetry && /tmp/poetry/bin/pip install poetry && \
    VIRTUAL_ENV=$PWD/.venv /tmp/poetry/bin/poetry install --only-root";
/// The build backend of Poetry 1.0, which is all of Poetry.
const OLD_BACKEND: &str = "poetry.masonry.api";

/// Adds the step that installs the project, if it declares commands. That step runs in every build, after the cached
/// packages, which only depend on the lock file.
pub(super) fn add_own_commands(source: &Source<'_>, draft: &mut Draft) {
    let Ok(project) = Declaration::open(source, PROJECT_FILE) else {
        return;
    };
    let has_commands = ["project.scripts.*", "tool.poetry.scripts.*"].iter().any(|path| project.get(path).is_some());
    let is_package = project.text("tool.poetry.package-mode") != Some("false");
    if !has_commands || !is_package {
        return;
    }

    let has_backend = project.text("build-system.build-backend").is_some_and(|backend| backend != OLD_BACKEND);
    let install = if has_backend { INSTALL_WITH_PIP } else { INSTALL_WITH_POETRY };
    // Many projects run well although they cannot be installed, for example because their README is missing.
    draft.script(
        format!(
            "{install} || echo 'warning: could not install the project, so the commands of {PROJECT_FILE} are missing'"
        ),
        PROJECT_FILE,
        "the project's own commands are installed",
    );
}
