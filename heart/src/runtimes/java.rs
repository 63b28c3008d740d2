//! `paasmaker.runtime.java`: programs that run in the newest matching Java on the node.

use common::manifest::runtime;

use super::{Language, Runtime, Versions};

/// Executes the launch command.
#[derive(Debug)]
pub(super) struct Java;

impl Runtime for Java {
    fn name(&self) -> &'static str {
        runtime::JAVA
    }

    fn versions(&self) -> Versions {
        Versions::Installed(&Language {
            program: "java",
            install_roots: &[
                ".sdkman/candidates/java/*/bin",
                ".asdf/installs/java/*/bin",
                ".local/share/mise/installs/java/*/bin",
            ],
            commands: &[("java", "")],
            ..Language::DEFAULT
        })
    }
}
