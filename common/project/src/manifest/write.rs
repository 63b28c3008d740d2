//! Writes a draft as `manifest.yml`, with the reason for each line.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use common::manifest::runtime;
use common::suggestions::{SAMPLE_KEY_IN_IMAGE, SERVICES_KEY};

use crate::draft::cron::{Cron, CronAction};
use crate::draft::database::Database;
use crate::draft::programs::with_exec;
use crate::draft::{Command, Draft, Language, Process, Program, StopSettings};
use crate::source::pins::{PlanRecord, RULES};

/// The beginning of the line with the kept paths.
const KEEP_LINE_PREFIX: &str = "  keep: [";

/// A concluded manifest without its kept paths and services. Only the cluster knows whether the application needs them.
pub fn without_suggestions(manifest: &str) -> String {
    manifest
        .split_inclusive('\n')
        .take_while(|line| !line.starts_with(SERVICES_KEY))
        .filter(|line| !line.starts_with(KEEP_LINE_PREFIX))
        .collect()
}

/// The text of the manifest.
pub(crate) fn manifest(draft: &Draft, record: &PlanRecord) -> String {
    let mut text =
        "# What pm concluded from this project's files. Correct anything that is wrong.\nmanifest: {format: 1}\n\
         application:\n"
            .to_owned();
    // Writing to a string cannot fail.
    write_application(&mut text, draft)
        .and_then(|()| write_record(&mut text, draft, record))
        .and_then(|()| write_instances(&mut text, draft))
        .and_then(|()| write_services(&mut text, draft))
        .unwrap_or_default();
    text
}

fn write_application(text: &mut String, draft: &Draft) -> fmt::Result {
    writeln!(text, "  name: {}", quoted(&draft.name))?;
    if let Some(home) = &draft.home {
        writeln!(text, "  home: {}", quoted(home))?;
    }
    if let Some((_, reason)) = draft.keep.first() {
        let paths = draft.keep.iter().map(|(path, _)| quoted(&path.to_string())).collect::<Vec<String>>().join(", ");
        writeln!(text, "{KEEP_LINE_PREFIX}{paths}]   # {reason}; runs on one machine, and pauses at each deployment")?;
    }

    if draft.is_observed {
        writeln!(text, "  observe: true   # check the first page, and correct a first start")?;
    }

    write_variables(text, "  ", &draft.env)?;
    if !draft.secrets.is_empty() {
        writeln!(text, "  secrets:   # generated, unless they are set")?;
    }
    for (name, format) in &draft.secrets {
        writeln!(text, "    {name}: {}", quoted(&format.to_string()))?;
    }

    if !draft.tools.is_empty() {
        writeln!(text, "  tools:")?;
    }
    for (name, tool) in &draft.tools {
        writeln!(text, "    {name}: {}   # {}", quoted(&tool.wanted), tool.reason)?;
    }

    if !draft.apt.is_empty() {
        writeln!(text, "  apt:")?;
    }
    for (name, reason) in &draft.apt {
        writeln!(text, "    - {}   # {reason}", quoted(name))?;
    }

    if let Some(name) = &draft.release_type {
        writeln!(text, "  release: {{instance: {}}}", quoted(name))?;
    }
    if !draft.prepare.is_empty() {
        writeln!(text, "  prepare:")?;
        if let Some(Language { plugin, version, reason }) = &draft.language {
            let version = quoted(version);
            writeln!(text, "    runtime: {{plugin: {plugin}, version: {version}}}   # {reason}")?;
        }
        writeln!(text, "    commands:")?;
        write_script(text, "      ", "paasmaker.prepare.shell", &draft.prepare)?;
    }
    if !draft.release_commands.is_empty() {
        writeln!(text, "  release:\n    commands:")?;
        write_commands(text, "      ", &draft.release_commands)?;
    }
    Ok(())
}

fn write_record(text: &mut String, draft: &Draft, record: &PlanRecord) -> fmt::Result {
    let PlanRecord::Pins(pins) = record else {
        return Ok(());
    };
    if draft.has_sample_key {
        writeln!(text, "  # {SAMPLE_KEY_IN_IMAGE}")?;
    }

    let pins: BTreeMap<String, &str> = pins.iter().map(|pin| (pin.subject.to_string(), &*pin.fingerprint)).collect();
    writeln!(text, "  plan: {}", serde_json::json!({ "rules": RULES, "pins": pins }))
}

fn write_instances(text: &mut String, draft: &Draft) -> fmt::Result {
    writeln!(text, "instances:")?;
    for process in &draft.processes {
        let Process { name, reason, .. } = process;
        writeln!(text, "  - name: {name}   # {reason}")?;
        if let Some(quantity) = process.quantity {
            writeln!(text, "    quantity: {quantity}")?;
        }
        if process.is_worker {
            writeln!(text, "    standalone: true")?;
        }
        for (key, value) in &process.keys {
            writeln!(text, "    {key}: {value}")?;
        }

        write_variables(text, "    ", &process.env)?;
        if !process.startup.is_empty() {
            writeln!(text, "    startup:")?;
            write_script(text, "      ", "paasmaker.startup.shell", &process.startup)?;
        }

        let language = process.language.as_ref().or(draft.language.as_ref());
        write_runtime(text, process, language)?;
        if let Some(StopSettings { signal, grace_seconds }) = &process.stop {
            writeln!(text, "    stop: {{signal: {signal}, grace: {grace_seconds}s}}")?;
        }

        if !process.crons.is_empty() {
            writeln!(text, "    crons:")?;
        }
        for cron in &process.crons {
            write_cron(text, cron)?;
        }
    }
    draft.pinned_types.iter().try_for_each(|instance_type| writeln!(text, "  - {instance_type}   # pinned"))
}

fn write_cron(text: &mut String, cron: &Cron) -> fmt::Result {
    let Cron { runspec, action, reason, imported, keys } = cron;
    let (key, value) = match action {
        CronAction::Shell(command) => ("command", launch_command(command)),
        CronAction::Program(command) => ("command", command.replace('%', "%%")),
        CronAction::Request(path) => ("uri", path.clone()),
    };
    writeln!(text, "      - runspec: {}   # {reason}\n        {key}: {}", quoted(runspec), quoted(&value))?;

    if let Some(imported) = imported {
        let hours = imported.platform.timeout_hours();
        writeln!(text, "        name: {}\n        timeout: {hours}h", quoted(&imported.name))?;
    }
    keys.iter().try_for_each(|(key, value)| writeln!(text, "        {key}: {value}"))
}

fn write_services(text: &mut String, draft: &Draft) -> fmt::Result {
    if !draft.databases.is_empty() {
        writeln!(text, "{SERVICES_KEY}:   # their variables replace those with the same names above")?;
    }
    for Database { name, plugin, env, reason, version, extensions, .. } in &draft.databases {
        writeln!(text, "  - name: {}   # {reason}\n    plugin: {plugin}", quoted(name))?;
        if let Some(version) = version {
            writeln!(text, "    version: {version}")?;
        }
        if !extensions.is_empty() {
            let names: Vec<&str> = extensions.iter().copied().collect();
            writeln!(text, "    extensions: [{}]", names.join(", "))?;
        }
        write_variables(text, "    ", env)?;
    }
    Ok(())
}

fn write_runtime(text: &mut String, process: &Process, language: Option<&Language>) -> fmt::Result {
    let program = &process.program;
    let (extra_runtime, parameter, value) = match program {
        Program::Files(root) => (Some((runtime::STATIC, "1")), "document_root", root.clone()),
        Program::Pages(root) => {
            let is_php = language.is_some_and(|language| language.plugin == runtime::PHP);
            let extra_runtime = (!is_php).then_some((runtime::PHP, runtime::LATEST));
            (extra_runtime, "document_root", root.clone())
        }
        Program::Shell(command) => (None, "launch_command", launch_command(command)),
        Program::Image(keys) => {
            writeln!(text, "    runtime:\n      plugin: {}\n      version: 1\n      parameters:", runtime::IMAGE)?;
            return keys.iter().try_for_each(|(key, value)| image_parameter(text, key, value));
        }
    };

    let language = language.map(|language| (language.plugin, language.version.as_str()));
    let (plugin, version) = extra_runtime.or(language).unwrap_or((runtime::SHELL, "1"));
    writeln!(text, "    runtime:\n      plugin: {plugin}\n      version: {}", quoted(version))?;

    // The same as on Heroku: some applications load slowly, especially during a build.
    let limit = match (program, process.is_worker) {
        (Program::Shell(_), false) => ", start_timeout: 60s",
        _ => "",
    };
    writeln!(text, "      parameters: {{{parameter}: {}{limit}}}", quoted(&value))
}

/// Writes a parameter of an image. Each of its variables and files gets a line.
fn image_parameter(text: &mut String, key: &str, value: &serde_json::Value) -> fmt::Result {
    let is_listed = ["environment", "contents"].contains(&key);
    let Some(entries) = value.as_object().filter(|entries| is_listed && !entries.is_empty()) else {
        return writeln!(text, "        {key}: {value}");
    };
    writeln!(text, "        {key}:")?;
    entries.iter().try_for_each(|(name, value)| writeln!(text, "          {}: {value}", quoted_name(name)))
}

fn write_variables(text: &mut String, indent: &str, env: &BTreeMap<String, String>) -> fmt::Result {
    if !env.is_empty() {
        writeln!(text, "{indent}env:")?;
    }
    for (name, value) in env {
        writeln!(text, "{indent}  {}: {}", quoted_name(name), quoted(value))?;
    }
    Ok(())
}

fn write_script(text: &mut String, indent: &str, plugin: &str, steps: &[Command]) -> fmt::Result {
    writeln!(text, "{indent}- plugin: {plugin}\n{indent}  parameters:\n{indent}    commands:")?;
    write_commands(text, &format!("{indent}      "), steps)
}

fn write_commands(text: &mut String, indent: &str, steps: &[Command]) -> fmt::Result {
    for command in steps {
        writeln!(text, "{indent}- {}   # {}", quoted(&command.located()), command.reason)?;
    }
    Ok(())
}

/// Quotes text for YAML and JSON.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// The name of a variable, which rarely needs quotation marks.
fn quoted_name(name: &str) -> String {
    let is_word = |character: char| character.is_ascii_alphanumeric() || character == '_';
    if name.starts_with(|first: char| first.is_ascii_alphabetic()) && name.chars().all(is_word) {
        name.to_owned()
    } else {
        quoted(name)
    }
}

/// Converts a command for a shell to a launch command.
fn launch_command(command: &str) -> String {
    let escaped = with_exec(command).replace('\'', r"'\''").replace('%', "%%");
    format!("bash -c '{escaped}'")
}
