//! Reads crons, and generates missing names.

use std::collections::BTreeSet;

use crate::application::{CronMethod, CronSpec, MissedPolicy, Overlap};
use crate::cron::{Schedule, Zone};
use crate::id::{CRON_NAME_MAX_BYTES, CronName};
use crate::secret::Secret;

use super::super::format::default;
use super::super::tree::Node;
use super::{Read, integer, is_turned_off, items, name, parsed, require, span, text, unreadable};

/// Bytes of a uri or command to use in a generated name. The rest of the name is for a distinguishing number.
const STEM_MAX_BYTES: usize = CRON_NAME_MAX_BYTES - 8;

/// Returns the crons in the order of the manifest, with unique names.
pub(super) fn crons(instance: &Node) -> Read<Vec<CronSpec>> {
    // A generated name must differ from all names that the user chose.
    let mut used_names: BTreeSet<String> =
        items(instance, "crons").filter_map(|cron| cron.get("name")?.text().map(str::to_owned)).collect();
    items(instance, "crons").map(|node| read_cron(node, &mut used_names)).collect()
}

fn read_cron(node: &Node, used_names: &mut BTreeSet<String>) -> Read<CronSpec> {
    let command = node.get("command");
    let target = match command {
        Some(command) => command,
        None => require(node, "uri")?,
    };
    let name = match node.get("name") {
        Some(chosen_name) => name(chosen_name, CronName::parse)?,
        None => generate_name(target, used_names)?,
    };

    Ok(CronSpec {
        name,
        runspec: parsed(require(node, "runspec")?, "an expression", |text| Schedule::parse(text).ok())?,
        uri: match command {
            Some(_) => String::new(),
            None => text(target)?,
        },
        command: command.map(text).transpose()?,
        username: optional_text(node, "username")?,
        password: optional_text(node, "password")?.map(Secret::new),
        method: keyword(node, "method", CronMethod::Get, method)?,
        timezone: match node.get("timezone") {
            None => Zone::utc(),
            Some(zone) => parsed(zone, "a time zone", |text| Zone::parse(text).ok())?,
        },
        timeout: span(node, "timeout", default::CRON_TIMEOUT)?,
        overlap: keyword(node, "overlap", Overlap::Forbid, overlap)?,
        missed: keyword(node, "missed", MissedPolicy::Skip, parse_missed_policy)?,
        retries: integer(node, "retries", default::CRON_RETRIES)?,
        lets_sleep: is_turned_off(node, "wake")?,
    })
}

/// The uri or command on one line, with a number if another cron already has that name: `/clean`, `/clean#2`.
fn generate_name(target: &Node, used_names: &mut BTreeSet<String>) -> Read<CronName> {
    let text = text(target)?;
    let words: Vec<&str> = text
        .split(|character: char| character.is_whitespace() || character.is_control())
        .filter(|word| !word.is_empty())
        .collect();
    let line = words.join(" ");

    let fits = |(offset, character): &(usize, char)| offset.saturating_add(character.len_utf8()) <= STEM_MAX_BYTES;
    let stem: String = line.char_indices().take_while(fits).map(|(_, character)| character).collect();

    std::iter::once(stem.clone())
        .chain((2_u32..).map(|number| format!("{stem}#{number}")))
        .find(|candidate| used_names.insert(candidate.clone()))
        .and_then(|name| CronName::parse(&name).ok())
        .ok_or_else(|| unreadable(target, "a uri or a command"))
}

fn method(word: &str) -> Option<CronMethod> {
    match word {
        "GET" => Some(CronMethod::Get),
        "HEAD" => Some(CronMethod::Head),
        "POST" => Some(CronMethod::Post),
        "PUT" => Some(CronMethod::Put),
        "PATCH" => Some(CronMethod::Patch),
        "DELETE" => Some(CronMethod::Delete),
        _ => None,
    }
}

fn overlap(word: &str) -> Option<Overlap> {
    match word {
        "allow" => Some(Overlap::Allow),
        "forbid" => Some(Overlap::Forbid),
        "replace" => Some(Overlap::Replace),
        _ => None,
    }
}

fn parse_missed_policy(word: &str) -> Option<MissedPolicy> {
    match word {
        "skip" => Some(MissedPolicy::Skip),
        "once" => Some(MissedPolicy::Once),
        _ => None,
    }
}

fn keyword<T>(node: &Node, key: &str, default: T, read: fn(&str) -> Option<T>) -> Read<T> {
    node.get(key).map_or(Ok(default), |value| parsed(value, "one of the allowed words", read))
}

fn optional_text(node: &Node, key: &str) -> Read<Option<String>> {
    node.get(key).filter(|value| !value.is_null()).map(text).transpose()
}
