//! The subjects of pins, as one manifest has them.

use std::collections::BTreeMap;

use common::application::keep::KeptPath;
use common::digest::Digest;
use common::manifest::{self, runtime};
use common::pattern::{capture, pattern};
use common::secret::is_secret_name;
use common::text::shell_word;
use common::toolchain::{ANY, Tool};
use serde_json::{Value, json};

use crate::draft::needs::Needs;
use crate::source::pins::{KEY_FROM_VARIABLE, Subject};

/// The most characters of a command that a description quotes. Longer commands are our scripts.
const COMMAND_MAX_CHARACTERS: usize = 100;

/// The values of a manifest that can be pinned.
#[derive(Clone, Debug, Default)]
pub struct Outline {
    values: BTreeMap<Subject, Value>,
    /// The value of `application.plan`.
    record: Option<Value>,
}

/// The role of a type for its visitors and for the cluster. Its command and its other keys follow the rules.
#[derive(Debug, PartialEq, Eq)]
struct TypeRole {
    program: ProgramKind,
    is_worker: bool,
    is_public: bool,
    /// None if `pm scale` decides.
    quantity: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
enum ProgramKind {
    Command,
    Files,
    Pages,
    Image,
}

/// The part of a value whose change needs a pin.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Essence(Option<Value>, Option<TypeRole>);

impl Outline {
    /// The outline of a manifest that has just been concluded.
    pub fn concluded(text: &str, needs: &Needs) -> Self {
        let manifest = manifest::as_json(text).unwrap_or_default();
        let paths = list(&manifest, "/application/keep").filter_map(Value::as_str).map(str::to_owned);
        let mut outline = Self::new(&manifest, paths.chain(needs.image_databases.iter().map(KeptPath::to_string)));

        // Until the variable has a value, the key in the code stays.
        if !needs.has_key_variable {
            outline.values.remove(&Subject::SecretKey);
        }
        outline
    }

    /// The outline of a release, whose kept paths are not in its manifest.
    pub(super) fn running(text: &str, kept_paths: &[KeptPath]) -> Self {
        Self::new(&manifest::as_json(text).unwrap_or_default(), kept_paths.iter().map(KeptPath::to_string))
    }

    fn new(manifest: &Value, kept_paths: impl Iterator<Item = String>) -> Self {
        let mut values = BTreeMap::new();
        let mut add = |subject, value: Option<&Value>| values.extend(value.map(|value| (subject, value.clone())));

        add(Subject::Language, language(manifest).as_ref());
        add(Subject::Release, manifest.pointer("/application/release"));
        add(Subject::Uploads, uploads(manifest).map(Value::from).as_ref());
        let replaces_key = build_commands(manifest).any(|command| command.contains(KEY_FROM_VARIABLE));
        add(Subject::SecretKey, replaces_key.then_some(&Value::Null));
        for path in kept_paths {
            add(Subject::KeptPath(path.trim_end_matches('/').to_owned()), Some(&path.into()));
        }
        for (name, value) in manifest.pointer("/application/env").and_then(Value::as_object).into_iter().flatten() {
            add(Subject::Variable(name.clone()), Some(value));
        }
        for instance_type in list(manifest, "/instances") {
            let name = text(instance_type, "/name");
            add(Subject::Type(name.to_owned()), Some(instance_type));
            for (variable, value) in instance_type.get("env").and_then(Value::as_object).into_iter().flatten() {
                add(Subject::Variable(format!("{name}/{variable}")), Some(value));
            }
            add(Subject::Crons(name.to_owned()), crons_with_variables(instance_type).as_ref());
            add(Subject::Volumes(name.to_owned()), instance_type.pointer("/runtime/parameters/volumes"));
        }

        Self { values, record: manifest.pointer("/application/plan").cloned() }
    }

    pub(super) const fn record(&self) -> Option<&Value> {
        self.record.as_ref()
    }

    pub(super) fn subjects(&self) -> impl Iterator<Item = &Subject> {
        self.values.keys()
    }

    pub(super) fn value(&self, subject: &Subject) -> Option<&Value> {
        self.values.get(subject)
    }

    pub(super) fn has(&self, subject: &Subject) -> bool {
        self.values.contains_key(subject)
    }

    pub(super) fn has_type(&self, name: &str) -> bool {
        self.has(&Subject::Type(name.to_owned()))
    }

    /// True for a variable that names an SQLite database or one of these paths, or that chooses a queue. With another
    /// value, the application would look for its data elsewhere, or queue tasks that no worker takes.
    pub(super) fn is_binding(&self, subject: &Subject, paths: &[&str]) -> bool {
        if pattern!(r"\bQUEUE_(CONNECTION|DRIVER)$").is_match(&subject.to_string()) {
            return true;
        }

        let value = self.value(subject).and_then(Value::as_str).unwrap_or_default();
        let delimited = format!("/{}/", value.replace([':', '?'], "/"));
        let is_named = |path: &&str| delimited.contains(&format!("/{}/", path.trim_matches('/')));

        pattern!(r"(?i)^sqlite|^file:|\.(db|sqlite3?)$").is_match(value) || paths.iter().any(is_named)
    }

    pub(super) fn essence(&self, subject: &Subject) -> Option<Essence> {
        let value = self.value(subject)?;
        let essential = match subject {
            Subject::Type(_) => return Some(Essence(None, Some(TypeRole::of(value)))),
            Subject::Language => json!([text(value, "/plugin"), wanted_version(value)]),
            Subject::Crons(_) => {
                list(value, "/crons").map(|cron| json!([text(cron, "/runspec"), action(cron)])).collect()
            }
            Subject::KeptPath(_) | Subject::SecretKey => Value::Null,
            Subject::Volumes(_) | Subject::Release | Subject::Uploads | Subject::Variable(_) => value.clone(),
        };
        Some(Essence(Some(essential), None))
    }

    /// A short digest, which changes if the project changes the subject.
    pub(super) fn fingerprint(&self, subject: &Subject) -> String {
        let mut text = format!("{:?}", self.essence(subject));
        // A project that declares a pinned type with a command of its own must not be ignored.
        if let (Subject::Type(_), Some(value)) = (subject, self.value(subject)) {
            text.push_str(program(value));
        }
        format!("{:.12}", Digest::of(text.as_bytes()).as_str())
    }

    /// True if this outline's value for a subject works with the rest of the next plan, and publishes nothing more.
    pub(super) fn can_stay_in(&self, next: &Self, subject: &Subject) -> bool {
        let Some(running) = self.value(subject) else {
            return true;
        };

        match (subject, next.value(subject)) {
            (Subject::Language, Some(next)) => running.get("plugin") == next.get("plugin"),
            (Subject::Type(_), None) => !TypeRole::of(running).is_public,
            (Subject::Type(_), Some(next)) => {
                let running = TypeRole::of(running);
                let next = TypeRole::of(next);
                running.program == next.program && (next.is_public || !running.is_public)
            }
            _ => true,
        }
    }

    /// The value in words, which follow "from" or "to".
    pub(super) fn describe(&self, subject: &Subject) -> String {
        match (subject, self.value(subject)) {
            (Subject::KeptPath(_), Some(_)) => "kept".to_owned(),
            (Subject::KeptPath(_), None) => "not kept".to_owned(),
            (Subject::Variable(_), None) => "unset".to_owned(),
            (Subject::Uploads, None) => "the project's own setting".to_owned(),
            (Subject::Uploads, Some(directory)) => quote(text(directory, "")),
            (Subject::SecretKey, None) => "the key in the code".to_owned(),
            (Subject::SecretKey, Some(_)) => "the variable SECRET_KEY".to_owned(),
            (_, None) => "none".to_owned(),
            (Subject::Language, Some(language)) => describe_language(language),
            (Subject::Type(_), Some(instance_type)) => describe_type(instance_type),
            (Subject::Crons(_), Some(crons)) => join(
                list(crons, "/crons").map(|cron| format!("{} at `{}`", quote(action(cron)), text(cron, "/runspec"))),
            ),
            (Subject::Volumes(_), Some(volumes)) => join(list(volumes, "").map(|volume| quote(text(volume, "")))),
            (Subject::Release, Some(release)) => match release.get("instance").and_then(Value::as_str) {
                Some(name) => format!("the program of `{name}`"),
                None => join(list(release, "/commands").map(|command| quote(text(command, "")))),
            },
            (Subject::Variable(name), Some(_)) if is_secret_name(name) => "a secret value".to_owned(),
            (Subject::Variable(_), Some(value)) => shell_word(text(value, "")),
        }
    }
}

impl TypeRole {
    fn of(instance_type: &Value) -> Self {
        let program = match text(instance_type, "/runtime/plugin") {
            runtime::STATIC => ProgramKind::Files,
            runtime::IMAGE => ProgramKind::Image,
            _ if instance_type.pointer("/runtime/parameters/document_root").is_some() => ProgramKind::Pages,
            _ => ProgramKind::Command,
        };
        let is_worker = instance_type.get("standalone") == Some(&Value::Bool(true));
        let is_private = instance_type.get("public") == Some(&Value::Bool(false));
        let quantity = instance_type.get("quantity").and_then(Value::as_u64).filter(|quantity| *quantity > 0);

        Self { program, is_worker, is_public: !is_worker && !is_private, quantity }
    }
}

/// The runtime that builds the project or else runs it, with the version of its toolchain as `tool`, if it has one.
fn language(manifest: &Value) -> Option<Value> {
    let of_types = list(manifest, "/instances").filter_map(|instance_type| instance_type.get("runtime"));
    let is_language = |plugin: &str| ![runtime::STATIC, runtime::IMAGE, runtime::SHELL].contains(&plugin);
    let found = manifest
        .pointer("/application/prepare/runtime")
        .into_iter()
        .chain(of_types)
        .find(|found| is_language(text(found, "/plugin")))?;

    let plugin = text(found, "/plugin");
    let tool = Tool::of_runtime(plugin).and_then(|tool| manifest.pointer(&format!("/application/tools/{}", tool.name)));
    Some(json!({ "plugin": plugin, "version": found.get("version"), "tool": tool }))
}

/// The directory of uploads in the settings that the build writes for Django, which are `needs/django.py`.
fn uploads(manifest: &Value) -> Option<&str> {
    let condition = pattern!(r#"(?m)^if "(.+)" and not os\.getenv\("MEDIA_ROOT"\):$"#);
    build_commands(manifest).find_map(|command| capture(condition, command))
}

fn build_commands(manifest: &Value) -> impl Iterator<Item = &str> {
    list(manifest, "/application/prepare/commands")
        .flat_map(|script| list(script, "/parameters/commands"))
        .filter_map(Value::as_str)
}

/// The crons of a type, with those of its variables that their commands use.
fn crons_with_variables(instance_type: &Value) -> Option<Value> {
    let crons = instance_type.get("crons")?;
    let mut env = instance_type.get("env").and_then(Value::as_object).cloned().unwrap_or_default();
    env.retain(|name, _| mentions(crons, name));
    Some(json!({ "crons": crons, "env": env }))
}

/// True if a value has the name of a variable as a word.
pub(super) fn mentions(value: &Value, variable: &str) -> bool {
    let is_separator = |character: char| !character.is_ascii_alphanumeric() && character != '_';
    value.to_string().split(is_separator).any(|word| word == variable)
}

/// The version that counts. With a toolchain, that of the runtime is only a fallback.
fn wanted_version(language: &Value) -> &str {
    match language.get("tool").and_then(Value::as_str) {
        Some(ANY) => runtime::LATEST,
        Some(wanted) => wanted,
        None => text(language, "/version"),
    }
}

fn describe_language(language: &Value) -> String {
    let name = text(language, "/plugin").rsplit('.').next().unwrap_or_default();
    match wanted_version(language) {
        runtime::LATEST => format!("{name} without a limit on its version"),
        version => format!("{name} `{version}`"),
    }
}

fn describe_type(instance_type: &Value) -> String {
    let TypeRole { program: kind, is_worker, is_public, quantity } = TypeRole::of(instance_type);
    let role = match (is_worker, is_public) {
        (true, _) => "a worker",
        (false, true) => "a public server",
        (false, false) => "a private server",
    };
    let work = match (kind, program(instance_type)) {
        (ProgramKind::Image, "") => "that is built as an image".to_owned(),
        (ProgramKind::Command | ProgramKind::Image, program) => format!("that runs {}", quote(program)),
        (ProgramKind::Files, root) => format!("for the files in `{root}`"),
        (ProgramKind::Pages, root) => format!("for the PHP pages in `{root}`"),
    };

    match quantity {
        Some(quantity) => format!("{role} {work} (quantity {quantity})"),
        None => format!("{role} {work}"),
    }
}

/// The command, the directory or the image of a type.
fn program(instance_type: &Value) -> &str {
    ["launch_command", "document_root", "image"]
        .into_iter()
        .find_map(|key| instance_type.get("runtime")?.get("parameters")?.get(key)?.as_str())
        .unwrap_or_default()
}

/// The command or the path of a cron.
fn action(cron: &Value) -> &str {
    cron.get("command").or_else(|| cron.get("uri")).and_then(Value::as_str).unwrap_or_default()
}

/// A command in backticks, without the shell around it.
fn quote(command: &str) -> String {
    let command = pattern!(r"(?s)^bash -c '(?:exec )?(.*)'$").replace(command, "${1}").replace('\n', " ");
    let ending = if command.chars().count() > COMMAND_MAX_CHARACTERS { "…" } else { "" };
    format!("`{command:.COMMAND_MAX_CHARACTERS$}{ending}`")
}

fn join(texts: impl Iterator<Item = String>) -> String {
    texts.collect::<Vec<_>>().join(" and ")
}

fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

fn list<'a>(value: &'a Value, pointer: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    value.pointer(pointer).and_then(Value::as_array).into_iter().flatten()
}
