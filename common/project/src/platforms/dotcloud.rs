//! `dotcloud.yml`: an instance type for each service, and the home directory whose paths programs of that time
//! contain.
//!
//! ```text
//! /home/dotcloud/code      the source          environment.json   the variables
//! /home/dotcloud/current   the service's part  .venv, env         packages of Python
//! ```

mod build;
mod data;
mod run;
mod service;

use common::manifest::parse_foreign;

use crate::draft::{Command, Draft};
use crate::source::{DetectionError, Source};
use service::{Service, ServiceKind};

/// The file, its original name, and a name that dotCloud never read, although people used it.
pub(crate) const FILES: [&str; 3] = ["dotcloud.yml", "dotcloud_build.yml", "dotcloud.yaml"];

/// Moves the source to where the old platform had it. The layer of Debian packages stays.
pub(crate) fn move_source(draft: &mut Draft, to: &str, reason: &str) {
    draft.arrange("shopt -s dotglob extglob", reason);
    let command = format!("mkdir .{to}; mv !(.{to}|.pm-apt|manifest.y*) .{to}; mv .{to} {to}");
    draft.arrange(command, reason);
}

/// Adds the content of a `dotcloud.yml` and returns its name; none if there is no such file.
///
/// # Errors
/// What dotCloud itself would have refused.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> Result<Option<&'static str>, DetectionError> {
    let Some((file, text)) = FILES.iter().find_map(|file| Some((*file, source.text(file)?))) else {
        return Ok(None);
    };

    let refusal = |line: u32, reason: &str| DetectionError(format!("{file}:{line}: {reason}"));
    let (root, warnings) = parse_foreign(&text).map_err(|fault| refusal(fault.line, &fault.message))?;
    for fault in warnings {
        draft.notice(format!("{file}:{}: {}", fault.line, fault.message));
    }
    if root.entries().is_empty() {
        return Err(refusal(root.position.line, "expected a service such as `www: {type: python}`"));
    }

    let mut services = Vec::new();
    for entry in root.entries() {
        if service::KEYS.contains(&entry.key.as_str()) && entry.value.get("type").is_none() {
            draft.notice(format!(
                "{file}:{}: `{}` belongs in a service; dotCloud ignored it here",
                entry.position.line, entry.key
            ));
            continue;
        }
        let service = Service::read(file, entry, source, draft);
        services.extend(service.map_err(|(line, reason)| refusal(line, &reason))?);
    }

    draft.home = Some("/home/dotcloud".to_owned());
    move_source(draft, "code", file);
    draft.set("DOTCLOUD_PROJECT", draft.name.clone());
    draft.set("DOTCLOUD_ENVIRONMENT", "default");
    if let Some(first) = services.iter().find(|service| !matches!(service.kind, ServiceKind::Data(_))) {
        // For commands that run before the type starts, or next to it.
        draft.prepare(format!("ln -s {} current", first.directory), &first.reason);
    }

    build::add(&services, source, draft);
    for service in &services {
        if let ServiceKind::Data(kind) = service.kind {
            data::add(service, kind, draft);
        } else {
            run::add(service, source, draft);
        }
    }

    if draft.has_no_processes() {
        return Err(DetectionError(format!(
            "{file} has no service with a program that can run here: \
             write a manifest.yml yourself, because `pm init` cannot"
        )));
    }
    Ok(Some(file))
}

/// The shell command for a hook, which is usually a file of the service, named without its directory.
fn program(command: &str, service: &Service, source: &Source<'_>) -> String {
    let first_word = command.split_whitespace().next().unwrap_or_default();
    let is_file = !first_word.contains('/') && source.has(&format!("{}{first_word}", service.base));
    let prefix = if is_file { "./" } else { "" };
    format!("{prefix}{command}")
}

/// A command that runs in a certain directory.
fn in_directory(directory: &str, command: &str, reason: &str) -> Command {
    Command::new(format!("(cd {directory} && {command})"), reason)
}
