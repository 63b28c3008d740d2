//! Managed database servers, from a toolchain or in the newest version on the node. Manifests cannot request them.

use std::path::Path;

use common::instance::{Failure, FailureCode};

use super::server::{LOCAL, ServerKind};
use super::{Runtime, Start, Versions};
use crate::failure::failure;
use crate::process::kind::SERVER_PREFIX;
use crate::process::shim::{Specification, StoredSpecification};
use crate::records;

/// The verb of `pm` that runs a server.
const VERB: &str = "server";

/// True if the run in this directory is a managed server. Blocks.
pub fn is_managed_server(run_directory: &Path) -> bool {
    records::read_with(run_directory, StoredSpecification::read)
        .is_ok_and(|stored| stored.specification.is_managed_server())
}

impl Specification {
    /// True if this runs a managed server.
    pub(crate) fn is_managed_server(&self) -> bool {
        let name = match self.arguments.as_slice() {
            [_, verb, runtime, ..] if verb == VERB => runtime,
            // A server in an image is started by a script with such a name.
            [_, option, _, name] if option == "-c" => name,
            _ => return false,
        };
        name.starts_with(SERVER_PREFIX)
    }
}

/// Executes [`server`](super::server).
impl Runtime for &'static ServerKind {
    fn name(&self) -> &'static str {
        self.runtime
    }

    fn versions(&self) -> Versions {
        Versions::Installed(&self.programs)
    }

    fn arguments(&self, start: &Start<'_>, program: Option<&Path>) -> Result<Vec<String>, Failure> {
        let text = |path: &Path| path.to_string_lossy().into_owned();
        let program = program.map(text).ok_or_else(|| {
            let reason = format!("the programs of `{}` on this node are missing: install them again", self.runtime);
            failure(FailureCode::Unsupported, reason)
        })?;

        let mut words = vec![text(start.pm), VERB.to_owned(), self.runtime.to_owned(), program];
        if start.is_local {
            words.push(LOCAL.to_owned());
        }
        Ok(words)
    }
}
