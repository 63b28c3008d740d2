//! The decisions that only the result of a build allows. They are scripts that end the build.

use common::launch::quoted;

use super::FILE;
use crate::draft::{BUILT_SERVER, Draft, Program};

/// Checks that the build has made a site, and moves it to `root` if it is elsewhere.
pub(super) fn check_site(root: &str, draft: &mut Draft) {
    let script = format!("root={}\n{}", quoted(root), include_str!("site.sh"));
    draft.arrange(script.trim_end(), FILE);
}

/// Runs the server or serves the site that the build has made.
pub(super) fn serve(draft: &mut Draft) {
    draft.arrange(include_str!("server.sh").trim_end(), FILE);
    draft.serve(Program::Shell(BUILT_SERVER.to_owned()), FILE);
}
