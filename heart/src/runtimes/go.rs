//! `paasmaker.runtime.go`: programs built with the newest matching Go on the node.

use common::manifest::runtime;

use super::{Language, Runtime, Versions};

/// Executes the launch command.
#[derive(Debug)]
pub(super) struct Go;

impl Runtime for Go {
    fn name(&self) -> &'static str {
        runtime::GO
    }

    fn versions(&self) -> Versions {
        Versions::Installed(&Language {
            program: "go",
            install_roots: &[".asdf/installs/golang/*/go/bin", ".local/share/mise/installs/go/*/bin", "sdk/*/bin"],
            commands: &[("go", "")],
            version_flag: "version",
            ..Language::DEFAULT
        })
    }
}
