//! Gives a program the port that it listens on, if it does not read `PORT`.

use common::pattern::{capture, pattern};

use super::Survey;
use super::variables::Variables;
use crate::draft::{Draft, Program, WEB};
use crate::evidence::frameworks;

/// The most calls that are examined.
const CALLS_MAX: usize = 20;

pub(super) fn add(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) {
    let has_server = frameworks::server(&survey.frameworks).is_some() && survey.uses("NestJS").is_none();
    let web = draft.processes.iter().position(|process| {
        let names_port = !matches!(&process.program, Program::Shell(command) if !command.contains("PORT"));
        process.name == WEB && !names_port && !process.keys.contains_key("port")
    });
    let reads_port = variables.get("PORT").is_some_and(|port| !port.line.is_empty());
    let Some(web) = web else {
        return;
    };
    if !survey.source.may_fix_port() {
        return;
    }

    let calls = pattern!(r"\.listen\(\s*(?:\{\s*port: *)?(\w+)|\.run\([^)]*\bport *= *(\w+)");
    let in_command = draft.processes.get(web).and_then(|process| {
        let Program::Shell(command) = &process.program else {
            return None;
        };
        let port = capture(pattern!(r"(?:--(?:server\.)?port[= ]|0\.0\.0\.0:)(\d+)"), command)?;
        Some((port.parse().ok()?, process.reason.clone()))
    });
    let in_code = survey.code.matches(calls).take(CALLS_MAX).find_map(|call| {
        if has_server || reads_port {
            return None;
        }
        let argument = [call.group(1), call.group(2)].concat();
        let definition = || {
            let assignments = pattern!(r"(?m)\b(\w+)(?:: *number)? *= *(.+)$");
            let assignment = call.file.matches(assignments).find(|assignment| assignment.group(1) == argument)?;
            capture(pattern!(r"^(\d+);?\s*$"), assignment.group(2))
        };
        let port: u16 = argument.parse().ok().or_else(|| definition()?.parse().ok())?;
        (port > 0).then(|| (port, call.place()))
    });

    if let Some((port, place)) = in_command.or(in_code)
        && let Some(process) = draft.processes.get_mut(web)
    {
        process.keys.insert("port", port.into());
        draft.explain(&place, format!("it listens on port {port}"));
    }
}
