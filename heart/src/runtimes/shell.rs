//! `paasmaker.runtime.shell`: any program, with the PATH of the node.

use common::manifest::runtime;

use super::{Runtime, Versions};

/// Executes the launch command.
#[derive(Debug)]
pub(super) struct Shell;

impl Runtime for Shell {
    fn name(&self) -> &'static str {
        runtime::SHELL
    }

    fn versions(&self) -> Versions {
        Versions::BuiltIn("1")
    }
}
