//! Turns off Flask's debugger, which shows the code to every visitor who causes an error.
//!
//! Only the server for development has it. If it stays on in another way, the node refuses the release.

use common::pattern::pattern;

use super::Survey;
use super::rewrite::{self, Rewrite};
use crate::draft::{Draft, Program};

/// Calls `run` with `debug=False`, which wins over the configuration and over `FLASK_DEBUG`. The third positional
/// argument would be `debug` too.
const WITHOUT_DEBUG: &str = r"\1(lambda *given, **named: \2.run(*given[:2], **dict(named, debug=False)))(";

pub(super) fn turn_off(survey: &Survey<'_>, draft: &mut Draft) {
    if survey.uses("Flask").is_none() || !rewrite::is_possible(draft) {
        return;
    }

    let commands = Vec::from_iter(
        draft
            .processes
            .iter()
            .filter_map(|process| if let Program::Shell(command) = &process.program { Some(command) } else { None }),
    );
    let uses_command_line = commands.iter().any(|command| pattern!(r"\bflask .*\brun\b").is_match(command));
    let may_run_script = commands.iter().any(|command| !command.contains("gunicorn"));

    if uses_command_line {
        draft.replace("FLASK_RUN_DEBUGGER", "0");
    }
    if !may_run_script || survey.code.find(pattern!("debug|DEBUG")).is_none() {
        return;
    }

    let call = pattern!(r"(?m)^([ \t]*)(app|application)\.run\(");
    for found in survey.code.0.iter().filter_map(|file| file.matches(call).next()) {
        let purpose = "turns off the debugger";
        Rewrite { path: &found.file.path, pattern: call, replacement: WITHOUT_DEBUG, purpose }.add_to(draft);
        draft.explain(&found.place(), "Flask's debugger is turned off, because it would show the code".to_owned());
    }
}
