//! `fly.toml`: processes and variables.

use toml::de::{DeTable, DeValue};

use super::{add_disk, image_of, program};
use crate::Source;
use crate::containers::docker::with_port;
use crate::plan::draft::{Command, Draft, Process, WEB};
use crate::plan::rules::Rule;

pub(crate) const FILE: &str = "fly.toml";
/// Keys that have no meaning here, or whose effect is automatic.
const IGNORED_KEYS: [&str; 8] = [
    "app",
    "primary_region",
    "build",
    "http_service",
    "services",
    "vm",
    "kill_signal",
    "kill_timeout",
];

/// Adds the content of the file, if it exists.
pub(super) fn add(source: &Source<'_>, draft: &mut Draft) {
    let Some(text) = source.text(FILE) else {
        return;
    };
    let line = |position: usize| {
        let before = text.get(..position).unwrap_or_default();
        format!("{FILE}:{}", before.lines().count().max(1))
    };
    let root = match DeTable::parse(&text) {
        Ok(root) => root.into_inner(),
        Err(error) => {
            let position = error.span().map_or(0, |span| span.start);
            draft.notice(format!(
                "{}: {}, so the file is left out",
                line(position),
                error.message()
            ));
            return;
        }
    };
    for (key, value) in &root {
        let position = line(key.span().end);
        let table = value.get_ref().as_table();
        let mut entries: Vec<_> = table.into_iter().flatten().collect();
        entries.sort_by_key(|(name, _)| name.span().start);
        let texts = entries.iter().filter_map(|(name, value)| {
            let name: &str = name.get_ref();
            Some((name, written(value.get_ref())?, line(value.span().end)))
        });
        match &**key.get_ref() {
            "env" => {
                // The platform chooses the port.
                for (name, value, _) in texts.filter(|(name, _, _)| *name != "PORT") {
                    draft.set(name, value);
                }
            }
            "processes" => {
                let texts: Vec<_> = texts.collect();
                let exists = |name: &str| texts.iter().any(|(one, _, _)| *one == name);
                let default = [WEB, "app"].into_iter().find(|name| exists(name));
                let first = texts.first().map(|(name, _, _)| *name);
                let public = served(&root).or(default).or(first);
                // These replace the command of an image.
                let image = image_of(draft);
                draft.processes.clear();
                for (name, command, reason) in &texts {
                    let (command, _) = with_port(command, &port(&root));
                    let mut process = Process::new(name, program(image.as_ref(), &command), reason);
                    process.is_worker = public != Some(*name);
                    draft.processes.push(process);
                }
            }
            "deploy" => {
                for (_, command, reason) in texts.filter(|(name, _, _)| *name == "release_command") {
                    draft.release = vec![Command::new(command, &reason)];
                }
            }
            "mounts" if source.follows(Rule::PlatformFiles) => {}
            "mounts" => draft.notice(format!(
                "{position}: `mounts` is not carried over: let the program write below its own directory, and run `pm keep APP PATH`"
            )),
            name if IGNORED_KEYS.contains(&name) => {}
            name => draft.notice(format!("{position}: `{name}` is not carried over")),
        }
    }
    if source.follows(Rule::PlatformFiles) {
        add_port_and_mounts(&root, draft);
    }
}

fn add_port_and_mounts(root: &DeTable<'_>, draft: &mut Draft) {
    let mounts = value(root, "mounts");
    let listed = mounts.and_then(DeValue::as_array).into_iter().flatten();
    for mount in listed.map(|mount| mount.get_ref()).chain(mounts) {
        if let Some(path) = mount
            .as_table()
            .and_then(|mount| value(mount, "destination")?.as_str())
        {
            add_disk(path, FILE, draft);
        }
    }
    if draft.is_image()
        && value(root, "http_service").is_some()
        && let Ok(port) = port(root).parse::<u16>()
        && let Some(web) = draft
            .processes
            .iter_mut()
            .find(|process| !process.is_worker)
    {
        web.keys.insert("port", port.into());
    }
}

/// The process that gets the requests.
fn served<'a>(root: &'a DeTable<'_>) -> Option<&'a str> {
    let service = value(root, "http_service")?.as_table()?;
    value(service, "processes")?
        .as_array()?
        .first()?
        .get_ref()
        .as_str()
}

/// The port that programs are configured for.
fn port(root: &DeTable<'_>) -> String {
    let service = value(root, "http_service").and_then(DeValue::as_table);
    let port = service.and_then(|service| written(value(service, "internal_port")?));
    port.unwrap_or_else(|| "8080".to_owned())
}

fn value<'a, 'b>(table: &'a DeTable<'b>, name: &str) -> Option<&'a DeValue<'b>> {
    let mut entries = table.iter();
    let (_, value) = entries.find(|(key, _)| &**key.get_ref() == name)?;
    Some(value.get_ref())
}

fn written(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) => Some(number.as_str().to_owned()),
        DeValue::Float(number) => Some(number.as_str().to_owned()),
        DeValue::Boolean(is_true) => Some(is_true.to_string()),
        DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}
