//! `paasmaker.runtime.ruby`: programs that run in the newest matching Ruby on the node.

use common::manifest::runtime;

use super::{Language, Runtime, Versions};

/// Executes the launch command.
#[derive(Debug)]
pub(super) struct Ruby;

impl Runtime for Ruby {
    fn name(&self) -> &'static str {
        runtime::RUBY
    }

    fn versions(&self) -> Versions {
        Versions::Installed(&Language {
            program: "ruby",
            install_roots: &[
                ".rbenv/versions/*/bin",
                ".asdf/installs/ruby/*/bin",
                ".local/share/mise/installs/ruby/*/bin",
            ],
            commands: &[("ruby", "")],
            local_bin: "vendor/bin",
            ..Language::DEFAULT
        })
    }
}
