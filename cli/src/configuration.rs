//! The configuration file `paasmaker.yml`, and how flags, variables and the file are merged.
//!
//! Unknown keys are refused with their line and column, because a misspelled setting that is ignored is only noticed
//! at night. `docs/reference/configuration.md` lists the keys.
//!
//! Each key is parsed like its flag: both accept the same values, with the same error messages.

pub(crate) mod flags;

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use agent::{NodeSettings, NodeTag};
use clap::{Arg, ArgAction, Args as _, Command, FromArgMatches as _};
use client::error::{CommandError, CommandResult, code};
use client::terminal::progress::write_stderr;
use common::manifest::{Fault, Setting, SettingValue};

use self::flags::{ConfigurationArguments, NodeArguments};

/// The default locations; the first file that exists is read.
const DEFAULT_PATHS: [&str; 2] = ["/etc/paasmaker/paasmaker.yml", "/etc/paasmaker/paasmaker.yaml"];
/// The keys whose values may be mappings.
const TAGS_KEY: &str = "tags";
const LIMITS_KEY: &str = "default_limits";
/// The largest file that is read; a file with every key has two kilobytes.
const FILE_MAX_BYTES: u64 = 256 * 1024;
/// The default data directory.
const DEFAULT_DATA_DIRECTORY: &str = "/var/lib/paasmaker";

/// Loads the settings. Flags and variables take precedence over the configuration file.
pub(crate) fn settings(configuration: &ConfigurationArguments, overrides: NodeSettings) -> CommandResult<NodeSettings> {
    let file = match &configuration.config {
        Some(path) => read(path)?,
        None => match existing_files(DEFAULT_PATHS.map(Path::new))[..] {
            [] => NodeSettings::default(),
            [path] => read(path)?,
            [path, ignored, ..] => {
                write_stderr(&format!("notice: ignored {}, because {} exists too", ignored.display(), path.display()));
                read(path)?
            }
        },
    };
    Ok(overrides.or(file))
}

/// The data directory of these settings.
pub(crate) fn data_directory(settings: &NodeSettings) -> PathBuf {
    settings.data_dir.clone().unwrap_or_else(|| PathBuf::from(DEFAULT_DATA_DIRECTORY))
}

/// The files that exist, or whose existence cannot be checked.
fn existing_files<'a>(paths: impl IntoIterator<Item = &'a Path>) -> Vec<&'a Path> {
    let is_absent = |error: std::io::Error| error.kind() == std::io::ErrorKind::NotFound;
    paths.into_iter().filter(|path| !fs::metadata(path).is_err_and(is_absent)).collect()
}

fn read(path: &Path) -> CommandResult<NodeSettings> {
    let action = format!("read the configuration in {}", path.display());
    let mut bytes = Vec::new();
    fs::File::open(path)
        .and_then(|file| file.take(FILE_MAX_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|error| CommandError::file(&action, &error))?;
    if bytes.len() as u64 > FILE_MAX_BYTES {
        return Err(CommandError::new(code::FILE, action, format!("the file is larger than {FILE_MAX_BYTES} bytes")));
    }

    let (text, faults) = match common::text::decode(&bytes) {
        Ok(text) => match parse(&text) {
            Ok(settings) => return Ok(settings),
            Err(faults) => (text, faults),
        },
        Err(unread) => (unread.readable.clone(), vec![Fault::from(unread)]),
    };
    let error = CommandError::faults(code::CONFIGURATION_INVALID, action, path, &text, faults);
    Err(error.next("correct the file; `pm agent --help` and docs/reference/configuration.md list the keys"))
}

/// Parses the settings. An empty file has none.
fn parse(text: &str) -> Result<NodeSettings, Vec<Fault>> {
    let flags = NodeArguments::augment_args(Command::new("settings").no_binary_name(true))
        // Variables were read before, and take precedence over the file.
        .mut_args(|flag| flag.env(None::<&'static str>));
    let keys: Vec<&str> = flags.get_arguments().map(|flag| flag.get_id().as_str()).collect();

    let mut settings = NodeSettings::default();
    let mut faults = Vec::new();
    for setting in common::manifest::settings(text, &keys)? {
        let Some(flag) = flags.get_arguments().find(|flag| *flag.get_id() == setting.key) else { continue };
        match parse_setting(&flags, flag, &setting) {
            Ok(value) => settings = settings.or(value),
            Err(reason) => faults.push(setting.fault(reason)),
        }
    }

    if faults.is_empty() { Ok(settings) } else { Err(faults) }
}

/// Parses one setting of the file like its flag. Returns settings in which nothing else is set.
fn parse_setting(flags: &Command, flag: &Arg, setting: &Setting) -> Result<NodeSettings, String> {
    let is_repeatable = matches!(flag.get_action(), ArgAction::Append);
    let limit_texts;
    let texts = match &setting.value {
        SettingValue::Nothing => return Ok(NodeSettings::default()),
        SettingValue::Text(text) => std::slice::from_ref(text),
        // A flag cannot express an empty list.
        SettingValue::List(texts) if texts.is_empty() && is_repeatable => {
            let empty = serde_json::json!({ setting.key.as_str(): [] });
            return serde_json::from_value(empty).map_err(|_| "found an empty list".to_owned());
        }
        SettingValue::List(texts) if is_repeatable => texts.as_slice(),
        SettingValue::List(_) => return Err("found a list; one value is allowed".to_owned()),
        SettingValue::Map(tags) if setting.key == TAGS_KEY => {
            let tag = |(key, value): (&String, &serde_json::Value)| NodeTag { key: key.clone(), value: value.clone() };
            return Ok(NodeSettings { tags: tags.iter().map(tag).collect(), ..NodeSettings::default() });
        }
        SettingValue::Map(limits) if setting.key == LIMITS_KEY => {
            let plain = |value: &serde_json::Value| match value {
                serde_json::Value::String(text) => text.clone(),
                other => other.to_string(),
            };
            limit_texts = limits.iter().map(|(name, value)| format!("{name}={}", plain(value))).collect::<Vec<_>>();
            limit_texts.as_slice()
        }
        SettingValue::Map(_) => return Err("found a mapping; one value is allowed".to_owned()),
    };

    let name = flag.get_long().unwrap_or_default();
    let words = texts.iter().map(|text| format!("--{name}={text}"));
    flags
        .clone()
        .try_get_matches_from(words)
        .and_then(|matches| NodeArguments::from_arg_matches(&matches))
        .map(NodeSettings::from)
        .map_err(|error| {
            // Only our own parsers give a usable reason; other errors are about flags, which the user did not type.
            let reason = std::error::Error::source(&error).map(ToString::to_string);
            reason.unwrap_or_else(|| "found an empty text; leave the key out, or give it a value".to_owned())
        })
}

#[cfg(test)]
mod tests {
    use common::node::Role;
    use serde_json::json;

    use super::*;

    /// The only fault of a file.
    fn fault(text: &str) -> Fault {
        let mut faults = parse(text).expect_err(text);
        assert_eq!(faults.len(), 1, "{faults:?}");
        faults.remove(0)
    }

    #[test]
    fn every_setting_can_be_set_in_the_file() {
        let text = "\
data_dir: /srv/paasmaker
join: token
roles: [pacemaker, router]
advertise: 10.0.0.1:4250
listen: 0.0.0.0:4250
instance_address: 10.0.0.1
instance_ports: 20000-20999
name: one
zone: a
tags: {disk: ssd, cores: 4}
router_port: 80
router_address: 0.0.0.0
ssh_port: 2222
trusted_clients: [10.0.0.0/8]
access_log: false
isolation: require
application_users: 100000-165535
default_limits: {memory: 512M, cpu: 1.5, pids: 256, disk: 2G}
host_directories: [/srv/uploads, \"/srv/fonts:ro\"]
";
        let settings = parse(text).unwrap();

        assert_eq!(settings.roles, Some(vec![Role::Pacemaker, Role::Router]));
        assert_eq!(settings.tags.len(), 2);
        let cores = settings.tags.iter().find(|tag| tag.key == "cores");
        assert_eq!(cores.unwrap().value, json!(4));
        assert_eq!(settings.access_log, Some(false));

        let written = serde_json::to_value(&settings).unwrap();
        let keys = written.as_object().unwrap();
        // The text above has every key of the type.
        assert_eq!(keys.len(), text.lines().count());
    }

    #[test]
    fn values_are_parsed_like_their_flags() {
        let settings = parse("roles: heart\nname: 12\naccess_log: no\nzone:\n").unwrap();

        assert_eq!(settings.roles, Some(vec![Role::Heart]));
        assert_eq!(settings.name.as_deref(), Some("12"));
        assert_eq!(settings.access_log, Some(false));
        assert_eq!(settings.zone, None);
        assert_eq!(parse("trusted_clients: []").unwrap().trusted_clients, Some(Vec::new()));
    }

    #[test]
    fn tilde_expands_to_the_home_directory() {
        let home = std::env::var("HOME").unwrap();
        let settings = parse("data_dir: ~/pm\n").unwrap();

        assert_eq!(settings.data_dir, Some(PathBuf::from(home).join("pm")));
    }

    #[test]
    fn errors_give_the_line_column_and_key() {
        for (text, position, key, message) in [
            ("name: one\nroutr_port: 80\n", (2, 1), "routr_port", "did you mean `router_port`?"),
            ("name: one\nrouter_port: eighty\n", (2, 14), "router_port", "`eighty` is not a port"),
            ("roles: [hart]\n", (1, 8), "roles", "`hart` is not a role"),
            ("roles: {a: b}\n", (1, 8), "roles", "found a mapping"),
            ("name: [a, b]\n", (1, 7), "name", "found a list; one value is allowed"),
            ("data_dir: \"\"\n", (1, 11), "data_dir", "found an empty text"),
            ("instance_address: here\n", (1, 19), "instance_address", "`here` is not an IP address"),
            ("zone: a\nzone: b\n", (2, 1), "zone", "appears twice"),
            ("name:one\n", (1, 1), "", "a space is missing after the colon; write `name: one`"),
            ("zone: a\nname one\n", (2, 1), "", "this line has no colon"),
        ] {
            let Fault { line, column, path, message: actual } = fault(text);
            assert_eq!(((line, column), path.as_str()), (position, key), "{text}: {actual}");
            assert!(actual.contains(message), "{text}: {actual}");
        }
    }

    #[test]
    fn empty_file_is_valid() {
        for empty in ["", "# nothing\n---\n", "~\n"] {
            assert!(parse(empty).unwrap() == NodeSettings::default());
        }
    }

    #[test]
    fn file_is_read_whichever_editor_saved_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("paasmaker.yml");
        let text = "\u{feff}# Paasmaker\r\nname: Größe\r\nzone: a\r\n";
        let utf_16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes().to_vec(), utf_16] {
            fs::write(&path, bytes).unwrap();
            let settings = read(&path).unwrap();
            assert_eq!(settings.name.as_deref(), Some("Größe"));
            assert_eq!(settings.zone.as_deref(), Some("a"));
        }

        fs::write(&path, b"zone: a\nname: Gr\xf6\xdfe\n").unwrap();
        let error = read(&path).unwrap_err();
        assert!(error.rendered.contains("paasmaker.yml:2:9: this line"), "{}", error.rendered);
        let not_found = read(Path::new("/nowhere/paasmaker.yml")).unwrap_err();
        assert!(not_found.action.contains("/nowhere/paasmaker.yml"));
    }
}
