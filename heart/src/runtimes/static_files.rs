//! `paasmaker.runtime.static`: a directory of the application, served by `pm` itself.

use std::path::{Component, Path, PathBuf};

use common::application::Program;
use common::assignment::AssignedInstance;
use common::instance::{Failure, FailureCode};
use common::manifest::runtime;
use common::manifest::service::DIRECTORIES;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat, openat2};
use rustix::io::Errno;

use super::{Runtime, Start, Versions};
use crate::failure::failure;
use crate::sandbox::PM;

/// Executes [`static_site`].
#[derive(Debug)]
pub(super) struct StaticFiles;

impl Runtime for StaticFiles {
    fn name(&self) -> &'static str {
        runtime::STATIC
    }

    fn versions(&self) -> Versions {
        Versions::BuiltIn("1")
    }

    fn arguments(&self, start: &Start<'_>, _: Option<&Path>) -> Result<Vec<String>, Failure> {
        match &start.assigned.runtime.program {
            Program::Static { document_root } => arguments(start, document_root),
            _ => Err(start.nothing_to_run()),
        }
    }
}

/// The command that serves the files of a directory.
pub(super) fn arguments(start: &Start<'_>, document_root: &str) -> Result<Vec<String>, Failure> {
    if resolve_within(&start.code, document_root).is_none() {
        let text = format!("the document root `{document_root}` is outside of the package");
        return Err(failure(FailureCode::LaunchFailed, text));
    }

    let mut arguments = vec![
        start.pm.to_string_lossy().into_owned(),
        "static".to_owned(),
        // Relative to the working directory.
        "--root".to_owned(),
        document_root.to_owned(),
        "--package".to_owned(),
        start.assigned.package.digest.to_string(),
    ];

    // Without a sandbox, the application's directories are elsewhere.
    if !start.assigned.directories.is_empty() && start.pm == Path::new(PM) {
        arguments.extend(["--data".to_owned(), DIRECTORIES.to_owned()]);
    }
    if is_immutable(start.assigned) {
        arguments.extend(["--files", "immutable"].map(str::to_owned));
    }
    arguments.extend(static_site::exposure_arguments(start.assigned));
    Ok(arguments)
}

/// True if an instance has no kept or written files, but only the files of its package.
fn is_immutable(assigned: &AssignedInstance) -> bool {
    assigned.startup.is_empty()
        && assigned.keep.is_none()
        && assigned.directories.is_empty()
        && assigned.shared_directories.is_empty()
}

/// `path` below `root`, unless its text or a link in it leads outside.
fn resolve_within(root: &Path, path: &str) -> Option<PathBuf> {
    let is_inside =
        Path::new(path).components().all(|component| matches!(component, Component::Normal(_) | Component::CurDir));
    (is_inside && !escapes_root(root, path)).then(|| root.join(path))
}

/// True if `path` leads out of `root`. A missing path does not: opening it later reports the error.
fn escapes_root(root: &Path, path: &str) -> bool {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let beneath = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    openat(CWD, root, flags, Mode::empty())
        .and_then(|root| openat2(root, path, flags, Mode::empty(), beneath))
        .is_err_and(|errno| errno == Errno::XDEV)
}

#[cfg(test)]
mod tests {
    use common::application::ShellScript;

    use super::*;

    #[test]
    fn site_with_kept_or_written_files_is_not_immutable() {
        let [plain, mut kept, mut started, mut stored] = [1, 2, 3, 4].map(crate::tests::samples::instance);

        kept.keep = serde_json::from_str(r#"{"directory": "kept", "paths": []}"#).unwrap();
        started.startup.push(ShellScript { commands: vec!["date >index.html".to_owned()] });
        stored.directories.push("uploads".to_owned());

        assert!(is_immutable(&plain));
        assert!(![kept, started, stored].iter().any(is_immutable));
    }

    #[test]
    fn document_root_must_be_inside_the_application() {
        let root = Path::new("/code");

        assert_eq!(resolve_within(root, "public"), Some(PathBuf::from("/code/public")));
        assert_eq!(resolve_within(root, "."), Some(PathBuf::from("/code/.")));
        assert_eq!(resolve_within(root, ""), Some(PathBuf::from("/code/")));
        for outside in ["..", "a/../..", "/etc", "a/../b"] {
            assert_eq!(resolve_within(root, outside), None, "{outside}");
        }
    }

    #[test]
    fn document_root_that_escapes_through_a_symlink_is_refused() {
        let temp_dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(temp_dir.path().join("dist")).unwrap();
        for (link, target) in [("public", "dist"), ("etc", "/etc"), ("up", "..")] {
            std::os::unix::fs::symlink(target, temp_dir.path().join(link)).unwrap();
        }

        assert!(resolve_within(temp_dir.path(), "public").is_some());
        assert_eq!(resolve_within(temp_dir.path(), "etc"), None);
        assert_eq!(resolve_within(temp_dir.path(), "up"), None);
    }
}
