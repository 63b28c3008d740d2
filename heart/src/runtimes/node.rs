//! `paasmaker.runtime.node`: programs that run in the newest matching Node.js on the node.

use common::manifest::runtime;

use super::{Language, Runtime, Versions};

/// Executes the launch command.
#[derive(Debug)]
pub(super) struct Node;

impl Runtime for Node {
    fn name(&self) -> &'static str {
        runtime::NODE
    }

    fn versions(&self) -> Versions {
        Versions::Installed(&Language {
            program: "node",
            install_roots: &[
                ".nvm/versions/node/*/bin",
                ".local/share/fnm/node-versions/*/installation/bin",
                ".asdf/installs/nodejs/*/bin",
                ".local/share/mise/installs/node/*/bin",
            ],
            commands: &[("node", "")],
            local_bin: "node_modules/.bin",
            ..Language::DEFAULT
        })
    }
}
