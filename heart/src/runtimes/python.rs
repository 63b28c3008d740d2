//! `paasmaker.runtime.python`: programs that run in the newest matching Python on the node.

use common::manifest::runtime;

use super::{Language, Runtime, Versions};

/// Executes the launch command.
#[derive(Debug)]
pub(super) struct Python;

impl Runtime for Python {
    fn name(&self) -> &'static str {
        runtime::PYTHON
    }

    fn versions(&self) -> Versions {
        Versions::Installed(&Language {
            program: "python3",
            install_roots: &[
                ".pyenv/versions/*/bin",
                ".asdf/installs/python/*/bin",
                ".local/share/mise/installs/python/*/bin",
                ".local/share/uv/python/*/bin",
            ],
            commands: &[("python", ""), ("python3", ""), ("pip", "-m pip"), ("pip3", "-m pip")],
            local_bin: ".venv/bin",
            ..Language::DEFAULT
        })
    }
}
