//! `paasmaker.runtime.php`: the newest matching PHP on the node, for a program or for the pages of a directory.

use std::path::{Path, PathBuf};

use common::application::Program;
use common::instance::{Failure, FailureCode};
use common::manifest::runtime;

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
            collections: &[
                ".phpenv/versions/*/bin",
                ".asdf/installs/php/*/bin",
                ".local/share/mise/installs/php/*/bin",
            ],
            commands: &[("php", "")],
            own: "vendor/bin",
            lacks: |php| manager(php).is_none(),
            ..Language::USUAL
        })
    }

    fn arguments(&self, start: &Start<'_>, program: Option<&Path>) -> Result<Vec<String>, Failure> {
        let Program::Static { document_root } = &start.assigned.runtime.program else {
            return start.launch_command();
        };
        let manager = program.and_then(manager).ok_or_else(|| {
            let text = "the php-fpm of this node is missing: install it again";
            failure(FailureCode::Unsupported, text)
        })?;
        let mut arguments = static_files::arguments(start, document_root)?;
        arguments.extend(["--php".to_owned(), manager.to_string_lossy().into_owned()]);
        Ok(arguments)
    }
}

/// The process manager of a `php`: `/usr/sbin/php-fpm8.2` for `/usr/bin/php8.2`.
fn manager(php: &Path) -> Option<PathBuf> {
    let name = php.file_name()?.to_str()?.replacen("php", "php-fpm", 1);
    let directory = php.parent()?;
    let places = [directory.parent()?.join("sbin"), directory.to_owned()];
    let mut managers = places.iter().map(|place| place.join(&name));
    managers.find(|manager| manager.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_php_without_its_process_manager_is_not_offered() {
        let place = tempfile::tempdir().unwrap();
        let (bin, sbin) = (place.path().join("bin"), place.path().join("sbin"));
        std::fs::create_dir(&bin).unwrap();
        std::fs::create_dir(&sbin).unwrap();
        assert_eq!(manager(&bin.join("php8.2")), None);

        std::fs::write(sbin.join("php-fpm8.2"), "").unwrap();

        assert_eq!(manager(&bin.join("php8.2")), Some(sbin.join("php-fpm8.2")));
        assert_eq!(manager(&bin.join("php8.1")), None);
    }
}
