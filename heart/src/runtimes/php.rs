//! `paasmaker.runtime.php`: the newest matching PHP on the node, for a program or for the pages of a directory.

use std::path::{Path, PathBuf};

use common::application::Program;
use common::instance::{Failure, FailureCode};
use common::manifest::runtime;
use common::toolchain;

use super::{Language, Runtime, Start, Versions, static_files};
use crate::failure::failure;

/// Executes the launch command, or [`static_site`] with `php-fpm` behind it.
#[derive(Debug)]
pub(super) struct Php;

impl Runtime for Php {
    fn name(&self) -> &'static str {
        runtime::PHP
    }

    fn versions(&self) -> Versions {
        Versions::Installed(&Language {
            program: "php",
            install_roots: &[
                ".phpenv/versions/*/bin",
                ".asdf/installs/php/*/bin",
                ".local/share/mise/installs/php/*/bin",
            ],
            commands: &[("php", "")],
            local_bin: "vendor/bin",
            is_incomplete: |php| find_fpm(php).is_none(),
            ..Language::DEFAULT
        })
    }

    fn arguments(&self, start: &Start<'_>, program: Option<&Path>) -> Result<Vec<String>, Failure> {
        let Program::Static { document_root } = &start.assigned.runtime.program else {
            return start.launch_command();
        };
        let fpm = program.and_then(find_fpm).ok_or_else(|| {
            let text = "the php-fpm of this node is missing: install it again";
            failure(FailureCode::Unsupported, text)
        })?;
        let mut arguments = static_files::arguments(start, document_root)?;
        arguments.extend(["--php".to_owned(), fpm.to_string_lossy().into_owned()]);
        Ok(arguments)
    }
}

/// The process manager of a `php`: `/usr/sbin/php-fpm8.2` for `/usr/bin/php8.2`.
fn find_fpm(php: &Path) -> Option<PathBuf> {
    let name = php.file_name()?.to_str()?.replacen("php", "php-fpm", 1);
    let directory = php.parent()?;
    let directories = [directory.parent()?.join("sbin"), directory.to_owned()];
    // Toolchains are only visible in sandboxes.
    directories.iter().map(|dir| dir.join(&name)).find(|fpm| fpm.starts_with(toolchain::DIRECTORY) || fpm.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_php_without_its_process_manager_is_not_offered() {
        let dir = tempfile::tempdir().unwrap();
        let bin = dir.path().join("bin");
        let sbin = dir.path().join("sbin");
        std::fs::create_dir(&bin).unwrap();
        std::fs::create_dir(&sbin).unwrap();
        assert_eq!(find_fpm(&bin.join("php8.2")), None);

        std::fs::write(sbin.join("php-fpm8.2"), "").unwrap();

        assert_eq!(find_fpm(&bin.join("php8.2")), Some(sbin.join("php-fpm8.2")));
        assert_eq!(find_fpm(&bin.join("php8.1")), None);
    }
}
