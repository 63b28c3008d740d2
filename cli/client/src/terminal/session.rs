//! The facts about an SSH or MCP session that verbs need to adapt their input and output.

use common::api::ssh_keys::{SESSION_COMMAND, SESSION_VERB};
use common::id::ApplicationName;

use super::value::STANDARD_STREAM;

/// The variable that `pm mcp` sets for its commands.
pub(crate) const MCP_VARIABLE: &str = "PM_MCP_COMMAND";

/// True if this process runs a command for `pm mcp`.
pub(crate) fn is_mcp() -> bool {
    std::env::var_os(MCP_VARIABLE).is_some()
}

/// True if this process runs the command of an SSH session.
pub(crate) fn is_active() -> bool {
    std::env::args_os().nth(1).is_some_and(|verb| verb == SESSION_VERB)
}

/// True if splitting the session's command line removed quotes or backslashes from within `value`.
pub(crate) fn has_lost_quotes(value: &str) -> bool {
    is_active() && std::env::var(SESSION_COMMAND).is_ok_and(|line| !line.contains(value))
}

/// The name that a session gives in place of a directory.
pub(crate) fn application_name(argument: &str) -> Option<ApplicationName> {
    if [".", STANDARD_STREAM].contains(&argument) {
        return None;
    }
    ApplicationName::parse(argument).ok()
}
